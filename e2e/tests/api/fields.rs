//! How an API server handles a manifest's fields: examples, defaults, and which fields are immutable.

use anyhow::Context as _;
use serde_json::{Value, json};

use crate::{Space, manifest, on_every_server};

/// The spec of an empty manifest after defaulting.
fn defaults() -> Value {
    json!({
        "replicas": 3,
        "storage": {"size": "1Gi", "retain": {"onDelete": true, "onScaleDown": true}},
        "placement": {"spread": {"nodes": "preferred", "zones": "preferred"}},
        "bootstrap": {},
        "discovery": {"refreshInterval": "15m", "heartbeatInterval": "5s", "forgetAfter": "60s"},
        "retention": {},
        "links": {"compression": "lz4", "climbAfter": "45s"},
        "proxy": {"url": "environment"},
        "nat": {"answerStun": false},
        "limits": {"bodyBytesMax": "64Mi", "cacheBytesMax": "32Mi", "linksMax": 1024, "submissionsMax": 4096,
            "submitBytesMax": "256Mi"},
        "tls": {"trustDomain": "sorcha.local", "retainAuthority": true},
        "log": {"level": "info", "format": "text"},
        "shutdown": {"deadline": "10s", "drainDeadline": "10m"},
        "monitoring": {"podMonitor": true, "interval": "30s"},
        "networkPolicy": {"enabled": true},
        "paused": false,
    })
}

/// The defaults with some top-level fields replaced.
fn defaults_but(changes: Value) -> Value {
    let mut spec = defaults();
    if let (Value::Object(spec), Value::Object(changes)) = (&mut spec, changes) {
        spec.extend(changes);
    }
    spec
}

/// Checks that the manifest is accepted and that its spec reads back as `spec`.
fn check_taken(space: &Space, name: &str, text: &str, spec: &Value) -> anyhow::Result<()> {
    let output = space.apply(text)?.ok()?;
    anyhow::ensure!(output.err.is_empty(), "the server warns: {}", output.err);
    let held = without_nulls(&space.get(&format!("spn/{name}"))?["spec"]);
    anyhow::ensure!(held == *spec, "{name}\nheld:   {held}\nwanted: {spec}");
    Ok(())
}

/// Removes nulls. A server may keep a null for a field without a default, and clients treat it as absent.
fn without_nulls(value: &Value) -> Value {
    let Value::Object(fields) = value else { return value.clone() };
    let kept = fields.iter().filter(|(_, value)| !value.is_null());
    kept.map(|(name, value)| (name.clone(), without_nulls(value))).collect()
}

/// The spec of an example, with defaults for the fields that it omits.
fn with_defaults(space: &Space, text: &str) -> anyhow::Result<Value> {
    let args = ["create", "--dry-run=client", "-o", "json"];
    let written = space.server.kubectl_with(&args, text)?.ok()?.json()?;
    let mut spec = defaults();
    overlay(&mut spec, &written["spec"]);
    let pool = json!({
        "replicas": 3,
        "storage": defaults()["storage"],
        "placement": defaults()["placement"],
    });
    for given in spec.get_mut("pools").and_then(Value::as_array_mut).into_iter().flatten() {
        let mut whole = pool.clone();
        overlay(&mut whole, given);
        *given = whole;
    }
    if let Some(given) = spec.get_mut("backup") {
        let mut whole = json!({"every": "1m", "erasureDelay": "7d"});
        overlay(&mut whole, given);
        *given = whole;
    }
    Ok(spec)
}

/// Merges objects field by field and replaces any other value.
fn overlay(base: &mut Value, over: &Value) {
    match (base, over) {
        (Value::Object(base), Value::Object(over)) => {
            for (name, value) in over {
                overlay(base.entry(name).or_insert(Value::Null), value);
            }
        }
        (base, over) => *base = over.clone(),
    }
}

#[test]
fn every_example_is_taken_and_reads_back_with_its_defaults() -> anyhow::Result<()> {
    on_every_server("every_example_is_taken_and_reads_back_with_its_defaults", |space: &Space| {
        for name in crate::examples()? {
            let text = crate::example(&name)?;
            let document = text.split("\n---\n").find(|it| it.contains("kind: SorchaPeerNetwork"));
            let document = document.context("it holds a network")?;
            // An example may name its own namespace; here all go into the test's.
            let lines = document.lines().filter(|line| !line.starts_with("  namespace: "));
            let document: String = lines.flat_map(|line| [line, "\n"]).collect();
            check_taken(space, &name, &document, &with_defaults(space, &document)?)?;
        }
        Ok(())
    })
}

#[test]
fn an_omitted_or_null_field_takes_its_default() -> anyhow::Result<()> {
    on_every_server("an_omitted_or_null_field_takes_its_default", |space: &Space| {
        check_taken(space, "bare", &manifest("bare", ""), &defaults())?;
        let nulls = "replicas:\nnetworkId:\nsite: ~\nimage:\nresources:\nstorage: {size: , className: }\nbootstrap:\n\
                     discovery: {forgetAfter: }\nlinks:\nlimits:\ntls:\nlog: {level: }\nshutdown:";
        check_taken(space, "nulls", &manifest("nulls", nulls), &defaults())?;
        let spec = defaults_but(json!({"resources": {"limits": {"memory": "1Gi"}}}));
        let partly = "resources: {requests: , limits: {cpu: , memory: 1Gi}}";
        check_taken(space, "partly", &manifest("partly", partly), &spec)?;
        let spec = defaults_but(json!({"resources": {"requests": {}, "limits": {"cpu": 1}}}));
        let partly = "resources: {requests: {cpu: , memory: }, limits: {cpu: 1, memory: }}";
        check_taken(space, "partly-2", &manifest("partly-2", partly), &spec)?;
        // Adding or removing a null is not a change.
        for spec in ["", "networkId:\nstorage: {className: }", ""] {
            check_taken(space, "coming", &manifest("coming", spec), &defaults())?;
        }
        let number = "limits: {bodyBytesMax: 1048576}";
        let mut spec = defaults();
        spec["limits"]["bodyBytesMax"] = json!(1_048_576);
        check_taken(space, "number", &manifest("number", number), &spec)
    })
}

/// Checks that a change is refused with all of `expected` in the error, or accepted if `expected` is empty.
fn check_change(space: &Space, from: &str, to: &str, expected: &[&str]) -> anyhow::Result<()> {
    space.kubectl(&["delete", "spn", "changed", "--ignore-not-found"])?.ok()?;
    space.apply(&manifest("changed", from))?.ok().with_context(|| format!("from {from}"))?;
    let output = space.apply(&manifest("changed", to))?;
    anyhow::ensure!((output.code == Some(0)) == expected.is_empty(), "{from} -> {to}: {}", output.err);
    for part in expected {
        anyhow::ensure!(output.err.contains(part), "{from} -> {to}: no '{part}' in: {}", output.err);
    }
    Ok(())
}

#[test]
fn a_change_is_refused_only_for_immutable_fields() -> anyhow::Result<()> {
    on_every_server("a_change_is_refused_only_for_immutable_fields", |space: &Space| {
        let identity = ["spec.networkId cannot be changed", "Make a new network instead"];
        check_change(space, "networkId: a", "networkId: b", &identity)?;
        check_change(space, "networkId: a", "replicas: 3", &identity)?;
        check_change(space, "replicas: 3", "networkId: a", &identity)?;
        check_change(
            space,
            "tls: {trustDomain: a.example}",
            "tls: {trustDomain: b.example}",
            &["spec.tls.trustDomain cannot be changed", "Make a new network instead"],
        )?;

        // The operator compares these with the real claims.
        check_change(space, "storage: {className: a}", "storage: {className: b}", &[])?;
        check_change(space, "storage: {className: a}", "replicas: 3", &[])?;
        check_change(space, "storage: {size: 2Gi}", "storage: {size: 1Gi}", &[])?;

        check_change(space, "storage: {size: 1Gi}", "storage: {size: 2Gi}", &[])?;
        check_change(space, "storage: {size: 1Gi}", "storage: {size: 1073741824}", &[])?;
        check_change(space, "networkId: a\nreplicas: 3", "networkId: a\nreplicas: 9\nsite: b", &[])
    })
}

#[test]
fn values_are_taken_as_people_write_them() -> anyhow::Result<()> {
    on_every_server("values_are_taken_as_people_write_them", |space: &Space| {
        for (index, spec) in [
            "retention: {age: 90d}",
            "retention: {age: 2160h0m0s}",
            "retention: {age: 3650d}",
            "retention: {age: 1y}",
            "retention: {age: 12mo}",
            "retention: {age: null}",
            "discovery: {refreshInterval: 1h30m}",
            "discovery: {refreshInterval: '600'}",
            "discovery: {refreshInterval: 15 minutes}",
            "discovery: {heartbeatInterval: '10', forgetAfter: 1d}",
            "limits: {submitBytesMax: '1e9'}",
            "revoked: [{peer: a, issuedBefore: '2026-12-01T01:00:00+01:00'}]",
        ]
        .iter()
        .enumerate()
        {
            let output = space.apply(&manifest(&format!("spelling-{index}"), spec))?;
            anyhow::ensure!(output.code == Some(0), "{spec}: {}", output.err);
        }
        Ok(())
    })
}
