//! The outbox: transactions submitted at this peer that no destination is known to hold. `Durability` uses
//! the outbox to decide which ids to ask other peers about, and which transactions to republish.
//!
//! A transaction is *sole* until another peer confirms it. If that peer is no destination, the transaction is
//! *copied*, and stays here. Users see only the sole transactions under the name "outbox". The store does not
//! know the difference, so all transactions are sole again after a restart.
//!
//! The store persists the full list, and the oldest entries are *tracked* here in memory. A peer confirms a
//! transaction by acknowledging it or by reporting that it holds it, or when a reconciliation round has shown
//! that. A peer that is asked about an id and does not report it *denies* it.
//!
//! A transaction is *returned* if the store has set it aside and put it back in the outbox, because this peer
//! was removed as a writer of its private register. `Durability` then calls `stop_confirming`, `list_again`
//! once the removal is saved, and `listed` with the store's new list.

mod entry;
mod queues;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub(crate) use self::entry::{Floors, Publication};
use self::entry::{OutboxEntry, Republishing};
use self::queues::{Queue, Queues};
use super::first_pushes::Candidate;
use crate::context::Context;
use crate::data::envelope::SyncKey;
use crate::data::register::RegisterId;
use crate::event::{OutboxItem, OutboxList};
use crate::retention::CopyValue;
use crate::types::bounds::IDS_PER_FRAME_MAX;
use crate::types::{Now, PeerId, Time, TxId, WallTime};
use crate::view::{OutboxRoute, OutboxView, Size};

/// Ids tracked in memory, 10 MB; further ones wait in the store's list.
pub(crate) const TRACKED_MAX: usize = 65_536;
/// With this many removals pending, the store is updated at once. Guess: one write of some ms.
pub(crate) const REMOVALS_BATCH_MAX: usize = 4096;
/// The next page of the store's list is loaded when this few ids are tracked. With half a page left, every
/// round has ids to confirm.
const TRACKED_LOW_WATERMARK: usize = TRACKED_MAX / 2;
/// An id is queried if no acknowledgement has arrived for this long: longer than a round trip plus the disk
/// write. Guess.
const ASK_AFTER: Duration = Duration::from_secs(1);
/// Interval between unanswered queries. Guess: a few round trips and a read of a store.
const ASK_AGAIN_AFTER: Duration = Duration::from_secs(2);
/// Maximum number of transactions of one millisecond that `first_to_push` returns for a register. Guess: more
/// than a peer accepts in that time.
const EARLIEST_MAX: usize = 256;

/// The copied transactions of one private register, or of all open registers.
#[derive(Debug, Clone, Copy)]
pub(super) struct CopiedTransactions {
    pub(super) private: Option<RegisterId>,
    pub(super) count: u64,
    /// When the first of them was published, before any republishing.
    pub(super) oldest: WallTime,
}

/// How far the store has come with the removal of this peer as a writer of a register.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum StopStage {
    /// The store is saving the change of the register.
    Saving,
    /// The change is saved, and the outbox has yet to be listed again.
    Saved,
    /// The store is listing the outbox, which will show the returned transactions.
    Listing,
}

#[derive(Debug, Default)]
pub(crate) struct Outbox {
    tracked: BTreeMap<TxId, OutboxEntry>,
    /// Each tracked entry is in one of these two.
    sole: Queues,
    copied: Queues,
    /// The registers that have copied transactions and a linked destination; `None` stands for the open
    /// registers. The copied transactions of other registers are neither asked about nor given a new date.
    pub(super) with_destination: BTreeSet<Option<RegisterId>>,
    /// The number of entries in the store's list that are not tracked in memory.
    untracked: u64,
    /// A request for the store's list is pending.
    is_listing: bool,
    /// The store has set transactions aside or restored them, and the next list says which.
    pub(super) is_outdated: bool,
    /// The pending list was requested because of `is_outdated`.
    is_relisting: bool,
    /// Registers from which this peer was just removed as a writer. None of their transactions is confirmed
    /// until the store has listed which ones have returned.
    stopped: BTreeMap<RegisterId, StopStage>,
    /// Transactions that had left the outbox just before a register entered `stopped`. They leave again
    /// unless they have returned.
    confirmed_before: BTreeSet<TxId>,
    /// Number of transactions that are being republished.
    republishing: usize,
    /// The batch to republish is not full, so its transactions are sent at once. A full batch is left to
    /// reconciliation.
    pub(super) is_batch_small: bool,
    /// Removed from the outbox, but not yet from the store's list.
    pub(super) delivered: Vec<SyncKey>,
    /// When peers were last asked; `None` if the next query need not wait.
    asked: Option<Time>,
    /// The peer that answered last held none of the ids.
    pub(super) was_all_denied: bool,
    /// The ids that each peer was last asked about, until that peer answers.
    questions: BTreeMap<PeerId, Vec<TxId>>,
}

impl Outbox {
    pub(crate) fn sizes(&self) -> [Size; 2] {
        [
            Size { name: "ids followed in the outbox", len: self.tracked.len(), max: TRACKED_MAX },
            Size {
                name: "ids that have left the outbox",
                len: self.delivered.len(),
                max: TRACKED_MAX + REMOVALS_BATCH_MAX,
            },
        ]
    }

    /// Creates the outbox at startup, with `listed` entries in the store's list.
    pub(crate) fn new(listed: u64) -> Self {
        Self { untracked: listed, ..Self::default() }
    }

    /// Number of transactions in the outbox, tracked or not.
    pub(crate) fn len(&self) -> u64 {
        self.tracked.len() as u64 + self.untracked
    }

    /// Number of sole transactions. Those that are not tracked count as sole.
    pub(crate) fn len_sole(&self) -> u64 {
        self.len() - self.list_copied().map(|copied| copied.count).sum::<u64>()
    }

    /// Number of tracked sole transactions of open registers.
    pub(crate) fn len_open(&self) -> u64 {
        self.sole.count(None) as u64
    }

    /// The registers that have copied transactions, the open registers first.
    pub(super) fn list_copied(&self) -> impl Iterator<Item = CopiedTransactions> {
        self.copied.iter().filter_map(|(private, queue)| {
            let (_, first) = queue.first()?;
            Some(CopiedTransactions { private, count: queue.len() as u64, oldest: first.published })
        })
    }

    /// Whether a comparison with a linked peer may confirm a transaction.
    pub(crate) fn can_be_confirmed(&self) -> bool {
        self.untracked > 0 || self.active_queues().next().is_some()
    }

    /// The queues of sole transactions, and those of copied ones that have a linked destination. The copied
    /// ones come first, because they are usually older.
    fn active_queues(&self) -> impl Iterator<Item = (Option<RegisterId>, &Queue)> {
        let copied = self.copied.iter().filter(|(private, _)| self.with_destination.contains(private));
        copied.chain(self.sole.iter())
    }

    pub(crate) fn ids_in(&self, register: RegisterId) -> Vec<TxId> {
        let private = Some(register);
        self.copied.of(private).chain(self.sole.of(private)).map(|(_, key)| key.id).collect()
    }

    /// Adds a transaction of this peer that is durable and in the store's list.
    pub(crate) fn accepted(&mut self, key: SyncKey, private: Option<RegisterId>, now: Time) {
        if !self.track(OutboxItem { key, private, is_returned: false }, now) {
            self.untracked += 1;
        }
    }

    /// Tracks a transaction in memory. Returns `false` if `TRACKED_MAX` is reached.
    fn track(&mut self, OutboxItem { key, private, is_returned }: OutboxItem, now: Time) -> bool {
        if self.tracked.len() >= TRACKED_MAX {
            return false;
        }
        let is_returned = is_returned || private.is_some_and(|id| self.stopped.contains_key(&id));
        if let Entry::Vacant(entry) = self.tracked.entry(key.id) {
            entry.insert(OutboxEntry {
                at: now,
                published: key.published,
                first_published: key.published,
                private,
                is_returned,
                ..OutboxEntry::default()
            });
            self.sole.insert(private, (now, key));
        }
        true
    }

    /// Whether to request the store's list now. If so, the request counts as pending, and the caller must
    /// pass the answer to [`Self::listed`].
    pub(crate) fn wants_list(&mut self) -> bool {
        let has_room = self.untracked > 0 && self.tracked.len() <= TRACKED_LOW_WATERMARK;
        let wants = (has_room || self.is_outdated) && !self.is_listing;
        if wants {
            self.is_listing = true;
            self.is_relisting = std::mem::take(&mut self.is_outdated);
            for stage in self.stopped.values_mut().filter(|stage| **stage == StopStage::Saved) {
                *stage = StopStage::Listing;
            }
        }
        wants
    }

    /// Handles the removal of this peer as a writer of a register. No transaction of the register is
    /// confirmed until the store has listed which ones return to the outbox. The entries of `delivered` may
    /// return too, so they are put back into the outbox for now.
    pub(crate) fn stop_confirming(&mut self, register: RegisterId) {
        self.stopped.insert(register, StopStage::Saving);
        self.forget_copies(register);
        for tracked in self.tracked.values_mut().filter(|tracked| tracked.private == Some(register)) {
            tracked.is_returned = true;
        }
        self.untracked += self.delivered.len() as u64;
        self.confirmed_before.extend(self.delivered.drain(..).map(|key| key.id));
    }

    /// Makes the copied transactions of a register sole again. Once this peer can no longer deliver them, the
    /// user must see them and decide.
    pub(crate) fn forget_copies(&mut self, register: RegisterId) {
        let ids: Vec<TxId> = self.copied.of(Some(register)).map(|(_, key)| key.id).collect();
        for id in ids {
            self.set_copied(id, false);
        }
    }

    fn set_copied(&mut self, id: TxId, is_copied: bool) {
        let Some(tracked) = self.tracked.get_mut(&id).filter(|tracked| tracked.is_copied != is_copied) else {
            return;
        };
        tracked.is_copied = is_copied;
        // The denials of other peers say nothing about the destinations, which are asked from now on.
        tracked.denied = 0;
        let key = tracked.queue_key(id);
        if is_copied {
            self.sole.remove(tracked.private, &key);
            self.copied.insert(tracked.private, key);
        } else {
            self.copied.remove(tracked.private, &key);
            self.sole.insert(tracked.private, key);
        }
    }

    /// Whether a saved change of a register may have returned transactions to the outbox, or restored
    /// returned ones.
    pub(crate) fn waits_for_store(&self, register: RegisterId) -> bool {
        let mut tracked = self.sole.of(Some(register));
        self.stopped.contains_key(&register)
            || self.is_listing
            || tracked.any(|(_, key)| self.is_returned(&key.id))
    }

    /// Requests a new list, because the store may have set transactions of this register aside, or restored
    /// them.
    pub(crate) fn list_again(&mut self, register: RegisterId) {
        self.stopped.entry(register).and_modify(|stage| *stage = StopStage::Saved);
        self.is_outdated = true;
    }

    /// Takes the store's list; `None` if it could not be read.
    pub(crate) fn listed(&mut self, list: Option<OutboxList>, now: Time) {
        self.is_listing = false;
        let Some(OutboxList { oldest, len }) = list else {
            self.is_outdated |= self.is_relisting;
            return;
        };
        self.stopped.retain(|_, stage| *stage != StopStage::Listing);
        for item in oldest {
            self.track(item, now);
            // Only a list that was requested after the register's change says which transactions returned.
            let is_settled =
                self.is_relisting && item.private.is_none_or(|id| !self.stopped.contains_key(&id));
            if let Some(tracked) = self.tracked.get_mut(&item.key.id).filter(|_| is_settled) {
                tracked.is_returned = item.is_returned;
                if item.is_returned {
                    self.set_copied(item.key.id, false);
                }
            }
        }
        self.untracked = len.saturating_sub(self.tracked.len() as u64);
        if self.stopped.is_empty() {
            for id in std::mem::take(&mut self.confirmed_before) {
                if !self.is_returned(&id) {
                    self.discarded(&id);
                }
            }
        }
    }

    /// The register and the publication time of a tracked transaction, unless it was returned.
    pub(super) fn publication(&self, id: &TxId) -> Option<Publication> {
        self.tracked.get(id)?.publication()
    }

    /// Records that another peer reports holding a transaction. A destination's copy (`Counts`) removes the
    /// entry, and another peer's copy (`Interim`) makes it copied.
    ///
    /// An `Expiring` copy is too old to spread, and retention would delete the transaction as soon as it left
    /// the outbox. Such a copy counts only while the transaction is getting a new date.
    pub(crate) fn confirmed(&mut self, id: &TxId, copy: CopyValue) {
        let Some(tracked) = self.tracked.get(id).filter(|tracked| !tracked.is_returned) else { return };
        match copy {
            CopyValue::Counts => self.discarded(id),
            CopyValue::Interim => self.set_copied(*id, true),
            CopyValue::Expiring if tracked.republishing != Republishing::Idle => self.discarded(id),
            CopyValue::Expiring | CopyValue::Ignored => {}
        }
    }

    /// Removes a transaction from the outbox. If it is being republished, the removal waits for that.
    pub(crate) fn discarded(&mut self, id: &TxId) {
        if let Some(tracked) =
            self.tracked.get_mut(id).filter(|tracked| tracked.republishing != Republishing::Idle)
        {
            tracked.republishing = Republishing::RemoveAfterwards;
        } else if let Some(tracked) = self.tracked.remove(id) {
            let queues = if tracked.is_copied { &mut self.copied } else { &mut self.sole };
            queues.remove(tracked.private, &tracked.queue_key(*id));
            self.delivered.push(SyncKey { published: tracked.published, id: *id });
        }
    }

    /// Takes the entries removed since the last call, for the store to delete from its list.
    pub(crate) fn take_delivered(&mut self) -> Vec<SyncKey> {
        std::mem::take(&mut self.delivered)
    }

    /// Records that another peer holds everything of a register that was stored here when a round began,
    /// except `missing_remotely` and the transactions for which `is_proven` is false. `copy` is the value of
    /// that peer's copies.
    pub(crate) fn covered(
        &mut self,
        private: Option<RegisterId>,
        copy: CopyValue,
        began: Time,
        is_proven: impl Fn(Publication) -> bool,
        missing_remotely: &[TxId],
    ) {
        if self.sole.count(private) + self.copied.count(private) == 0 {
            return;
        }
        let missing: BTreeSet<&TxId> = missing_remotely.iter().collect();
        let is_destination = copy == CopyValue::Counts;
        let copied = self.copied.of(private).take_while(|(at, _)| is_destination && *at < began);
        let sole = self.sole.of(private).take_while(|(at, _)| *at < began);
        let old =
            copied.chain(sole).map(|(_, key)| key.id).filter(|id| !self.is_republished_after(id, began));
        let is_held = |id: &TxId| !missing.contains(id) && self.publication(id).is_some_and(&is_proven);
        let held: Vec<TxId> = old.filter(is_held).collect();
        for id in held {
            self.confirmed(&id, copy);
        }
    }

    /// Whether a transaction got its date after a round `began`. The round may have left it out as too old.
    pub(super) fn is_republished_after(&self, id: &TxId, began: Time) -> bool {
        self.tracked.get(id).is_some_and(|tracked| tracked.republished_at > began)
    }

    /// Ids to ask other peers about now, by private register, oldest first.
    pub(crate) fn due(&self, now: Time) -> Vec<(Option<RegisterId>, Vec<TxId>)> {
        if self.next().is_none_or(|next| next > now) {
            return Vec::new();
        }
        let mut due: BTreeMap<Option<RegisterId>, Vec<TxId>> = BTreeMap::new();
        for (private, queue) in self.active_queues() {
            let ids = due.entry(private).or_default();
            let old = queue.iter().take_while(|(at, _)| *at + ASK_AFTER <= now);
            let old = old.take(IDS_PER_FRAME_MAX - ids.len());
            ids.extend(old.map(|(_, key)| key.id).filter(|id| !self.is_returned(id)));
        }
        due.into_iter().collect()
    }

    /// The candidates to send first on a new link: the transactions of `awaited` that are in the outbox, and
    /// those of the earliest millisecond in each register. Transactions that are returned or below their
    /// floor are left out.
    pub(super) fn first_to_push(
        &self,
        awaited: impl Iterator<Item = TxId>,
        floors: impl Floors,
    ) -> Vec<(TxId, Candidate)> {
        let firsts = self.active_queues().flat_map(|(_, keys)| {
            let first = keys.first().map(|(_, key)| key.published);
            keys.iter()
                .map(|(_, key)| key)
                .take_while(move |key| Some(key.published) == first)
                .take(EARLIEST_MAX)
        });
        let mut seen = BTreeSet::new();
        let is_due = |(id, _): &(TxId, Candidate)| {
            self.tracked.get(id).is_some_and(|entry| entry.is_above(&floors) == Some(true))
                && seen.insert(*id)
        };
        let earliest = firsts.map(|key| (key.id, Candidate::Earliest));
        awaited.map(|id| (id, Candidate::Awaited)).chain(earliest).filter(is_due).collect()
    }

    pub(super) fn is_tracked(&self, id: &TxId) -> bool {
        self.tracked.contains_key(id)
    }

    /// Whether the store has set a tracked transaction aside, or may be about to.
    pub(super) fn is_returned(&self, id: &TxId) -> bool {
        self.tracked.get(id).is_some_and(|tracked| tracked.is_returned)
    }

    /// How many tracked transactions `peer` may take. Copied ones count while a destination is linked.
    pub(crate) fn count_for(&self, peer: &PeerId, ctx: &Context) -> u64 {
        let shared = self.active_queues().filter(|(private, _)| ctx.registers.may_disclose(*private, peer));
        shared.map(|(_, keys)| keys.len() as u64).sum()
    }

    /// Whether there is a sole transaction that `peer` may take.
    pub(crate) fn has_any_for(&self, peer: &PeerId, ctx: &Context) -> bool {
        let mut shared = self.sole.iter().filter(|(private, _)| ctx.registers.may_disclose(*private, peer));
        self.untracked > 0 || shared.any(|(_, ids)| ids.iter().any(|(_, key)| !self.is_returned(&key.id)))
    }

    /// Records which peers were asked about which ids, so that `denied` can evaluate their answers.
    pub(crate) fn asked(&mut self, questions: BTreeMap<PeerId, Vec<TxId>>, now: Time) {
        self.asked = Some(now);
        self.questions = questions;
    }

    /// Counts a denial for each id that `peer` was asked about and did not report in `held`. If it holds at
    /// least half of them, the next query need not wait. Otherwise it is probably still fetching them, and
    /// queries would only slow that down.
    pub(crate) fn denied(&mut self, peer: &PeerId, held: &[TxId]) {
        let Some(mut ids) = self.questions.remove(peer) else { return };
        let asked: usize = ids.len();
        let held: BTreeSet<&TxId> = held.iter().collect();
        ids.retain(|id| !held.contains(id));
        self.was_all_denied = ids.len() == asked;
        if 2 * ids.len() <= asked {
            self.asked = None;
        }
        for id in &ids {
            if let Some(tracked) = self.tracked.get_mut(id) {
                tracked.denied = tracked.denied.saturating_add(1);
            }
        }
    }

    /// Whether a tracked transaction was published before its floor. Another peer's copy of it is about to
    /// expire, and cannot spread.
    pub(super) fn is_below(&self, id: &TxId, floors: impl Floors) -> bool {
        self.tracked.get(id).is_some_and(|tracked| tracked.is_above(&floors) == Some(false))
    }

    /// The tracked transactions that were not returned.
    pub(super) fn publications(&self) -> impl Iterator<Item = (TxId, Publication)> {
        self.tracked.iter().filter_map(|(id, tracked)| Some((*id, tracked.publication()?)))
    }

    /// Picks the next batch to republish: transactions older than their floor, and undeliverable ones. Empty
    /// while a batch is in progress.
    ///
    /// A copied transaction gets a new date only once a destination is linked. Until then, it would be sent
    /// to the same neighbour again each time that it expires there.
    pub(crate) fn renew(&mut self, floors: impl Floors, now: Now) -> Vec<TxId> {
        if self.republishing > 0 {
            return Vec::new();
        }
        let needs_new_date = |tracked: &OutboxEntry| {
            let can_be_sent = !tracked.is_copied || self.with_destination.contains(&tracked.private);
            let Some(is_above_floor) = tracked.is_above(&floors) else { return false };
            (!is_above_floor && can_be_sent) || tracked.may_republishing_help(now)
        };
        let all =
            self.copied.iter().chain(self.sole.iter()).flat_map(|(_, queue)| queue).map(|(_, key)| key.id);
        let due = all.filter(|id| needs_new_date(&self.tracked[id]));
        let ids: Vec<TxId> = due.take(IDS_PER_FRAME_MAX).collect();
        for id in &ids {
            if let Some(tracked) = self.tracked.get_mut(id) {
                tracked.republishing = Republishing::Running;
            }
        }
        self.republishing = ids.len();
        self.is_batch_small = ids.len() < IDS_PER_FRAME_MAX;
        ids
    }

    /// Records that a transaction was republished at `published`; `None` if that failed. Returns whether it
    /// was the last of its batch.
    pub(crate) fn renewed(&mut self, id: &TxId, published: Option<WallTime>, now: Time) -> bool {
        let Some(tracked) =
            self.tracked.get_mut(id).filter(|tracked| tracked.republishing != Republishing::Idle)
        else {
            return false;
        };
        let state = std::mem::take(&mut tracked.republishing);
        if let Some(published) = published {
            tracked.denied_earlier = tracked.denied_earlier.saturating_add(tracked.denied);
            tracked.published = published;
            tracked.denied = 0;
            tracked.is_untrusted = false;
            tracked.republications += 1;
            tracked.republished_at = now;
        }
        if state == Republishing::RemoveAfterwards {
            self.discarded(id);
        }
        self.republishing -= 1;
        self.republishing == 0
    }

    /// Records that a transaction needs a new signature. Returns whether it may be in the outbox. A
    /// transaction that is not tracked yet cannot be marked now, and is marked when a peer requests it again.
    pub(crate) fn mark_untrusted(&mut self, id: &TxId) -> bool {
        let Some(tracked) = self.tracked.get_mut(id) else { return self.untracked > 0 };
        tracked.is_untrusted = true;
        true
    }

    /// Resets the denials of a transaction that is to be pushed again. Returns whether it is tracked.
    pub(crate) fn retry(&mut self, id: &TxId) -> bool {
        let Some(tracked) = self.tracked.get_mut(id) else { return false };
        tracked.denied = 0;
        tracked.denied_earlier = 0;
        true
    }

    /// The oldest sole transactions, for display. `receivers`: the linked peers that store transactions.
    pub(crate) fn views(
        &self,
        limit: usize,
        receivers: &[(PeerId, OutboxRoute)],
        now: Now,
        ctx: &Context,
    ) -> Vec<OutboxView> {
        let view = |(at, SyncKey { id, .. }): &(Time, SyncKey)| {
            let tracked = self.tracked.get(id);
            let denied = tracked.map_or(0, |tracked| tracked.denied);
            let since = tracked.map_or(now.wall, |tracked| tracked.published);
            let tracked_for = now.time.since(*at);
            let obstacle = tracked.and_then(|tracked| tracked.obstacle(now, ctx));
            let undeliverable = obstacle.map_or_default(|obstacle| obstacle.to_string());
            let register = tracked.and_then(|tracked| ctx.registers.get(&tracked.private?));
            let private = register.map(|register| register.name.to_string());
            let age = Duration::from_millis(now.wall.as_unix_ms().saturating_sub(since.as_unix_ms()));
            let may_take =
                |peer| tracked.is_some_and(|tracked| ctx.registers.may_disclose(tracked.private, peer));
            let routes = receivers.iter().filter(|(peer, _)| may_take(peer)).map(|(_, route)| *route);
            let route = routes.max().unwrap_or(OutboxRoute::Unlinked);
            OutboxView {
                id: *id,
                age: age.max(tracked_for),
                held_back_for: tracked.map_or_default(|tracked| tracked.held_back_for(now.wall)),
                denied,
                denied_in_all: denied.saturating_add(tracked.map_or(0, |tracked| tracked.denied_earlier)),
                route: if undeliverable.is_empty() { route } else { route.min(OutboxRoute::Linked) },
                undeliverable,
                is_returned: self.is_returned(id),
                private,
            }
        };
        // The queues order entries of the same time by publication, but the view orders them by id. So take
        // `limit` entries of each queue, and also the further ones that have the same time as the last.
        let candidates = self.sole.iter().flat_map(|(_, keys)| {
            let latest = keys.iter().nth(limit).or(keys.last()).map(|(at, _)| *at);
            keys.iter().take_while(move |(at, _)| Some(*at) <= latest)
        });
        let mut oldest: Vec<_> = candidates.collect();
        if oldest.len() > limit {
            oldest.select_nth_unstable_by_key(limit, |(at, key)| (*at, key.id));
            oldest.truncate(limit);
        }
        oldest.sort_unstable_by_key(|(at, key)| (*at, key.id));
        oldest.into_iter().map(view).collect()
    }

    /// When a peer is to be asked next.
    pub(crate) fn next(&self) -> Option<Time> {
        let (oldest, _) = self.active_queues().filter_map(|(_, queue)| queue.first()).min()?;
        let next_query_at = self.asked.map_or(Time::ZERO, |asked| asked + ASK_AGAIN_AFTER);
        Some((*oldest + ASK_AFTER).max(next_query_at))
    }
}

#[cfg(test)]
mod tests;
