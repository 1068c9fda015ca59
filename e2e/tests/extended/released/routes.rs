//! Compares the local API's routes, parameters and responses, as both versions describe them at
//! `/openapi.json`.

use std::collections::BTreeSet;
use std::path::Path;

use serde_json::Value;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::programs::directory;
use sorcha_e2e::{plain, released_programs};

use crate::released::interfaces::Schema;
use crate::released::missing;

#[test]
fn every_released_route_parameter_and_answer_is_still_there() -> anyhow::Result<()> {
    let released = released_programs!();
    let before = described(&released.peer)?;
    let now = described(&directory().join("sorcha-peer"))?;
    assert!(
        before.offers.len() > 300,
        "only {} routes, parameters and fields were read",
        before.offers.len()
    );
    assert_eq!(missing(&before.offers, &now.offers), Vec::<String>::new(), "these are gone");
    // A new route may need parameters: no existing caller uses it.
    let is_released =
        |demand: &String| before.offers.contains(demand.split(" \"").next().unwrap_or_default());
    let demands = now.demands.into_iter().filter(is_released).collect();
    assert_eq!(missing(&demands, &before.demands), Vec::<String>::new(), "requests newly need these");
    Ok(())
}

fn described(program: &Path) -> anyhow::Result<Schema> {
    let solo = Solo::prepare("described")?.by(program);
    let running = solo.start()?;
    let (code, text) = plain::ask(&solo.api(), "/openapi.json").unwrap_or_default();
    anyhow::ensure!(code == 200, "/openapi.json answered {code}");
    running.stop()?;
    let document: Value = serde_json::from_str(&text)?;
    let mut found = Schema::default();
    for (path, methods) in document["paths"].as_object().into_iter().flatten() {
        for (method, operation) in methods.as_object().into_iter().flatten() {
            read_operation(&mut found, &document, &format!("{method} {path}"), operation);
        }
    }
    Ok(found)
}

fn read_operation(found: &mut Schema, document: &Value, route: &str, operation: &Value) {
    found.offers.insert(route.to_owned());
    for parameter in operation["parameters"].as_array().into_iter().flatten() {
        let place = format!("{route} {} {}", parameter["in"], parameter["name"]);
        if parameter["required"] == true {
            found.demands.insert(place.clone());
        }
        found.offers.insert(place);
    }
    for (status, answer) in operation["responses"].as_object().into_iter().flatten() {
        for (media, content) in answer["content"].as_object().into_iter().flatten() {
            let mut answered = Schema::default();
            answered.read(&format!("{route} {status} {media} "), &resolved(document, &content["schema"], 0));
            // Required fields of a response demand nothing of the caller, so they are ignored.
            found.offers.extend(answered.offers);
        }
    }
}

/// A schema with its `$ref`s inlined. The deepest nesting is three references, for the transactions of a
/// page.
fn resolved(document: &Value, schema: &Value, depth: usize) -> Value {
    let named = schema["$ref"].as_str().and_then(|name| document.pointer(name.trim_start_matches('#')));
    match named.unwrap_or(schema) {
        _ if depth > 16 => Value::Null,
        Value::Object(fields) => {
            fields.iter().map(|(name, value)| (name.clone(), resolved(document, value, depth + 1))).collect()
        }
        Value::Array(items) => items.iter().map(|item| resolved(document, item, depth + 1)).collect(),
        other => other.clone(),
    }
}

#[test]
fn a_released_refusal_stays_a_refusal_of_the_same_kind() -> anyhow::Result<()> {
    let released = released_programs!();
    let asked = |program: &Path| -> anyhow::Result<BTreeSet<(String, u16)>> {
        let solo = Solo::prepare("asked")?.by(program);
        let running = solo.start()?;
        let paths = [
            "/v1/transactions/00",
            "/v1/cursors/none",
            "/v1/nowhere",
            "/v1/status",
            "/v1/transactions?limit=0",
        ];
        let answers =
            paths.map(|path| (path.to_owned(), plain::ask(&solo.api(), path).unwrap_or_default().0));
        running.stop()?;
        Ok(answers.into())
    };
    assert_eq!(asked(&released.peer)?, asked(&directory().join("sorcha-peer"))?);
    Ok(())
}
