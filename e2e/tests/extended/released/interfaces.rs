//! Commands, flags and their values, and the fields of the manifest.

use std::collections::BTreeSet;
use std::path::Path;

use serde_json::Value;
use sorcha_e2e::programs::{command_of, directory, run};
use sorcha_e2e::released_programs;

use crate::released::missing;

#[test]
fn every_released_command_and_flag_is_still_there() -> anyhow::Result<()> {
    let released = released_programs!();
    for (name, least) in [("sorcha-peer", 60), ("sorcha-operator", 60), ("sorcha-bridge", 10)] {
        let before = offered(&released.directory.join(name))?;
        let now = offered(&directory().join(name))?;
        assert!(before.len() > least, "{name}: only {} commands and flags were read", before.len());
        let mut lacking = missing(&before, &now);
        lacking.retain(|offer| !accepts_hidden_option(&directory().join(name), offer));
        assert_eq!(lacking, Vec::<String>::new(), "{name} lacks these");
    }
    Ok(())
}

/// Whether the offer is an option that selects a peer, and the command still accepts it. The help leaves such
/// an option out where it has no effect.
fn accepts_hidden_option(program: &Path, offer: &str) -> bool {
    let words: Vec<&str> = offer.split(' ').collect();
    let [command @ .., flag, _] = words.as_slice() else { return false };
    ["--peer", "--endpoints", "--api", "--token-file", "--timeout"].contains(flag)
        && run(command_of(program).args(command).args([flag, "1s", "--help"]))
            .is_ok_and(|output| output.code == Some(0))
}

/// Everything that `--help` offers, of a program and all its commands: `submit --ack <>`, `submit -o=json`.
fn offered(program: &Path) -> anyhow::Result<BTreeSet<String>> {
    let mut found = BTreeSet::new();
    let mut verbs = vec![Vec::new()];
    while let Some(verb) = verbs.pop() {
        let text = run(command_of(program).args(&verb).arg("--help"))?.ok()?.text();
        let name = verb.join(" ");
        let mut in_commands = false;
        let mut flag = String::new();
        for line in text.lines() {
            let indent = line.len() - line.trim_start().len();
            if indent == 0 {
                in_commands = line == "Commands:" || line.ends_with(" commands:");
                flag.clear();
                continue;
            }
            let words = line.trim_start();
            let word = words.split_whitespace().next().unwrap_or_default();
            if in_commands && indent == 2 && word != "help" {
                let mut deeper: Vec<String> = verb.clone();
                deeper.push(word.to_owned());
                verbs.push(deeper);
            } else if indent <= 6 && word.starts_with('-') {
                let names = words.split("  ").next().unwrap_or_default();
                let value = if names.contains('<') { " <>" } else { "" };
                for one in names.split([' ', ',']).filter(|one| one.starts_with('-')) {
                    flag = format!("{name} {one}");
                    found.insert(format!("{flag}{value}"));
                }
            } else if let Some((choice, _)) = words.strip_prefix("- ").and_then(|rest| rest.split_once(':')) {
                found.insert(format!("{flag}={choice}"));
            }
            if let Some((_, variable)) = words.rsplit_once("[env: ") {
                found.insert(format!("{flag} {}", variable.split(['=', ']']).next().unwrap_or_default()));
            }
        }
        found.insert(name);
    }
    Ok(found)
}

#[test]
fn every_released_field_of_the_manifest_is_still_there() -> anyhow::Result<()> {
    let released = released_programs!();
    let before = definition(&released.operator)?;
    let now = definition(&directory().join("sorcha-operator"))?;
    let mut old = Schema::default();
    let mut new = Schema::default();
    old.read("", &before);
    new.read("", &now);
    assert!(old.offers.len() > 100, "only {} fields were read", old.offers.len());
    assert_eq!(missing(&old.offers, &new.offers), Vec::<String>::new(), "the manifest no longer takes these");
    // A new object may have required fields: no existing manifest has it.
    let is_in_released = |field: &String| {
        field.rsplit_once('.').is_some_and(|(object, _)| old.offers.contains(&format!("{object}: object")))
    };
    let demands = new.demands.into_iter().filter(is_in_released).collect();
    assert_eq!(missing(&demands, &old.demands), Vec::<String>::new(), "the manifest newly demands these");
    Ok(())
}

fn definition(program: &Path) -> anyhow::Result<Value> {
    let text = run(command_of(program).arg("crd"))?.ok()?.text();
    // The definition of networks comes first.
    let definitions = sorcha_e2e::helm::documents(&text)?;
    let version = &definitions[0]["spec"]["versions"][0];
    assert_eq!(version["name"], "v1alpha1");
    Ok(version["schema"]["openAPIV3Schema"].clone())
}

/// The fields and values that a schema accepts (`offers`), and the fields that it requires (`demands`).
#[derive(Default)]
pub(crate) struct Schema {
    pub(crate) offers: BTreeSet<String>,
    pub(crate) demands: BTreeSet<String>,
}

impl Schema {
    /// Reads a schema recursively; `path` is its location.
    pub(crate) fn read(&mut self, path: &str, schema: &Value) {
        if let Some(kind) = schema["type"].as_str() {
            self.offers.insert(format!("{path}: {kind}"));
        }
        for value in schema["enum"].as_array().into_iter().flatten() {
            self.offers.insert(format!("{path} = {value}"));
        }
        for name in schema["required"].as_array().into_iter().flatten() {
            self.demands.insert(format!("{path}.{}", name.as_str().unwrap_or_default()));
        }
        for (name, below) in schema["properties"].as_object().into_iter().flatten() {
            self.read(&format!("{path}.{name}"), below);
        }
        for (mark, below) in [("[]", &schema["items"]), ("{}", &schema["additionalProperties"])] {
            if below.is_object() {
                self.read(&format!("{path}{mark}"), below);
            }
        }
    }
}
