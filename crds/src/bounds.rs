//! Checks a manifest against the ranges, lengths and patterns of the schema, without an API server.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use regex::Regex;
use serde_json::Value as Json;
use sorcha_text::{excerpt, parse_duration};

use crate::crd::{application_spec_schema, spec_schema};
use crate::problem::Problem;
use crate::ranges::range_of;
use crate::{Size, SorchaApplicationSpec, SorchaPeerNetworkSpec, duration, quantity};

/// The schema's pattern of a log level or filter.
pub(crate) const LOG_FILTER: &str = r"^[a-z0-9_:,=-]+$";

/// A description of each pattern, which ends the sentence "... is not".
const PATTERNS: &[(&str, &str)] = &[
    (r"^-----BEGIN CERTIFICATE-----", "a certificate as PEM, which begins with -----BEGIN CERTIFICATE-----"),
    (quantity::PATTERN, "a size: write a number and a unit, such as 64Mi, 20Gi, 500m or 2"),
    (duration::PATTERN, "a duration: write numbers with units, such as 500ms, 15s, 1h30m or 90d"),
    (
        r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$",
        "a DNS label: use lower-case letters, digits and hyphens, and begin and end with a letter or digit",
    ),
    (
        r"^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$",
        "one word: use letters, digits, hyphens, underscores and dots, and begin and end with a letter or digit",
    ),
    (
        r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$",
        "an object's name: use lower-case letters, digits, hyphens and dots, and begin and end with a letter or digit",
    ),
    (
        r"^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?(\.[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?)*$",
        "a DNS name: use lower-case letters, digits, hyphens and dots, such as ledger.example",
    ),
    (
        r"^[a-z]([-a-z0-9]*[a-z])?$",
        "a pool's name: use lower-case letters, digits and hyphens, and begin and end with a letter",
    ),
    (r"^[A-Za-z0-9][A-Za-z0-9._:/@+-]*$", "a container image: write it as example.org/sorcha-peer:1.0"),
    (
        r"^(environment|none|http://(\[[0-9A-Fa-f:.]{2,45}\]|[A-Za-z0-9]([-A-Za-z0-9.]*[A-Za-z0-9])?)(:[0-9]{1,5})?/?)$",
        "a proxy: write http://host:port, environment or none; names and passwords belong in spec.proxy.credentialsSecret",
    ),
    (
        r"^http://(\[[0-9A-Fa-f:.]{2,45}\]|[A-Za-z0-9]([-A-Za-z0-9.]*[A-Za-z0-9])?)(:[0-9]{1,5})?/?$",
        "a collector: write http://host:port; for one that needs TLS, run an agent beside the peers",
    ),
    (
        r"^[-*A-Za-z0-9._:/\[\]]+$",
        "a host: write a name, .name for all below it, an address, or a block of them such as 10.0.0.0/8",
    ),
    (
        r"^[a-z0-9A-F:][-a-z0-9A-F._:/]*$",
        "a peer or a network: write a peer's name or SPIFFE URI, an address, or a block of them such as 10.0.0.0/8",
    ),
    (r"^[-a-z0-9*]+$", "a namespace: use lower-case letters, digits and hyphens, and '*' for any text"),
    (r"^[a-z0-9][-a-z0-9._:/]*$", "a peer: write its name or its SPIFFE URI"),
    (
        r"^[0-9]{4}-[0-9]{2}-[0-9]{2}([Tt ][0-9]{2}:[0-9]{2}(:[0-9]{2}(\.[0-9]+)?)?( ?([Zz]|[+-][0-9]{2}:?[0-9]{2}))?)?$",
        "a time: write it as 2026-12-17T10:00:00Z",
    ),
    (
        LOG_FILTER,
        "a log level: write error, warn, info, debug, trace or a filter such as info,sorcha_peer=debug",
    ),
];

/// The description of the pattern of `expose.address`, the only pattern that contains `ordinal`.
const EXPOSED: &str = "an address of peers: write host:port with {ordinal} once in the host or at the end of the port, \
                       such as peer-{ordinal}.ledger.example:7450 or node.example:3045{ordinal}";

/// The description of the one remaining pattern, that of `bootstrap.addresses` and `partners[].addresses`.
const ADDRESS: &str = "an address: write host:port with a port from 1 to 65535, such as peers.example.org:7450, \
                       192.0.2.1:7450 or [2001:db8::1]:7450";

/// Every value of the spec that is outside what its schema allows, in the schema's order of fields.
pub fn violations(spec: &SorchaPeerNetworkSpec) -> Vec<Problem> {
    let value = serde_json::to_value(spec).expect("a spec is made of maps, lists and scalars");
    let mut problems = Vec::new();
    walk("spec", &value, &SCHEMA, &mut problems);
    problems
}

/// As [`violations`], for a declared application.
pub fn application_violations(spec: &SorchaApplicationSpec) -> Vec<Problem> {
    let value = serde_json::to_value(spec).expect("a spec is made of maps, lists and scalars");
    let mut problems = Vec::new();
    walk("spec", &value, &APPLICATION_SCHEMA, &mut problems);
    problems
}

static APPLICATION_SCHEMA: LazyLock<Json> = LazyLock::new(application_spec_schema);

/// Made once: a manifest is checked each time its network is reconciled.
static SCHEMA: LazyLock<Json> = LazyLock::new(spec_schema);

/// The patterns of the schema, compiled once.
static REGEXES: LazyLock<BTreeMap<String, Regex>> = LazyLock::new(|| {
    fn collect(schema: &Json, found: &mut BTreeMap<String, Regex>) {
        if let Some(pattern) = schema["pattern"].as_str() {
            let regex =
                Regex::new(pattern).expect("patterns of our own schema compile; a test compiles each");
            found.insert(pattern.to_owned(), regex);
        }
        let properties =
            schema["properties"].as_object().into_iter().flat_map(|properties| properties.values());
        properties.chain(schema.get("items")).for_each(|schema| collect(schema, found));
    }
    let mut found = BTreeMap::new();
    collect(&SCHEMA, &mut found);
    collect(&APPLICATION_SCHEMA, &mut found);
    found
});

/// Whether a text matches a pattern of the schema; true for a pattern that the schema does not have.
pub(crate) fn matches_pattern(pattern: &str, text: &str) -> bool {
    REGEXES.get(pattern).is_none_or(|regex| regex.is_match(text))
}

fn walk(path: &str, value: &Json, schema: &Json, problems: &mut Vec<Problem>) {
    let (entries, entries_max) = match value {
        Json::Array(items) => (items.len(), &schema["maxItems"]),
        Json::Object(fields) => (fields.len(), &schema["maxProperties"]),
        _ => (0, &Json::Null),
    };
    if let Some(most) = entries_max.as_u64().filter(|most| entries as u64 > *most) {
        problems.push(Problem::new(path, format!("has {entries} entries; at most {most} are accepted.")));
    }
    if entries == 0 && schema["minItems"] == 1 {
        problems.push(Problem::new(path, "is empty: add an entry."));
    }
    match value {
        Json::Number(number) => {
            let number = number.as_f64().unwrap_or_default();
            let min = schema["minimum"].as_f64();
            let max = schema["maximum"].as_f64();
            if min.is_some_and(|min| number < min) || max.is_some_and(|max| number > max) {
                problems.push(Problem::new(path, out_of_range(number, min, max)));
            }
        }
        Json::String(text) => {
            let problem = text_problem(text, schema).or_else(|| range_problem(path, text, schema));
            problems.extend(problem.map(|message| Problem::new(path, message)));
        }
        Json::Array(items) => {
            // In a list of type `map` the key field must be unique; in a list of type `set` the whole item.
            let key = schema["x-kubernetes-list-map-keys"][0].as_str();
            let is_unique = key.is_some() || schema["x-kubernetes-list-type"] == "set";
            for (index, item) in items.iter().enumerate() {
                let path = format!("{path}[{index}]");
                let is_same = |earlier: &Json| key.map_or(earlier == item, |key| earlier[key] == item[key]);
                if is_unique && items[..index].iter().any(is_same) {
                    let (path, value) = match key {
                        Some(key) => (format!("{path}.{key}"), &item[key]),
                        None => (path.clone(), item),
                    };
                    problems
                        .push(Problem::new(path, format!("{} is given twice: remove one.", shown(value))));
                }
                walk(&path, item, &schema["items"], problems);
            }
        }
        Json::Object(fields) => {
            for (name, field) in fields {
                let property = &schema["properties"][name];
                let any = &schema["additionalProperties"];
                let schema = if property.is_null() { any } else { property };
                walk(&format!("{path}.{name}"), field, schema, problems);
            }
        }
        Json::Null | Json::Bool(_) => {}
    }
}

fn shown(value: &Json) -> String {
    value.as_str().map_or_else(|| value.to_string(), |text| format!("'{}'", excerpt(text)))
}

/// The message for a number that is out of range. It names the range if the schema has both ends.
pub(crate) fn out_of_range(number: impl std::fmt::Display, min: Option<f64>, max: Option<f64>) -> String {
    match (min, max) {
        (Some(min), Some(max)) => {
            format!("{number} is out of range: give a whole number from {min} to {max}.")
        }
        _ => format!("{number} is out of range: give a smaller number."),
    }
}

fn text_problem(text: &str, schema: &Json) -> Option<String> {
    let shown = excerpt(text);
    if text.is_empty() && schema["minLength"].as_u64().is_some_and(|min| min > 0) {
        return Some("'' is empty: give a value, or remove the field.".to_owned());
    }
    if let Some(max) = schema["maxLength"].as_u64().filter(|max| text.chars().count() as u64 > *max) {
        return Some(format!("'{shown}' has more than {max} characters: shorten it."));
    }
    if let Some(choices) = schema["enum"].as_array().filter(|choices| choices.iter().all(|it| it != text)) {
        return Some(not_one_of(text, choices));
    }
    let pattern = schema["pattern"].as_str()?;
    (!REGEXES[pattern].is_match(text)).then(|| format!("'{shown}' is not {}.", meaning(pattern)))
}

/// The message for a value that is not in an enum. It lists the choices.
pub(crate) fn not_one_of(text: &str, choices: &[Json]) -> String {
    let choices: Vec<&str> = choices.iter().filter_map(Json::as_str).collect();
    format!("'{}' is not one of {}.", excerpt(text), choices.join(", "))
}

/// Checks a duration or a size against the range of its field, as the CEL rules of the schema do in an API
/// server.
fn range_problem(path: &str, text: &str, schema: &Json) -> Option<String> {
    // Removes list indices, the only digits in a path: `pools[0]` becomes `pools[]`.
    let range = range_of(&path.replace(|letter: char| letter.is_ascii_digit(), ""))?;
    let (number, what) = if schema["pattern"] == duration::PATTERN {
        match parse_duration(text) {
            Ok(duration) => (u64::try_from(duration.as_millis()).ok(), "duration"),
            Err(error) => return Some(format!("{error}.")),
        }
    } else {
        (Size::new(text).bytes(), "size")
    };
    let is_in_range = number.is_some_and(|number| range.contains(number));
    (!is_in_range).then(|| format!("{text} is out of range: give a {what} from {range}."))
}

fn meaning(pattern: &str) -> &'static str {
    let other = if pattern.contains("ordinal") { EXPOSED } else { ADDRESS };
    PATTERNS.iter().find(|(known, _)| *known == pattern).map_or(other, |(_, meaning)| meaning)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::partner::BOOTSTRAP_ADDRESS;

    #[test]
    fn every_pattern_of_the_schema_compiles_and_is_explained() {
        fn check(path: &str, schema: &Json) {
            if let Some(pattern) = schema["pattern"].as_str() {
                assert!(Regex::new(pattern).is_ok(), "{path}");
                let explained = PATTERNS.iter().any(|(known, _)| *known == pattern);
                let address = pattern == BOOTSTRAP_ADDRESS || path.ends_with("expose.address");
                assert!(explained || address, "{path}: explain {pattern}");
            }
            check_children(path, schema);
        }
        fn check_children(path: &str, schema: &Json) {
            for (name, property) in schema["properties"].as_object().into_iter().flatten() {
                check(&format!("{path}.{name}"), property);
            }
            if schema["items"].is_object() {
                check(&format!("{path}[]"), &schema["items"]);
            }
        }
        check("spec", &spec_schema());
        check("spec", &application_spec_schema());
    }

    #[test]
    fn the_defaults_are_within_their_bounds() {
        assert_eq!(violations(&SorchaPeerNetworkSpec::default()), []);
    }
}
