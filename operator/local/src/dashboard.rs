//! Tells the operator's dashboard server about the network that runs on this machine: its peers, and the
//! operator's TLS identity for calling them. The supervisor updates the list of peers; the identity is issued
//! on demand by the network's certificate authority.

use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::Arc;

use jiff::Timestamp;
use parking_lot::Mutex;
use sorcha_crds::SorchaPeerNetworkStatus;
use sorcha_operator_plan::problems::CommandStyle;
use sorcha_operator_plan::registers::RegistersState;
use sorcha_operator_plan::step::PeerAddress;
use sorcha_operator_services::dashboard::{DashboardError, NetworkMember, NetworkMembers, NetworkSource};
use sorcha_operator_services::peers::Identity;
use sorcha_pki::enrolment::NetworkRef;

use crate::NAMESPACE;
use crate::authority::read_signer;

/// The running network. Clones share it.
#[derive(Clone, Default)]
pub struct LocalNetwork(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    running: Option<RunningNetwork>,
    identity: Option<Arc<Identity>>,
    status: SorchaPeerNetworkStatus,
    registers: Option<(String, RegistersState)>,
}

/// A network whose peers run on this machine.
#[derive(Debug, Clone)]
pub struct RunningNetwork {
    pub network: String,
    pub trust_domain: String,
    pub network_id: String,
    /// Folder of its certificate authority.
    pub authority: PathBuf,
    /// How the commands in next steps reach its peers.
    pub commands: CommandStyle,
    pub peers: Vec<NetworkMember>,
}

/// A peer on this machine. It has no port while it does not run.
pub fn local_member(pool: &str, name: &str, uri: &str, port: Option<u16>) -> NetworkMember {
    let pod = name.to_owned();
    let uri = uri.to_owned();
    let address = Ipv4Addr::LOCALHOST.into();
    NetworkMember {
        pool: pool.to_owned(),
        peer: PeerAddress { pod, pod_uid: String::new(), uri, address },
        port,
        local_admin_port: None,
    }
}

impl LocalNetwork {
    /// The operator's identity in the running network.
    pub(crate) fn identity(&self) -> Result<Arc<Identity>, String> {
        let mut state = self.0.lock();
        let running = state.running.clone().ok_or("the network has not started")?;
        state.identity(&running)
    }

    pub(crate) fn peers(&self) -> Vec<NetworkMember> {
        self.0.lock().running.as_ref().map_or_default(|running| running.peers.clone())
    }

    /// Makes the next call use an identity of the present roots.
    pub(crate) fn forget_identity(&self) {
        self.0.lock().identity = None;
    }

    /// Replaces the partners and problems that the dashboard shows.
    pub(crate) fn set_status(&self, status: SorchaPeerNetworkStatus) {
        self.0.lock().status = status;
    }

    /// The roots (PEM) under which the private registers were last checked, and their state.
    pub(crate) fn registers(&self) -> Option<(String, RegistersState)> {
        self.0.lock().registers.clone()
    }

    pub(crate) fn set_registers(&self, bundle: String, state: RegistersState) {
        self.0.lock().registers = Some((bundle, state));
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
        let signer = read_signer(&running.authority).map_err(|error| error.to_string())?;
        let identity = signer.issue_identity(&running.trust_domain, &running.network_id, now);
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
        Ok(NetworkMembers {
            identity,
            commands: running.commands,
            status: state.status.clone(),
            peers: running.peers,
        })
    }
}
