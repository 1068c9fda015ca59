//! Makes a peer that begins to serve a cursor wait until the cursor's workers have said what they are
//! running. Otherwise the first worker to arrive would get the transactions that the others still run.
//!
//! A *worker* is a consumer that has named itself. The *keepers* are the peers that store a cursor. Each
//! keeper lists the workers of its cursors in every message to the other keepers. An entry of that list is a
//! hash of the cursor's name and of the worker's name, so it reveals no transaction.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use sorcha_peer_core::types::{PeerId, Time};

use crate::keeper::hash_name;

/// How long after a keeper's last list its workers are awaited. The keepers need 3 s to notice a crash, and
/// the client libraries then reconnect within seconds.
pub(crate) const RECONNECT_WAIT: Duration = Duration::from_secs(8);
/// How long after its start a peer awaits the workers that it has forgotten. The client libraries renew their
/// leases every 2 s.
const RESTART_WAIT: Duration = Duration::from_secs(3);
/// The limit on the entries of a list: 3 KiB, for which a frame has room beside the largest updates.
const ENTRIES_MAX: usize = 384;
/// The limit on the lists that are remembered. A further list replaces the oldest.
const LISTS_MAX: usize = 64;
/// The half of an entry that stands for the worker. If it is 0, the entry stands for workers that did not fit
/// into the list, and for which the successor waits the whole time.
const WORKER_BITS: u64 = u32::MAX as u64;

/// The entry that stands for one worker of a cursor.
pub(crate) fn make_entry(cursor: &str, worker: &str) -> u64 {
    (hash_name(cursor) & !WORKER_BITS) | (hash_name(worker) >> u32::BITS).max(1)
}

/// Makes a list fit into a message. The entries of each cursor must follow each other.
pub(crate) fn limit_entries(mut entries: Vec<u64>) -> Vec<u64> {
    if entries.len() > ENTRIES_MAX {
        for entry in &mut entries {
            *entry &= !WORKER_BITS;
        }
        entries.dedup();
        entries.truncate(ENTRIES_MAX);
    }
    entries
}

/// Where a list of workers comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ListSource {
    /// One start of another keeper. The empty list of a keeper that has restarted must not replace its last.
    Keeper { id: PeerId, incarnation: u64 },
    /// A subscription of this peer that another one has replaced.
    Subscription { generation: u64 },
}

/// The lists of workers that this peer has got lately.
#[derive(Debug, Default)]
pub(crate) struct WorkerLists {
    /// The entries of each list, and when the list arrived.
    lists: BTreeMap<ListSource, (Vec<u64>, Time)>,
    /// When the service got its first input.
    started: Option<Time>,
}

impl WorkerLists {
    /// Notes that the peer is running. Only the first call has an effect.
    pub(crate) fn note_start(&mut self, now: Time) {
        self.started.get_or_insert(now);
    }

    /// Replaces the last list of this source.
    pub(crate) fn insert(&mut self, source: ListSource, entries: Vec<u64>, now: Time) {
        self.lists.retain(|_, (_, arrived)| now.since(*arrived) < RECONNECT_WAIT);
        self.lists.insert(source, (limit_entries(entries), now));
        if self.lists.len() > LISTS_MAX
            && let Some((&oldest, _)) = self.lists.iter().min_by_key(|(_, (_, arrived))| *arrived)
        {
            self.lists.remove(&oldest);
        }
    }

    /// The workers for which a new subscription of a cursor waits. `has_existed`: the cursor is older than
    /// this subscription. `report_wait`: how long the previous keeper may need to report what a worker has
    /// acknowledged there.
    pub(crate) fn find_awaited(
        &self,
        cursor: &str,
        has_existed: bool,
        report_wait: Duration,
    ) -> AwaitedWorkers {
        let cursor_bits = hash_name(cursor) & !WORKER_BITS;
        let restarted_at = self.started.filter(|_| has_existed);
        let mut awaited = AwaitedWorkers {
            entries: BTreeSet::new(),
            until: Time::ZERO,
            after_restart: restarted_at.map_or(Time::ZERO, |start| start + RESTART_WAIT),
            report_wait,
            reported_by: Time::ZERO,
        };
        for (entries, arrived) in self.lists.values() {
            for entry in entries.iter().filter(|entry| **entry & !WORKER_BITS == cursor_bits) {
                awaited.entries.insert(*entry);
                awaited.until = awaited.until.max(*arrived + RECONNECT_WAIT);
            }
        }
        awaited
    }
}

/// The workers of one cursor that have not yet told this peer what they are running.
#[derive(Debug)]
pub(crate) struct AwaitedWorkers {
    entries: BTreeSet<u64>,
    /// When the peer gives up on them.
    until: Time,
    /// Until this time, workers from before the peer's restart may still arrive.
    after_restart: Time,
    /// How long the previous keeper may need to report what a worker has acknowledged there.
    report_wait: Duration,
    /// When it has reported that for all workers that have arrived.
    reported_by: Time,
}

impl AwaitedWorkers {
    /// Notes that the peer knows everything that a worker is running.
    pub(crate) fn note_arrival(&mut self, cursor: &str, worker: &str, now: Time) {
        if now < self.until && !self.entries.is_empty() && self.entries.remove(&make_entry(cursor, worker)) {
            self.reported_by = now + self.report_wait;
        }
    }

    /// The time before which a consumer gets no batch. Anonymous consumers do not wait after a restart,
    /// because nothing says that their cursor has ever had workers.
    pub(crate) fn find_end(&self, is_worker: bool) -> Time {
        let for_listed = if self.entries.is_empty() { self.reported_by } else { self.until };
        if is_worker { for_listed.max(self.after_restart) } else { for_listed }
    }
}
