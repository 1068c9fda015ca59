//! Tracks all large bodies that are being received, within a memory budget. Each has a `Transfer`, which
//! requests chunks from several holders and verifies each chunk's proof. `receiver/download.rs` calls this
//! file and sends the requests (docs/internals/dissemination.md).
//!
//! Received chunks are available to other peers at once, and a request for a chunk that has not arrived yet
//! waits here. Holders are tracked as peers, not links, so a transfer resumes when a holder reconnects.
//!
//! A transfer is *active* once it has memory from the budget. Until then it waits, and requests nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::swarm::{CHUNK_WAIT_MIN, Swarm};
use super::transfer::{HolderLink, ReceivedChunk, Request, SUSPENDED_FOR, Transfer};
use crate::data::tree::Body;
use crate::types::{BACKLOG_PAUSE_MAX, Hash, LinkId, PeerId, Time, TxId};
use crate::view::Size;

/// A transfer without progress for this long is given up; reconciliation starts it again.
const STALLED_AFTER: Duration = Duration::from_secs(60);
/// How long the received part of a body is kept while no holder is linked. Guess: most outages of a mobile
/// line are shorter.
const RESUMED_WITHIN: Duration = Duration::from_secs(180);
/// Most transfers, including those that wait for memory. Further bodies are left to reconciliation.
const TRANSFERS_MAX: usize = 2048;
/// Most transfers of one origin, so that one origin cannot fill the table. An origin may send headers whose
/// bodies no peer has, and headers are relayed before that is known.
const TRANSFERS_PER_ORIGIN_MAX: usize = TRANSFERS_MAX / 2;

#[derive(Debug)]
pub(crate) enum ChunkOutcome {
    /// The body has no active transfer, the sender is not a known holder, or the chunk is a duplicate.
    Ignored,
    /// The chunk does not match the Merkle root in the header. That is evidence against its sender, which is
    /// removed as a holder.
    Bad,
    /// The chunk is accepted. The links have requested it and wait for it.
    Progress(Vec<LinkId>),
    /// The chunk completes the body. Contains the body, all its chunks as received, and the links that wait
    /// for this chunk.
    Whole(Arc<Body>, Vec<ReceivedChunk>, Vec<LinkId>),
}

#[derive(Debug)]
pub(crate) struct Bodies {
    transfers: BTreeMap<TxId, Transfer>,
    /// The bytes reserved for each complete body that waits for the disk. They still count in `bytes`.
    unwritten: BTreeMap<TxId, u64>,
    /// The memory reserved for active transfers and unwritten bodies. A body that is assembled at the end
    /// reserves twice its length, for its chunks and their copy.
    bytes: u64,
    bytes_max: u64,
    /// Counts the calls of `start`, to number the transfers in the order of their arrival.
    started: u64,
    /// When each linked holder last supplied a missing chunk.
    supplied_at: BTreeMap<PeerId, Time>,
}

/// The transfers for which `is_chosen` is true, in the order in which their headers arrived.
fn in_order(
    transfers: &mut BTreeMap<TxId, Transfer>,
    is_chosen: impl Fn(&Transfer) -> bool,
) -> Vec<(&TxId, &mut Transfer)> {
    let mut chosen: Vec<_> = transfers.iter_mut().filter(|(_, transfer)| is_chosen(transfer)).collect();
    chosen.sort_unstable_by_key(|(_, transfer)| transfer.number);
    chosen
}

impl Bodies {
    pub(crate) fn size(&self) -> Size {
        Size { name: "large bodies on their way in", len: self.transfers.len(), max: TRANSFERS_MAX }
    }

    pub(crate) fn new(bytes_max: u64) -> Self {
        Self {
            transfers: BTreeMap::new(),
            unwritten: BTreeMap::new(),
            bytes: 0,
            bytes_max,
            started: 0,
            supplied_at: BTreeMap::new(),
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.transfers.len()
    }

    /// Starts the transfer of a body of `length` bytes with the Merkle root `root`. The transfer waits if the
    /// memory budget is used up. Returns `false` if there are too many transfers, in total or of this origin.
    pub(crate) fn start(
        &mut self,
        id: TxId,
        (length, root): (u64, Hash),
        origin: &PeerId,
        holders: &[PeerId],
        now: Time,
    ) -> bool {
        if !self.transfers.contains_key(&id) {
            let of_origin = self.transfers.values().filter(|transfer| transfer.origin == *origin).count();
            if self.transfers.len() >= TRANSFERS_MAX || of_origin >= TRANSFERS_PER_ORIGIN_MAX {
                return false;
            }
        }
        self.started += 1;
        let transfer = self
            .transfers
            .entry(id)
            .or_insert_with(|| Transfer::new(self.started, *origin, length, root, now));
        for holder in holders {
            transfer.add_holder(*holder);
        }
        self.activate(now);
        true
    }

    /// Marks all chunks as requested from this peer, which pushes them after the header.
    pub(crate) fn expect_pushed_chunks(&mut self, id: &TxId, from: &PeerId, now: Time) {
        if let Some(transfer) = self.transfers.get_mut(id).filter(|transfer| transfer.active) {
            transfer.expect_pushed_chunks(from, now);
        }
    }

    /// Lets a transfer take its chunks from a swarm, unless the transfer waits for memory. `salt` makes peers
    /// choose differently among equally rare chunks.
    pub(crate) fn join_swarm(&mut self, id: &TxId, salt: u32, now: Time) {
        if let Some(transfer) = self.transfers.get_mut(id).filter(|transfer| transfer.active) {
            transfer.join_swarm(salt, now);
        }
    }

    pub(crate) fn has_swarm(&self, id: &TxId) -> bool {
        self.transfers.get(id).is_some_and(|transfer| transfer.swarm.is_some())
    }

    pub(crate) fn swarm(&mut self, id: &TxId) -> Option<&mut Swarm> {
        self.transfers.get_mut(id)?.swarm.as_mut()
    }

    pub(crate) fn swarms(&mut self) -> impl Iterator<Item = (&TxId, &mut Swarm)> {
        self.transfers.iter_mut().filter_map(|(id, transfer)| Some((id, transfer.swarm.as_mut()?)))
    }

    /// A received chunk of an incomplete body.
    pub(crate) fn piece(&self, id: &TxId, index: u32) -> Option<ReceivedChunk> {
        self.transfers.get(id)?.copy_piece(index)
    }

    /// Registers a link's request for a chunk. Returns `true` if the chunk is still expected; it is then sent
    /// there when it arrives.
    pub(crate) fn wait_for(&mut self, id: &TxId, index: u32, link: LinkId) -> bool {
        self.transfers.get_mut(id).is_some_and(|transfer| transfer.wait_for(index, link))
    }

    /// Adds a peer that has announced the transaction, and so has every chunk now.
    pub(crate) fn add_announcer(&mut self, id: &TxId, announcer: PeerId) {
        self.add_holder(id, announcer);
        if let Some(swarm) = self.swarm(id) {
            swarm.add_offer(announcer, &(0..swarm.count()).collect());
        }
    }

    /// Adds a peer that has the whole body, or will have it.
    pub(crate) fn add_holder(&mut self, id: &TxId, holder: PeerId) {
        if let Some(transfer) = self.transfers.get_mut(id) {
            transfer.add_holder(holder);
        }
    }

    /// Adds a holder to a transfer that has no holder left, or no link to any of its holders.
    pub(crate) fn resume(&mut self, id: &TxId, holder: PeerId, now: Time) {
        if let Some(transfer) = self.transfers.get_mut(id) {
            transfer.resume(holder, now);
        }
    }

    /// Removes a holder that cannot supply the body now. It may resume the transfer later.
    pub(crate) fn suspend_holder(&mut self, id: &TxId, holder: &PeerId, now: Time) {
        if let Some(transfer) = self.transfers.get_mut(id) {
            transfer.drop_holder(holder, Some(now + SUSPENDED_FOR));
        }
    }

    /// Removes a holder that must not be asked again. Its outstanding chunks are requested from other
    /// holders.
    pub(crate) fn drop_holder(&mut self, id: &TxId, holder: &PeerId) {
        if let Some(transfer) = self.transfers.get_mut(id) {
            transfer.drop_holder(holder, None);
        }
    }

    /// Handles the loss of the link to a peer: its outstanding chunks are requested again.
    pub(crate) fn unlinked(&mut self, peer: &PeerId) {
        self.supplied_at.remove(peer);
        self.transfers.values_mut().for_each(|transfer| transfer.unlinked(peer));
    }

    /// Starts the waiting transfers that fit into the memory budget. A body larger than the budget starts
    /// when no memory is reserved.
    fn activate(&mut self, now: Time) {
        for (_, transfer) in in_order(&mut self.transfers, |transfer| !transfer.active) {
            if self.bytes == 0 || self.bytes + transfer.reserved_bytes() <= self.bytes_max {
                transfer.active = true;
                transfer.progress = now;
                self.bytes += transfer.reserved_bytes();
            }
        }
    }

    /// Ends the transfer of a body that is no longer wanted.
    pub(crate) fn cancel(&mut self, id: &TxId, now: Time) {
        if self.transfers.contains_key(id) {
            self.remove(id, now);
        }
    }

    /// Frees the memory of a complete body that is written or dropped. Returns whether that has started a
    /// waiting transfer.
    pub(crate) fn release(&mut self, id: &TxId, now: Time) -> bool {
        let Some(length) = self.unwritten.remove(id) else { return false };
        self.bytes -= length;
        let reserved = self.bytes;
        self.activate(now);
        self.bytes > reserved
    }

    fn remove(&mut self, id: &TxId, now: Time) -> Option<Transfer> {
        let transfer = self.transfers.remove(id)?;
        if transfer.active {
            self.bytes -= transfer.reserved_bytes();
        }
        self.activate(now);
        Some(transfer)
    }

    /// Verifies and stores a received chunk.
    pub(crate) fn chunk(
        &mut self,
        id: &TxId,
        from: &PeerId,
        index: u32,
        piece: ReceivedChunk,
        now: Time,
    ) -> ChunkOutcome {
        let Some(transfer) = self.transfers.get_mut(id).filter(|transfer| transfer.active) else {
            return ChunkOutcome::Ignored;
        };
        if !transfer.wants(index, from) {
            return ChunkOutcome::Ignored;
        }
        let Some(waiting) = transfer.put(index, piece, now) else {
            transfer.drop_holder(from, None);
            return ChunkOutcome::Bad;
        };
        self.supplied_at.insert(*from, now);
        if let Some(swarm) = &mut transfer.swarm {
            swarm.add_chunk(index, from, now);
        }
        if !transfer.is_whole() {
            return ChunkOutcome::Progress(waiting);
        }
        let transfer = self.transfers.remove(id).expect("it was there a moment ago");
        *self.unwritten.entry(*id).or_default() += transfer.reserved_bytes();
        let (body, pieces) = transfer.into_body();
        ChunkOutcome::Whole(body, pieces, waiting)
    }

    /// The holders from which chunks are outstanding, each with the time since which it has supplied none of
    /// them.
    pub(crate) fn awaited_holders(&self) -> BTreeMap<PeerId, Time> {
        let mut holders = BTreeMap::new();
        for (holder, asked_at) in self.transfers.values().flat_map(Transfer::outstanding) {
            let since = holders.entry(holder).or_insert(asked_at);
            *since = asked_at.min(*since);
        }
        for (holder, since) in &mut holders {
            *since = self.supplied_at.get(holder).map_or(*since, |at| *at.max(since));
        }
        holders
    }

    /// The origins of the incomplete bodies that have some chunks and have made progress within
    /// `BACKLOG_PAUSE_MAX`. Subscriptions keep waiting for the transactions of these origins.
    pub(crate) fn arriving_origins(&self, now: Time) -> impl Iterator<Item = PeerId> {
        let is_arriving = move |transfer: &&Transfer| {
            transfer.has_chunks() && now.since(transfer.progress) < BACKLOG_PAUSE_MAX
        };
        self.transfers.values().filter(is_arriving).map(|transfer| transfer.origin)
    }

    /// Returns the requests to send now. `link` gives a holder's link.
    pub(crate) fn requests(
        &mut self,
        now: Time,
        link: impl Fn(&PeerId) -> Option<HolderLink>,
    ) -> Vec<Request> {
        let mut requests = Vec::new();
        for (id, transfer) in in_order(&mut self.transfers, |transfer| transfer.active) {
            transfer.request(*id, now, &link, &mut requests);
        }
        requests
    }

    /// Removes the transfers that made no progress for too long. Returns them with the links that wait for
    /// their chunks.
    pub(crate) fn stalled(&mut self, now: Time) -> Vec<(TxId, BTreeSet<LinkId>)> {
        for transfer in self.transfers.values_mut() {
            // A holder sends the chunks of earlier bodies first. So a transfer counts as making progress
            // while its holder supplies chunks of any body.
            let supplied_at =
                transfer.outstanding().next().and_then(|(holder, _)| self.supplied_at.get(&holder));
            transfer.progress = supplied_at.map_or(transfer.progress, |at| transfer.progress.max(*at));
        }
        let is_memory_wanted = self.transfers.values().any(|transfer| !transfer.active);
        let is_stalled = |transfer: &Transfer| {
            // A transfer that has lost the links to its holders is kept longer, unless another transfer needs
            // its memory.
            let may_resume = transfer.is_interrupted() && !is_memory_wanted;
            let timeout = if may_resume { RESUMED_WITHIN } else { STALLED_AFTER };
            transfer.active && now.since(transfer.progress) >= timeout
        };
        let ids: Vec<TxId> =
            self.transfers.iter().filter(|(_, transfer)| is_stalled(transfer)).map(|(id, _)| *id).collect();
        let removed = ids.into_iter().filter_map(|id| Some((id, self.remove(&id, now)?)));
        removed.map(|(id, transfer)| (id, transfer.into_waiting())).collect()
    }

    /// When to check for overdue chunks.
    pub(crate) fn next(&self, now: Time) -> Option<Time> {
        (!self.transfers.is_empty()).then(|| now + CHUNK_WAIT_MIN / 2)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::data::tree;
    use crate::dissemination::tables::transfer::WAITING_FOR_CHUNKS_MAX;
    use crate::types::bounds::CHUNK_BYTES;

    fn body(bytes: usize) -> Body {
        Body::new(Bytes::from((0..bytes).map(|at| (at / 7) as u8).collect::<Vec<_>>()))
    }

    #[expect(clippy::unnecessary_wraps, reason = "the shape that requests() asks for")]
    fn link(peer: &PeerId) -> Option<HolderLink> {
        Some(HolderLink { link: LinkId(peer.prefix()), timeout: Duration::from_millis(10), is_busy: false })
    }

    fn piece(body: &Body, index: u32) -> ReceivedChunk {
        let start = index as usize * CHUNK_BYTES;
        let data = body.bytes().slice(start..body.bytes().len().min(start + CHUNK_BYTES)).into();
        ReceivedChunk {
            data,
            proof: tree::proof(body.leaves(), index as usize).expect("there is such a chunk"),
        }
    }

    #[test]
    fn a_body_comes_whole_though_one_holder_lies_and_another_is_silent() {
        let good = PeerId::of_uri("good");
        let liar = PeerId::of_uri("liar");
        let silent = PeerId::of_uri("silent");
        let body = body(100 * CHUNK_BYTES + 5);
        let id = TxId::from_bytes([1; 32]);
        let mut bodies = Bodies::new(1 << 30);
        let of = (body.bytes().len() as u64, body.root());
        bodies.start(id, of, &good, &[good, liar, silent], Time::ZERO);
        let mut now = Time::ZERO;
        for _ in 0..200 {
            for request in bodies.requests(now, link) {
                for index in request.first..request.first + request.count {
                    let piece = piece(&body, index);
                    if request.link.0 == liar.prefix() {
                        let fake = Bytes::from(vec![9; piece.data.len()]).into();
                        bodies.chunk(&id, &liar, index, ReceivedChunk { data: fake, ..piece }, now);
                    } else if request.link.0 == good.prefix()
                        && let ChunkOutcome::Whole(whole, ..) = bodies.chunk(&id, &good, index, piece, now)
                    {
                        assert_eq!(*whole, body);
                        assert_eq!(bodies.bytes, 2 * of.0, "it waits for the disk");
                        bodies.release(&id, now);
                        assert_eq!(bodies.bytes, 0);
                        return;
                    }
                }
            }
            now = now + Duration::from_millis(500);
        }
        panic!("the body never came");
    }

    #[test]
    fn a_long_body_is_relayed_while_it_arrives_and_keeps_its_memory_until_it_is_written() {
        let holder = PeerId::of_uri("holder");
        let body = body(1024 * CHUNK_BYTES + 5);
        let id = TxId::from_bytes([1; 32]);
        let next = TxId::from_bytes([2; 32]);
        let of = (body.bytes().len() as u64, body.root());
        let mut bodies = Bodies::new(of.0);
        bodies.start(id, of, &holder, &[holder], Time::ZERO);
        bodies.start(next, of, &holder, &[holder], Time::ZERO);
        for index in (1..=1024).rev() {
            let sent = piece(&body, index);
            bodies.chunk(&id, &holder, index, sent.clone(), Time::ZERO);
            assert_eq!(bodies.piece(&id, index).map(|piece| piece.data), Some(sent.data));
        }
        let last = bodies.chunk(&id, &holder, 0, piece(&body, 0), Time::ZERO);
        assert!(
            matches!(last, ChunkOutcome::Whole(whole, pieces, _) if *whole == body && pieces[1024].data.len() == 5)
        );
        assert!(bodies.requests(Time::ZERO, link).is_empty());
        assert!(bodies.release(&id, Time::ZERO));
        assert_eq!(bodies.requests(Time::ZERO, link)[0].id, next);
    }

    #[test]
    fn the_only_holder_is_asked_again_after_it_could_not_read_the_body() {
        let holder = PeerId::of_uri("holder");
        let id = TxId::from_bytes([1; 32]);
        let mut bodies = Bodies::new(1 << 30);
        bodies.start(id, (30, Hash::from_bytes([0; 32])), &holder, &[holder], Time::ZERO);
        let is_asked = |bodies: &mut Bodies, now: Time| {
            bodies.resume(&id, holder, now);
            !bodies.requests(now, link).is_empty()
        };
        bodies.suspend_holder(&id, &holder, Time::ZERO);
        assert!(!is_asked(&mut bodies, Time::ZERO));
        assert!(is_asked(&mut bodies, Time::ZERO + SUSPENDED_FOR));
        bodies.drop_holder(&id, &holder);
        assert!(!is_asked(&mut bodies, Time::ZERO + STALLED_AFTER));
    }

    #[test]
    fn memory_is_shared_out_and_freed() {
        let holder = PeerId::of_uri("holder");
        let mut bodies = Bodies::new(100);
        let id = |number| TxId::from_bytes([number; 32]);
        let root = Hash::from_bytes([0; 32]);
        for number in 1..=3 {
            assert!(bodies.start(id(number), (30, root), &holder, &[holder], Time::ZERO));
        }
        assert_eq!(bodies.bytes, 60);
        assert_eq!(bodies.requests(Time::ZERO, link).len(), 1);
        let later = Time::ZERO + STALLED_AFTER;
        assert_eq!(bodies.stalled(later), [(id(1), BTreeSet::new())]);
        assert_eq!(bodies.requests(later, link)[0].id, id(2));
        assert!(bodies.start(id(9), (u64::MAX / 2, root), &holder, &[], later));
        assert_eq!(bodies.bytes, 60, "one that is too large waits until it is alone");
    }

    #[test]
    fn a_request_for_an_expected_chunk_is_served_when_it_arrives() {
        let origin = PeerId::of_uri("origin");
        let head = PeerId::of_uri("head");
        let body = body(2 * CHUNK_BYTES);
        let id = TxId::from_bytes([1; 32]);
        let mut bodies = Bodies::new(1 << 30);
        let of = (body.bytes().len() as u64, body.root());
        bodies.start(id, of, &origin, &[origin, head], Time::ZERO);
        let asked = bodies.requests(Time::ZERO, |peer| {
            Some(HolderLink { link: LinkId(peer.prefix()), timeout: Duration::ZERO, is_busy: false })
        });
        assert!(asked.iter().all(|request| request.link.0 == head.prefix()), "the origin is asked last");

        assert!(bodies.wait_for(&id, 0, LinkId(7)) && bodies.wait_for(&id, 0, LinkId(7)));
        assert!(bodies.wait_for(&id, 1, LinkId(8)));
        assert!(!bodies.wait_for(&id, 2, LinkId(8)), "it has two chunks");
        assert!(bodies.piece(&id, 0).is_none());
        let ChunkOutcome::Progress(waiting) = bodies.chunk(&id, &head, 0, piece(&body, 0), Time::ZERO) else {
            panic!("one of two is progress")
        };
        assert_eq!(waiting, [LinkId(7)]);
        assert!(bodies.arriving_origins(Time::ZERO).eq([origin]));
        assert_eq!(bodies.arriving_origins(Time::ZERO + BACKLOG_PAUSE_MAX).count(), 0);
        assert!(bodies.piece(&id, 0).is_some() && !bodies.wait_for(&id, 0, LinkId(7)));
        let ChunkOutcome::Whole(whole, pieces, waiting) =
            bodies.chunk(&id, &head, 1, piece(&body, 1), Time::ZERO)
        else {
            panic!("two of two are all")
        };
        assert_eq!((pieces.len(), waiting), (2, vec![LinkId(8)]));
        let second = whole.bytes().slice(CHUNK_BYTES..);
        assert_eq!(pieces[1].data.plain().as_ptr(), second.as_ptr(), "the bytes are in memory once");
    }

    #[test]
    fn waiting_links_are_bounded_and_returned_when_a_transfer_stalls() {
        let origin = PeerId::of_uri("origin");
        let id = TxId::from_bytes([1; 32]);
        let mut bodies = Bodies::new(1 << 30);
        bodies.start(id, (1 << 20, Hash::from_bytes([0; 32])), &origin, &[origin], Time::ZERO);
        let taken = (0..5000).filter(|link| bodies.wait_for(&id, 0, LinkId(*link))).count();
        assert_eq!(taken, WAITING_FOR_CHUNKS_MAX);
        let (stalled, waiting) = bodies.stalled(Time::ZERO + STALLED_AFTER).remove(0);
        assert_eq!((stalled, waiting.len()), (id, WAITING_FOR_CHUNKS_MAX));
    }

    #[test]
    fn an_origin_of_headers_without_bodies_does_not_keep_another_out() {
        let mut bodies = Bodies::new(1 << 30);
        let started = |bodies: &mut Bodies, origin: &str| {
            let origin = PeerId::of_uri(origin);
            let ids = (0..2000_u32)
                .map(|number| TxId::of_header(&[&number.to_le_bytes()[..], origin.as_bytes()].concat()));
            ids.filter(|id| bodies.start(*id, (1 << 20, Hash::from_bytes([0; 32])), &origin, &[], Time::ZERO))
                .count()
        };
        assert_eq!(started(&mut bodies, "flooder"), TRANSFERS_PER_ORIGIN_MAX);
        assert_eq!(
            started(&mut bodies, "another"),
            TRANSFERS_PER_ORIGIN_MAX,
            "one does not keep another out"
        );
    }
}
