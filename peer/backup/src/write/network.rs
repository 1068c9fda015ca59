//! Tells the series of the writer's own network from those of partners and of copies, which can have the same
//! names and roots.

use std::collections::BTreeSet;

use bytes::Bytes;
use sorcha_peer_core::sha256::sha256;
use sorcha_pki::SpiffeId;
use sorcha_proto::v1::{BackupCheckpoint, BackupSource};

/// How the network of a series relates to the writer's network.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum NetworkRelation {
    /// Both have the same `--network-instance`.
    SameInstance,
    /// Both have the same names and roots, and no instances tell them apart. The series may still be of a
    /// copy.
    SameRoots,
    /// Another trust domain that shares the network id and trusts the writer's network.
    Partner,
    Foreign,
}

#[derive(Debug, Clone)]
pub(super) struct NetworkIdentity {
    peer: Option<SpiffeId>,
    /// The SHA-256 of each root that has issued its certificates.
    roots: BTreeSet<Bytes>,
    /// More than one if its manifest was created again over the same disks.
    instances: BTreeSet<String>,
}

fn hash_root(der: &[u8]) -> Bytes {
    Bytes::copy_from_slice(&sha256(&[der]))
}

impl NetworkIdentity {
    /// The identity that the peer and `--network-instance` give now.
    pub(super) fn new(source: &BackupSource, instance: Option<&str>) -> Self {
        Self {
            peer: source.uri.parse().ok(),
            roots: source.current_roots.iter().map(|root| hash_root(root)).collect(),
            instances: instance.filter(|id| !id.is_empty()).map(str::to_owned).into_iter().collect(),
        }
    }

    /// Adds the earlier roots and instances from a checkpoint of the peer's own store.
    pub(super) fn with_history(mut self, checkpoint: &BackupCheckpoint) -> Self {
        self.roots.extend(checkpoint.network_roots.iter().cloned());
        self.instances.extend(checkpoint.network_instances.iter().cloned());
        self
    }

    /// Puts the identity into a new checkpoint.
    pub(super) fn record(self, checkpoint: &mut BackupCheckpoint) {
        checkpoint.network_roots = self.roots.into_iter().collect();
        checkpoint.network_instances = self.instances.into_iter().collect();
    }

    /// Whether a writer of this network had `--network-instance`.
    pub(super) fn has_instance(&self) -> bool {
        !self.instances.is_empty()
    }

    /// Compares with a series by its latest checkpoint and the roots in its journal.
    pub(super) fn relate(&self, checkpoint: &BackupCheckpoint, trusted: &BTreeSet<Bytes>) -> NetworkRelation {
        let or_foreign = |holds: bool, relation| if holds { relation } else { NetworkRelation::Foreign };
        let trusts_own_root = trusted.iter().any(|root| self.roots.contains(&hash_root(root)));
        if let (Some(own), Ok(other)) = (&self.peer, checkpoint.uri.parse::<SpiffeId>()) {
            if own.network() != other.network() {
                return NetworkRelation::Foreign;
            }
            if own.trust_domain() != other.trust_domain() {
                return or_foreign(trusts_own_root, NetworkRelation::Partner);
            }
        }
        if self.has_instance() && !checkpoint.network_instances.is_empty() {
            let is_shared = checkpoint.network_instances.iter().any(|id| self.instances.contains(id));
            or_foreign(is_shared, NetworkRelation::SameInstance)
        } else if checkpoint.network_roots.is_empty() {
            // Older checkpoints lack the network's identity.
            or_foreign(trusts_own_root, NetworkRelation::SameRoots)
        } else {
            let is_shared = checkpoint.network_roots.iter().any(|root| self.roots.contains(root));
            or_foreign(is_shared, NetworkRelation::SameRoots)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: &str = "spiffe://example.org/ledger/a";

    fn identify(uri: &str, root: &'static str, instance: &str) -> NetworkIdentity {
        let source =
            BackupSource { uri: uri.to_owned(), current_roots: vec![root.into()], ..BackupSource::default() };
        NetworkIdentity::new(&source, Some(instance))
    }

    #[test]
    fn roots_instances_and_names_tell_networks_apart() {
        let mut checkpoint = BackupCheckpoint { uri: PEER.to_owned(), ..BackupCheckpoint::default() };
        identify(PEER, "own", "1").record(&mut checkpoint);
        let trusted = BTreeSet::from(["own", "retired", "partner"].map(Bytes::from));
        for (uri, root, instance, relation) in [
            ("spiffe://example.org/ledger/b", "new", "1", NetworkRelation::SameInstance),
            (PEER, "own", "", NetworkRelation::SameRoots),
            (PEER, "own", "2", NetworkRelation::Foreign),
            (PEER, "retired", "", NetworkRelation::Foreign),
            ("spiffe://example.org/test/a", "own", "", NetworkRelation::Foreign),
            ("spiffe://example.com/ledger/a", "partner", "2", NetworkRelation::Partner),
            ("spiffe://example.com/ledger/a", "new", "2", NetworkRelation::Foreign),
        ] {
            let found = identify(uri, root, instance).relate(&checkpoint, &trusted);
            assert_eq!(found, relation, "{uri} {root} {instance}");
        }
        let recreated = identify(PEER, "new", "2").with_history(&checkpoint);
        assert_eq!(recreated.relate(&checkpoint, &trusted), NetworkRelation::SameInstance);
    }
}
