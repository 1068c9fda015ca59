//! Decodes the manifests that the API server stores.
//!
//! Kubernetes does not validate stored objects again when their definition changes, so a manifest can have a
//! value that this version does not know. Each is decoded separately, so that such a manifest does not affect
//! the others.

use kube::core::DynamicObject;
use serde_json::Value;
use sorcha_crds::{Problem, SorchaPeerNetwork, SorchaPeerNetworkSpec, SorchaPeerNetworkStatus};
use sorcha_operator_plan::{Invalid, Validated};
use sorcha_operator_services::manifest::{validate_for_enrolment, validate_stored};

use crate::lost_fields::find_lost_fields;

/// A manifest, even if its spec cannot be decoded.
#[derive(Debug, Clone, PartialEq)]
pub struct StoredManifest {
    /// The manifest; with a default spec if the stored one cannot be decoded.
    pub object: SorchaPeerNetwork,
    /// Paths of the fields that an older definition has dropped from the spec.
    pub lost_fields: Vec<String>,
    unreadable: Option<Invalid>,
}

impl StoredManifest {
    /// Decodes an object of the API server.
    pub fn read(mut stored: DynamicObject) -> Self {
        let lost_fields = find_lost_fields(&stored);
        let mut take = |field: &str| stored.data.get_mut(field).map_or_default(Value::take);
        let (spec, unreadable) = match serde_path_to_error::deserialize(take("spec")) {
            Ok(spec) => (spec, None),
            Err(error) => {
                (SorchaPeerNetworkSpec::default(), Some(Invalid { problems: vec![problem(&error)] }))
            }
        };
        // Only the operator writes the status, so an unreadable one is dropped and written again.
        let status =
            serde_json::from_value::<Option<SorchaPeerNetworkStatus>>(take("status")).unwrap_or_default();
        let mut object = SorchaPeerNetwork::new("", spec);
        object.metadata = stored.metadata;
        object.status = status;
        Self { object, lost_fields, unreadable }
    }

    /// Validates the manifest. The error lists all problems. The result may have refusals.
    pub fn validate(&self) -> Result<Validated, Invalid> {
        match &self.unreadable {
            Some(unreadable) => Err(unreadable.clone()),
            None => validate_stored(&self.object),
        }
    }

    /// Validates the manifest for issuing certificates: roots in `spec.tls.federated` that cannot be parsed
    /// are left out. `None` if anything else is wrong.
    pub fn validate_for_enrolment(&self) -> Option<Validated> {
        if self.unreadable.is_none() { validate_for_enrolment(&self.object) } else { None }
    }
}

fn problem(error: &serde_path_to_error::Error<serde_json::Error>) -> Problem {
    let path = match error.path().to_string() {
        root if root == "." => "spec".to_owned(),
        path => format!("spec.{path}"),
    };
    let message = format!(
        "{}: this version of the operator does not support it. Correct the field, or run a version of the operator that does.",
        error.inner()
    );
    Problem::new(path, message)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn read(spec: &Value, status: &Value) -> StoredManifest {
        let stored = json!({
            "apiVersion": "sorcha.org/v1alpha1", "kind": "SorchaPeerNetwork",
            "metadata": {"name": "ledger", "namespace": "a", "uid": "u", "generation": 4}, "spec": spec, "status": status,
        });
        StoredManifest::read(serde_json::from_value(stored).expect("an object"))
    }

    #[test]
    fn an_unreadable_value_is_reported_with_its_field() {
        for (spec, field, value) in [
            (json!({"links": {"compression": "zstd"}}), "spec.links.compression", "zstd"),
            (json!({"replicas": "many"}), "spec.replicas", "many"),
            (json!({"pools": [{"name": "a"}, {"name": "b", "storage": 7}]}), "spec.pools[1].storage", "7"),
            (json!({"tls": {"delivery": "post"}}), "spec.tls.delivery", "post"),
            (json!(null), "spec", "null"),
        ] {
            let manifest = read(&spec, &Value::Null);
            let problems = manifest.validate().expect_err("it cannot be read").problems;
            assert_eq!(problems.len(), 1, "{problems:?}");
            assert_eq!(problems[0].path, field);
            assert!(problems[0].message.contains(value), "{}", problems[0].message);
            assert_eq!(manifest.object.metadata.generation, Some(4));
        }
    }

    #[test]
    fn an_unreadable_status_hides_no_spec() {
        let manifest = read(&json!({"replicas": 5}), &json!({"peers": "five"}));
        assert_eq!(manifest.validate().expect("the spec is right").peers(), 5);
        assert_eq!(manifest.object.status, None);
        let manifest = read(&json!({}), &json!({"peers": 5}));
        assert_eq!(manifest.object.status.map(|status| status.peers), Some(5));
    }
}
