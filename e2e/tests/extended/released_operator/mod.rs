//! The same manifests go to `render` of the latest release and of today's operator. What the release accepted
//! gives the same objects, unless it has a value that the manual lists as refused. Today's operator keeps the
//! pods that the release made.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use sorcha_e2e::programs::{ProgramOutput, command_of, directory, run};
use sorcha_e2e::released_programs;

/// Manifests that combine several values.
const COMBINATIONS: usize = 60;
/// Values in each of them.
const COMBINED: usize = 6;

/// The values of `manifest_values.yaml` that the release accepted and that are refused now, as JSON, each
/// with the fields in which it is. docs/reference/manifest.md lists their kinds.
const REFUSED: [(&[&str], &[&str]); 7] = [
    (
        &["discovery.refreshInterval", "shutdown.drainDeadline", "tls.rotateAuthorityAfter"],
        &[r#""90""#, "600"],
    ),
    (&["retention.age", "retention.idempotencyKeys"], &[r#""90""#, "600", r#""1m""#, r#""15m""#]),
    (
        &["bans"],
        &[
            r#"["198.51.100"]"#,
            r#"["192.0.2.300"]"#,
            r#"["10.0.0.x"]"#,
            r#"["1.2"]"#,
            r#"["192.0.2.01"]"#,
            r#"["a","198.51.100.0/24","198.51.100"]"#,
        ],
    ),
    (&["revoked"], &[r#"[{"peer":"198.51.100"}]"#, r#"[{"peer":"192.0.2.1"}]"#]),
    (&["hold"], &[r#"["all"]"#]),
    (&["registers"], &[r#"[{"members":["net-peers-*"],"name":"orders","retention":{"age":"90"}}]"#]),
    (&["backup"], &[r#"{"claimName":"backups"}"#]),
];

/// Objects by kind and name.
type Objects = BTreeMap<String, Value>;

/// A field of the spec, with dots, and its value.
type Setting = (String, Value);

fn settings() -> anyhow::Result<Vec<Setting>> {
    let groups: Vec<BTreeMap<String, Vec<Value>>> =
        serde_saphyr::from_str(include_str!("manifest_values.yaml"))?;
    let mut settings = Vec::new();
    for group in &groups {
        for field in group["fields"].iter().filter_map(Value::as_str) {
            settings.extend(group["values"].iter().map(|value| (field.to_owned(), value.clone())));
        }
    }
    Ok(settings)
}

fn is_refused((field, value): &Setting) -> bool {
    let value = value.to_string();
    REFUSED
        .iter()
        .any(|(fields, values)| fields.contains(&field.as_str()) && values.contains(&value.as_str()))
}

fn manifest<'a>(settings: impl IntoIterator<Item = &'a Setting>) -> Value {
    let mut spec = json!({});
    for (field, value) in settings {
        *field.split('.').fold(&mut spec, |group, name| &mut group[name]) = value.clone();
    }
    json!({ "apiVersion": "sorcha.org/v1alpha1", "kind": "SorchaPeerNetwork", "metadata": { "name": "net" }, "spec": spec })
}

fn render(operator: &Path, manifest: &Value) -> anyhow::Result<ProgramOutput> {
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, manifest.to_string())?;
    run(command_of(operator).args(["render", "-o", "json", "-f"]).arg(file.path()))
}

fn objects(rendered: &ProgramOutput) -> anyhow::Result<Objects> {
    let list = rendered.json()?;
    let named =
        |object: &Value| (format!("{} {}", object["kind"], object["metadata"]["name"]), object.clone());
    Ok(list["items"].as_array().into_iter().flatten().map(named).collect())
}

/// Removes a StatefulSet's annotation with its template, and returns the digest in it. While an operator
/// computes the same digest from the manifest, it keeps that template, whatever it would render itself.
fn take_digest(object: &mut Value) -> anyhow::Result<Value> {
    let annotation = object.pointer_mut("/metadata/annotations/sorcha.org~1rendered").map(Value::take);
    let Some(Value::String(text)) = annotation else { return Ok(Value::Null) };
    Ok(serde_json::from_str::<Value>(&text)?["inputs"].take())
}

/// Applies the intended differences to an object of the release. Those of a pod template reach only pods that
/// a change of the manifest replaces.
fn apply_known_differences(object: &mut Value, manifest: &Value) {
    for list in ["containers", "initContainers"] {
        let containers =
            object.pointer_mut(&format!("/spec/template/spec/{list}")).and_then(Value::as_array_mut);
        let runs_peer_image =
            |container: &&mut Value| container["name"] == "peer" || container["name"] == "backup";
        for peer in containers.into_iter().flatten().filter(runs_peer_image) {
            // A new network runs the image of its operator's version.
            if manifest["spec"]["image"].is_null() {
                peer["image"] = concat!("sorcha-peer:", env!("CARGO_PKG_VERSION")).into();
            }
        }
    }
    // A tainted node does not count as an empty one.
    let constraints = object.pointer_mut("/spec/template/spec/topologySpreadConstraints");
    for constraint in constraints.and_then(Value::as_array_mut).into_iter().flatten() {
        if constraint["whenUnsatisfiable"] == "DoNotSchedule" {
            constraint["nodeTaintsPolicy"] = "Honor".into();
        }
    }
    // The ports of an application are open only if the manifest says so.
    if let Some(rules) = object.pointer_mut("/spec/ingress").and_then(Value::as_array_mut) {
        for ports in rules.iter_mut().filter_map(|rule| rule["ports"].as_array_mut()) {
            ports.retain(|port| port["port"] != 8080);
        }
        rules.retain(|rule| rule["ports"] != json!([]));
    }
}

/// Removes the variable that tells a peer its node, which the release does not set.
fn remove_node_variable(object: &mut Value) {
    for list in ["containers", "initContainers"] {
        let variables = object.pointer_mut(&format!("/spec/template/spec/{list}/0/env"));
        if let Some(variables) = variables.and_then(Value::as_array_mut) {
            variables.retain(|variable| variable["name"] != "SORCHA_NODE");
        }
    }
}

/// Compares today's objects with those of the release.
fn compare(manifest: &Value, old: Objects, mut new: Objects) -> anyhow::Result<()> {
    // The budgets count complete copies, where those of the release counted ready pods. They affect no pod.
    new.retain(|_, object| object["kind"] != "PodDisruptionBudget");
    for (name, mut before) in old.into_iter().filter(|(_, object)| object["kind"] != "PodDisruptionBudget") {
        let mut now = new.remove(&name).with_context(|| format!("{name} is missing"))?;
        ensure!(take_digest(&mut before)? == take_digest(&mut now)?, "the pods of {name} would be replaced");
        apply_known_differences(&mut before, manifest);
        remove_node_variable(&mut now);
        ensure!(before == now, "{name} was\n{before}\nand is\n{now}");
    }
    ensure!(new.is_empty(), "there are more objects: {:?}", new.keys());
    Ok(())
}

#[test]
fn a_manifest_that_a_release_rendered_gives_the_same_objects_and_keeps_the_pods() -> anyhow::Result<()> {
    let released = released_programs!();
    // Returns whether the release accepts the manifest.
    let check = |manifest: &Value| -> anyhow::Result<bool> {
        let old = render(&released.operator, manifest)?;
        if old.code != Some(0) {
            return Ok(false);
        }
        let context = || format!("{} accepts {}", released.release, manifest["spec"]);
        let new = render(&directory().join("sorcha-operator"), manifest)?.ok().with_context(context)?;
        compare(manifest, objects(&old)?, objects(&new)?).with_context(context)?;
        Ok(true)
    };
    let mut accepted = Vec::new();
    for setting in settings()? {
        if is_refused(&setting) {
            let refusal = render(&directory().join("sorcha-operator"), &manifest([&setting]))?;
            let is_named = refusal.err.contains(&format!("spec.{}", setting.0));
            ensure!(refusal.code == Some(2) && is_named, "{setting:?} is not refused: {}", refusal.err);
        } else if check(&manifest([&setting]))? {
            accepted.push(setting);
        }
    }
    let mut combined = 0;
    for number in 0..COMBINATIONS {
        let random = Sha256::digest(number.to_string());
        let pick = |index: usize| {
            usize::from(u16::from_be_bytes([random[2 * index], random[2 * index + 1]])) % accepted.len()
        };
        combined += usize::from(check(&manifest((0..COMBINED).map(|index| &accepted[pick(index)])))?);
    }
    ensure!(
        accepted.len() > 200 && combined > COMBINATIONS / 2,
        "only {} and {combined} were accepted",
        accepted.len()
    );
    Ok(())
}

#[test]
fn render_warns_of_doubtful_values_on_standard_error() -> anyhow::Result<()> {
    let quoted_port =
        json!({ "spec": { "containers": [{ "name": "a", "ports": [{ "containerPort": "80" }] }] } });
    let setting = ("podTemplate".to_owned(), quoted_port);
    let rendered = render(&directory().join("sorcha-operator"), &manifest([&setting]))?.ok()?;
    ensure!(rendered.err.starts_with("warning: spec.podTemplate"), "{}", rendered.err);
    ensure!(!objects(&rendered)?.is_empty());
    Ok(())
}
