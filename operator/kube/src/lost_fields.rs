//! Finds the fields that an older CustomResourceDefinition has dropped from a stored manifest.
//!
//! `metadata.managedFields` lists each field that a client has set. When a client removes a field, the API
//! server removes it from that list too. When the API server prunes a field that the definition lacks, the
//! field stays in the list.

use std::collections::BTreeSet;

use kube::core::DynamicObject;
use serde_json::{Map, Value};

/// Most fields that are reported (a guess: more would not be read).
const FIELDS_MAX: usize = 16;

/// The paths of the lost fields, such as `spec.backup`, sorted.
pub(crate) fn find_lost_fields(stored: &DynamicObject) -> Vec<String> {
    let mut lost = BTreeSet::new();
    for fields in stored.metadata.managed_fields.iter().flatten().filter_map(|it| it.fields_v1.as_ref()) {
        collect_missing("spec", &fields.0["f:spec"], &stored.data["spec"], &mut lost);
    }
    lost.into_iter().take(FIELDS_MAX).collect()
}

/// `managed` has the format `FieldsV1`, in which `f:` begins the name of a field, and `k:` the keys of a
/// list's entry.
fn collect_missing(path: &str, managed: &Value, value: &Value, lost: &mut BTreeSet<String>) {
    for (key, below) in managed.as_object().into_iter().flatten() {
        if let Some((name, fields)) = key.strip_prefix("f:").zip(value.as_object()) {
            let path = format!("{path}.{name}");
            match fields.get(name) {
                Some(field) => collect_missing(&path, below, field, lost),
                None => _ = lost.insert(path),
            }
        } else if let Some(index) = key.strip_prefix("k:").and_then(|keys| find_entry(value, keys)) {
            collect_missing(&format!("{path}[{index}]"), below, &value[index], lost);
        }
    }
}

fn find_entry(list: &Value, keys: &str) -> Option<usize> {
    let keys: Map<String, Value> = serde_json::from_str(keys).ok()?;
    list.as_array()?.iter().position(|entry| keys.iter().all(|(name, value)| entry[name] == *value))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_field_is_lost_if_it_has_a_manager_and_no_value() {
        let managed = json!({"f:spec": {
            ".": {}, "f:replicas": {}, "f:image": {}, "f:backup": {"f:to": {}},
            "f:pools": {r#"k:{"name":"b"}"#: {".": {}, "f:name": {}, "f:hold": {}}},
        }});
        let stored = json!({
            "metadata": {"managedFields": [{"fieldsV1": managed}, {"fieldsV1": {"f:status": {"f:partners": {}}}}]},
            "spec": {"replicas": 3, "image": null, "pools": [{"name": "a"}, {"name": "b"}]},
        });
        let stored = serde_json::from_value(stored).expect("an object");
        assert_eq!(find_lost_fields(&stored), ["spec.backup", "spec.pools[1].hold"]);
    }
}
