//! Colluding malicious peers that try to isolate newcomers (an eclipse attack: Heilman et al., USENIX
//! Security 2015).
//!
//! They hold valid certificates and run the real core. They share only each other's records, advertise the
//! addresses of honest bootstrap peers as their own, relay no transactions of other origins, and answer
//! everything else normally.

use std::collections::BTreeSet;

use sorcha_peer_core::message::Message;
use sorcha_peer_core::types::bounds::RECORD_ADDRESSES_MAX;
use sorcha_peer_core::types::{Address, PeerId};

/// The state shared by the colluding peers.
#[derive(Debug, Default)]
pub struct Clique {
    members: BTreeSet<PeerId>,
    /// Addresses of honest bootstrap peers.
    claims: Vec<Address>,
}

impl Clique {
    /// A clique of `members` that also advertise the addresses in `claims` as their own.
    pub fn new(members: BTreeSet<PeerId>, claims: Vec<Address>) -> Self {
        Self { members, claims }
    }

    /// The addresses that a member advertises: its own first, then as many claimed ones as fit, a different
    /// selection for each member.
    pub(crate) fn advertised(&self, number: usize, address: &Address) -> Vec<Address> {
        let most = RECORD_ADDRESSES_MAX - 1;
        let from = number * most % self.claims.len().max(1);
        let others = self.claims.iter().cycle().skip(from).take(most.min(self.claims.len()));
        std::iter::once(address).chain(others).cloned().collect()
    }

    /// Removes the records of honest peers from a message. Returns false if the whole message must be
    /// dropped.
    pub(crate) fn censor(&self, message: &mut Message) -> bool {
        if let Message::Records { records, .. } = message {
            records.retain(|record| self.members.contains(&record.peer));
        }
        !matches!(message, Message::Missed { .. })
    }
}
