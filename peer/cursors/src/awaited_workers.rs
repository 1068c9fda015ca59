//! Makes a peer that begins to serve a cursor wait until the cursor's workers have said what they are
//! running. Otherwise the first worker to arrive would get the transactions that the others still run.
//!
//! Each keeper lists the workers of its cursors in every message to the other keepers. An *entry* of that
//! list stands for one worker: its upper 32 bits are a hash of the cursor's name, and its lower 32 bits a
//! hash of the worker's name. The keeper that takes a cursor over waits for the listed workers.
//!
//! After all keepers have restarted, there is no list. A peer that has just started therefore waits for a
//! fixed time, counted from the cursor's *first use*: the first subscription here, or the first list that
//! names the cursor. No worker can arrive earlier, however long the keepers need to find each other.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use sorcha_peer_core::types::{PeerId, Time};

use crate::keeper::hash_name;

/// How long after a keeper's last list its workers are awaited. The keepers need 3 s to notice a crash, and
/// the client libraries then reconnect within seconds.
pub(crate) const RECONNECT_WAIT: Duration = Duration::from_secs(8);
/// How long after a cursor's first use a peer awaits the workers that it has forgotten. The client libraries
/// renew their leases every 2 s, and retry at least every 0.5 s while they hold a batch.
const RESTART_WAIT: Duration = Duration::from_secs(3);
/// If a cursor's first use comes this long after the peer has begun to serve, no worker is expected back.
/// Guess: a load balancer sends requests to the peer by then.
const RESTART_PERIOD: Duration = Duration::from_secs(15);
/// The limit on the first uses that are learned from lists. A further cursor waits from its subscription.
const FIRST_USES_MAX: usize = 4_096;
/// The limit on the entries of a list: 3 KiB, for which a frame has room beside the largest updates.
const ENTRIES_MAX: usize = 384;
/// The limit on the lists that are remembered. A further list replaces the oldest.
const LISTS_MAX: usize = 64;
/// The half of an entry that stands for the worker. If it is 0, the entry stands for workers that did not fit
/// into the list. No worker matches it, so the next keeper waits for the whole `RECONNECT_WAIT`.
const WORKER_BITS: u64 = u32::MAX as u64;

/// The entry that stands for one worker of a cursor.
pub(crate) fn make_entry(cursor: &str, worker: &str) -> u64 {
    (hash_name(cursor) & !WORKER_BITS) | (hash_name(worker) >> u32::BITS).max(1)
}

/// Makes a list fit into a message. If it is too long, each cursor keeps one entry that names no worker. The
/// entries of each cursor must follow each other.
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
    /// The end of the [`RESTART_PERIOD`]. `None` until the service gets its first input.
    restart_ends: Option<Time>,
    /// The first uses within that period, by the half of an entry that stands for the cursor.
    first_uses: BTreeMap<u64, Time>,
}

impl WorkerLists {
    /// Notes that the peer is running. `has_started`: it has heard the other keepers and has caught up.
    pub(crate) fn note_running(&mut self, has_started: bool, now: Time) {
        if !has_started || self.restart_ends.is_none() {
            self.restart_ends = Some(now + RESTART_PERIOD);
        }
    }

    fn note_use(&mut self, cursor_bits: u64, now: Time) {
        if self.restart_ends.is_some_and(|end| now < end) {
            self.first_uses.entry(cursor_bits).or_insert(now);
        }
    }

    /// Replaces the last list of this source.
    pub(crate) fn insert(&mut self, source: ListSource, entries: Vec<u64>, now: Time) {
        for entry in entries.iter().take(FIRST_USES_MAX.saturating_sub(self.first_uses.len())) {
            self.note_use(entry & !WORKER_BITS, now);
        }
        self.lists.retain(|_, (_, arrived)| now.since(*arrived) < RECONNECT_WAIT);
        self.lists.insert(source, (limit_entries(entries), now));
        if self.lists.len() > LISTS_MAX
            && let Some((&oldest, _)) = self.lists.iter().min_by_key(|(_, (_, arrived))| *arrived)
        {
            self.lists.remove(&oldest);
        }
    }

    /// Notes a new subscription of a cursor, and returns the workers for which it waits. `has_existed`: the
    /// cursor is older than this subscription. `report_wait`: how long the previous keeper may need to report
    /// what a worker has acknowledged there.
    pub(crate) fn begin_wait(
        &mut self,
        cursor: &str,
        has_existed: bool,
        report_wait: Duration,
        now: Time,
    ) -> AwaitedWorkers {
        let cursor_bits = hash_name(cursor) & !WORKER_BITS;
        self.note_use(cursor_bits, now);
        let first_use = self.first_uses.get(&cursor_bits).copied().filter(|_| has_existed);
        let mut awaited = AwaitedWorkers {
            entries: BTreeSet::new(),
            until: Time::ZERO,
            after_restart: first_use.map_or(Time::ZERO, |used| used + RESTART_WAIT),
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
    /// By this time, the previous keeper has reported on all workers that have arrived here.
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

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Time {
        Time::ZERO + Duration::from_secs(seconds)
    }

    /// The lists of a peer that has needed 20 s to find the other keepers.
    fn start_slowly() -> WorkerLists {
        let mut lists = WorkerLists::default();
        lists.note_running(true, at(0));
        lists.note_running(false, at(20));
        lists.note_running(true, at(21));
        lists
    }

    #[test]
    fn after_a_restart_workers_wait_from_the_first_subscription() {
        let mut lists = start_slowly();
        let awaited = lists.begin_wait("shop/orders", true, Duration::ZERO, at(25));
        assert_eq!(awaited.find_end(true), at(28));
        assert_eq!(awaited.find_end(false), Time::ZERO);
        assert_eq!(lists.begin_wait("shop/orders", true, Duration::ZERO, at(27)).find_end(true), at(28));
    }

    #[test]
    fn a_new_cursor_and_a_late_subscription_do_not_wait() {
        let mut lists = start_slowly();
        assert_eq!(lists.begin_wait("shop/new", false, Duration::ZERO, at(25)).find_end(true), Time::ZERO);
        assert_eq!(lists.begin_wait("shop/late", true, Duration::ZERO, at(40)).find_end(true), Time::ZERO);
    }

    #[test]
    fn a_hand_over_to_a_restarted_peer_does_not_begin_the_wait_again() {
        let mut lists = start_slowly();
        let source = ListSource::Keeper { id: PeerId::of_uri("other"), incarnation: 1 };
        lists.insert(source, vec![make_entry("shop/orders", "idle")], at(21));
        lists.insert(source, Vec::new(), at(25));
        assert_eq!(lists.begin_wait("shop/orders", true, Duration::ZERO, at(25)).find_end(true), at(24));
    }
}
