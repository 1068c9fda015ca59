//! The labels and annotations that a manifest gives to every object of its network. An object's own entries
//! take precedence.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::model::network::Validated;
use crate::names::ANNOTATION_COMMON_METADATA;

/// `spec.commonLabels` and `spec.commonAnnotations`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommonMetadata {
    labels: BTreeMap<String, String>,
    annotations: BTreeMap<String, String>,
}

impl CommonMetadata {
    /// Those of a manifest.
    pub fn of(network: &Validated) -> Self {
        Self {
            labels: network.spec.common_labels.clone(),
            annotations: network.spec.common_annotations.clone(),
        }
    }

    /// Adds them to an object or a template.
    pub fn add_to(&self, mut object: Value) -> Value {
        for (field, key, value) in self.entries() {
            let entry = &mut object["metadata"][field][key];
            if entry.is_null() {
                *entry = value.into();
            }
        }
        object
    }

    /// Adds them to the metadata of a typed object.
    pub fn add_to_metadata(&self, metadata: &ObjectMeta) -> ObjectMeta {
        ObjectMeta::deserialize(&self.add_to(json!({"metadata": metadata}))["metadata"])
            .expect("only text was added")
    }

    /// The merge patch for an object that the operator does not apply as a whole; `None` if the object is up
    /// to date. `recorded` is its [`ANNOTATION_COMMON_METADATA`], which shows the entries that the manifest
    /// has dropped since.
    pub fn patch(&self, recorded: Option<&str>) -> Option<Value> {
        let before: Self = recorded.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default();
        if before == *self {
            return None;
        }
        let record = (*self != Self::default()).then(|| json!(self).to_string());
        let mut patch = json!({"metadata": {"annotations": {ANNOTATION_COMMON_METADATA: record}}});
        for (field, key, _) in before.entries() {
            patch["metadata"][field][key] = Value::Null;
        }
        Some(self.add_to(patch))
    }

    /// The field of the metadata, the key and the value of each entry.
    fn entries(&self) -> impl Iterator<Item = (&str, &str, &str)> {
        let fields = [("labels", &self.labels), ("annotations", &self.annotations)];
        fields.into_iter().flat_map(|(field, map)| {
            map.iter().map(move |(key, value)| (field, key.as_str(), value.as_str()))
        })
    }
}
