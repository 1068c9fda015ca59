//! Plans the ConfigMap beside a declared application. Its keys are the variables that the client libraries
//! read, so a container needs only `envFrom`.

use serde_json::{Value, json};
use sorcha_crds::{API_VERSION, APPLICATION_KIND};

use crate::model::declared::DeclaredApplication;
use crate::names::{self, LABEL_APPLICATION, MANAGER};

/// Where an application's container mounts its projected token, as the file `token`.
pub const TOKEN_DIRECTORY: &str = "/var/run/secrets/sorcha.org";

/// What to do about an application's ConfigMap.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConfigMapWrite {
    Unchanged,
    /// Create this object. The request fails if another writer was first.
    Create(Value),
    /// Send this merge patch. The request fails if the ConfigMap has changed since it was read.
    Patch(Value),
    /// The ConfigMap is not the operator's, and stays as it is.
    Foreign,
}

/// `live` is the ConfigMap of that name, if one exists.
pub fn plan_config_map(
    declared: &DeclaredApplication,
    address: &str,
    roots: &str,
    live: Option<&Value>,
) -> ConfigMapWrite {
    let owner = json!({
        "apiVersion": API_VERSION,
        "kind": APPLICATION_KIND,
        "name": declared.name,
        "uid": declared.uid,
        "controller": true,
    });
    let mut wanted = json!({
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {
            "name": names::application_config_map(&declared.name),
            "namespace": declared.namespace,
            "labels": {
                "app.kubernetes.io/managed-by": MANAGER,
                "app.kubernetes.io/part-of": "sorcha",
                LABEL_APPLICATION: declared.name,
            },
            "ownerReferences": [owner],
        },
        "data": {
            "SORCHA_API": address,
            "SORCHA_CA": roots,
            "SORCHA_TOKEN_FILE": format!("{TOKEN_DIRECTORY}/token"),
        },
    });
    let Some(live) = live else { return ConfigMapWrite::Create(wanted) };
    if !is_own(declared, &live["metadata"]) {
        return ConfigMapWrite::Foreign;
    }
    if contains(live, &wanted) {
        return ConfigMapWrite::Unchanged;
    }
    wanted["metadata"]["resourceVersion"] = live["metadata"]["resourceVersion"].clone();
    ConfigMapWrite::Patch(wanted)
}

/// The ConfigMap of a deleted application of the same name counts too, because Kubernetes may not have
/// deleted it yet.
fn is_own(declared: &DeclaredApplication, metadata: &Value) -> bool {
    let name = declared.name.as_str();
    let mut owners = metadata["ownerReferences"].as_array().into_iter().flatten();
    if let Some(controller) = owners.find(|owner| owner["controller"] == true) {
        return controller["kind"] == APPLICATION_KIND && controller["name"] == name;
    }
    let labels = &metadata["labels"];
    labels["app.kubernetes.io/managed-by"] == MANAGER && labels[LABEL_APPLICATION] == name
}

/// Whether `live` has all fields and entries of `wanted`. Other programs may add their own.
fn contains(live: &Value, wanted: &Value) -> bool {
    match (live, wanted) {
        (_, Value::Object(fields)) => fields.iter().all(|(name, field)| contains(&live[name], field)),
        (Value::Array(items), Value::Array(wanted)) => {
            wanted.iter().all(|wanted| items.iter().any(|item| contains(item, wanted)))
        }
        _ => live == wanted,
    }
}
