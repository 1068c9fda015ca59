//! Reports the result of a reconcile to Kubernetes: writes a network's status if it has changed, and records
//! Events.

mod event;

use std::time::Instant;

use kube::api::Patch;
use serde_json::json;
use sorcha_crds::SorchaPeerNetworkStatus;
use sorcha_operator_kube::{ApiError, Kind, Objects};
use sorcha_pki::enrolment::NetworkRef;

pub(crate) use event::{NetworkEvents, Reporter};

/// A status that was written.
#[derive(Debug)]
pub(crate) struct WrittenStatus {
    pub status: SorchaPeerNetworkStatus,
    /// The manifest's resource version after the write.
    pub version: String,
    /// When it was written.
    pub at: Instant,
    /// The API server's message if the installed CRD lacks fields of the status, which were dropped.
    pub missing_fields: Option<String>,
}

/// Writes the status if it differs from the previous one. If the installed CRD is older, only the fields that
/// it declares are written.
pub(crate) async fn write_status(
    objects: &Objects,
    key: &NetworkRef,
    previous: Option<&SorchaPeerNetworkStatus>,
    status: &SorchaPeerNetworkStatus,
) -> Result<Option<WrittenStatus>, ApiError> {
    if previous == Some(status) {
        return Ok(None);
    }
    let object = json!({
        "apiVersion": sorcha_crds::API_VERSION,
        "kind": sorcha_crds::KIND,
        "metadata": {"name": key.network, "namespace": key.namespace},
        "status": status,
    });
    let kind = Kind::SorchaPeerNetwork;
    let NetworkRef { namespace, network } = key;
    let (written, missing_fields) =
        match objects.patch_status(kind, namespace, network, &Patch::Apply(&object)).await {
            Err(error) if error.is_undeclared_field() => {
                let change = json!({"status": status});
                let written = objects.patch_status(kind, namespace, network, &Patch::Merge(&change)).await?;
                (written, Some(error.to_string()))
            }
            outcome => (outcome?, None),
        };
    let version = written["metadata"]["resourceVersion"].as_str();
    Ok(version.map(|version| WrittenStatus {
        status: status.clone(),
        version: version.to_owned(),
        at: Instant::now(),
        missing_fields,
    }))
}
