//! Tells the operator's dashboard server about the network that runs on this machine: its peers, and the operator's TLS identity for
//! calling them. The supervisor updates the list of peers; the identity is issued on demand by the network's certificate authority.

use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::Arc;

use jiff::Timestamp;
use parking_lot::Mutex;
use sorcha_crds::{PartnerStatus, SorchaPeerNetworkStatus};
use sorcha_operator_plan::step::PeerAddress;
use sorcha_operator_services::Signer;
use sorcha_operator_services::dashboard::{DashboardError, NetworkMember, NetworkMembers, NetworkSource};
use sorcha_operator_services::peers::Identity;
use sorcha_pki::enrolment::NetworkRef;
use sorcha_pki::files::read_authority;

use crate::NAMESPACE;

/// The running network. Clones share it.
#[derive(Clone, Default)]
pub struct LocalNetwork(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    running: Option<RunningNetwork>,
    identity: Option<Arc<Identity>>,
    partners: Vec<PartnerStatus>,
}

/// A network whose peers run on this machine.
#[derive(Debug, Clone)]
pub struct RunningNetwork {
    /// `metadata.name`.
    pub network: String,
    /// Trust domain of its root.
    pub trust_domain: String,
    /// Network id in its peers' URIs.
    pub network_id: String,
    /// Folder of its certificate authority.
    pub authority: PathBuf,
    /// Its peers.
    pub peers: Vec<NetworkMember>,
}

/// A peer on this machine. It has no port while it does not run.
pub fn local_member(pool: &str, name: &str, uri: &str, port: Option<u16>) -> NetworkMember {
    let (pod, uri, address) = (name.to_owned(), uri.to_owned(), Ipv4Addr::LOCALHOST.into());
    NetworkMember {
        pool: pool.to_owned(),
        peer: PeerAddress { pod, pod_uid: String::new(), uri, address },
        port,
    }
}

impl LocalNetwork {
    /// The operator's identity in the running network.
    pub(crate) fn identity(&self) -> Result<Arc<Identity>, String> {
        let mut state = self.0.lock();
        let running = state.running.clone().ok_or("the network has not started")?;
        state.identity(&running)
    }

    /// The peers of the running network.
    pub(crate) fn peers(&self) -> Vec<NetworkMember> {
        self.0.lock().running.as_ref().map(|running| running.peers.clone()).unwrap_or_default()
    }

    /// Replaces the partners that the dashboard shows.
    pub(crate) fn set_partners(&self, partners: Vec<PartnerStatus>) {
        self.0.lock().partners = partners;
    }

    /// Replaces what the dashboard shows.
    pub fn update(&self, running: RunningNetwork) {
        self.0.lock().running = Some(running);
    }
}

impl State {
    fn identity(&mut self, running: &RunningNetwork) -> Result<Arc<Identity>, String> {
        let now = Timestamp::now();
        if let Some(identity) = self.identity.as_ref().filter(|identity| now < identity.renew_at) {
            return Ok(Arc::clone(identity));
        }
        let authority = read_authority(&running.authority).map_err(|error| error.to_string())?;
        let identity = Signer::new(authority).issue_identity(&running.trust_domain, &running.network_id, now);
        Ok(Arc::clone(self.identity.insert(Arc::new(identity?))))
    }
}

#[tonic::async_trait]
impl NetworkSource for LocalNetwork {
    async fn list(&self) -> Result<Vec<NetworkRef>, DashboardError> {
        let running = self.0.lock().running.clone();
        let network = running.map(|it| NetworkRef { namespace: NAMESPACE.to_owned(), network: it.network });
        Ok(network.into_iter().collect())
    }

    async fn find(&self, network: &NetworkRef) -> Result<NetworkMembers, DashboardError> {
        let mut state = self.0.lock();
        let running = state.running.clone();
        let running = running.filter(|it| network.namespace == NAMESPACE && network.network == it.network);
        let running = running.ok_or_else(|| DashboardError::no_network(network))?;
        let identity = state.identity(&running).map_err(DashboardError::Unavailable)?;
        let status = SorchaPeerNetworkStatus {
            partners: state.partners.clone(),
            ..SorchaPeerNetworkStatus::default()
        };
        Ok(NetworkMembers { identity, status, peers: running.peers })
    }
}
