//! Names of metrics, their types and labels, and names of alerts.

use std::collections::BTreeSet;
use std::path::Path;

use sorcha_e2e::files::repository;
use sorcha_e2e::programs::{command_of, directory, run};
use sorcha_e2e::released::Release;
use sorcha_e2e::{released_programs, released_sources};

use crate::released::missing;

#[test]
fn every_released_metric_keeps_its_name_type_and_labels() -> anyhow::Result<()> {
    let released = released_programs!();
    for (old, name) in [(&released.peer, "sorcha-peer"), (&released.operator, "sorcha-operator")] {
        let before = shown(old)?;
        let now = shown(&directory().join(name))?;
        assert!(before.len() > 20, "{name}: only {} metrics were read", before.len());
        assert_eq!(missing(&before, &now), Vec::<String>::new(), "{name} no longer shows these");
    }
    Ok(())
}

/// `name type`, and `name{label}` for each label.
fn shown(program: &Path) -> anyhow::Result<BTreeSet<String>> {
    let text = run(command_of(program).arg("metrics"))?.ok()?.text();
    let mut found = BTreeSet::new();
    for line in text.lines() {
        let mut words = line.split_whitespace();
        let (Some(first), Some(kind)) = (words.next(), words.next()) else { continue };
        let (name, labels) = first.split_once('{').unwrap_or((first, "}"));
        found.insert(format!("{name} {kind}"));
        let labels = labels.trim_end_matches('}').split(',').filter(|label| !label.is_empty());
        found.extend(labels.map(|label| format!("{name}{{{label}}}")));
    }
    Ok(found)
}

#[test]
fn every_released_alert_keeps_its_name() -> anyhow::Result<()> {
    const RULES: &str = "charts/sorcha-operator/files/alerts.yaml";
    let alerts = |top: &Path| -> anyhow::Result<BTreeSet<String>> {
        let rules = std::fs::read_to_string(top.join(RULES))?;
        let names = rules.lines().filter_map(|line| line.trim().strip_prefix("- alert: "));
        Ok(names.map(|name| name.trim().to_owned()).collect())
    };
    let now = alerts(&repository(""))?;
    let sources = released_sources!(Release::Latest, &[RULES]);
    let before = alerts(sources.path())?;
    assert!(before.len() > 20, "the release has only {} alerts", before.len());
    assert_eq!(missing(&before, &now), Vec::<String>::new(), "these alerts are gone");
    Ok(())
}
