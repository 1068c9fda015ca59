//! Decides whether a *keeper*, a peer that stores a cursor, may deliver a transaction again whose
//! acknowledgement a keeper has confirmed. docs/guides/failover.md lists the cases in which it may.

use std::collections::BTreeMap;

use sorcha_peer_cursors::failover::Claim;

use super::account::{Confirmation, IdentityRecord};
use super::tenure::DiskId;
use crate::queue::{MS, Micros, SECOND};
use crate::worker_mix::{FilterChanges, KeeperFaults, WorkerMix};

/// A crash may repeat what was acknowledged so long before it.
const CRASH_REPEATS: Micros = SECOND;
/// Two claims so close in time were made before either keeper could learn of the other: two writes and a
/// message.
const CLAIMS_CROSS: Micros = 20 * MS;
/// A worker may find no server between two crashes that both lie within this time.
const CRASHES_IN_A_ROW: Micros = 12 * SECOND;
/// A keeper remembers a success for so long while it lacks the transaction.
const SUCCESS_WAIT: Micros = 60 * SECOND;
/// A keeper needs so long to notice that such a transaction has arrived, and to tell the others.
const SUCCESS_SHARED: Micros = 2 * SECOND;

/// The events of a run that excuse a repeated delivery.
#[derive(Debug, Default)]
pub struct RepeatExcuses {
    /// When keepers have crashed.
    pub(super) crashes: Vec<Micros>,
    /// When workers have sent `takeOver=true` after two crashes in a row.
    forced_takeovers: Vec<Micros>,
    /// When retention has removed each transaction from each disk.
    pub(super) removals: BTreeMap<(DiskId, usize), Micros>,
    /// The transactions whose success a keeper has confirmed while its disk lacked them, and when each has
    /// arrived there.
    pub(super) late_arrivals: BTreeMap<(DiskId, usize), Option<Micros>>,
}

impl RepeatExcuses {
    /// A worker sends `takeOver=true`.
    pub fn note_take_over(&mut self, at: Micros) {
        if matches!(self.crashes[..], [.., first, _] if at < first + CRASHES_IN_A_ROW) {
            self.forced_takeovers.push(at);
        }
    }

    /// Why the confirmed transaction with this index may be delivered again under `claim`; `None` if it may
    /// not.
    pub(super) fn find_excuse(
        &self,
        mix: &WorkerMix,
        record: &IdentityRecord,
        index: usize,
        claim: Option<Claim>,
    ) -> Option<&'static str> {
        let Confirmation { at, disk, claim: earlier } = record.acknowledged[&index];
        let is_other_claim = earlier != claim;
        if matches!(mix.faults(), KeeperFaults::Any | KeeperFaults::Isolation)
            || mix.backlog().exceeds_bounds()
        {
            Some("repeats with partitions or beyond the bounds")
        } else if self.crashes.iter().any(|crash| (at..=at + CRASH_REPEATS).contains(crash)) {
            Some("repeats of the second before a crash")
        } else if self.removals.get(&(disk, index)).is_some_and(|removal| *removal <= at + CRASH_REPEATS) {
            Some("repeats of what retention removed before the export")
        } else if mix.is_outsider(disk.keeper)
            && is_other_claim
            && record.claims[&claim] <= at + CRASH_REPEATS
            && mix.filter_changes != FilterChanges::Never
        {
            Some("repeats after a member took over for a new filter")
        } else if self.forced_takeovers.iter().any(|forced| forced.abs_diff(at) <= CRASH_REPEATS) {
            Some("repeats after a worker took over")
        } else if is_other_claim && has_crossed(record, earlier, claim) {
            Some("repeats after claims that crossed")
        } else if self.has_arrived_too_late(record, index) {
            Some("repeats of what the confirming keeper lacked")
        } else {
            None
        }
    }

    /// Whether the confirming keeper lacked the transaction until its wait was over, or until another keeper
    /// claimed the cursor, or until a crash.
    fn has_arrived_too_late(&self, record: &IdentityRecord, index: usize) -> bool {
        let Confirmation { at, disk, claim } = record.acknowledged[&index];
        let Some(arrival) = self.late_arrivals.get(&(disk, index)) else { return false };
        let server = |claim: &Option<Claim>| claim.map(|claim| claim.server);
        let takeovers = record.claims.iter().filter(|(other, _)| server(other) != server(&claim));
        let interruptions = takeovers.map(|(_, time)| time).chain(&self.crashes).filter(|time| **time >= at);
        let deadline = interruptions.copied().fold(at + SUCCESS_WAIT, Micros::min);
        arrival.is_none_or(|arrival| arrival + SUCCESS_SHARED > deadline)
    }
}

/// Whether the server of `claim` has made a claim that crossed the `earlier` one. It may have claimed again
/// since, for example for its next subscription.
fn has_crossed(record: &IdentityRecord, earlier: Option<Claim>, claim: Option<Claim>) -> bool {
    let server = |claim: &Option<Claim>| claim.map(|claim| claim.server);
    let mut of_server =
        record.claims.iter().filter(|(other, _)| **other != earlier && server(other) == server(&claim));
    of_server.any(|(_, at)| at.abs_diff(record.claims[&earlier]) < CLAIMS_CROSS)
}
