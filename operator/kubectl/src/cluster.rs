//! The plugin's access to the Kubernetes API server: lists networks (`SorchaPeerNetwork` objects) and their
//! peers (pods), and selects the ones that `--network` and `--peer` name.

use std::collections::BTreeMap;
use std::time::Duration;

use k8s_openapi::api::core::v1::{ConfigMap, Pod};
use kube::api::ListParams;
use kube::core::{DynamicObject, NamespaceResourceScope};
use kube::{Api, Client, Resource, ResourceExt as _};
use serde::Deserialize as _;
use sorcha_cli::{Failure, progress, text};
use sorcha_client::PeerConnector as _;
use sorcha_client::client::TIMEOUT_DEFAULT;
use sorcha_crds::SorchaPeerNetworkStatus;
use sorcha_operator_kube::client::{self, ClientError};
use sorcha_operator_kube::{Kind, peers_of};
use sorcha_proto::v1::status::State;

use super::Global;
use super::failure::api_failure;
use super::forward::PeerConnection;

/// Peers that are called at the same time. Each call forwards a port through the API server.
pub(super) const CALLS_MAX: usize = 8;
/// How long a peer may take to answer before the next one is tried, unless `--timeout` is given (a guess).
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
/// Peers that are tried for one command (a guess: if so many fail, the others will too).
const PROBES_MAX: usize = 5;

/// The cluster and namespace that the command line selects.
pub(super) struct Cluster {
    pub(super) client: Client,
    pub(super) namespace: String,
    pub(super) global: Global,
}

/// An untyped network, so that networks stored by another version are listed too.
pub(super) type Network = DynamicObject;

/// The status of a network; the default one if it cannot be decoded.
pub(super) fn status_of(network: &Network) -> SorchaPeerNetworkStatus {
    SorchaPeerNetworkStatus::deserialize(&network.data["status"]).unwrap_or_default()
}

/// A peer that has a pod.
#[derive(Debug, Clone)]
pub(super) struct Peer {
    pub(super) name: String,
    pub(super) is_ready: bool,
}

impl Cluster {
    pub(super) async fn connect(global: &Global) -> Result<Self, Failure> {
        let config = client::config(global.kubeconfig.as_ref(), global.context.as_deref()).await;
        let config = config.map_err(|error| match error {
            ClientError::Unusable(_) => Failure::failed(error),
            _ => Failure::usage(error),
        })?;
        let namespace = global.namespace.clone().unwrap_or_else(|| config.default_namespace.clone());
        let client = Client::try_from(config).map_err(|error| {
            Failure::Failed(format!("cannot create a client for the API server: {error}"))
        })?;
        Ok(Self { client, namespace, global: global.clone() })
    }

    pub(super) fn networks(&self) -> Api<Network> {
        Kind::SorchaPeerNetwork.api(self.client.clone(), Some(&self.namespace))
    }

    /// The objects of one kind in the namespace.
    pub(super) fn api<K: Resource<DynamicType = (), Scope = NamespaceResourceScope>>(&self) -> Api<K> {
        Api::namespaced(self.client.clone(), &self.namespace)
    }

    pub(super) fn pods(&self) -> Api<Pod> {
        self.api()
    }

    /// The entries of a ConfigMap; empty if it does not exist. `what` is for the error.
    pub(super) async fn read_config_map(
        &self,
        what: &str,
        name: &str,
    ) -> Result<BTreeMap<String, String>, Failure> {
        let map = self.call(what, self.api::<ConfigMap>().get_opt(name)).await?;
        Ok(map.and_then(|map| map.data).unwrap_or_default())
    }

    /// Waits for a response of the API server; `what` is for the error.
    pub(super) async fn call<T>(
        &self,
        what: &str,
        asked: impl Future<Output = kube::Result<T>>,
    ) -> Result<T, Failure> {
        let within = self.global.timeout.unwrap_or(TIMEOUT_DEFAULT);
        let answer = progress::shown("waiting for the API server", tokio::time::timeout(within, asked)).await;
        match answer {
            Ok(answer) => answer.map_err(|error| api_failure(what, &error)),
            Err(_) => Err(Failure::TimedOut(format!(
                "{what}: the API server did not answer within {within:?}: try a longer --timeout"
            ))),
        }
    }

    pub(super) async fn list_networks(&self) -> Result<Vec<Network>, Failure> {
        match self.call("listing networks", self.networks().list(&ListParams::default())).await {
            Ok(found) => Ok(found.items),
            // The API server's response for an unknown kind.
            Err(Failure::Refused(message)) if message.contains("404 page not found") => {
                Err(Failure::Refused(
                    "this cluster has no SorchaPeerNetworks: install the operator (docs/operating/install-operator.md), or choose another --context"
                        .to_owned(),
                ))
            }
            Err(failure) => Err(failure),
        }
    }

    /// The network that `--network` names, else the only one.
    pub(super) async fn network(&self) -> Result<Network, Failure> {
        self.pick(self.global.network.as_deref(), self.list_networks().await?)
    }

    pub(super) fn pick(&self, name: Option<&str>, mut all: Vec<Network>) -> Result<Network, Failure> {
        let namespace = &self.namespace;
        let known = all.iter().map(kube::ResourceExt::name_any).collect::<Vec<_>>().join(", ");
        if let Some(name) = name {
            let found = all.into_iter().find(|network| network.name_any() == name);
            let known = if known.is_empty() { "it has none".to_owned() } else { format!("it has {known}") };
            return found.ok_or_else(|| {
                Failure::Usage(format!(
                    "the namespace {namespace} has no network '{name}': {known}; use -n to choose another namespace"
                ))
            });
        }
        match (all.pop(), all.len()) {
            (Some(network), 0) => Ok(network),
            (None, _) => Err(Failure::Usage(format!(
                "the namespace {namespace} has no network: choose another namespace with -n, or list all networks with `kubectl get spn -A`"
            ))),
            _ => Err(Failure::Usage(format!(
                "the namespace {namespace} has more than one network: name one of {known} with --network"
            ))),
        }
    }

    /// The peers of a network that have a pod, in natural order.
    pub(super) async fn peers(&self, network: &str) -> Result<Vec<Peer>, Failure> {
        let pods = self.call("listing pods", self.pods().list(&peers_of(network))).await?;
        let peer = |pod: &Pod| Peer { name: pod.name_any(), is_ready: is_ready(pod) };
        let mut peers: Vec<Peer> = pods.items.iter().map(peer).collect();
        peers.sort_by(|a, b| text::natural_sort_key(&a.name).cmp(&text::natural_sort_key(&b.name)));
        Ok(peers)
    }

    /// The peer that `name` abbreviates, else `name` itself: a banned or lost peer need not have a pod.
    pub(super) async fn full_peer_name(&self, network: &str, name: &str) -> Result<String, Failure> {
        Ok(pick(&self.peers(network).await?, name)?.map_or(name, |peer| &peer.name).to_owned())
    }

    pub(super) fn peer_connection(&self, peer: &str) -> PeerConnection {
        let Global { output, timeout, .. } = self.global;
        PeerConnection { pods: self.pods(), peer: peer.to_owned(), output, timeout }
    }

    /// The peer that `--peer` names, else the first that is ready.
    pub(super) async fn selected_peer(&self) -> Result<PeerConnection, Failure> {
        let network = self.network().await?.name_any();
        let peers = self.peers(&network).await?;
        let chosen = match &self.global.peer {
            Some(name) => pick(&peers, name)?,
            None => peers.iter().find(|peer| peer.is_ready).or(peers.first()),
        };
        chosen.map(|peer| self.peer_connection(&peer.name)).ok_or_else(|| {
            let known = peers.iter().map(|peer| peer.name.as_str()).collect::<Vec<_>>().join(", ");
            match &self.global.peer {
                Some(name) if !known.is_empty() => {
                    Failure::Usage(format!("{network} has no peer '{name}'; it has {known}"))
                }
                _ => Failure::Unreachable(format!(
                    "{network} has no pods: `{} status {network}` says why",
                    super::PROGRAM
                )),
            }
        })
    }

    /// The peer that `--peer` names, else the first that answers and does not drain. A pod stays ready for a
    /// while after its peer has failed. The peer is chosen before the command sends anything, so a
    /// transaction is never submitted twice.
    pub(super) async fn answering_peer(&self) -> Result<PeerConnection, Failure> {
        if self.global.peer.is_none() {
            let mut peers = self.peers(&self.network().await?.name_any()).await?;
            peers.sort_by_key(|peer| !peer.is_ready);
            for peer in peers.iter().take(PROBES_MAX) {
                let connection = self.peer_connection(&peer.name);
                let probe = Box::pin(async { connection.connect().await?.status().await });
                let answer = tokio::time::timeout(self.global.timeout.unwrap_or(PROBE_TIMEOUT), probe).await;
                if matches!(answer, Ok(Ok(status)) if status.state() != State::Draining) {
                    return Ok(connection);
                }
            }
        }
        // If no peer answers, the command reports the error of the first one.
        self.selected_peer().await
    }

    /// The peer that `--peer` names, for commands that require this flag.
    pub(super) async fn required_peer(&self, verb: &str) -> Result<PeerConnection, Failure> {
        if self.global.peer.is_none() {
            let message = format!("say which peer: `{} {verb} --peer NAME`", super::PROGRAM);
            return Err(Failure::Usage(message));
        }
        self.selected_peer().await
    }

    /// The name and connection of every peer of the network.
    pub(super) async fn all_peers(&self) -> Result<Vec<(String, PeerConnection)>, Failure> {
        let network = self.network().await?.name_any();
        let peers = self.peers(&network).await?;
        Ok(peers.into_iter().map(|peer| (peer.name.clone(), self.peer_connection(&peer.name))).collect())
    }
}

/// Whether a pod is ready, or at least the peer in it.
pub(super) fn is_ready(pod: &Pod) -> bool {
    let conditions = pod.status.as_ref().and_then(|status| status.conditions.as_deref()).unwrap_or_default();
    pod.labels().contains_key(sorcha_operator_plan::names::LABEL_PEER_READY)
        || conditions.iter().any(|it| it.type_ == "Ready" && it.status == "True")
}

/// The peer with this name, or whose name ends with a dash and this suffix.
pub(super) fn pick<'a>(peers: &'a [Peer], name: &str) -> Result<Option<&'a Peer>, Failure> {
    if let Some(peer) = peers.iter().find(|peer| peer.name == name) {
        return Ok(Some(peer));
    }
    let found: Vec<&Peer> = peers.iter().filter(|peer| text::is_end_of(name, &peer.name)).collect();
    if found.len() <= 1 {
        return Ok(found.first().copied());
    }
    let names = found.iter().map(|peer| peer.name.as_str()).collect::<Vec<_>>().join(", ");
    Err(Failure::Usage(format!("'{name}' means more than one peer: {names}; give the full name")))
}
