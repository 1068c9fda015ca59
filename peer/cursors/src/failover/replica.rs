//! The replicated state of one cursor, and the rules for merging it.
//!
//! Merging replicas gives the same result in any order. A partial update has the same type as a whole
//! replica, and is merged the same way.
//!
//! Each filter of the cursor has a track of progress. A track lists two sets of sequence numbers: those that
//! a subscriber has *acknowledged*, and those that it has *missed* because retention removed them first. Two
//! tracks are special: [`TrackId::FIRST`] is that of the first filter, and [`TrackId::START`] has what lies
//! before the cursor's start, which counts for every filter.

use std::cmp::{Ordering, Reverse};
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use sorcha_peer_core::envelope::Header;
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::sequence::Stream;
use sorcha_peer_core::types::PeerId;

use super::filter_history::{FilterHistory, USES_MAX};
use super::parked::ParkedSet;
use super::tracks::{TrackId, TrackNumbers};
use crate::delivery::Run;

/// An upper bound of the encoded size of a replica's head (its identity and claim), without texts and lists.
const HEAD_BYTES: usize = 108;
/// An upper bound of the encoded size of a parked entry without its reason, or of a stream without its
/// ranges.
const ENTRY_BYTES: usize = 80;
/// An upper bound of the encoded size of a range of numbers, or of a register's id.
const RANGE_BYTES: usize = 20;
/// An upper bound of the encoded size of a track without its numbers.
const TRACK_BYTES: usize = 16;

/// Distinguishes a cursor from earlier or concurrently created cursors of the same name. In a merge, the
/// cursor with the greater identity replaces the other, including its progress. The identity with the higher
/// `life` is the greater one. If `life` is equal, the identity with the earlier start is the greater one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CursorIdentity {
    /// Increases with each deletion and each new creation of the name. It is odd while the cursor is deleted.
    pub life: u64,
    /// The time at which the cursor starts, or 0 if it starts at the earliest transaction. Everything before
    /// the start counts as acknowledged. So if a peer creates the cursor again without knowing of it, the
    /// later cursor's progress must not be merged into the earlier one's.
    pub started_unix_ms: u64,
}

impl CursorIdentity {
    /// Whether this stands for a deletion.
    pub fn is_deleted(self) -> bool {
        self.life % 2 == 1
    }

    /// The identity that deletes this cursor.
    #[must_use]
    pub fn deleted(self) -> Self {
        Self { life: self.life | 1, started_unix_ms: 0 }
    }

    /// The identity of a new cursor. `before` is the last known identity of its name, if there is one.
    pub fn created(before: Option<Self>, started_unix_ms: u64) -> Self {
        // After a deletion, `life` becomes the next even number. If the cursor was not deleted, it stays.
        Self { life: before.map_or(0, |before| before.life.saturating_add(1) & !1), started_unix_ms }
    }
}

impl Ord for CursorIdentity {
    fn cmp(&self, other: &Self) -> Ordering {
        (self.life, Reverse(self.started_unix_ms)).cmp(&(other.life, Reverse(other.started_unix_ms)))
    }
}

impl PartialOrd for CursorIdentity {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// A peer's statement that it serves a cursor. In a merge, the claim with the higher number wins, or with the
/// higher peer id if the numbers are equal. If two peers serve at once, they repeat deliveries but lose none.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Claim {
    /// One more than that of the last claim that the peer knew.
    pub number: u64,
    pub server: PeerId,
}

/// The filter of a cursor's subscriber, shared so that every keeper can count the cursor's lag.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct SharedFilter {
    /// The filter in the store's encoding.
    pub encoded: Bytes,
    /// The private registers that it names.
    pub private: Vec<RegisterId>,
}

/// The state of one cursor that is valid at every keeper. It has no positions.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CursorReplica {
    pub identity: CursorIdentity,
    /// The last claim; `None` if no peer has served the cursor.
    pub claim: Option<Claim>,
    /// The filter of the subscriber for which the claim was made. A keeper is not sent a filter that names a
    /// private register of which it is no member.
    pub filter: Option<SharedFilter>,
    /// All filters with which it was read. An update has either the whole history or none of it.
    pub history: FilterHistory,
    pub parked: ParkedSet,
    /// The progress in the track [`TrackId::FIRST`].
    pub first: TrackNumbers,
    /// The progress in the other tracks. No entry is empty.
    pub further: BTreeMap<TrackId, TrackNumbers>,
}

/// The part of a replica that a remote peer lacks.
pub(super) struct ReplicaDiff {
    /// What to send; `None` if the peer lacks nothing, or if nothing fits into the message.
    pub(super) update: Option<CursorReplica>,
    /// Whether the update has everything that the peer lacks. `false`: the message was too full.
    pub(super) is_complete: bool,
}

impl CursorReplica {
    /// A replica without a claim or progress.
    pub fn empty(identity: CursorIdentity) -> Self {
        Self { identity, ..Self::default() }
    }

    /// The update by which `server` claims this cursor.
    #[must_use]
    pub fn claimed_by(&self, server: PeerId, filter: Option<SharedFilter>) -> Self {
        let number = self.claim.map_or(1, |claim| claim.number.saturating_add(1));
        Self { claim: Some(Claim { number, server }), filter, ..Self::empty(self.identity) }
    }

    /// Adds an update.
    pub fn merge(&mut self, other: &Self) {
        match other.identity.cmp(&self.identity) {
            Ordering::Less => return,
            Ordering::Equal => {}
            Ordering::Greater => *self = Self::empty(other.identity),
        }
        if (other.claim, &other.filter) > (self.claim, &self.filter) {
            self.claim = other.claim;
            self.filter.clone_from(&other.filter);
        }
        self.history.merge(&other.history);
        self.parked.merge(&other.parked);
        for (track, numbers) in other.tracks() {
            self.add_numbers(track, numbers);
        }
        // The history keeps at most `USES_MAX` filters, and `START` has none. A track whose filter is unknown
        // stays while there is room, because that filter may still be sent.
        if self.further.len() > USES_MAX + 1 {
            self.further.retain(|track, _| self.history.tracks().any(|known| known == *track));
        }
    }

    /// The tracks that may have numbers, in the order in which they are sent.
    pub fn tracks(&self) -> impl Iterator<Item = (TrackId, &TrackNumbers)> {
        let further = self.further.iter().map(|(track, numbers)| (*track, numbers));
        let start = further.clone().filter(|(track, _)| *track == TrackId::START);
        start
            .chain([(TrackId::FIRST, &self.first)])
            .chain(further.filter(|(track, _)| *track != TrackId::START))
    }

    /// The numbers of one track.
    pub fn numbers(&self, track: TrackId) -> Option<&TrackNumbers> {
        if track == TrackId::FIRST { Some(&self.first) } else { self.further.get(&track) }
    }

    /// The numbers that count for a track: its own, and those before the cursor's start.
    pub fn numbers_from_start(&self, track: TrackId) -> impl Iterator<Item = &TrackNumbers> {
        [track, TrackId::START].into_iter().filter_map(|track| self.numbers(track))
    }

    /// Adds numbers to a track.
    pub fn add_numbers(&mut self, track: TrackId, numbers: &TrackNumbers) {
        if !numbers.is_empty() {
            self.numbers_mut(track).merge(numbers);
        }
    }

    fn numbers_mut(&mut self, track: TrackId) -> &mut TrackNumbers {
        if track == TrackId::FIRST { &mut self.first } else { self.further.entry(track).or_default() }
    }

    /// Whether a transaction that the filter of `track` selects is acknowledged, in that track or under
    /// another filter that selects it.
    pub fn has_acknowledged(&self, track: TrackId, header: &Header) -> bool {
        let covers = |numbers: &TrackNumbers| numbers.acknowledged.covers(header);
        self.numbers_from_start(track).any(covers)
            || self.history.filters().any(|(other, filter)| {
                other != track
                    && self.numbers(other).is_some_and(covers)
                    && filter.selection.matches(&header.origin, &header.register)
            })
    }

    /// Whether each of these numbers is acknowledged or missed in a track, so that none of them needs a gap.
    pub fn has_passed(&self, track: TrackId, stream: &Stream, (mut from, to): Run) -> bool {
        loop {
            let mut sets =
                self.numbers_from_start(track).flat_map(|numbers| [&numbers.acknowledged, &numbers.missed]);
            match sets.find_map(|numbers| numbers.find_range_end(stream, from)) {
                Some(end) if end < to => from = end + 1,
                end => return end.is_some(),
            }
        }
    }

    /// The private registers that the replica mentions. An id may occur several times.
    pub fn private_registers(&self) -> impl Iterator<Item = RegisterId> {
        let of_filter = self.filter.iter().flat_map(|filter| filter.private.iter().copied());
        let of_parked = self.parked.iter().filter_map(|(_, entry)| entry.private);
        let of_numbers = self.tracks().flat_map(|(_, numbers)| numbers.private_registers());
        of_filter.chain(self.history.private_registers()).chain(of_parked).chain(of_numbers)
    }

    /// The replica for a peer that may learn of only these private registers.
    #[must_use]
    pub fn limited_to(&self, shared: &BTreeSet<RegisterId>) -> Self {
        let parked =
            self.parked.iter().filter(|(_, entry)| entry.private.is_none_or(|id| shared.contains(&id)));
        let mut limited = Self {
            identity: self.identity,
            claim: self.claim,
            filter: self.filter_for(shared).cloned(),
            history: self.history.limited_to(shared),
            parked: parked.map(|(id, entry)| (*id, entry.clone())).collect(),
            ..Self::default()
        };
        for (track, numbers) in self.tracks() {
            limited.add_numbers(track, &numbers.limited_to(shared));
        }
        limited
    }

    /// The filter, unless it names a private register that is not in `shared`.
    fn filter_for(&self, shared: &BTreeSet<RegisterId>) -> Option<&SharedFilter> {
        self.filter.as_ref().filter(|filter| filter.private.iter().all(|id| shared.contains(id)))
    }

    /// Computes the update for a remote peer that already has `known`, and is a member of the private
    /// registers `shared`. `room` is the number of bytes left in the message, and is reduced by the size of
    /// the update.
    ///
    /// The update is filled in this order: the head with the filter and the history, the parked transactions,
    /// and the numbers of each track. A parked transaction counts as acknowledged, so a peer that got its
    /// number before its entry would skip it.
    pub(super) fn diff_for(
        &self,
        known: Option<&Self>,
        shared: &BTreeSet<RegisterId>,
        room: &mut usize,
    ) -> ReplicaDiff {
        let known = known.filter(|known| known.identity == self.identity);
        let is_shared = |private: Option<RegisterId>| private.is_none_or(|id| shared.contains(&id));
        let filter = self.filter_for(shared);
        let has_new_history = known.is_none_or(|known| {
            known.history != self.history
                && known.history.limited_to(shared) != self.history.limited_to(shared)
        });
        let has_new_claim = known.is_none_or(|known| known.claim != self.claim);
        let has_new_filter = filter.is_some() && known.is_none_or(|known| known.filter.as_ref() != filter);
        let has_new_head = has_new_history || has_new_claim || has_new_filter;
        let mut update = Self {
            claim: self.claim,
            filter: filter.filter(|_| has_new_head).cloned(),
            history: if has_new_history { self.history.limited_to(shared) } else { FilterHistory::default() },
            ..Self::empty(self.identity)
        };
        let filter_bytes = update
            .filter
            .as_ref()
            .map_or(0, |filter| filter.encoded.len() + RANGE_BYTES * filter.private.len());
        let mut left = room.checked_sub(HEAD_BYTES + filter_bytes + update.history.encoded_bytes_max());
        let has_room_for_head = left.is_some();
        // Once something has not fitted, `left` stays `None`, so nothing after it is added.
        let mut fits = |bytes: usize| {
            left = left.and_then(|left| left.checked_sub(bytes));
            left.is_some()
        };
        let mut has_changes = has_new_head;
        let mut is_complete = has_room_for_head;
        for (id, entry) in self.parked.iter().filter(|(_, entry)| is_shared(entry.private)) {
            if known.and_then(|known| known.parked.get(id)) != Some(entry) {
                has_changes = true;
                is_complete = fits(ENTRY_BYTES + entry.reason.len());
                update.parked.extend(is_complete.then(|| (*id, entry.clone())));
            }
        }
        for (track, own) in self.tracks() {
            let sent = known.and_then(|known| known.numbers(track));
            let entry_bytes = if track == TrackId::FIRST { ENTRY_BYTES } else { ENTRY_BYTES + TRACK_BYTES };
            let mut new = TrackNumbers::default();
            for (own, sent, new) in [
                (&own.acknowledged, sent.map(|sent| &sent.acknowledged), &mut new.acknowledged),
                (&own.missed, sent.map(|sent| &sent.missed), &mut new.missed),
            ] {
                for (stream, ranges) in own.find_changes(sent, shared) {
                    has_changes = true;
                    is_complete = fits(entry_bytes + RANGE_BYTES * ranges.len());
                    if !is_complete {
                        break;
                    }
                    new.replace(stream, ranges);
                }
            }
            update.add_numbers(track, &new);
        }
        if !has_changes {
            return ReplicaDiff { update: None, is_complete: true };
        }
        *room = left.unwrap_or(0);
        ReplicaDiff { update: has_room_for_head.then_some(update), is_complete }
    }

    /// Applies an update to this copy of what a remote peer has been sent. Unlike `merge`, it replaces ranges
    /// and the history, so that they compare equal to the sender's afterwards.
    pub(super) fn note_sent(&mut self, update: &Self) {
        if self.identity != update.identity {
            *self = Self::empty(update.identity);
        }
        if update.filter.is_some() || self.claim != update.claim {
            self.claim = update.claim;
            self.filter.clone_from(&update.filter);
        }
        if !update.history.uses.is_empty() {
            self.history.clone_from(&update.history);
        }
        self.parked.extend(update.parked.iter().map(|(id, entry)| (*id, entry.clone())));
        for (track, new) in update.tracks() {
            let sent = self.numbers_mut(track);
            for (stream, ranges) in new.acknowledged.iter() {
                sent.acknowledged.replace(stream, ranges);
            }
            for (stream, ranges) in new.missed.iter() {
                sent.missed.replace(stream, ranges);
            }
        }
    }
}
