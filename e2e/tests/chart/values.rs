//! Checks that `values.yaml`, its schema and the values files in `ci` cover the same values, and what
//! single values do.

use std::collections::BTreeSet;

use anyhow::{Context as _, ensure};
use serde_json::Value;
use sorcha_e2e::files::read_source;
use sorcha_e2e::helm;

use crate::{KUBERNETES, matrix, of_kind, with_every_helm};

/// The key that Helm reserves for values shared with subcharts.
const HELMS_OWN: &str = "global";

fn yaml(path: &str) -> anyhow::Result<Value> {
    Ok(helm::documents(&read_source(path)?)?.into_iter().next().unwrap_or_default())
}

fn schema() -> anyhow::Result<Value> {
    Ok(serde_json::from_str(&read_source("charts/sorcha-operator/values.schema.json")?)?)
}

/// The properties of a schema node; `None` if it allows arbitrary content.
fn fields(schema: &Value) -> Option<&serde_json::Map<String, Value>> {
    schema["properties"].as_object().filter(|_| schema["additionalProperties"] == false)
}

/// Visitor of a value. Receives its path, its schema, and what each file sets it to.
type See<'a> = &'a mut dyn FnMut(&str, &Value, &[Option<&Value>]);

/// Calls `see` for each value in the schema.
fn each_value(path: &str, schema: &Value, files: &[Option<&Value>], see: See<'_>) {
    let Some(fields) = fields(schema) else { return see(path, schema, files) };
    for (name, below) in fields.iter().filter(|(name, _)| *name != HELMS_OWN) {
        let path = if path.is_empty() { name.clone() } else { format!("{path}.{name}") };
        let files: Vec<Option<&Value>> = files.iter().map(|file| file.and_then(|at| at.get(name))).collect();
        each_value(&path, below, &files, see);
    }
}

#[test]
fn every_value_is_set_to_something_else_in_the_matrix() -> anyhow::Result<()> {
    let mut files = vec![yaml("charts/sorcha-operator/values.yaml")?];
    for (_, args) in matrix()?.iter().filter(|(_, args)| !args.is_empty()) {
        files.push(helm::documents(&std::fs::read_to_string(&args[1])?)?.remove(0));
    }
    let files: Vec<Option<&Value>> = files.iter().map(Some).collect();
    let mut forgotten = Vec::new();
    each_value("", &schema()?, &files, &mut |path, _, set| {
        let is_set = set[1..].iter().flatten().any(|value| Some(*value) != set[0]);
        // The kinds of affinity are handled alike, so they need not each be set.
        let is_a_sort_of_affinity = path.starts_with("affinity.");
        if !is_set && !is_a_sort_of_affinity {
            forgotten.push(path.to_owned());
        }
    });
    ensure!(
        forgotten.is_empty(),
        "no file in charts/sorcha-operator/ci sets {}: set each to something else than its default",
        forgotten.join(", ")
    );
    Ok(())
}

#[test]
fn values_and_schema_name_the_same() -> anyhow::Result<()> {
    let values = yaml("charts/sorcha-operator/values.yaml")?;
    let schema = schema()?;
    let mut wrong = BTreeSet::new();
    each_value("", &schema, &[Some(&values)], &mut |path, _, set| {
        if set[0].is_none() && !path.starts_with("affinity.") {
            wrong.insert(format!("{path} stands in the schema alone"));
        }
    });
    // Helm also checks the reverse direction: the schema refuses values that it does not name.
    for (name, value) in values.as_object().into_iter().flatten() {
        if fields(&schema).is_none_or(|fields| !fields.contains_key(name)) {
            wrong.insert(format!("{name} ({value}) stands in values.yaml alone"));
        }
    }
    ensure!(wrong.is_empty(), "{wrong:?}");
    Ok(())
}

#[test]
fn every_value_has_a_description_in_the_schema() -> anyhow::Result<()> {
    let mut undescribed = Vec::new();
    each_value("", &schema()?, &[], &mut |path, schema, _| {
        let description = schema["description"].as_str().unwrap_or_default();
        if !description.ends_with('.') && !path.starts_with("affinity.") {
            undescribed.push(path.to_owned());
        }
    });
    ensure!(undescribed.is_empty(), "no description that ends with a full stop: {undescribed:?}");
    Ok(())
}

/// Checks that Helm refuses these values with an error that contains `names`.
fn check_refused(helm: &helm::Helm, set: &[&str], names: &str) -> anyhow::Result<()> {
    let args: Vec<&str> = set.iter().flat_map(|one| ["--set-json", one]).collect();
    let Err(error) = helm.template(KUBERNETES[0], &args) else { anyhow::bail!("{set:?} is taken") };
    let error = format!("{error:#}");
    ensure!(error.contains(names), "{set:?}: no '{names}' in: {error}");
    Ok(())
}

#[test]
fn wrong_values_are_refused_by_name() -> anyhow::Result<()> {
    with_every_helm(|helm| {
        let check = |set: &str, names: &str| check_refused(helm, &[set], names);
        check("replica=3", "'replica'")?;
        check(r#"image.tags="1""#, "'tags'")?;
        check("replicas=0", "/replicas")?;
        check(r#"replicas="2""#, "/replicas")?;
        check(r#"image.digest="sha256:12""#, "/image/digest")?;
        check(r#"image.pullPolicy="Sometimes""#, "/image/pullPolicy")?;
        check(r#"watchNamespaces=["Ledger"]"#, "/watchNamespaces/0")?;
        check(r#"watchNamespaces=["a","a"]"#, "/watchNamespaces")?;
        check(r#"log.format="xml""#, "/log/format")?;
        check(r#"resources.limits.memory="lots""#, "/resources/limits/memory")?;
        check(r#"tolerations=[{"kee":"a"}]"#, "'kee'")?;
        check("networkPolicy.apiServerPorts=[]", "/networkPolicy/apiServerPorts")?;
        check(r#"networkPolicy.apiServerCidrs=["here"]"#, "/networkPolicy/apiServerCidrs/0")?;
        check(r#"podDisruptionBudget.maxUnavailable="some""#, "/podDisruptionBudget/maxUnavailable")?;
        check(r#"smokeTest.storageSize="1 GB""#, "/smokeTest/storageSize")?;
        check(r#"monitoring={"podMonitor":true,"serviceMonitor":true}"#, "/monitoring")?;
        let lonely = ["monitoring.serviceMonitor=true", "service.enabled=false"];
        check_refused(helm, &lonely, "set service.enabled, or monitoring.podMonitor instead")
    })
}

#[test]
fn only_the_chosen_clients_reach_the_metrics() -> anyhow::Result<()> {
    with_every_helm(|helm| {
        let monitoring =
            r#"{"namespaceSelector":{"matchLabels":{"kubernetes.io/metadata.name":"monitoring"}}}"#;
        let value = r"networkPolicy.metricsFrom[0].namespaceSelector.matchLabels.kubernetes\.io/metadata\.name=monitoring";
        let objects = helm.template(KUBERNETES[0], &["--set", value])?;
        let rules =
            of_kind(&objects, "NetworkPolicy")[0]["spec"]["ingress"].as_array().context("it has rules")?;
        let mut selectors = Vec::new();
        for rule in rules.iter().filter(|rule| rule["ports"].to_string().contains("metrics")) {
            let clients = rule["from"].as_array().context("a rule without clients admits all")?;
            // The addresses are those of the kubelet's probes.
            selectors
                .extend(clients.iter().filter(|client| client["ipBlock"].is_null()).map(Value::to_string));
        }
        ensure!(selectors == [monitoring], "{selectors:?}");
        Ok(())
    })
}

#[test]
fn one_value_limits_the_metrics_of_the_operator_and_of_the_peers() -> anyhow::Result<()> {
    with_every_helm(|helm| {
        // As docs/operating/install-operator.md has it.
        let objects =
            helm.template(KUBERNETES[0], &["--set", "networkPolicy.metricsNamespaces={monitoring}"])?;
        let policy = of_kind(&objects, "NetworkPolicy")[0];
        let clients = &policy["spec"]["ingress"][0]["from"];
        ensure!(
            clients[0]["namespaceSelector"]["matchExpressions"][0]["values"][0] == "monitoring",
            "{clients}"
        );
        let namespace = policy["metadata"]["namespace"].as_str().context("it has a namespace")?;
        let variable = ("SORCHA_PEER_METRICS_NAMESPACES".to_owned(), format!("monitoring,{namespace}"));
        let start = sorcha_e2e::chart::Start::read(&objects, namespace)?;
        ensure!(start.environment.contains(&variable), "{start:?}");
        Ok(())
    })
}
