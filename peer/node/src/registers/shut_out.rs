//! Members that a declaration still lists although their roles have ended, because the network has shut them
//! out.

use std::collections::{BTreeMap, BTreeSet};

use sorcha_peer_core::types::PeerId;
use sorcha_peer_identity::tls::Credentials;
use sorcha_registers::{Declaration, Role};

use crate::handle::NodeHandle;

/// The peers that are revoked, banned by the configuration, or removed from the network.
#[derive(Debug)]
pub struct ShutOut {
    excluded: BTreeSet<PeerId>,
    /// When the network last removed a name, by URI. Another machine may have the name by now.
    removed_at: BTreeMap<String, u64>,
}

impl ShutOut {
    pub(super) fn by(credentials: &Credentials) -> Self {
        Self { excluded: credentials.excluded_peers(), removed_at: credentials.chains.last_removals() }
    }

    /// As this peer knows them now.
    pub fn at(node: &NodeHandle) -> Self {
        Self::by(&node.registers().settings().tls.current())
    }

    /// Whether the roles of a member have ended: it is shut out now, or its name was removed after the grant.
    pub fn ends_roles(&self, declaration: &Declaration, member: &str) -> bool {
        let granted = declaration.changes(member, Role::Member).last().map_or(0, |grant| grant.at_unix_ms);
        self.excludes(member) || self.removed_at.get(member).is_some_and(|removed| granted <= *removed)
    }

    /// When a peer lost the right to publish, in Unix milliseconds: by its removal from the network, or else
    /// from the register.
    pub fn writer_removed_at(&self, declaration: &Declaration, peer: &str) -> Option<u64> {
        let granted =
            declaration.changes(peer, Role::Writer).iter().rfind(|change| change.is_grant)?.at_unix_ms;
        let from_network = self.removed_at.get(peer).copied().filter(|removed| granted <= *removed);
        from_network
            .into_iter()
            .chain(declaration.writer_removal(peer).map(|removal| removal.at_unix_ms))
            .min()
    }

    /// Whether a peer is shut out now.
    pub fn excludes(&self, peer: &str) -> bool {
        self.excludes_id(&PeerId::of_uri(peer))
    }

    /// Whether the peer with this id is shut out now.
    pub fn excludes_id(&self, peer: &PeerId) -> bool {
        self.excluded.contains(peer)
    }

    /// When the network last removed a peer, in Unix milliseconds.
    pub(super) fn last_removal(&self, peer: &str) -> Option<u64> {
        self.removed_at.get(peer).copied()
    }

    /// The owners of a register whose roles have not ended.
    pub fn remaining_owners<'a>(&'a self, declaration: &'a Declaration) -> impl Iterator<Item = &'a str> {
        declaration.with_role(Role::Owner).filter(|owner| !self.ends_roles(declaration, owner))
    }
}
