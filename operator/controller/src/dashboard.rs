//! The dashboard's data source in a cluster: lists the `SorchaPeerNetwork` objects, and finds a network's
//! pods and the certificate with which the dashboard calls their peers.

use std::net::{IpAddr, Ipv4Addr};

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
use kube::api::ListParams;
use kube::core::DynamicObject;
use kube::{Api, Client, ResourceExt as _};
use sorcha_crds::SorchaPeerNetwork;
use sorcha_operator_kube::{Kind, StoredManifest, peers_of};
use sorcha_operator_plan::names::{LABEL_POOL, PORT_PEER};
use sorcha_operator_plan::problems::CommandStyle;
use sorcha_operator_plan::step::PeerAddress;
use sorcha_operator_services::dashboard::{DashboardError, NetworkMember, NetworkMembers, NetworkSource};
use sorcha_operator_services::error_chain;
use sorcha_pki::enrolment::NetworkRef;

use crate::ca::{Authorities, CaScope};

/// The networks that one client is allowed to read.
pub(crate) struct ClusterNetworks {
    client: Client,
    /// Empty means all namespaces.
    namespaces: Vec<String>,
    authorities: Authorities,
}

impl ClusterNetworks {
    /// Covers these namespaces, or the whole cluster if the list is empty.
    pub(crate) fn new(client: Client, namespaces: Vec<String>) -> Self {
        let authorities = Authorities::new(client.clone());
        Self { client, namespaces, authorities }
    }
}

fn failed(what: &str, error: &kube::Error) -> DashboardError {
    DashboardError::Unavailable(format!("{what}: {}", error_chain(error)))
}

#[tonic::async_trait]
impl NetworkSource for ClusterNetworks {
    async fn list(&self) -> Result<Vec<NetworkRef>, DashboardError> {
        let apis: Vec<Api<SorchaPeerNetwork>> = match &*self.namespaces {
            [] => vec![Api::all(self.client.clone())],
            some => some.iter().map(|namespace| Api::namespaced(self.client.clone(), namespace)).collect(),
        };
        let mut networks = Vec::new();
        for api in apis {
            let found = api.list_metadata(&ListParams::default()).await;
            let found = found.map_err(|error| failed("listing networks", &error))?;
            networks.extend(found.items.iter().map(|network| NetworkRef {
                namespace: network.namespace().unwrap_or_default(),
                network: network.name_any(),
            }));
        }
        Ok(networks)
    }

    async fn find(&self, network: &NetworkRef) -> Result<NetworkMembers, DashboardError> {
        let networks: Api<DynamicObject> =
            Kind::SorchaPeerNetwork.api(self.client.clone(), Some(&network.namespace));
        let stored = networks.get_opt(&network.network).await;
        let stored = stored.map_err(|error| failed("reading the network", &error))?;
        let stored = StoredManifest::read(stored.ok_or_else(|| DashboardError::no_network(network))?);
        let validated = stored.validate().map_err(|error| DashboardError::Unavailable(error.to_string()))?;
        let scope = CaScope::of(&network.namespace, &validated);
        let identity = self.authorities.identity(&scope, Timestamp::now()).await;
        let identity = identity.map_err(|error| DashboardError::Unavailable(error.to_string()))?;
        let pods: Api<Pod> = Api::namespaced(self.client.clone(), &network.namespace);
        let pods = pods.list(&peers_of(&network.network)).await;
        let pods = pods.map_err(|error| failed("listing pods", &error))?;
        let peers = pods.items.iter().map(|pod| member(pod, &scope)).collect();
        let commands =
            CommandStyle::Cluster { namespace: network.namespace.clone(), network: network.network.clone() };
        Ok(NetworkMembers { identity, commands, status: stored.object.status.unwrap_or_default(), peers })
    }
}

fn member(pod: &Pod, scope: &CaScope) -> NetworkMember {
    let name = pod.name_any();
    let address = pod.status.as_ref().and_then(|status| status.pod_ip.as_deref()?.parse::<IpAddr>().ok());
    let peer = PeerAddress {
        uri: scope.peer_uri(&name),
        pod: name,
        pod_uid: pod.uid().unwrap_or_default(),
        address: address.unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED)),
    };
    let pool = pod.labels().get(LABEL_POOL).cloned().unwrap_or_default();
    NetworkMember { pool, peer, port: address.map(|_| PORT_PEER), local_admin_port: None }
}
