//! Every metric named in alerts, dashboards and docs, and every command in the runbooks, exists in the
//! programs.

use std::collections::BTreeSet;

use anyhow::ensure;
use sorcha_e2e::files::{files_below, read_source, repository};
use sorcha_e2e::programs;
use sorcha_e2e::prometheus::{dashboard, queries};

use crate::monitoring::rules;

/// Suffixes that a histogram's series add to the metric name.
const PARTS: [&str; 3] = ["_bucket", "_sum", "_count"];

/// The names of the metrics that the programs list.
fn known() -> anyhow::Result<BTreeSet<String>> {
    let args = ["metrics", "-o", "json"];
    let mut known = BTreeSet::new();
    let bridge = programs::run(programs::command("sorcha-bridge").args(args))?;
    for output in [programs::peer(&args)?, programs::operator(&args)?, bridge] {
        let list = output.ok()?.json()?;
        let names = list.as_array().into_iter().flatten().filter_map(|figure| figure["name"].as_str());
        known.extend(names.map(str::to_owned));
    }
    ensure!(known.len() > 60, "only {} figures are listed", known.len());
    Ok(known)
}

/// The names of our programs' metrics that occur in a text.
fn named(text: &str) -> BTreeSet<&str> {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    let ours = |word: &&str| {
        let is_figure = ["sorcha_peer_", "sorcha_member_", "sorcha_operator_", "sorcha_bridge_", "process_"]
            .iter()
            .any(|start| word.starts_with(start));
        is_figure && !word.ends_with('_')
    };
    words.filter(ours).collect()
}

fn unknown(known: &BTreeSet<String>, text: &str) -> Vec<String> {
    let is_known = |name: &&str| {
        let family = PARTS.iter().find_map(|part| name.strip_suffix(part)).unwrap_or(name);
        known.contains(*name) || known.contains(family)
    };
    named(text).into_iter().filter(|name| !is_known(name)).map(str::to_owned).collect()
}

#[test]
fn alerts_dashboards_and_documents_name_figures_that_exist() -> anyhow::Result<()> {
    let known = known()?;
    let mut wrong = Vec::new();
    let rules = rules()?;
    let recorded: Vec<&str> = rules.iter().filter_map(|rule| rule["record"].as_str()).collect();
    for rule in &rules {
        let query = rule["expr"].as_str().unwrap_or_default();
        let is_recorded = recorded.iter().any(|name| query.contains(name));
        ensure!(is_recorded || !named(query).is_empty(), "no figure in {query}");
        wrong.extend(unknown(&known, query));
    }
    for name in ["applications", "machines", "network", "operator", "peer"] {
        let dashboard = dashboard(name)?;
        for (title, query) in queries(&dashboard, &[]) {
            let is_recorded = recorded.iter().any(|name| query.contains(name));
            ensure!(is_recorded || !named(&query).is_empty(), "{title}: no figure in {query}");
            wrong.extend(unknown(&known, &query));
        }
        wrong.extend(unknown(&known, &dashboard["templating"].to_string()));
    }
    let files = files_below(&repository("docs"))?.into_iter().map(|(file, _)| file);
    for file in files.filter(|file| file.extension() == Some("md".as_ref())) {
        let found = unknown(&known, &std::fs::read_to_string(&file)?);
        wrong.extend(found.into_iter().map(|name| format!("{name} in {}", file.display())));
    }
    ensure!(wrong.is_empty(), "no program shows {}", wrong.join(", "));
    Ok(())
}

#[test]
fn the_runbooks_name_commands_that_exist() -> anyhow::Result<()> {
    let text = read_source("docs/runbooks.md")?;
    let mut verbs = BTreeSet::new();
    for rest in text.split("sorcha-peer ").skip(1) {
        let command = rest.split(['`', '\n']).next().unwrap_or_default();
        let is_verb =
            |word: &&str| !word.is_empty() && word.chars().all(|c| c.is_ascii_lowercase() || c == '-');
        let words = command.split(' ').take_while(|word| is_verb(word) && !word.starts_with('-'));
        verbs.insert(words.collect::<Vec<_>>());
    }
    verbs.retain(|verb| !verb.is_empty());
    ensure!(verbs.len() > 8, "only {verbs:?} were found");
    for verb in verbs {
        let output = programs::peer(&[verb.as_slice(), &["--help"]].concat())?;
        ensure!(output.code == Some(0), "sorcha-peer has no verb {verb:?}: {}", output.err);
    }
    Ok(())
}
