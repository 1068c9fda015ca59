//! The trait through which the dashboard finds networks and their peers. The Kubernetes controller and local
//! mode each implement it.

use std::sync::Arc;

use sorcha_crds::SorchaPeerNetworkStatus;
use sorcha_operator_plan::problems::CommandStyle;
use sorcha_operator_plan::step::PeerAddress;
use sorcha_pki::enrolment::NetworkRef;

use super::DashboardError;
use crate::peers::Identity;

/// The present state of a network.
pub struct NetworkMembers {
    /// The operator's identity, with which the peers are called.
    pub identity: Arc<Identity>,
    pub commands: CommandStyle,
    pub status: SorchaPeerNetworkStatus,
    pub peers: Vec<NetworkMember>,
}

/// A peer of a network.
#[derive(Debug, Clone)]
pub struct NetworkMember {
    pub pool: String,
    pub peer: PeerAddress,
    /// Port of its TLS address; none while it does not run.
    pub port: Option<u16>,
    /// Its admin port, which serves its dashboard, if the peer runs on this machine.
    pub local_admin_port: Option<u16>,
}

/// Finds networks and their peers.
#[tonic::async_trait]
pub trait NetworkSource: Send + Sync + 'static {
    async fn list(&self) -> Result<Vec<NetworkRef>, DashboardError>;

    async fn find(&self, network: &NetworkRef) -> Result<NetworkMembers, DashboardError>;
}
