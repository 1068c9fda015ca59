//! The outbox: transactions submitted at this peer that no other peer is known to hold durably. `Durability` uses it to decide which ids to
//! ask other peers about, and which transactions to republish (sign again with a new publication time).
//!
//! Works on ids and times, not links. The store persists the full list, and the oldest entries are tracked ("followed") here in memory. An
//! id is removed when another peer acknowledges its push or reports that it holds it, or when a reconciliation round (a comparison of both
//! stores) has shown that.
//!
//! A floor is the publication time before which peers keep and accept nothing. A transaction is "returned" if the store has set it aside
//! and put it back in the outbox, because this peer was removed as a writer of its private register.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::first_pushes::Candidate;
use super::obstacle::Obstacle;
use crate::context::Context;
use crate::data::envelope::SyncKey;
use crate::data::register::RegisterId;
use crate::event::{OutboxItem, OutboxList};

use crate::types::bounds::{IDS_PER_FRAME_MAX, PUBLISHED_AHEAD_MS_MAX};
use crate::types::{Now, PeerId, Time, TxId, WallTime};
use crate::view::{OutboxRoute, OutboxView, Size};

/// Ids tracked in memory, 10 MB; further ones wait in the store's list.
pub(crate) const TRACKED_MAX: usize = 65_536;
/// With this many removals pending, the store is updated at once. Guess: one write of some ms.
pub(crate) const REMOVALS_BATCH_MAX: usize = 4096;
/// The next page of the store's list is loaded when this few ids are tracked. With half a page left, every round has ids to confirm.
const TRACKED_LOW_WATERMARK: usize = TRACKED_MAX / 2;
/// An id is queried if no acknowledgement has arrived for this long: longer than three sends over a LAN plus the disk write. Guess.
const ASK_AFTER: Duration = Duration::from_secs(1);
/// Interval between unanswered queries. Guess: a few round trips and a read of a store.
const ASK_AGAIN_AFTER: Duration = Duration::from_secs(2);
/// A transaction counts as undeliverable after linked peers have denied holding it this many times and `UNDELIVERABLE_AFTER` has passed.
/// Guess: a large body on a slow line gets minutes, since it is queried no more often than any other. Each republication doubles the
/// denials needed for the next one.
const DENIED_MIN: u32 = 10;
/// See `DENIED_MIN`.
const UNDELIVERABLE_AFTER: Duration = Duration::from_secs(60);

/// Transactions of one millisecond among which the first of a backlog is sought. Guess: more than a peer accepts in that time.
const EARLIEST_MAX: usize = 256;

/// A transaction in the outbox.
#[derive(Debug, Default)]
struct OutboxEntry {
    at: Time,
    published: WallTime,
    /// `published` before any republishing, which gives its place in the order.
    first_published: WallTime,
    /// See [`OutboxItem`].
    private: Option<RegisterId>,
    is_returned: bool,
    /// How often a peer that was asked did not report holding it.
    denied: u32,
    /// The denials before it was last published again.
    denied_earlier: u32,
    /// How often it was published again.
    renewals: u32,
    /// Other peers would refuse the certificate that it is signed under.
    is_untrusted: bool,
    /// It is being published again.
    is_renewed: bool,
    /// Another peer holds it. It is removed after republishing has finished, because the store's key includes the publication time.
    is_held: bool,
}

/// The steps after this peer was removed as a writer of a register: the store saves the change, has saved it, and lists the outbox again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum StopStage {
    Saving,
    Saved,
    Listing,
}

/// The tracked part of the outbox, and the size of the rest.
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    followed: BTreeMap<TxId, OutboxEntry>,
    /// The entries of each private register, oldest first; `None`: all open registers.
    by_register: BTreeMap<Option<RegisterId>, BTreeSet<(Time, SyncKey)>>,
    /// Entries in the store's list that are not tracked in memory.
    beyond: u64,
    /// A request for the store's list is pending.
    is_listing: bool,
    /// The store has set transactions aside or restored them, and the next list says which.
    pub(super) is_outdated: bool,
    /// The pending list was requested because of `is_outdated`.
    is_relisting: bool,
    /// Registers of which no transaction leaves the outbox until the store has listed which ones have returned.
    stopped: BTreeMap<RegisterId, StopStage>,
    /// Transactions that had left the outbox just before a register entered `stopped`. They leave again unless they have returned.
    confirmed_before: BTreeSet<TxId>,
    /// Number of transactions that are being republished.
    renewed: usize,
    /// The current batch to republish is not full.
    pub(super) renews_few: bool,
    /// Removed from the outbox, but not yet from the store's list.
    pub(super) delivered: Vec<SyncKey>,
    asked: Option<Time>,
    /// The peer that answered last held none of the ids.
    pub(super) was_all_denied: bool,
    /// The last questions, until they are answered.
    questions: BTreeMap<PeerId, Vec<TxId>>,
}

/// Maps a private register, or `None` for the open registers, to its floor. Returns `None` for a register whose entries are to be ignored.
pub(crate) trait Floors: Fn(Option<RegisterId>) -> Option<WallTime> {}

impl<F: Fn(Option<RegisterId>) -> Option<WallTime>> Floors for F {}

impl OutboxEntry {
    /// Whether the transaction was published at or after its floor. `None` if `floors` ignores its register, or it was returned.
    fn is_above(&self, floors: &impl Floors) -> Option<bool> {
        floors(self.private).filter(|_| !self.is_returned).map(|floor| self.published >= floor)
    }

    /// Why no other peer will take it; `None` while it waits for links or is in flight.
    fn obstacle(&self, now: Now, ctx: &Context) -> Option<Obstacle> {
        let refusal = if self.held_back_for(now.wall).is_zero() {
            Obstacle::Denied { times: self.denied }
        } else {
            Obstacle::DatedAhead
        };
        let of_register = self.private.and_then(|id| Obstacle::of_register(id, self.is_returned, ctx));
        of_register.or(self.is_stuck(now.time).then_some(refusal))
    }

    /// How long peers with the same clock still hold it back. Republishing cannot give it an earlier date.
    fn held_back_for(&self, now: WallTime) -> Duration {
        let ahead_ms = self.published.as_unix_ms().saturating_sub(now.as_unix_ms());
        Duration::from_millis(ahead_ms.saturating_sub(PUBLISHED_AHEAD_MS_MAX))
    }

    /// Whether linked peers keep denying that they hold it.
    fn is_stuck(&self, now: Time) -> bool {
        self.denied >= DENIED_MIN && now.since(self.at) >= UNDELIVERABLE_AFTER
    }

    /// Whether to republish it: the certificate or a clock may have changed since it was signed, so that peers would accept it now.
    /// A transaction that waits for its date keeps a valid signature, because the present certificate may have expired by that date.
    fn may_be_taken_now(&self, now: Now) -> bool {
        self.is_untrusted
            || self.is_stuck(now.time)
                && self.held_back_for(now.wall).is_zero()
                && self.denied >= DENIED_MIN.saturating_mul(1 << self.renewals.min(20))
    }
}

impl Outbox {
    /// Current sizes and limits.
    pub(crate) fn sizes(&self) -> [Size; 2] {
        [
            Size { name: "ids followed in the outbox", len: self.followed.len(), max: TRACKED_MAX },
            Size {
                name: "ids that have left the outbox",
                len: self.delivered.len(),
                max: TRACKED_MAX + REMOVALS_BATCH_MAX,
            },
        ]
    }

    /// Creates the outbox at startup, with `listed` entries in the store's list.
    pub(crate) fn new(listed: u64) -> Self {
        Self { beyond: listed, ..Self::default() }
    }

    /// Number of transactions in the outbox, tracked or not.
    pub(crate) fn len(&self) -> u64 {
        self.followed.len() as u64 + self.beyond
    }

    /// Number of tracked transactions of open registers.
    pub(crate) fn len_open(&self) -> u64 {
        self.by_register.get(&None).map_or(0, |ids| ids.len() as u64)
    }

    /// The tracked transactions of a private register.
    pub(crate) fn ids_in(&self, register: RegisterId) -> Vec<TxId> {
        self.by_register.get(&Some(register)).into_iter().flatten().map(|(_, key)| key.id).collect()
    }

    /// Adds a transaction of this peer that is durable and in the store's list.
    pub(crate) fn accepted(&mut self, key: SyncKey, private: Option<RegisterId>, now: Time) {
        if !self.follow(OutboxItem { key, private, is_returned: false }, now) {
            self.beyond += 1;
        }
    }

    /// Tracks a transaction in memory. Returns `false` if `TRACKED_MAX` is reached.
    fn follow(&mut self, OutboxItem { key, private, is_returned }: OutboxItem, now: Time) -> bool {
        if self.followed.len() >= TRACKED_MAX {
            return false;
        }
        let is_returned = is_returned || private.is_some_and(|id| self.stopped.contains_key(&id));
        if let Entry::Vacant(entry) = self.followed.entry(key.id) {
            entry.insert(OutboxEntry {
                at: now,
                published: key.published,
                first_published: key.published,
                private,
                is_returned,
                ..OutboxEntry::default()
            });

            self.by_register.entry(private).or_default().insert((now, key));
        }
        true
    }

    /// Whether to request the store's list now. Pass the answer to [`Self::listed`].
    pub(crate) fn wants_list(&mut self) -> bool {
        let has_room = self.beyond > 0 && self.followed.len() <= TRACKED_LOW_WATERMARK;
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

    /// This peer is no longer a writer of a register. Until the store has listed which transactions return to the outbox, none of the
    /// register leaves it. Recent removals are undone, because they may be among those.
    pub(crate) fn stop_confirming(&mut self, register: RegisterId) {
        self.stopped.insert(register, StopStage::Saving);
        for followed in self.followed.values_mut().filter(|followed| followed.private == Some(register)) {
            followed.is_returned = true;
        }
        self.beyond += self.delivered.len() as u64;
        self.confirmed_before.extend(self.delivered.drain(..).map(|key| key.id));
    }

    /// Whether a saved change of a register may have returned transactions to the outbox, or restored returned ones.
    pub(crate) fn waits_for_store(&self, register: RegisterId) -> bool {
        let mut followed = self.by_register.get(&Some(register)).into_iter().flatten();
        self.stopped.contains_key(&register)
            || self.is_listing
            || followed.any(|(_, key)| self.is_returned(&key.id))
    }

    /// Requests a new list, because the store may have set transactions of this register aside, or restored them.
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
            self.follow(item, now);
            let is_settled =
                self.is_relisting && item.private.is_none_or(|id| !self.stopped.contains_key(&id));
            if let Some(followed) = self.followed.get_mut(&item.key.id).filter(|_| is_settled) {
                followed.is_returned = item.is_returned;
            }
        }
        self.beyond = len.saturating_sub(self.followed.len() as u64);
        if self.stopped.is_empty() {
            for id in std::mem::take(&mut self.confirmed_before) {
                if !self.is_returned(&id) {
                    self.discarded(&id);
                }
            }
        }
    }

    /// Records that another peer reports holding a transaction. One report is not enough if it was published before its floor, since
    /// retention would then remove it at once: it is republished first, so that all peers have time to get it.
    pub(crate) fn confirmed(&mut self, id: &TxId, floors: impl Floors) {
        let is_safe = |followed: &OutboxEntry| {
            followed.is_above(&floors).is_some_and(|is_above| is_above || followed.is_renewed)
        };
        if self.followed.get(id).is_some_and(is_safe) {
            self.discarded(id);
        }
    }

    /// Removes a transaction from the outbox. If it is being republished, the removal waits for that.
    pub(crate) fn discarded(&mut self, id: &TxId) {
        if let Some(followed) = self.followed.get_mut(id).filter(|followed| followed.is_renewed) {
            followed.is_held = true;
        } else if let Some(followed) = self.followed.remove(id) {
            if let Entry::Occupied(mut ids) = self.by_register.entry(followed.private) {
                ids.get_mut()
                    .remove(&(followed.at, SyncKey { published: followed.first_published, id: *id }));
                if ids.get().is_empty() {
                    ids.remove();
                }
            }
            self.delivered.push(SyncKey { published: followed.published, id: *id });
        }
    }

    /// Takes the entries removed since the last call, for the store to delete from its list.
    pub(crate) fn take_delivered(&mut self) -> Vec<SyncKey> {
        std::mem::take(&mut self.delivered)
    }

    /// Records that another peer holds everything that was stored here when a round began, except `uncovered` and transactions published
    /// before their floor.
    pub(crate) fn covered(&mut self, began: Time, floors: impl Floors, uncovered: &[TxId]) {
        let kept: BTreeSet<&TxId> = uncovered.iter().collect();
        let old = self
            .by_register
            .values()
            .flat_map(|keys| keys.iter().take_while(|(at, _)| *at < began))
            .map(|(_, key)| key.id);
        let compared = |id: &TxId| {
            self.followed.get(id).is_some_and(|followed| followed.is_above(&floors) == Some(true))
        };
        let held: Vec<TxId> = old.filter(|id| !kept.contains(id) && compared(id)).collect();
        for id in held {
            self.discarded(&id);
        }
    }

    /// Ids to ask other peers about now, by private register, oldest first.
    pub(crate) fn due(&self, now: Time) -> Vec<(Option<RegisterId>, Vec<TxId>)> {
        if self.next().is_none_or(|next| next > now) {
            return Vec::new();
        }
        let due = |ids: &BTreeSet<(Time, SyncKey)>| -> Vec<TxId> {
            let old = ids.iter().take_while(|(at, _)| *at + ASK_AFTER <= now).take(IDS_PER_FRAME_MAX);
            old.map(|(_, key)| key.id).filter(|id| !self.is_returned(id)).collect()
        };
        self.by_register.iter().map(|(private, ids)| (*private, due(ids))).collect()
    }

    /// The transactions of `awaited` that are in the outbox, and those of the earliest millisecond in each register.
    pub(super) fn first_to_push(
        &self,
        awaited: impl Iterator<Item = TxId>,
        floors: impl Floors,
    ) -> Vec<(TxId, Candidate)> {
        let firsts = self.by_register.values().flat_map(|keys| {
            let first = keys.first().map(|(_, key)| key.published);
            keys.iter()
                .map(|(_, key)| key)
                .take_while(move |key| Some(key.published) == first)
                .take(EARLIEST_MAX)
        });
        let mut seen = BTreeSet::new();
        let is_due = |(id, _): &(TxId, Candidate)| {
            self.followed.get(id).is_some_and(|entry| entry.is_above(&floors) == Some(true))
                && seen.insert(*id)
        };
        let earliest = firsts.map(|key| (key.id, Candidate::Earliest));
        awaited.map(|id| (id, Candidate::Awaited)).chain(earliest).filter(is_due).collect()
    }

    pub(super) fn is_tracked(&self, id: &TxId) -> bool {
        self.followed.contains_key(id)
    }

    /// Whether the store has set a tracked transaction aside, or may be about to.
    pub(super) fn is_returned(&self, id: &TxId) -> bool {
        self.followed.get(id).is_some_and(|followed| followed.is_returned)
    }

    /// How many tracked transactions `peer` may take.
    pub(crate) fn count_for(&self, peer: &PeerId, ctx: &Context) -> u64 {
        let shared =
            self.by_register.iter().filter(|(private, _)| ctx.registers.may_disclose(**private, peer));
        shared.map(|(_, keys)| keys.len() as u64).sum()
    }

    /// Whether there is a transaction that `peer` may take.
    pub(crate) fn has_any_for(&self, peer: &PeerId, ctx: &Context) -> bool {
        let mut shared =
            self.by_register.iter().filter(|(private, _)| ctx.registers.may_disclose(**private, peer));
        self.beyond > 0 || shared.any(|(_, ids)| ids.iter().any(|(_, key)| !self.is_returned(&key.id)))
    }

    /// Records which peers were asked about which ids.
    pub(crate) fn asked(&mut self, questions: BTreeMap<PeerId, Vec<TxId>>, now: Time) {
        self.asked = Some(now);
        self.questions = questions;
    }

    /// Counts a denial for each id that `peer` was asked about and did not report in `held`. If it holds at least half of them, the next
    /// query need not wait. Otherwise it is probably still fetching them, and queries would only slow that down.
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
            if let Some(followed) = self.followed.get_mut(id) {
                followed.denied = followed.denied.saturating_add(1);
            }
        }
    }

    /// Whether a tracked transaction was published before its floor. Another peer's copy of it is about to expire, and cannot spread.
    pub(super) fn is_below(&self, id: &TxId, floors: impl Floors) -> bool {
        self.followed.get(id).is_some_and(|followed| followed.is_above(&floors) == Some(false))
    }

    /// Ids published before their floor, which a round does not compare.
    pub(crate) fn below(&self, floors: impl Floors) -> impl Iterator<Item = &TxId> {
        self.followed
            .iter()
            .filter(move |(_, followed)| followed.is_above(&floors) == Some(false))
            .map(|(id, _)| id)
    }

    /// Picks the next batch to republish: transactions older than their floor, and undeliverable ones. Empty while a batch is in progress.
    pub(crate) fn renew(&mut self, floors: impl Floors, now: Now) -> Vec<TxId> {
        if self.renewed > 0 {
            return Vec::new();
        }
        let old = |followed: &OutboxEntry| {
            followed.is_above(&floors).is_some_and(|is_above| !is_above || followed.may_be_taken_now(now))
        };
        let ids =
            self.by_register.values().flatten().map(|(_, key)| key.id).filter(|id| old(&self.followed[id]));
        let ids: Vec<TxId> = ids.take(IDS_PER_FRAME_MAX).collect();
        for id in &ids {
            if let Some(followed) = self.followed.get_mut(id) {
                followed.is_renewed = true;
            }
        }
        self.renewed = ids.len();
        self.renews_few = ids.len() < IDS_PER_FRAME_MAX;
        ids
    }

    /// Records that a transaction was republished at `published`; `None` if that failed. Returns whether it was the last of its batch.
    pub(crate) fn renewed(&mut self, id: &TxId, published: Option<WallTime>) -> bool {
        let Some(followed) = self.followed.get_mut(id).filter(|followed| followed.is_renewed) else {
            return false;
        };
        followed.is_renewed = false;
        if let Some(published) = published {
            followed.denied_earlier = followed.denied_earlier.saturating_add(followed.denied);
            followed.published = published;
            followed.denied = 0;
            followed.is_untrusted = false;
            followed.renewals += 1;
        }
        if followed.is_held {
            self.discarded(id);
        }
        self.renewed -= 1;
        self.renewed == 0
    }

    /// Records that a transaction needs a new signature. Returns whether it may be in the outbox: one that is not tracked yet is marked
    /// when a peer requests it again.
    pub(crate) fn mark_untrusted(&mut self, id: &TxId) -> bool {
        let Some(followed) = self.followed.get_mut(id) else { return self.beyond > 0 };
        followed.is_untrusted = true;
        true
    }

    /// Resets the denials of a transaction that is to be pushed again. Returns whether it is tracked.
    pub(crate) fn retry(&mut self, id: &TxId) -> bool {
        let Some(followed) = self.followed.get_mut(id) else { return false };
        followed.denied = 0;
        followed.denied_earlier = 0;
        true
    }

    /// The oldest entries, for display. `receivers`: the linked peers that store transactions.
    pub(crate) fn views(
        &self,
        limit: usize,
        receivers: &[(PeerId, OutboxRoute)],
        now: Now,
        ctx: &Context,
    ) -> Vec<OutboxView> {
        let view = |(at, SyncKey { id, .. }): &(Time, SyncKey)| {
            let followed = self.followed.get(id);
            let (denied, since) =
                followed.map_or((0, now.wall), |followed| (followed.denied, followed.published));
            let in_run = now.time.since(*at);
            let obstacle = followed.and_then(|followed| followed.obstacle(now, ctx));
            let undeliverable = obstacle.map(|obstacle| obstacle.to_string()).unwrap_or_default();
            let register = followed.and_then(|followed| ctx.registers.get(&followed.private?));
            let private = register.map(|register| register.name.to_string());
            let age = Duration::from_millis(now.wall.as_unix_ms().saturating_sub(since.as_unix_ms()));
            let may_take = |peer| followed.is_some_and(|it| ctx.registers.may_disclose(it.private, peer));
            let routes = receivers.iter().filter(|(peer, _)| may_take(peer)).map(|(_, route)| *route);
            let route = routes.max().unwrap_or(OutboxRoute::Unlinked);
            OutboxView {
                id: *id,
                age: age.max(in_run),
                held_back_for: followed.map(|followed| followed.held_back_for(now.wall)).unwrap_or_default(),
                denied,
                denied_in_all: denied.saturating_add(followed.map_or(0, |followed| followed.denied_earlier)),
                route: if undeliverable.is_empty() { route } else { route.min(OutboxRoute::Linked) },
                undeliverable,
                is_returned: self.is_returned(id),
                private,
            }
        };
        // Users see entries of one moment in the order of their ids, so each of them is a candidate.
        let candidates = self.by_register.values().flat_map(|keys| {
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
        let (oldest, _) = self.by_register.values().filter_map(BTreeSet::first).min()?;
        let again = self.asked.map_or(Time::ZERO, |asked| asked + ASK_AGAIN_AFTER);
        Some((*oldest + ASK_AFTER).max(again))
    }
}

#[cfg(test)]
mod tests;
