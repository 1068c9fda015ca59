//! Compares a planned object with the existing one, in the fields that the operator owns.
//!
//! Defaults of the API server and fields of other managers are ignored. An owned field that is no longer
//! planned is a difference, and so is a planned field that another manager has taken over.
//! `metadata.managedFields` lists the owners (structured-merge-diff's `FieldsV1`: `f:` a field, `k:` an
//! element of a list by its keys, `v:` an element of a set, `.` the value itself).

use serde_json::{Map, Value};
use sha2::{Digest as _, Sha256};
use sorcha_crds::Size;
use sorcha_operator_plan::names::MANAGER;

/// Annotation with a digest of the last applied object. It shows whether the plan has changed, even if
/// defaults of the API server make the objects differ.
pub(crate) const ANNOTATION_APPLIED: &str = "sorcha.org/applied";

/// Length of the digest in hex characters: 64 bits, enough to tell two versions of an object apart.
const DIGEST_CHARACTERS: usize = 16;

/// Digest of an object. Maps are ordered, so that equal objects have equal digests.
pub(crate) fn digest(object: &Value) -> String {
    let mut digest = hex::encode(Sha256::digest(object.to_string().as_bytes()));
    digest.truncate(DIGEST_CHARACTERS);
    digest
}

pub(crate) fn with_digest(object: &Value) -> Value {
    let digest = digest(object);
    let mut object = object.clone();
    if let Some(metadata) = object.get_mut("metadata").and_then(Value::as_object_mut) {
        let annotations = metadata.entry("annotations").or_insert_with(|| Value::Object(Map::new()));
        annotations[ANNOTATION_APPLIED] = Value::String(digest);
    }
    object
}

/// The first field that differs, such as `spec.replicas`; none if the objects are equal.
pub(crate) fn difference(wanted: &Value, live: &Value) -> Option<String> {
    let Some(owned) = owned_fields(live) else { return Some("metadata.managedFields".to_owned()) };
    let mut wanted = wanted.clone();
    // The fields that identify the object have no owner.
    for (part, fields) in [("", ["apiVersion", "kind"]), ("/metadata", ["name", "namespace"])] {
        if let Some(Value::Object(part)) = wanted.pointer_mut(part) {
            part.retain(|field, _| !fields.contains(&field.as_str()));
        }
    }
    value(&wanted, Some(live), Some(owned), false)
}

/// The fields that the operator owns by server-side apply.
fn owned_fields(live: &Value) -> Option<&Value> {
    let managers = live["metadata"]["managedFields"].as_array()?;
    let ours = managers.iter().find(|entry| {
        entry["manager"] == MANAGER && entry["operation"] == "Apply" && entry.get("subresource").is_none()
    })?;
    ours.get("fieldsV1")
}

/// The path of the first difference within a value; empty if the value itself differs. `quantity` is true
/// inside a field that holds Quantities.
fn value(wanted: &Value, live: Option<&Value>, owned: Option<&Value>, quantity: bool) -> Option<String> {
    // The API server drops empty values.
    if is_empty(wanted) && live.is_none_or(is_empty) {
        return None;
    }
    let (Some(live), Some(owned)) = (live, owned.and_then(Value::as_object)) else {
        return Some(String::new());
    };
    let is_leaf = owned.is_empty();
    match (wanted, live) {
        (Value::Object(wanted), Value::Object(live)) if !is_leaf => {
            let differing = wanted.iter().find_map(|(field, wanted)| {
                let live = live.get(field);
                let owned = owned.get(&format!("f:{field}"));
                let rest = value(wanted, live, owned, quantity || holds_quantities(field))?;
                Some(path(field, &rest))
            });
            let mut owned = owned.keys().filter_map(|key| key.strip_prefix("f:"));
            // An owned field that is no longer planned.
            differing.or_else(|| owned.find(|field| !wanted.contains_key(*field)).map(str::to_owned))
        }
        (Value::Array(wanted), Value::Array(live)) if !is_leaf => elements(wanted, live, owned, quantity),
        _ => (!covers(wanted, live, quantity)).then(String::new),
    }
}

fn path(field: &str, rest: &str) -> String {
    if rest.is_empty() { field.to_owned() } else { format!("{field}.{rest}") }
}

/// Compares lists whose elements have keys, and sets.
fn elements(wanted: &[Value], live: &[Value], owned: &Map<String, Value>, quantity: bool) -> Option<String> {
    let mut found = 0;
    for (name, below) in owned {
        let Some((kind @ ("k" | "v"), json)) = name.split_once(':') else { continue };
        let json: Value = serde_json::from_str(json).unwrap_or_default();
        let is_it = |element: &&Value| if kind == "k" { has_keys(element, &json) } else { **element == json };
        let rest = match (wanted.iter().find(is_it), live.iter().find(is_it)) {
            (Some(_), Some(_)) if kind == "v" => None,
            (Some(wanted), live) if kind == "k" => value(wanted, live, Some(below), quantity),
            _ => Some(String::new()),
        };
        if let Some(rest) = rest {
            return Some(path(name, &rest));
        }
        found += 1;
    }
    (found < wanted.len()).then(String::new)
}

/// Whether an element has these keys. A missing key matches, because the API server defaults it, such as
/// `protocol: TCP`.
fn has_keys(element: &Value, keys: &Value) -> bool {
    let Some(keys) = keys.as_object() else { return false };
    keys.iter().all(|(key, value)| element.get(key).is_none_or(|it| it == value))
}

/// Whether two atomically owned values are equal, ignoring defaults and the format of Quantities.
fn covers(wanted: &Value, live: &Value, quantity: bool) -> bool {
    match (wanted, live) {
        (Value::Object(wanted), Value::Object(live)) => wanted.iter().all(|(field, wanted)| {
            let quantity = quantity || holds_quantities(field);
            match live.get(field) {
                Some(live) => covers(wanted, live, quantity),
                None => is_empty(wanted),
            }
        }),
        (Value::Array(wanted), Value::Array(live)) => {
            wanted.len() == live.len()
                && wanted.iter().zip(live).all(|(wanted, live)| covers(wanted, live, quantity))
        }
        (wanted, live) => wanted == live || (quantity && is_same_quantity(wanted, live)),
    }
}

/// Whether a field holds Quantities, which Kubernetes rewrites in canonical form.
fn holds_quantities(field: &str) -> bool {
    matches!(field, "requests" | "limits" | "storage" | "sizeLimit" | "divisor" | "overhead")
}

/// `1024Mi` and `1Gi` are the same; so are `500m` and `0.5`.
fn is_same_quantity(wanted: &Value, live: &Value) -> bool {
    let amount = |value: &Value| match value {
        Value::String(text) => Size::new(text).thousandths(),
        Value::Number(number) => Size::new(number.to_string()).thousandths(),
        _ => None,
    };
    amount(wanted).is_some_and(|wanted| Some(wanted) == amount(live))
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Array(array) => array.is_empty(),
        Value::Object(object) => object.is_empty(),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// A planned StatefulSet, reduced to the fields that these tests need.
    fn wanted() -> Value {
        json!({
            "apiVersion": "apps/v1",
            "kind": "StatefulSet",
            "metadata": {"name": "a", "namespace": "n", "labels": {"l": "1"}},
            "spec": {
                "replicas": 3,
                "template": {"spec": {
                    "containers": [{
                        "name": "peer",
                        "image": "i",
                        "env": [{"name": "SIZE", "value": "1024Mi"}],
                        "ports": [{"containerPort": 7450}],
                        "resources": {"requests": {"memory": "1024Mi", "cpu": "500m"}},
                    }],
                    "securityContext": {},
                }},
                "volumeClaimTemplates": [{"metadata": {"name": "state"}, "spec": {"resources": {"requests": {"storage": "1Gi"}}}}],
            },
        })
    }

    /// The same object as the API server returns it: with defaults, canonical Quantities and managed fields.
    fn live() -> Value {
        json!({
            "apiVersion": "apps/v1",
            "kind": "StatefulSet",
            "metadata": {
                "name": "a", "namespace": "n", "uid": "u", "resourceVersion": "7",
                "labels": {"l": "1", "foreign": "x"},
                "managedFields": [
                    {"manager": "kubectl", "operation": "Update", "fieldsV1": {"f:metadata": {"f:labels": {"f:foreign": {}}}}},
                    {"manager": "sorcha-operator", "operation": "Apply", "subresource": "status", "fieldsV1": {}},
                    {"manager": "sorcha-operator", "operation": "Apply", "fieldsV1": {
                        "f:metadata": {"f:labels": {"f:l": {}}},
                        "f:spec": {
                            "f:replicas": {},
                            "f:template": {"f:spec": {
                                "f:containers": {"k:{\"name\":\"peer\"}": {
                                    ".": {}, "f:name": {}, "f:image": {},
                                    "f:env": {"k:{\"name\":\"SIZE\"}": {".": {}, "f:name": {}, "f:value": {}}},
                                    "f:ports": {"k:{\"containerPort\":7450,\"protocol\":\"TCP\"}": {".": {}, "f:containerPort": {}}},
                                    "f:resources": {"f:requests": {"f:cpu": {}, "f:memory": {}}},
                                }},
                                "f:securityContext": {},
                            }},
                            "f:volumeClaimTemplates": {},
                        },
                    }},
                ],
            },
            "spec": {
                "replicas": 3,
                "revisionHistoryLimit": 10,
                "template": {"spec": {
                    "restartPolicy": "Always",
                    "containers": [
                        {
                            "name": "peer",
                            "image": "i",
                            "imagePullPolicy": "IfNotPresent",
                            "env": [{"name": "SIZE", "value": "1024Mi"}],
                            "ports": [{"containerPort": 7450, "protocol": "TCP"}],
                            "resources": {"requests": {"memory": "1Gi", "cpu": "0.5"}},
                        },
                        {"name": "injected", "image": "mesh"},
                    ],
                    "securityContext": {},
                }},
                "volumeClaimTemplates": [{
                    "metadata": {"name": "state"},
                    "spec": {"volumeMode": "Filesystem", "resources": {"requests": {"storage": "1Gi"}}},
                    "status": {"phase": "Pending"},
                }],
            },
            "status": {"replicas": 3},
        })
    }

    fn set(object: &mut Value, pointer: &str, value: Value) {
        *object.pointer_mut(pointer).expect("the fixture has it") = value;
    }

    fn differs(change: impl FnOnce(&mut Value, &mut Value)) -> Option<String> {
        let mut wanted = wanted();
        let mut live = live();
        change(&mut wanted, &mut live);
        difference(&wanted, &live)
    }

    const CONTAINER: &str = "/spec/template/spec/containers/0";
    const OURS: &str = "/metadata/managedFields/2/fieldsV1";

    #[test]
    fn defaults_spellings_and_fields_of_others_are_no_difference() {
        assert_eq!(differs(|_, _| {}), None);
    }

    #[test]
    fn an_edited_field_is_a_difference() {
        let field = |change: fn(&mut Value, &mut Value)| differs(change).expect("it differs");
        assert_eq!(field(|_, live| set(live, "/spec/replicas", json!(2))), "spec.replicas");
        let memory = format!("{CONTAINER}/resources/requests/memory");
        let path = differs(|_, live| set(live, &memory, json!("2Gi"))).expect("it differs");
        assert!(path.ends_with("resources.requests.memory"), "{path}");
        // An environment variable is compared as text, not as a Quantity.
        let value = format!("{CONTAINER}/env/0/value");
        assert!(differs(|_, live| set(live, &value, json!("1Gi"))).is_some());
        let storage = "/spec/volumeClaimTemplates/0/spec/resources/requests/storage";
        assert!(differs(|_, live| set(live, storage, json!("2Gi"))).is_some());
        assert!(differs(|_, live| set(live, storage, json!("1024Mi"))).is_none());
    }

    #[test]
    fn a_removed_field_or_element_is_a_difference() {
        assert!(differs(|_, live| set(live, "/metadata/labels", json!({"foreign": "x"}))).is_some());
        assert!(differs(|_, live| set(live, &format!("{CONTAINER}/env"), json!([]))).is_some());
        let containers = "/spec/template/spec/containers";
        assert!(differs(|_, live| set(live, containers, json!([{"name": "injected"}]))).is_some());
    }

    #[test]
    fn a_field_removed_from_the_plan_is_a_difference() {
        assert!(differs(|wanted, _| set(wanted, &format!("{CONTAINER}/env"), json!([]))).is_some());
        assert!(differs(|wanted, _| set(wanted, "/metadata/labels", json!({}))).is_some());
        assert!(differs(|wanted, _| set(wanted, "/spec/volumeClaimTemplates", json!([]))).is_some());
    }

    #[test]
    fn a_newly_planned_field_or_lost_field_ownership_is_a_difference() {
        let port = json!([{"containerPort": 7450}, {"containerPort": 7451}]);
        assert!(differs(|wanted, _| set(wanted, &format!("{CONTAINER}/ports"), port)).is_some());
        let taken = json!({"f:other": {}});
        assert!(differs(|_, live| set(live, &format!("{OURS}/f:metadata/f:labels"), taken)).is_some());
        assert!(differs(|_, live| set(live, "/metadata/managedFields", json!([]))).is_some());
    }

    #[test]
    fn the_digest_changes_with_the_planned_object_and_is_stored_in_an_annotation() {
        let one = wanted();
        let mut other = wanted();
        assert_eq!(digest(&one), digest(&wanted()));
        set(&mut other, "/spec/replicas", json!(4));
        assert_ne!(digest(&one), digest(&other));
        assert_eq!(with_digest(&one)["metadata"]["annotations"][ANNOTATION_APPLIED], digest(&one));
    }
}
