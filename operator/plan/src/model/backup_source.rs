//! The source of a backup: the peer that the writer copies. The manifest names the preferred source, and the
//! operator replaces a source that stays away.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use sorcha_crds::Pool;

use crate::model::network::Validated;
use crate::model::wanted_register;
use crate::names::{self, ANNOTATION_BACKUP_SOURCE};

/// A peer that is or could be the source.
#[derive(Debug, Clone)]
pub(crate) struct SourcePeer<'a> {
    pub(crate) name: String,
    pub(crate) pool: &'a Pool,
    pub(crate) ordinal: u32,
}

impl<'a> SourcePeer<'a> {
    /// `None` if the name belongs to none of the manifest's pools.
    pub(crate) fn named(network: &'a Validated, name: &str) -> Option<Self> {
        let (pool, ordinal) = network.find_pool_of(name)?;
        Some(Self::new(network, pool, ordinal)).filter(|peer| peer.name == name)
    }

    /// The first peer of the first pool that has peers. A pool with its own `privateAge` comes last.
    pub(crate) fn first(network: &'a Validated) -> Option<Self> {
        let with_peers = network.pools.iter().filter(|pool| pool.peers() > 0);
        let pool = with_peers.min_by_key(|pool| pool.private_age().is_some()).or(network.pools.first())?;
        Some(Self::new(network, pool, 0))
    }

    fn new(network: &Validated, pool: &'a Pool, ordinal: u32) -> Self {
        Self { name: names::peer(&network.name, &pool.name, ordinal), pool, ordinal }
    }

    pub(crate) fn is_wanted(&self) -> bool {
        self.ordinal < self.pool.peers()
    }

    /// Whether the manifest asks for both peers, and gives them the same registers. A peer with more
    /// registers is no replacement, because the administrator may have kept those out of the backup on
    /// purpose.
    pub(crate) fn can_replace(&self, other: &Self, network: &Validated) -> bool {
        let uri = network.peer_uri(&self.name);
        let other_uri = network.peer_uri(&other.name);
        self.is_wanted()
            && other.is_wanted()
            && self.open_registers() == other.open_registers()
            && self.pool.private_age() == other.pool.private_age()
            && wanted_register::wanted(network)
                .iter()
                .all(|it| it.has_member(&uri) == it.has_member(&other_uri))
    }

    /// `None` if the peer stores all of them.
    fn open_registers(&self) -> Option<BTreeSet<&String>> {
        self.pool.hold.as_ref().map(BTreeSet::from_iter)
    }
}

/// What the operator remembers of the source. It is an annotation of the writer's Deployment, so that it
/// outlasts the operator's process.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct SourceRecord {
    pub peer: String,
    /// The manifest's preferred source when this record was written.
    pub preferred: String,
    /// The last [`crate::observed::ObservedPeer::foreign_registers_digest`] of the source.
    pub foreign_registers_digest: String,
    /// Since when another peer has been the better source.
    pub move_wanted_since_unix_ms: Option<i64>,
    /// The Deployment has had another source before.
    pub has_moved: bool,
}

impl SourceRecord {
    /// The record in the writer's Deployment.
    pub fn of(deployment: &Value) -> Option<Self> {
        serde_json::from_str(deployment["metadata"]["annotations"][ANNOTATION_BACKUP_SOURCE].as_str()?).ok()
    }
}
