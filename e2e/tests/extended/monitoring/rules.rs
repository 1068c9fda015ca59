//! The alerts themselves: their form, their runbooks, and when they fire (`promtool test rules`).

use std::process::Command;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use sorcha_e2e::files::{read_source, repository};
use sorcha_e2e::prometheus::{self, alerts_file};
use sorcha_e2e::{helm, require};

use crate::monitoring::rules;

const TESTS: &str = "e2e/fixtures/monitoring/alerts.test.yaml";
/// Problems of a peer that raise no alert. A laptop may be off for the night, so `SorchaMemberAway` waits for
/// a day.
const NOT_ALERTING: [&str; 1] = ["PeerAway"];

#[test]
fn every_alert_has_a_severity_a_description_and_a_runbook() -> anyhow::Result<()> {
    let runbooks = read_source("docs/runbooks.md")?;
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
    let tests = helm::documents(&read_source(TESTS)?)?.remove(0);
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
    require!(prometheus::check_installed());
    let rules = alerts_file();
    let tests = repository(TESTS);
    for (verb, file) in [("check", &rules), ("test", &tests)] {
        let output = Command::new("promtool").args([verb, "rules"]).arg(file).output()?;
        let printed = [output.stdout, output.stderr].concat();
        ensure!(output.status.success(), "promtool {verb} rules: {}", String::from_utf8_lossy(&printed));
    }
    Ok(())
}

/// Only the problem's own series exists, so no code can rely on an alert that needs other metrics.
#[test]
fn every_problem_alerts_unless_it_is_muted() -> anyhow::Result<()> {
    require!(prometheus::check_installed());
    let source = read_source("common/problems/src/code.rs")?;
    let rows = source.lines().skip_while(|line| *line != "codes! {").take_while(|line| *line != "}");
    let codes: Vec<&str> = rows.filter_map(|row| Some(row.trim().split_once(',')?.0)).collect();
    ensure!(codes.len() > 30, "the table of codes was not found: {codes:?}");
    let tests = ["sorcha_peer_problems", "sorcha_operator_network_problems"]
        .map(|metric| build_problem_test(metric, &codes));
    let file = tempfile::NamedTempFile::new()?;
    let content = json!({"rule_files": [alerts_file()], "evaluation_interval": "5m", "tests": tests});
    std::fs::write(file.path(), content.to_string())?;
    let output = Command::new("promtool").args(["test", "rules"]).arg(file.path()).output()?;
    let printed = [output.stdout, output.stderr].concat();
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&printed));
    Ok(())
}

/// A test for promtool with two networks for each code. In one of them the problem is muted.
fn build_problem_test(metric: &str, codes: &[&str]) -> Value {
    let mut series = Vec::new();
    let mut checks = Vec::new();
    for (code, is_muted) in codes.iter().flat_map(|code| [(code, false), (code, true)]) {
        let name = format!("{code}-muted-{is_muted}");
        let labels = format!(r#"job="j",instance="{name}",namespace="{name}",network="{name}""#);
        let problem = format!(r#"{metric}{{{labels},code="{code}",severity="warning",muted="{is_muted}"}}"#);
        series.push(json!({"series": problem, "values": "1+0x12"}));
        series.push(json!({"series": format!("sorcha_peer_info{{{labels}}}"), "values": "1+0x12"}));
        let alerts = u8::from(!is_muted && !NOT_ALERTING.contains(code));
        checks.push(json!({
            "expr": format!(r#"count(ALERTS{{alertstate="firing",network="{name}"}}) or vector(0)"#),
            "eval_time": "1h",
            "exp_samples": [{"labels": "{}", "value": alerts}],
        }));
    }
    json!({"name": metric, "interval": "5m", "input_series": series, "promql_expr_test": checks})
}
