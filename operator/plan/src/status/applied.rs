//! Tracks whether the manifest as its author wrote it is in effect. A change waits while the network is
//! paused or held, or a request fails, and an older CustomResourceDefinition drops fields.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use serde_json::json;
use sorcha_crds::{SorchaPeerNetworkSpec, SorchaPeerNetworkStatus};

use crate::applications::pools_with_port;
use crate::kubernetes::rendered::remove_defaults;
use crate::model::finding::Finding;
use crate::model::network::Validated;
use crate::model::observed::ObservedNetwork;
use crate::model::reason::Reason;
use crate::sha256;

/// Conditions that describe objects which the operator applies, and so say nothing about a change that waits.
const OF_APPLIED_OBJECTS: [&str; 4] = ["BackedUp", "Restored", "Exposed", "PartnersLinked"];

pub(super) struct AppliedSpec {
    pub(super) digest: String,
    /// The manifest has changed since.
    pub(super) is_outdated: bool,
}

impl AppliedSpec {
    pub(super) fn new(
        network: &Validated,
        observed: &ObservedNetwork,
        before: Option<&SorchaPeerNetworkStatus>,
    ) -> Self {
        let wanted = digest_spec(&network.spec);
        let is_held_back = !network.applies_changes() || observed.is_interrupted;
        match before.and_then(|status| status.applied_digest.clone()).filter(|_| is_held_back) {
            Some(digest) => Self { is_outdated: digest != wanted, digest },
            None => Self { digest: wanted, is_outdated: false },
        }
    }

    /// While a change waits, gives conditions the generation that they had before. `kubectl wait` then goes
    /// on waiting.
    pub(super) fn keep_generations(
        &self,
        conditions: &mut [Condition],
        before: Option<&SorchaPeerNetworkStatus>,
    ) {
        let Some(before) = before.filter(|_| self.is_outdated) else { return };
        for condition in conditions.iter_mut().filter(|it| OF_APPLIED_OBJECTS.contains(&it.type_.as_str())) {
            if let Some(last) = before.condition(&condition.type_) {
                condition.observed_generation = last.observed_generation;
            }
        }
    }
}

/// Covers what a pause holds back. Defaults are left out, so that a later version with more fields computes
/// the same digest.
fn digest_spec(spec: &SorchaPeerNetworkSpec) -> String {
    // Changes of applications and grants take effect during a pause, but no pool begins to serve them.
    let serving_pools = pools_with_port(spec);
    let mut rest = json!(SorchaPeerNetworkSpec {
        paused: false,
        applications: Vec::new(),
        application_grants: Vec::new(),
        ..spec.clone()
    });
    remove_defaults(&mut rest, &json!(SorchaPeerNetworkSpec::default()));
    sha256(json!([rest, serving_pools]).to_string())
}

pub(super) fn report_lost_fields(observed: &ObservedNetwork) -> Option<Finding> {
    if observed.lost_fields.is_empty() {
        return None;
    }
    let facts = format!(
        "The manifest has lost {}, probably because a rollback installed an older CRD.",
        observed.lost_fields.join(", ")
    );
    let step = "Install the chart of this operator's version, and apply the manifest again \
                (docs/operating/install-operator.md#if-a-manifest-has-lost-fields).";
    Some(Finding::degraded(Reason::FieldsLost, facts, step))
}
