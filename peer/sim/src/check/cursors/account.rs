//! The checker's record of one cursor name: what its subscribers have asked for, and what has become of each
//! transaction.
//!
//! Transactions are named by their index, which is their order of signing. A cursor's *life* lasts until
//! it is deleted or moved. Within one life it has several identities if keepers have created it
//! independently.

use std::collections::{BTreeMap, BTreeSet};

use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::types::WallTime;
use sorcha_peer_core::types::bounds::PUBLISHED_AHEAD_MS_MAX;
use sorcha_peer_cursors::failover::{Claim, CursorIdentity};

use super::tenure::{DiskId, Tenure};
use crate::disk::{Fate, LogEntry};
use crate::queue::Micros;
use crate::register_set::RegisterSet;

/// A keeper's first confirmation that a transaction is acknowledged.
#[derive(Debug, Clone, Copy)]
pub(super) struct Confirmation {
    pub(super) at: Micros,
    pub(super) disk: DiskId,
    pub(super) claim: Option<Claim>,
}

/// What has happened under one identity.
#[derive(Debug, Default)]
pub(super) struct IdentityRecord {
    /// Processed, or in a gap that a subscriber of their register has got.
    pub(super) settled: BTreeSet<usize>,
    /// Before the start that a client has asked for.
    pub(super) left_out: BTreeSet<usize>,
    /// Passed while a filter may have excluded them. A later filter that selects them must still get them.
    pub(super) filtered: BTreeSet<usize>,
    /// Before the earliest transaction of the keeper at which a client has created or moved the cursor.
    pub(super) before_earliest: BTreeSet<usize>,
    /// Already expired when a client created or moved the cursor, but held by that keeper because their
    /// origin had republished them.
    pub(super) republished: BTreeSet<usize>,
    /// Expired before the cursor's start and removed at a keeper, but stored again after their origin had
    /// republished them or a restore had brought them back. The cursor may pass only the copies that are
    /// dated before its start; see [`Self::is_early_copy`].
    pub(super) returned: BTreeSet<usize>,
    /// What the keeper that created or moved the cursor kept then, by private register.
    pub(super) kept_from: BTreeMap<Option<RegisterId>, WallTime>,
    pub(super) acknowledged: BTreeMap<usize, Confirmation>,
    /// When each claim was first stored.
    pub(super) claims: BTreeMap<Option<Claim>, Micros>,
    /// The transactions that no other creation of the cursor may leave out.
    pub(super) start: Demand,
    /// How far the clock of the keeper that first stored this identity was ahead.
    pub(super) creator_ahead_ms: Option<i64>,
}

impl IdentityRecord {
    /// Whether a log entry is a removed copy of a [returned](Self::returned) transaction that needs no gap.
    /// A copy that was republished after the cursor's start needs one.
    pub(super) fn is_early_copy(&self, index: usize, entry: &LogEntry) -> bool {
        let start = self.kept_from.get(&entry.header().private);
        let is_late = entry.envelope.again().is_some_and(|again| start.is_some_and(|start| again >= *start));
        entry.fate == Fate::Removed && self.returned.contains(&index) && !is_late
    }
}

/// A client's wish for transactions. It binds the keepers as long as one of the disks exists that have stored
/// it.
#[derive(Debug, Default)]
pub(super) struct Demand {
    /// The first transaction; `None`: the demand is not in force yet.
    pub(super) from: Option<usize>,
    pub(super) disks: BTreeSet<DiskId>,
}

impl Demand {
    fn includes(&self, index: usize, is_usable: impl Fn(&DiskId) -> bool) -> bool {
        self.from.is_some_and(|from| from <= index) && self.disks.iter().any(is_usable)
    }
}

/// A subscriber was told that the cursor has passed transactions under another filter.
#[derive(Debug)]
pub(super) struct FilterGap {
    pub(super) life: u64,
    pub(super) registers: RegisterSet,
    /// The first transaction that it does not cover; `None` while a keeper may still serve under the other
    /// filter.
    pub(super) end: Option<usize>,
}

#[derive(Debug, Default)]
pub(super) struct Account {
    pub(super) identities: BTreeMap<CursorIdentity, IdentityRecord>,
    /// The filters that a keeper has stored in each life.
    pub(super) filters: BTreeSet<(u64, RegisterSet)>,
    /// How often clients have created the cursor in each life, at keepers that did not know it.
    pub(super) creations: BTreeMap<u64, u32>,
    /// A keeper has reported that the clocks chose between the starts of two creations.
    pub(super) is_start_reported: bool,
    pub(super) filter_gaps: Vec<FilterGap>,
    /// What a person has done with failing transactions. A moved cursor keeps its parked list, so these
    /// outlast a life.
    pub(super) dropped: BTreeSet<usize>,
    pub(super) retried: BTreeSet<usize>,
    /// The transactions that a named worker held when it died or stopped renewing their lease.
    pub(super) suspects: BTreeSet<usize>,
    /// The erasures that a subscriber has got, by their marks.
    pub(super) erasures: BTreeSet<u64>,
}

impl Account {
    pub(super) fn record(&mut self, identity: CursorIdentity) -> &mut IdentityRecord {
        self.identities.entry(identity).or_default()
    }

    /// All keepers have stored this claim, so none serves under an earlier filter. `next` is the next
    /// transaction to be published.
    pub(super) fn note_agreement(&mut self, tenure: Tenure, registers: RegisterSet, next: usize) {
        for gap in self
            .filter_gaps
            .iter_mut()
            .filter(|gap| gap.life == tenure.identity.life && gap.registers == registers)
        {
            gap.end.get_or_insert(next);
        }
    }

    /// Whether the cursor has had a filter that does not select this register.
    pub(super) fn was_excluded(&self, life: u64, register: &str) -> bool {
        self.filters.iter().any(|(other, registers)| *other == life && !registers.contains(register))
    }

    /// Whether the cursor owes its subscribers nothing more for a transaction. `is_usable` says whether a
    /// disk still exists, and may know of the transaction's register.
    pub(super) fn is_closed(
        &self,
        identity: CursorIdentity,
        index: usize,
        register: &str,
        is_usable: impl Fn(&DiskId) -> bool + Copy,
    ) -> bool {
        let record = &self.identities[&identity];
        let rivals = || {
            self.identities.iter().filter(|(other, _)| other.life == identity.life).map(|(_, rival)| rival)
        };
        // A start may be lost to that of a keeper whose clock is over five minutes behind, but not in
        // silence.
        let slowest_clock_ms = rivals().filter_map(|rival| rival.creator_ahead_ms).min().unwrap_or(0);
        let is_comparable = |rival: &&IdentityRecord| {
            !self.is_start_reported
                || rival.start.from == Some(0)
                || rival
                    .creator_ahead_ms
                    .is_none_or(|ahead_ms| ahead_ms.abs_diff(slowest_clock_ms) <= PUBLISHED_AHEAD_MS_MAX)
        };
        let is_after_start = || {
            let mut comparable = rivals().filter(is_comparable);
            comparable.any(|rival| rival.start.includes(index, is_usable) && !rival.settled.contains(&index))
        };
        let covers = |gap: &FilterGap| {
            gap.life == identity.life
                && gap.registers.contains(register)
                && gap.end.is_none_or(|end| index < end)
        };
        record.settled.contains(&index)
            || self.dropped.contains(&index)
            || record.before_earliest.contains(&index)
            || record.left_out.contains(&index) && !is_after_start()
            || record.filtered.contains(&index) && self.filter_gaps.iter().any(covers)
    }
}
