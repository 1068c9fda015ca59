//! Recognises the transactions that the final removal of their writer has made void after they were backed
//! up.
//!
//! The backed-up peer has set them aside, so a restore lacks nothing without them. They are still offered to
//! the restored peer, which may have made their publisher a writer again.

use std::collections::BTreeMap;

use sorcha_peer_core::envelope::Header;
use sorcha_peer_core::types::PeerId;
use sorcha_registers::{Declaration, RegisterId, TransactionNumber};

use super::definitions::merge_definitions;
use crate::loaded::LoadedSeries;

/// The last valid transaction of each writer whose removal is final, if any is valid.
pub(super) struct FinalRemovals(BTreeMap<(RegisterId, PeerId), Option<TransactionNumber>>);

impl FinalRemovals {
    /// For each register, the series that was written last decides. An earlier network may have removed a
    /// writer of the present one.
    pub(super) fn of(sources: &[&LoadedSeries]) -> Self {
        let mut sources = sources.to_vec();
        sources.sort_by_key(|source| source.changed_unix_ms());
        let registers = sources.iter().flat_map(|source| source.journal.registers.values());
        let latest: BTreeMap<RegisterId, Declaration> =
            registers.flat_map(|register| merge_definitions([register])).collect();
        let mut last_valid = BTreeMap::new();
        for (id, register) in &latest {
            for peer in register.peers() {
                if register.writer_removal(peer).is_some() && register.pending_removal(peer).is_none() {
                    last_valid.insert((*id, PeerId::of_uri(peer)), register.last_valid(peer));
                }
            }
        }
        Self(last_valid)
    }

    /// Whether the transaction comes after the last valid one of a removed writer.
    pub(super) fn voids(&self, header: &Header) -> bool {
        let last_valid = header.private.and_then(|id| self.0.get(&(id, header.origin)));
        last_valid.is_some_and(|last_valid| Some(header.number()) > *last_valid)
    }
}
