//! The network's answer to each declared application.

use std::sync::Arc;

use sorcha_crds::Problem;

use super::refusal::Refusal;
use crate::model::declared::DeclaredApplication;
use crate::model::network::Validated;
use crate::model::observed::ObservedNetwork;

/// A verdict, and the version of the object that it is about.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObjectVerdict {
    pub object: Arc<DeclaredApplication>,
    pub verdict: Verdict,
}

/// Whether a declared application gets its rights.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// The network has not been planned with this version of the object.
    Pending,
    Refused(Refusal),
    Accepted(Acceptance),
}

/// What an admitted application gets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Acceptance {
    /// The URL of the pool's Service.
    pub address: String,
    /// The roots to trust, as PEM; `None` while the network has no usable one.
    pub roots: Option<String>,
    pub submissions_per_second: Option<i32>,
    pub warnings: Vec<Problem>,
    pub obstacle: Option<Obstacle>,
}

/// Why an admitted application cannot use its network now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Obstacle {
    /// The peers' directory lacks the application, a certificate or the cluster's keys.
    NotListed,
    /// A pod of the pool has not been replaced by one with the port for applications.
    PortNotOpen,
    NoReadyPeer,
    /// The network is paused or held, so its NetworkPolicy may lack the namespace. This does not affect an
    /// application that was ready before.
    PolicyNotUpdated,
}

impl Obstacle {
    /// The obstacle for the applications that a pool's directory lists.
    pub(super) fn find(network: &Validated, observed: &ObservedNetwork, pool: &str) -> Option<Self> {
        let directory = observed.applications.directories.get(pool);
        let is_usable =
            directory.is_some_and(|files| files.certificate.is_some() && files.has_cluster_keys());
        let pods = || observed.pools.get(pool).into_iter().flat_map(|pool| pool.pods.values());
        if !is_usable {
            Some(Self::NotListed)
        } else if pods().any(|pod| !pod.has_application_port) {
            Some(Self::PortNotOpen)
        } else if !pods().any(|pod| pod.is_ready) {
            Some(Self::NoReadyPeer)
        } else {
            (!network.applies_changes() && network.spec.network_policy.enabled)
                .then_some(Self::PolicyNotUpdated)
        }
    }
}
