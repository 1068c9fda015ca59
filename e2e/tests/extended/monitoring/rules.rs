//! The alerts themselves: their form, their runbooks, and when they fire (`promtool test rules`).

use std::process::Command;

use anyhow::{Context as _, ensure};
use sorcha_e2e::prometheus::{alerts_file, is_installed};
use sorcha_e2e::{helm, skip};

use crate::monitoring::{read, repository, rules};

const TESTS: &str = "e2e/fixtures/monitoring/alerts.test.yaml";

#[test]
fn every_alert_has_a_severity_a_description_and_a_runbook() -> anyhow::Result<()> {
    let runbooks = read("docs/runbooks.md")?;
    ensure!(runbooks.contains("alert ends with its cause"), "the runbooks do not say when alerts resolve");
    let tags = runbooks.split("<a id=\"").skip(1).filter_map(|rest| rest.split_once('"'));
    // The tests of sorcha-problems check the other anchors against the problem codes.
    let mut anchors: Vec<&str> = tags.map(|(id, _)| id).filter(|id| id.starts_with("sorcha")).collect();
    let mut rules = rules()?;
    rules.retain(|rule| rule["record"].is_null());
    for rule in &rules {
        let name = rule["alert"].as_str().context("a rule is an alert")?;
        let severity = &rule["labels"]["severity"];
        ensure!(severity == "warning" || severity == "critical", "{name}: {severity}");
        for text in ["summary", "description"] {
            let annotation = rule["annotations"][text].as_str().unwrap_or_default();
            ensure!(annotation.ends_with('.'), "{name}: its {text} is no sentence: {annotation}");
        }
        let anchor = name.to_lowercase();
        let url = format!("docs/runbooks.md#{anchor}");
        ensure!(rule["annotations"]["runbook_url"] == *url, "{name}: its runbook is {url}");
        let mark = format!("<a id=\"{anchor}\"></a>`{name}`");
        ensure!(runbooks.matches(mark.as_str()).count() == 1, "{name} needs exactly one runbook");
        let mut sections = runbooks.split("\n### ").skip(1);
        let section = sections.find(|section| section.contains(mark.as_str())).unwrap_or_default();
        let (meaning, fix) = section.split_once("**Fix**").unwrap_or_default();
        ensure!(!fix.trim().is_empty(), "{name}: what is to be done?");
        ensure!(meaning.trim().contains('\n'), "the runbook of {name} explains nothing before its fix");
        anchors.retain(|id| *id != anchor);
    }
    ensure!(anchors.is_empty(), "runbooks of alerts that are gone: {anchors:?}");
    Ok(())
}

#[test]
fn each_alert_fires_when_it_should_and_not_otherwise() -> anyhow::Result<()> {
    let tests = helm::documents(&read(TESTS)?)?.remove(0);
    let tests = tests["tests"].as_array().context("there are tests")?.clone();
    for rule in rules()? {
        if let Some(name) = rule["record"].as_str() {
            ensure!(tests.iter().any(|test| test["name"] == name), "no test of {name}");
            continue;
        }
        let name = &rule["alert"];
        let of_it = tests.iter().filter(|test| test["name"] == *name);
        let cases: Vec<_> =
            of_it.flat_map(|test| test["alert_rule_test"].as_array().into_iter().flatten()).collect();
        ensure!(cases.iter().any(|case| !case["exp_alerts"].is_null()), "no test in which {name} fires");
        if !rule["for"].is_null() {
            ensure!(cases.iter().any(|case| case["exp_alerts"].is_null()), "no test in which {name} waits");
        }
    }
    if !is_installed() {
        skip!("each_alert_fires_when_it_should_and_not_otherwise", "no promtool here (Debian: prometheus)");
    }
    let (rules, tests) = (alerts_file(), repository(TESTS));
    for (verb, file) in [("check", &rules), ("test", &tests)] {
        let output = Command::new("promtool").args([verb, "rules"]).arg(file).output()?;
        let printed = [output.stdout, output.stderr].concat();
        ensure!(output.status.success(), "promtool {verb} rules: {}", String::from_utf8_lossy(&printed));
    }
    Ok(())
}
