//! The table of transactions that have begun to arrive from other peers and are not stored durably yet. The
//! receiver adds each one, and removes it once it is stored or refused. Further copies that arrive meanwhile
//! are merged into the same entry.
//!
//! Transactions that are dated in the future are held back in a second table until their time comes.
//!
//! What is dropped here comes later by reconciliation.

use std::collections::{BTreeMap, BTreeSet};

use super::transfer::{ReceivedChunk, SOURCES_MAX};
use foldhash::HashMap;

use crate::collections::generations::Generations;
use crate::data::envelope::{Header, SyncKey};
use crate::data::payload::Payload;
use crate::data::register::RegisterId;
use crate::message::Push;
use crate::types::bounds::{CHUNK_BYTES, CHUNKS_PUSHED_MAX, PUBLISHED_AHEAD_MS_MAX};
use crate::types::{LinkId, PeerId, TxId, WallTime};
use crate::view::Size;

/// Most arriving transactions; further ones are dropped, and reconciliation brings them later. 8,192 small
/// bodies take at most 32 MiB, and as much again if they came compressed.
pub(crate) const PENDING_MAX: usize = 8192;
/// Most transactions that are held back. Beyond that, the one dated furthest ahead is dropped.
const HELD_BACK_MAX: usize = 1024;
/// For how many transactions that did not fit into `held_back` the publication time is remembered, so that
/// they are not requested too early. At most twice as many are kept, in 7 MB. A forgotten one is requested
/// again.
const DROPPED_AHEAD_PER_GENERATION: usize = 57_344;
/// Most links that wait to be told that one arriving transaction is durable. Further ones are answered from
/// the store.
const ASKING_LINKS_MAX: usize = 16;
/// Most frames that wait for their acknowledgement, for one transaction.
const ACKS_MAX: usize = 8;
/// Most copies of one transaction with a different envelope that are kept until the first copy is checked.
const ALTERNATES_MAX: usize = 2;
/// Most transactions whose chunks are buffered until their header is checked: at most 16 MiB, for about a
/// millisecond. Chunks of further transactions are dropped, and requested later.
const EARLY_CHUNK_BUFFERS_MAX: usize = 256;

/// When a transaction whose signer is not trusted may be requested again.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Refetch {
    /// After its refusal has expired.
    Later,
    /// Immediately: the transaction has waited in the quarantine, so other peers may hold a newer signature
    /// by now.
    AtOnce,
}

/// An arriving transaction.
#[derive(Debug, Clone)]
pub(crate) struct Incoming {
    pub(crate) push: Push,
    pub(crate) from: PeerId,
    /// Peers known to have it, which are not sent it again.
    pub(crate) holders: Vec<PeerId>,
    /// The frames to acknowledge once the transaction is durable, each as its link and its sequence number on
    /// that link.
    pub(crate) acks: Vec<(LinkId, u64)>,
    /// At least one copy was pushed without a request. Copies that this peer has requested have `hops` 0.
    pub(crate) pushed: bool,
    /// The part that is verified, and so may be relayed.
    pub(crate) verified: VerifiedPart,
    /// This peer stores it already: its origin has published it again with a later date, and only the
    /// signature is new.
    pub(crate) is_stored: bool,
    /// When to request the transaction again if its signer turns out not to be trusted.
    pub(crate) refetch: Refetch,
    /// The value of [`Intake::trust_changes`] when the signature check began. If the value has changed since,
    /// a verdict of "untrusted" is out of date.
    pub(crate) checked_under: u64,
    /// Links whose remote peer has asked whether this peer stores the transaction.
    pub(crate) asked: Vec<LinkId>,
    /// Indexes of the chunks that the origin has said it is sending. The next round of chunk offers takes
    /// them, and counts them as requested.
    pub(crate) promised: Vec<u32>,
    /// Copies with a different envelope, each with its sender. They are tried if `push` turns out to be
    /// forged.
    alternates: Vec<(PeerId, Push)>,
    /// Chunks that arrived before the header was checked, each with its index. They are compared with the
    /// body root afterwards.
    early: Vec<(u32, ReceivedChunk)>,
}

impl Incoming {
    pub(crate) fn new(push: Push, from: PeerId, ack: Option<(LinkId, u64)>) -> Self {
        let mut holders = vec![from];
        if push.envelope.header().origin != from {
            holders.push(push.envelope.header().origin);
        }
        Self {
            pushed: !push.was_requested(),
            push,
            from,
            holders,
            acks: ack.into_iter().collect(),
            verified: VerifiedPart::Nothing,
            is_stored: false,
            refetch: Refetch::Later,
            checked_under: 0,
            asked: Vec::new(),
            promised: Vec::new(),
            alternates: Vec::new(),
            early: Vec::new(),
        }
    }

    pub(crate) fn key(&self) -> SyncKey {
        self.push.envelope.key()
    }
}

/// The part of an arriving transaction that is verified.
#[derive(Debug, Clone)]
pub(crate) enum VerifiedPart {
    Nothing,
    /// Only the header. The body comes in chunks.
    Header,
    /// Header and body. The chunks of a large body are kept, to serve other peers' requests until the body is
    /// on the disk.
    Whole(Payload, Vec<ReceivedChunk>),
    /// Only the header. The body was erased, so the header is stored alone.
    Erased,
}

/// All arriving transactions.
#[derive(Debug, Default)]
pub(crate) struct Intake {
    /// Boxed, so that the table stays small after a burst.
    // tidy: never iterated
    pending: HashMap<TxId, Box<Incoming>>,
    /// Transactions that are dated in the future, by publication time.
    pub(crate) held_back: BTreeMap<(WallTime, TxId), Incoming>,
    /// The publication times of transactions that did not fit into `held_back`.
    dropped_ahead: Generations<TxId, WallTime, DROPPED_AHEAD_PER_GENERATION>,
    /// How often it has changed which signers are trusted, since this peer started.
    pub(crate) trust_changes: u64,
    /// Ids in `pending` that have buffered chunks.
    early: BTreeSet<TxId>,
}

impl Intake {
    pub(crate) fn sizes(&self) -> [Size; 3] {
        [
            Size {
                name: "transactions with early chunks",
                len: self.early.len(),
                max: EARLY_CHUNK_BUFFERS_MAX,
            },
            Size { name: "transactions on their way in", len: self.pending.len(), max: PENDING_MAX },
            Size { name: "transactions held back", len: self.held_back.len(), max: HELD_BACK_MAX },
        ]
    }

    /// Adds a transaction. Returns it as the error if `PENDING_MAX` is reached.
    pub(crate) fn add(&mut self, incoming: Incoming) -> Result<(), Box<Incoming>> {
        if self.pending.len() >= PENDING_MAX {
            return Err(Box::new(incoming));
        }
        let key = incoming.key();
        // An earlier copy may have been held back while this peer's clock was behind.
        self.held_back.remove(&(key.published, key.id));
        self.pending.insert(key.id, Box::new(incoming));
        Ok(())
    }

    pub(crate) fn get(&self, id: &TxId) -> Option<&Incoming> {
        self.pending.get(id).map(Box::as_ref)
    }

    pub(crate) fn get_mut(&mut self, id: &TxId) -> Option<&mut Incoming> {
        self.pending.get_mut(id).map(Box::as_mut)
    }

    pub(crate) fn private_register_of(&self, id: &TxId) -> Option<RegisterId> {
        self.get(id)?.push.envelope.header().private
    }

    pub(crate) fn remove(&mut self, id: &TxId) -> Option<Box<Incoming>> {
        self.early.remove(id);
        self.pending.remove(id)
    }

    /// Records that the remote peer of `link` has asked whether this peer stores the transaction. Returns
    /// whether the link will be answered once the transaction is durable.
    pub(crate) fn note_question(&mut self, id: &TxId, link: LinkId) -> bool {
        let Some(Incoming { asked, .. }) = self.get_mut(id) else { return false };
        if asked.len() < ASKING_LINKS_MAX && !asked.contains(&link) {
            asked.push(link);
        }
        asked.contains(&link)
    }

    /// Buffers a chunk of a transaction whose header is not checked yet, if `from` sent that header with
    /// `chunks_follow`. Returns whether the chunk was buffered.
    pub(crate) fn keep_early(&mut self, id: &TxId, from: &PeerId, index: u32, chunk: &ReceivedChunk) -> bool {
        let Some(incoming) = self.pending.get_mut(id) else { return false };
        let is_expected = matches!(incoming.verified, VerifiedPart::Nothing)
            && incoming.push.chunks_follow
            && incoming.from == *from
            && incoming.early.len() < CHUNKS_PUSHED_MAX as usize
            && chunk.data.len() <= CHUNK_BYTES
            && incoming.early.iter().all(|(known, _)| *known != index);
        let has_buffer = self.early.len() < EARLY_CHUNK_BUFFERS_MAX || self.early.contains(id);
        if !is_expected || !has_buffer {
            return false;
        }
        self.early.insert(*id);
        incoming.early.push((index, chunk.clone()));
        true
    }

    pub(crate) fn take_early(&mut self, id: &TxId) -> Vec<(u32, ReceivedChunk)> {
        self.early.remove(id);
        self.pending.get_mut(id).map_or_default(|incoming| std::mem::take(&mut incoming.early))
    }

    /// Records another copy of an arriving transaction. Returns whether the frame `ack` will be acknowledged.
    ///
    /// If the copy's envelope differs, it is kept for [`Self::next_copy`], so that a forgery that came first
    /// does not displace the real transaction. Beyond `ALTERNATES_MAX` forgeries, reconciliation brings the
    /// real one.
    pub(crate) fn add_duplicate(&mut self, push: &Push, from: PeerId, ack: Option<(LinkId, u64)>) -> bool {
        let id = push.envelope.id();
        if let Some(incoming) = self.pending.get_mut(&id)
            && *push.envelope != *incoming.push.envelope
            && incoming.alternates.len() < ALTERNATES_MAX
        {
            incoming.alternates.push((from, push.clone()));
        }
        self.record_duplicate(&id, push, from, ack)
    }

    /// Records the sender of another copy and the frame to acknowledge, without comparing envelopes. Returns
    /// whether that frame will be acknowledged together with the frame of the first copy.
    pub(crate) fn record_duplicate<E>(
        &mut self,
        id: &TxId,
        push: &Push<E>,
        from: PeerId,
        ack: Option<(LinkId, u64)>,
    ) -> bool {
        let Some(incoming) = self.pending.get_mut(id) else { return false };
        if incoming.holders.len() < SOURCES_MAX && !incoming.holders.contains(&from) {
            incoming.holders.push(from);
        }
        incoming.pushed |= !push.was_requested();
        if push.head && !incoming.push.head {
            // This peer must relay even if only a later copy makes it a head
            // (docs/internals/dissemination.md).
            incoming.push.head = true;
            incoming.push.rows = push.rows;
            incoming.push.hops = push.hops;
        }
        // Likewise, a later copy may name other sites that this peer is to push to.
        if incoming.push.onward.is_empty() {
            incoming.push.onward.clone_from(&push.onward);
        }
        let ack = ack.filter(|_| incoming.acks.len() < ACKS_MAX);
        incoming.acks.extend(ack);
        ack.is_some()
    }

    /// Replaces a forged copy by the next one. Returns `None`, and forgets the transaction, if there is no
    /// other.
    pub(crate) fn next_copy(&mut self, id: &TxId) -> Option<&Incoming> {
        self.take_early(id);
        let Some((from, push)) = self.pending.get_mut(id)?.alternates.pop() else {
            self.pending.remove(id);
            return None;
        };
        let incoming = self.pending.get_mut(id)?;
        incoming.from = from;
        incoming.push = push;
        Some(incoming)
    }

    /// Holds a transaction back until its publication time. Its chunks are requested later.
    pub(crate) fn hold_back(&mut self, mut incoming: Incoming) {
        incoming.push.chunks_follow = false;
        let key = incoming.key();
        self.held_back.insert((key.published, key.id), incoming);
        if self.held_back.len() > HELD_BACK_MAX
            && let Some(((published, id), _)) = self.held_back.pop_last()
            && self.dropped_ahead.get(&id).is_none()
        {
            self.dropped_ahead.insert(id, published);
        }
    }

    /// Returns a test of whether a transaction is held back, or was dropped for lack of room and would be
    /// held back again.
    pub(crate) fn held_back(&self, now: WallTime) -> impl Fn(&TxId) -> bool {
        let kept: BTreeSet<TxId> = self.held_back.keys().map(|(_, id)| *id).collect();
        let limit = WallTime::from_unix_ms(now.as_unix_ms().saturating_add(PUBLISHED_AHEAD_MS_MAX));
        move |id| kept.contains(id) || self.dropped_ahead.get(id).is_some_and(|published| *published > limit)
    }

    /// The headers of the transactions that are held back; `None` if that table is full, and so may have
    /// dropped some.
    pub(crate) fn held_back_headers(&self) -> Option<impl Iterator<Item = &Header>> {
        let headers = self.held_back.values().map(|incoming| incoming.push.envelope.header());
        (self.held_back.len() < HELD_BACK_MAX).then_some(headers)
    }

    /// Removes and returns the held-back transactions that were published up to `until`.
    pub(crate) fn release(&mut self, until: WallTime) -> Vec<Incoming> {
        let highest_id = TxId::from_bytes([0xff; 32]);
        let later = self.held_back.split_off(&(until, highest_id));
        std::mem::replace(&mut self.held_back, later).into_values().collect()
    }

    /// The earliest publication time among the held-back transactions.
    pub(crate) fn next_release(&self) -> Option<WallTime> {
        self.held_back.first_key_value().map(|((published, _), _)| *published)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bytes::Bytes;

    use super::*;
    use crate::data::envelope::Envelope;
    use crate::testing::push;

    #[test]
    fn a_forged_copy_does_not_displace_the_real_one() {
        let liar = PeerId::of_uri("liar");
        let honest = PeerId::of_uri("honest");
        let truth = push(1, 10);
        let id = truth.envelope.id();
        let mut forged = truth.clone();
        let envelope = &truth.envelope;
        forged.envelope = Arc::new(Envelope::new(
            envelope.header().clone(),
            envelope.signed().clone(),
            Bytes::from_static(b"forged"),
            envelope.certificate().clone(),
        ));
        let mut intake = Intake::default();
        intake.add(Incoming::new(forged, liar, None)).expect("there is room");
        assert!(intake.add_duplicate(&truth, honest, Some((LinkId(1), 5))), "its frame is acknowledged");
        let next = intake.next_copy(&id).expect("the other copy");
        assert_eq!((&next.push, next.from), (&truth, honest));
        assert!(intake.next_copy(&id).is_none());
        assert!(intake.get(&id).is_none());
    }

    #[test]
    fn early_chunks_are_buffered_within_bounds_and_only_from_the_sender_of_the_header() {
        let from = PeerId::of_uri("from");
        let other = PeerId::of_uri("other");
        let mut intake = Intake::default();
        let piece = ReceivedChunk { data: Bytes::from(vec![1; CHUNK_BYTES]).into(), proof: Vec::new() };
        let take = |intake: &mut Intake, number, chunks_follow| {
            let push = Push { body: None, chunks_follow, ..push(number, 10) };
            let id = push.envelope.id();
            intake.add(Incoming::new(push, from, None)).expect("there is room");
            id
        };
        let id = take(&mut intake, 1, true);
        let silent = take(&mut intake, 2, false);
        assert!(intake.keep_early(&id, &from, 3, &piece));
        assert!(!intake.keep_early(&id, &from, 3, &piece), "it is there");
        assert!(!intake.keep_early(&id, &other, 0, &piece), "it has announced nothing");
        assert!(!intake.keep_early(&silent, &from, 0, &piece), "nothing was announced");
        assert_eq!((100..200).filter(|index| intake.keep_early(&id, &from, *index, &piece)).count(), 3);
        assert_eq!(intake.take_early(&id).len(), CHUNKS_PUSHED_MAX as usize);

        let kept = (3..1000).filter(|number| {
            let id = take(&mut intake, *number, true);
            intake.keep_early(&id, &from, 0, &piece)
        });
        assert_eq!(kept.count(), EARLY_CHUNK_BUFFERS_MAX);
        assert!(intake.sizes().iter().all(|size| size.len <= size.max));
    }

    #[test]
    fn arriving_and_held_back_transactions_are_bounded() {
        let mut intake = Intake::default();
        let from = PeerId::of_uri("a");
        let mut refused = 0;
        for number in 0..PENDING_MAX as u64 + 7 {
            refused += u32::from(intake.add(Incoming::new(push(number, 0), from, None)).is_err());
            let push = Push { chunks_follow: true, ..push(number, 0) };
            intake.hold_back(Incoming::new(push, from, None));
        }
        assert_eq!((refused, intake.held_back.len()), (7, HELD_BACK_MAX));
        let first = intake.next_release().expect("some are held back");
        let released = intake.release(first);
        assert_eq!(released.len(), 1);
        assert!(!released[0].push.chunks_follow, "they came while nobody kept them");
    }
}
