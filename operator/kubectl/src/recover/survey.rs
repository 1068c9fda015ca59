//! Reads what is left of a network: its manifest, Secrets, volumes and running peers. Changes nothing.

use std::collections::{BTreeMap, BTreeSet};

use kube::ResourceExt as _;
use kube::api::ListParams;
use serde_json::{Value, json};
use sorcha_cli::Failure;
use sorcha_operator_kube::{Kind, StoredManifest, peers_of};
use sorcha_operator_plan::{Validated, names};
use sorcha_pki::files::{RETIRED_FILE, TRUST_FILE};
use sorcha_pki::trust::Root;

use super::input::RecoveryFiles;
use super::objects::{Collection, is_terminating, name_of};
use super::peers::{PeerSnapshot, ask_peers};
use super::roots::{RootInventory, list_authority_roots, parse_roots, read_entry};
use super::volumes::{VolumeInventory, claim_of};
use crate::cluster::Cluster;

/// A network at one moment.
pub(super) struct Survey {
    /// The manifest in the cluster, or else the one in the files.
    pub(super) network: Validated,
    /// The network's object in the cluster.
    pub(super) stored: Option<Value>,
    pub(super) lacks_namespace: bool,
    /// The ConfigMap with the roots that the peers get.
    pub(super) trust_bundle: Option<Value>,
    /// The operator's Secrets, and those that the manifest or the files name.
    pub(super) secrets: BTreeMap<String, Value>,
    /// Empty if the network does not exist.
    pub(super) peers: Vec<Result<PeerSnapshot, String>>,
}

impl Survey {
    pub(super) async fn read(cluster: &Cluster, files: &RecoveryFiles) -> Result<Self, Failure> {
        let stored = find_network(cluster, files).await?;
        let Some(manifest) = stored.as_ref().or(files.network.as_ref()) else {
            return Err(ask_for_manifest(cluster).await);
        };
        let network = validate_manifest(manifest)?;
        // A user who may not read namespaces cannot create one either.
        let lacks_namespace = stored.is_none()
            && matches!(Collection::namespaces(cluster).get(&cluster.namespace).await, Ok(None));
        // The operator creates the CA before this ConfigMap. In the other order, a CA that is just being
        // created would look lost.
        let trust_bundle =
            Collection::of(cluster, Kind::ConfigMap).get(&names::trust_bundle(&network.name)).await?;
        let secrets = read_secrets(cluster, &network, files).await?;
        let peers = if stored.is_some() { ask_peers(cluster, &network).await } else { Vec::new() };
        Ok(Self { network, stored, lacks_namespace, trust_bundle, secrets, peers })
    }

    pub(super) fn authority(&self) -> Option<&Value> {
        self.secrets.get(&names::authority_secret(&self.network.name))
    }

    /// The Secrets with the peers' certificates, for `tls.delivery: secret`.
    pub(super) fn certificate_secrets(&self) -> impl Iterator<Item = &Value> {
        self.secrets.values().filter(|secret| {
            let pool = secret["metadata"]["labels"][names::LABEL_POOL].as_str();
            pool.is_some_and(|pool| name_of(secret) == names::tls_secret(&self.network.name, pool))
        })
    }

    pub(super) fn answering_peers(&self) -> Vec<&PeerSnapshot> {
        self.peers.iter().flatten().collect()
    }

    /// All roots that can be found, if `authority` is the CA's Secret.
    pub(super) fn collect_roots(&self, authority: Option<&Value>, files: &RecoveryFiles) -> RootInventory {
        let mut roots = RootInventory::new(&self.network, authority);
        roots.add(files.roots.roots().map(Root::der), "--roots-file", false);
        for key in [TRUST_FILE, RETIRED_FILE] {
            if let Some(map) = &self.trust_bundle {
                let pem = map["data"][key].as_str().unwrap_or_default();
                roots.add(parse_roots(pem), name_of(map), authority.is_none());
            }
            for secret in self.certificate_secrets() {
                roots.add(parse_roots(read_entry(secret, key)), name_of(secret), authority.is_none());
            }
        }
        let replaced = self.secrets.get(&name_copy(&names::authority_secret(&self.network.name)));
        for secret in self.authority().into_iter().chain(replaced) {
            roots.add(list_authority_roots(secret), name_of(secret), false);
        }
        for peer in self.answering_peers() {
            roots.add_peer(peer);
        }
        roots
    }
}

/// The name under which a CA's Secret is kept when an export replaces it.
pub(super) fn name_copy(secret: &str) -> String {
    format!("{secret}-replaced")
}

pub(super) fn validate_manifest(manifest: &Value) -> Result<Validated, Failure> {
    let name = name_of(manifest);
    if is_terminating(manifest) {
        return Err(Failure::Refused(format!(
            "{name} is being deleted: wait until it is gone, and repeat this command with -f MANIFEST"
        )));
    }
    let mut manifest = manifest.clone();
    if manifest["spec"].is_null() {
        manifest["spec"] = json!({});
    }
    let stored = StoredManifest::read(serde_json::from_value(manifest).map_err(Failure::usage)?);
    stored
        .validate()
        .and_then(Validated::without_refusals)
        .map_err(|error| Failure::Usage(format!("correct the manifest of {name} first: {error}")))
}

async fn find_network(cluster: &Cluster, files: &RecoveryFiles) -> Result<Option<Value>, Failure> {
    let all = cluster.list_networks().await?;
    let found = match (files.network.as_ref().map(name_of), cluster.global.network.as_deref()) {
        (Some(name), Some(flag)) if name != flag => {
            return Err(Failure::Usage(format!("the manifest is of {name}: remove --network {flag}")));
        }
        (Some(name), _) | (None, Some(name)) => all.into_iter().find(|network| network.name_any() == name),
        (None, None) if all.is_empty() => None,
        (None, None) => Some(cluster.pick(None, all)?),
    };
    Ok(found.map(|network| json!(network)))
}

async fn ask_for_manifest(cluster: &Cluster) -> Failure {
    let inventory = read_volumes(cluster).await.map_or_default(|(inventory, _)| inventory);
    let claims = inventory.claims.iter().map(name_of).chain(inventory.list_released().map(claim_of));
    let peers: BTreeSet<&str> = claims.filter_map(|claim| claim.strip_prefix("state-")).collect();
    let survivors = if peers.is_empty() {
        "No volume of a peer was found, so also check -n".to_owned()
    } else {
        format!("These peers have a volume: {}", Vec::from_iter(peers).join(", "))
    };
    Failure::Usage(format!(
        "the namespace {} does not have the network: give its manifest with -f, and also any export of its CA. {survivors}",
        cluster.namespace
    ))
}

/// The Secrets that the user has to provide.
pub(super) fn list_referenced_secrets(network: &Validated) -> BTreeSet<String> {
    let spec = &network.spec;
    let of_backup = spec.backup.iter().flat_map(|backup| [&backup.credentials_secret, &backup.key_secret]);
    let of_applications = spec.applications.iter().map(|application| &application.token_secret);
    of_backup.chain(of_applications).chain([&spec.proxy.credentials_secret]).flatten().cloned().collect()
}

async fn read_secrets(
    cluster: &Cluster,
    network: &Validated,
    files: &RecoveryFiles,
) -> Result<BTreeMap<String, Value>, Failure> {
    let collection = Collection::of(cluster, Kind::Secret);
    let mut secrets = collection.list(&peers_of(&network.name)).await?;
    let mut wanted = list_referenced_secrets(network);
    wanted.extend(files.secrets.keys().cloned());
    for name in [names::authority_secret(&network.name), names::application_root_secret(&network.name)] {
        wanted.extend([name_copy(&name), name]);
    }
    for name in wanted {
        secrets.extend(collection.get(&name).await?);
    }
    Ok(secrets.into_iter().map(|secret| (name_of(&secret).to_owned(), secret)).collect())
}

/// Also returns the refusal if the user may not list volumes, which needs a right for the whole cluster.
pub(super) async fn read_volumes(cluster: &Cluster) -> Result<(VolumeInventory, Option<String>), Failure> {
    let all = ListParams::default();
    let claims = Collection::of(cluster, Kind::PersistentVolumeClaim).list(&all).await?;
    let (mut volumes, refusal) = match Collection::volumes(cluster).list(&all).await {
        Err(Failure::Refused(refusal)) => (Vec::new(), Some(refusal)),
        listed => (listed?, None),
    };
    volumes.retain(|volume| volume["spec"]["claimRef"]["namespace"] == cluster.namespace.as_str());
    Ok((VolumeInventory { claims, volumes }, refusal))
}
