//! Tests that a pool's rendered template is kept until the manifest changes it, so that an operator upgrade
//! replaces no pod.

use serde_json::{Value, json};
use sorcha_crds::{EVERYTHING, QUICKSTART, SorchaPeerNetwork, Traces, load, spec_schema};
use sorcha_operator_plan::observed::{ObservedNetwork, ObservedPool, RenderedPool};
use sorcha_operator_plan::{plan, validate};

fn quickstart() -> SorchaPeerNetwork {
    load(QUICKSTART).expect("the example is right")
}

/// Plans with this default image for a pool last rendered as `before`. Returns the rendered pool, StatefulSet
/// and ConfigMap.
fn rendered(
    manifest: &SorchaPeerNetwork,
    before: Option<RenderedPool>,
    image_default: &str,
) -> (RenderedPool, Value, Value) {
    let network = validate(manifest).expect("the manifest is right");
    let mut seen = ObservedNetwork::empty(&network);
    image_default.clone_into(&mut seen.image_default);
    let rendered = before;
    let pool = ObservedPool { replicas: 5, rendered, ..ObservedPool::default() };
    seen.pools.insert("peers".to_owned(), pool);
    let objects = plan(&network, &seen).expect("a cluster can hold it").objects.to_json();
    let of_kind = |kind: &str| {
        let it = objects.iter().find(|object| object["kind"] == kind);
        it.expect("it is planned").clone()
    };
    let set = of_kind("StatefulSet");
    let file = of_kind("ConfigMap");
    let text = set["metadata"]["annotations"]["sorcha.org/rendered"].as_str().expect("it is kept");
    let kept: RenderedPool = serde_json::from_str(text).expect("it can be read back");
    assert_eq!(kept.template, set["spec"]["template"]);
    assert_eq!(file["data"]["peer.yaml"], kept.config.as_str());
    (kept, set, file)
}

fn image(set: &Value) -> &str {
    set.pointer("/spec/template/spec/containers/0/image").and_then(Value::as_str).unwrap_or_default()
}

/// The rendered pool as another version of the operator would have produced it.
fn of_another_version(manifest: &SorchaPeerNetwork) -> RenderedPool {
    let (mut rendered, ..) = rendered(manifest, None, "sorcha-peer:1");
    rendered.template["metadata"]["annotations"]["made-by"] = json!("another version");
    rendered.config.push_str("# another version\n");
    rendered
}

#[test]
fn a_changed_builder_changes_no_pinned_template() {
    let manifest = quickstart();
    let pinned = of_another_version(&manifest);
    let (again, set, file) = rendered(&manifest, Some(pinned.clone()), "sorcha-peer:2");
    assert_eq!(again, pinned);
    assert_eq!(set["spec"]["template"], pinned.template, "also what was edited by hand is put back to this");
    assert_eq!(file["data"]["peer.yaml"], pinned.config.as_str());
}

#[test]
fn a_change_of_the_manifest_renders_anew_and_keeps_the_image() {
    let mut manifest = quickstart();
    let pinned = of_another_version(&manifest);
    manifest.spec.limits.links_max = 7;
    let (changed, set, _) = rendered(&manifest, Some(pinned.clone()), "sorcha-peer:2");
    assert_ne!(changed.inputs, pinned.inputs);
    assert!(changed.config.contains("linksMax: 7") && !changed.config.contains("another version"));
    assert_ne!(changed.template, pinned.template, "a changed file is a changed pod template");
    assert_eq!(image(&set), "sorcha-peer:1");
}

#[test]
fn a_field_outside_template_and_file_keeps_the_pinned_rendering() {
    let mut manifest = quickstart();
    let pinned = of_another_version(&manifest);
    manifest.spec.replicas = 9;
    manifest.spec.storage.size = sorcha_crds::Size::new("2Gi");
    manifest.spec.log.level = "info".to_owned();
    assert_eq!(rendered(&manifest, Some(pinned.clone()), "sorcha-peer:2").0, pinned);
}

#[test]
fn setting_or_removing_the_image_in_the_manifest_changes_it() {
    let mut manifest = quickstart();
    let (first, set, _) = rendered(&manifest, None, "sorcha-peer:1");
    assert_eq!(image(&set), "sorcha-peer:1");
    manifest.spec.image = Some("sorcha-peer:3".to_owned());
    let (named, set, _) = rendered(&manifest, Some(first), "sorcha-peer:2");
    assert_eq!(image(&set), "sorcha-peer:3");
    manifest.spec.image = None;
    let (_, set, _) = rendered(&manifest, Some(named), "sorcha-peer:2");
    assert_eq!(image(&set), "sorcha-peer:2", "a name that is taken away gives way to today's default");
}

/// Collects the paths of all leaf fields, except lists of objects.
fn fields(path: &str, schema: &Value, found: &mut Vec<String>) {
    for (name, property) in schema["properties"].as_object().into_iter().flatten() {
        let path = if path.is_empty() { name.clone() } else { format!("{path}.{name}") };
        if property["properties"].is_object() {
            fields(&path, property, found);
        } else if property["items"]["properties"].is_null() {
            found.push(path);
        }
    }
}

/// Every field that changes template or file changes the digest of their inputs, and no other does.
#[test]
fn the_digest_covers_exactly_the_fields_that_reach_template_and_file() {
    let mut base = quickstart();
    // Groups with a required address or name start with a value that differs from the example's.
    base.spec.traces = Some(Traces { collector: "http://another:4318".to_owned(), one_in: 1 });
    let name = "another".to_owned();
    let kind = "Issuer".to_owned();
    let group = "example.org".to_owned();
    base.spec.tls.issuer = Some(sorcha_crds::Issuer { name, kind, group });
    let whole = serde_json::to_value(&load(EVERYTHING).expect("the example is right").spec).expect("JSON");
    let (before, ..) = rendered(&base, None, "sorcha-peer:1");
    let mut paths = Vec::new();
    fields("", &spec_schema(), &mut paths);
    assert!(paths.len() > 50, "{} fields were found", paths.len());
    // The example has no gateway, and its backup goes to a bucket with a key.
    paths.retain(|path| {
        !path.starts_with("expose.gateway.")
            && !["backup.claimName", "backup.unencrypted"].contains(&path.as_str())
    });
    for path in paths {
        let pointer = format!("/{}", path.replace('.', "/"));
        let value = whole.pointer(&pointer).expect("the example sets every field").clone();
        let mut spec = serde_json::to_value(&base.spec).expect("JSON");
        let mut place = &mut spec;
        for name in path.split('.') {
            place = &mut place[name];
        }
        *place = value;
        let mut changed = base.clone();
        changed.spec = serde_json::from_value(spec).expect("one field of it is another");
        // Some fields break a cross-field rule when set alone.
        if validate(&changed).is_err() || path == "networkId" {
            continue;
        }
        let (after, ..) = rendered(&changed, None, "sorcha-peer:1");
        let differs = (&after.template, &after.config) != (&before.template, &before.config);
        assert_eq!(after.inputs != before.inputs, differs, "{path}");
    }
}

#[test]
fn of_a_gateway_only_its_networks_replace_pods() {
    let with = |gateway: Value| {
        let mut manifest = quickstart();
        let expose = json!({"address": "peer-{ordinal}.ledger.example:443", "gateway": gateway});
        manifest.spec.expose = serde_json::from_value(expose).expect("it has the fields of expose");
        let (rendered, ..) = rendered(&manifest, None, "sorcha-peer:1");
        rendered
    };
    let first = with(json!({"name": "a"}));
    assert_eq!(with(json!({"name": "b", "namespace": "c", "sectionName": "d"})), first);
    for other in [with(Value::Null), with(json!({"name": "a", "sourceRanges": ["10.244.0.0/16"]}))] {
        assert!(other.inputs != first.inputs && other.template != first.template);
    }
}
