//! Builds the ConfigMap of a pool. It holds the configuration file `peer.yaml`, the file `denied` if anything
//! is banned or revoked, the file `partners` if there are partners or other pools, the file `vacant` for a
//! lone peer, and for each peer the address that its load balancer was given. All peers of the pool share it;
//! name and advertised address come from each pod's environment.

use serde_json::{Value, json};
use sorcha_config::ConfigFile;
use sorcha_crds::{Delivery, Pool};

use super::pod_template::{
    APPLICATIONS_DIRECTORY, OWN_TLS_DIRECTORY, PROXY_DIRECTORY, STATE_DIRECTORY, TLS_DIRECTORY,
};
use super::pool_metadata;
use super::service::peers_with_own;
use crate::model::delivery;
use crate::model::exposure::gateway_networks;
use crate::model::network::Validated;
use crate::model::observed::{ObservedNetwork, RenderedPool};
use crate::names::{self, PORT_ADMIN, PORT_API, PORT_APPLICATIONS, PORT_PEER};
use crate::{applications, denied, partners, peer_config};

pub(super) fn build(
    network: &Validated,
    observed: &ObservedNetwork,
    pool: &Pool,
    rendered: &RenderedPool,
) -> Value {
    let mut data = json!({"peer.yaml": rendered.config});
    let denied = denied::text(network);
    if !denied.is_empty() {
        data[denied::FILE] = denied.into();
    }
    // Peers read these files while they run, so an address that comes late or changes replaces no pod.
    if pool.expose.as_ref().is_some_and(|expose| expose.per_peer) {
        for (ordinal, peer) in peers_with_own("Service", network, observed, pool) {
            if let Some(address) = observed.exposure.assigned_address(&network.name, pool, ordinal) {
                data[sorcha_config::addresses_file(&peer)] = format!("{address}\n").into();
            }
        }
    }
    let partners = partners::file_text(network, &list_other_seeds(network, observed, pool));
    if !partners.is_empty() {
        data[partners::FILE] = partners.into();
    }
    if has_lone_peer(network, pool) {
        data[sorcha_config::VACANT_FILE] = list_vacant_seeds(network, observed, pool).into();
    }
    let name = names::pool(&network.name, &pool.name);
    let metadata = pool_metadata(&name, network, observed, pool);
    json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data})
}

/// Whether the pool has the network's only peer, and the manifest names no peers elsewhere.
fn has_lone_peer(network: &Validated, pool: &Pool) -> bool {
    network.wanted_peers().eq([(pool.name.as_str(), 0)])
        && network.active_partners().next().is_none()
        && network.spec.bootstrap.addresses.is_empty()
}

/// The other seeds in the configuration of a lone peer, one on each line. Without this list, the peer would
/// miss them and be offline. A leaving peer, or a new one that still has the list, dials the lone peer.
fn list_vacant_seeds(network: &Validated, observed: &ObservedNetwork, own: &Pool) -> String {
    let vacant = peer_config::seeds(&own.name).into_iter().filter(|seed| *seed != (own.name.as_str(), 0));
    vacant.map(|(pool, ordinal)| peer_address(network, observed, pool, ordinal) + "\n").collect()
}

/// The addresses of the seeds of all other pools. Leaving seeds are included, because they need a link to
/// hand over their transactions.
fn list_other_seeds(network: &Validated, observed: &ObservedNetwork, own: &Pool) -> Vec<String> {
    let mut addresses = Vec::new();
    for (pool, wanted) in observed.pools_with_removed(network).filter(|(pool, _)| *pool != own.name) {
        let current = observed.pools.get(pool);
        let exists = |ordinal: &u32| {
            *ordinal < wanted
                || current.is_some_and(|set| *ordinal < set.replicas || set.pods.contains_key(ordinal))
        };
        let ordinals = (0..peer_config::SEEDS).filter(exists);
        addresses.extend(ordinals.map(|ordinal| peer_address(network, observed, pool, ordinal)));
    }
    addresses
}

fn peer_address(network: &Validated, observed: &ObservedNetwork, pool: &str, ordinal: u32) -> String {
    let peer = names::peer(&network.name, pool, ordinal);
    format!("{}:{PORT_PEER}", names::host(&peer, &network.name, pool, &observed.namespace))
}

/// The configuration file of a pool's peers. It lists the seeds (the peers to contact first) whether they run
/// or not, so that neither scaling nor another pool changes the file.
pub(crate) fn config(network: &Validated, observed: &ObservedNetwork, pool: &Pool) -> ConfigFile {
    let seed = |(pool, ordinal): (&str, u32)| peer_address(network, observed, pool, ordinal);
    let seeds = peer_config::seeds(&pool.name).into_iter().map(seed);
    let mut file = peer_config::shared(network)
        // Probes use the pod's first address, of either family.
        .with("listen.peer", format!("0.0.0.0:{PORT_PEER}"))
        .with("listen.ipv6", true)
        .with("listen.api", format!("127.0.0.1:{PORT_API}"))
        // Probes and scrapes come from outside the pod; the NetworkPolicy keeps them inside the cluster.
        .with("listen.admin", format!("0.0.0.0:{PORT_ADMIN}"))
        .with("bootstrap.addresses", peer_config::bootstrap(seeds, network))
        .with("state.directory", STATE_DIRECTORY);
    if applications::has_port(&network.spec, &pool.name) {
        file = file
            .with("listen.applications", format!("0.0.0.0:{PORT_APPLICATIONS}"))
            .with("listen.applicationsDirectory", APPLICATIONS_DIRECTORY);
    }
    if let Some(networks) = gateway_networks(pool) {
        file = file.with("listen.gateways", networks);
    }
    let file = peer_config::with_registers(file, Some(pool), !network.spec.registers.is_empty());
    let file = match delivery::of(network, observed) {
        Delivery::Secret => file.with("tls.directory", TLS_DIRECTORY),
        Delivery::Enrol => file.with("tls.directory", OWN_TLS_DIRECTORY).with("tls.enrolment", TLS_DIRECTORY),
    };
    match network.spec.proxy.credentials_secret {
        Some(_) => file.with("proxy.credentialsDirectory", PROXY_DIRECTORY),
        None => file,
    }
}
