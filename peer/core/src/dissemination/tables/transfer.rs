//! The download of one large body: its holders, the chunks received and requested, and the links that wait
//! for chunks. `bodies.rs` keeps one `Transfer` for each body.
//!
//! `request` spreads the missing chunks over the holders, each of which has a *window*: a limit on its
//! outstanding chunks. Chunks that time out are requested again. `put` verifies each chunk against the Merkle
//! root from the transaction's header, and `into_body` assembles the body once it `is_whole`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::swarm::{CHUNK_WAIT_MIN, Swarm, WINDOW_CHUNKS};
use crate::data::payload::Payload;
use crate::data::tree::{self, Body};
use crate::types::bounds::{CHUNK_BYTES, CHUNKS_PER_REQUEST_MAX};
use crate::types::{Hash, LinkId, PeerId, Time, TxId};

/// Most holders that are remembered for one arriving transaction.
pub(super) const SOURCES_MAX: usize = 16;
/// A holder that could not supply a body is not asked again for this long. Guess: its disk may need some
/// seconds to recover.
pub(super) const SUSPENDED_FOR: Duration = Duration::from_secs(2);
/// Most requests of other peers that wait for chunks of one body; further ones are answered with
/// `Unavailable`. Enough for the 128 peers of a row, each with a full window.
pub(super) const WAITING_FOR_CHUNKS_MAX: usize = 4096;
/// A body up to this size is assembled once all chunks have arrived, which saves a copy of each relayed
/// chunk. The chunks of a longer body are copied to their place as they arrive, so that the body is never in
/// memory twice. Guess.
const ASSEMBLED_AT_END_BYTES_MAX: u64 = 16 * 1024 * 1024;

/// A chunk in the form in which it was received, with its Merkle proof. It is verified only once
/// `Transfer::put` has accepted it.
#[derive(Debug, Clone)]
pub(crate) struct ReceivedChunk {
    pub(crate) data: Payload,
    pub(crate) proof: Vec<Hash>,
}

/// A request to be sent on `link`, for `count` consecutive chunks from the index `first` on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Request {
    pub(crate) link: LinkId,
    pub(crate) id: TxId,
    pub(crate) first: u32,
    pub(crate) count: u32,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct HolderLink {
    pub(crate) link: LinkId,
    /// The timeout of a round trip.
    pub(crate) timeout: Duration,
    /// The holder's chunks are arriving, or may be queued in the network.
    pub(crate) is_busy: bool,
}

#[derive(Debug, Clone, Copy)]
struct Holder {
    peer: PeerId,
    /// How often its chunks timed out. Each timeout halves its window and lowers its priority.
    late: u32,
}

#[derive(Debug, Default)]
pub(super) struct Transfer {
    /// The origin is asked last, because all other peers would ask it too.
    pub(super) origin: PeerId,
    /// The size of the body in bytes.
    length: u64,
    root: Hash,
    /// The number of chunks in the body.
    count: u32,
    /// The received chunks by index, each with its leaf hash in the Merkle tree.
    pieces: Vec<Option<(Hash, ReceivedChunk)>>,
    /// The uncompressed bytes of a body above `ASSEMBLED_AT_END_BYTES_MAX`, which are then left out of
    /// `pieces`. Empty for a shorter body.
    buffer: Vec<u8>,
    /// How many chunks have arrived.
    received: u32,
    /// Links that have requested a chunk that has not arrived, by chunk index.
    waiting: BTreeMap<u32, Vec<LinkId>>,
    /// The total number of links in the lists of `waiting`.
    waiting_count: usize,
    /// Every chunk below this index was requested at least once, or arrived unrequested.
    next: u32,
    /// Chunks to request again, after a timeout or the loss of their holder.
    to_retry: BTreeSet<u32>,
    /// The outstanding chunks by index, each with the peer that was asked and the time of the request.
    asked: BTreeMap<u32, (PeerId, Time)>,
    holders: Vec<Holder>,
    /// Former holders, each with the time from which it may resume the transfer; `None` for never.
    dropped: BTreeMap<PeerId, Option<Time>>,
    /// Set if a swarm offers the chunks. The holders are then asked only while the swarm is stalled.
    pub(super) swarm: Option<Swarm>,
    /// When the transfer last made progress. `Bodies` gives up a transfer that makes none for too long.
    pub(super) progress: Time,
    /// Transfers take their turns in the order of these numbers.
    pub(super) number: u64,
    /// Its memory is reserved, so chunks may be requested.
    pub(super) active: bool,
}

impl Transfer {
    pub(super) fn new(number: u64, origin: PeerId, length: u64, root: Hash, now: Time) -> Self {
        Self {
            number,
            origin,
            length,
            root,
            count: tree::chunk_count(length) as u32,
            progress: now,
            ..Self::default()
        }
    }

    /// What the transfer counts in the memory budget. A body that is assembled at the end needs room for its
    /// chunks and for their copy.
    pub(super) fn reserved_bytes(&self) -> u64 {
        if self.length > ASSEMBLED_AT_END_BYTES_MAX { self.length } else { 2 * self.length }
    }

    pub(super) fn add_holder(&mut self, holder: PeerId) {
        if self.holders.len() < SOURCES_MAX && !self.is_holder(&holder) {
            self.holders.push(Holder { peer: holder, late: 0 });
        }
    }

    /// Removes a holder and requeues its outstanding chunks. It may resume the transfer from `until` on, or
    /// never if that is `None`.
    pub(super) fn drop_holder(&mut self, holder: &PeerId, until: Option<Time>) {
        if self.is_holder(holder) && self.dropped.len() < SOURCES_MAX {
            self.dropped.insert(*holder, until);
        }
        self.holders.retain(|known| known.peer != *holder);
        self.unlinked(holder);
    }

    /// Adds a holder if the transfer has no holder left, or no link to any. Unlike `add_holder`, it does not
    /// add a dropped holder before its time.
    pub(super) fn resume(&mut self, holder: PeerId, now: Time) {
        self.dropped.retain(|_, until| until.is_none_or(|until| now < until));
        if (self.holders.is_empty() || self.is_interrupted())
            && self.dropped.len() < SOURCES_MAX
            && !self.dropped.contains_key(&holder)
        {
            self.add_holder(holder);
        }
    }

    fn is_holder(&self, peer: &PeerId) -> bool {
        self.holders.iter().any(|known| known.peer == *peer)
    }

    /// Requeues the chunks that were requested from this peer.
    pub(super) fn unlinked(&mut self, peer: &PeerId) {
        self.requeue(|asked, _| asked == peer);
        if let Some(swarm) = &mut self.swarm {
            swarm.remove(peer);
        }
    }

    /// Starts to exchange chunks with other receivers. `salt` makes peers choose differently among equally
    /// rare chunks.
    pub(super) fn join_swarm(&mut self, salt: u32, now: Time) {
        let held = (0..self.count).filter(|index| self.piece(*index).is_some()).collect();
        self.swarm = Some(Swarm::new(self.count, held, salt, now));
    }

    /// Marks all chunks as requested from this peer, which pushes them after the header.
    pub(super) fn expect_pushed_chunks(&mut self, from: &PeerId, now: Time) {
        while let Some(index) = self.next_index() {
            self.asked.insert(index, (*from, now));
        }
    }

    /// Returns a copy of a chunk that has arrived. For a long body, its bytes are copied out of `buffer`.
    pub(super) fn copy_piece(&self, index: u32) -> Option<ReceivedChunk> {
        let mut piece = self.piece(index)?.clone();
        if let Some(plain) = self.buffer.chunks(CHUNK_BYTES).nth(index as usize) {
            piece.data = piece.data.kept_in(Bytes::copy_from_slice(plain));
        }
        Some(piece)
    }

    fn piece(&self, index: u32) -> Option<&ReceivedChunk> {
        self.pieces.get(index as usize)?.as_ref().map(|(_, piece)| piece)
    }

    /// Returns `true` if the chunk is still expected; it is then sent on this link when it arrives.
    pub(super) fn wait_for(&mut self, index: u32, link: LinkId) -> bool {
        if index >= self.count || self.piece(index).is_some() || self.waiting_count >= WAITING_FOR_CHUNKS_MAX
        {
            return false;
        }
        let links = self.waiting.entry(index).or_default();
        if !links.contains(&link) {
            links.push(link);
            self.waiting_count += 1;
        }
        true
    }

    pub(super) fn into_waiting(self) -> BTreeSet<LinkId> {
        self.waiting.into_values().flatten().collect()
    }

    /// Whether to accept this chunk from this peer. A second holder may push chunks unrequested; the first
    /// copy wins. A chunk that waits for a retry is accepted from any peer.
    pub(super) fn wants(&self, index: u32, from: &PeerId) -> bool {
        let is_known = self.is_holder(from)
            || self.to_retry.contains(&index)
            || self.swarm.as_ref().is_some_and(|swarm| swarm.is_neighbour(from));
        index < self.count && is_known && self.piece(index).is_none()
    }

    /// Stores a chunk and returns the links that wait for it; `None` if it does not match the root. The
    /// caller checks `wants` first, and drops the sender as a holder on `None`. Memory grows with the chunks
    /// received, not with the size that a header claims.
    pub(super) fn put(&mut self, index: u32, mut piece: ReceivedChunk, now: Time) -> Option<Vec<LinkId>> {
        let leaf = tree::leaf(piece.data.plain());
        let at = index.into();
        let count = self.count.into();
        if piece.data.len() != self.chunk_bytes(index)
            || !tree::verify(leaf, at, count, &piece.proof, &self.root)
        {
            return None;
        }
        if self.pieces.len() <= index as usize {
            self.pieces.resize(index as usize + 1, None);
        }
        piece.data = piece.data.with_packed_copied();
        if self.length > ASSEMBLED_AT_END_BYTES_MAX {
            if self.buffer.is_empty() {
                // The system provides zeroed pages only when they are written.
                self.buffer = vec![0; self.length as usize];
            }
            self.buffer[index as usize * CHUNK_BYTES..][..piece.data.len()]
                .copy_from_slice(piece.data.plain());
            // The bytes are in `buffer` now, so the chunk drops its copy. `copy_piece` and `into_body` put
            // them back.
            piece.data = piece.data.kept_in(Bytes::new());
        }
        self.pieces[index as usize] = Some((leaf, piece));
        self.received += 1;
        self.asked.remove(&index);
        self.to_retry.remove(&index);
        self.progress = now;
        let waiting = self.waiting.remove(&index).unwrap_or_default();
        self.waiting_count -= waiting.len();
        Some(waiting)
    }

    pub(super) fn is_whole(&self) -> bool {
        self.received == self.count
    }

    /// Assembles the body. Also returns the chunks as received, whose plain bytes now share the body's
    /// buffer.
    pub(super) fn into_body(self) -> (Arc<Body>, Vec<ReceivedChunk>) {
        let (leaves, mut pieces): (_, Vec<ReceivedChunk>) = self.pieces.into_iter().flatten().unzip();
        let mut bytes = self.buffer;
        if bytes.is_empty() {
            bytes.reserve_exact(self.length as usize);
            for piece in &pieces {
                bytes.extend_from_slice(piece.data.plain());
            }
        }
        let bytes = Bytes::from(bytes);
        for (piece, plain) in pieces.iter_mut().zip(bytes.chunks(CHUNK_BYTES)) {
            piece.data = std::mem::take(&mut piece.data).kept_in(bytes.slice_ref(plain));
        }
        (Arc::new(Body::from_verified(bytes, leaves)), pieces)
    }

    /// Appends the requests to send now. `link` returns the link to a holder, if there is one.
    pub(super) fn request(
        &mut self,
        id: TxId,
        now: Time,
        link: &impl Fn(&PeerId) -> Option<HolderLink>,
        requests: &mut Vec<Request>,
    ) {
        if self.swarm.as_ref().is_some_and(|swarm| !swarm.is_stalled(now)) {
            return;
        }
        self.expire(now, link);
        // Holders with fewer timeouts are asked first. Among those the origin comes last, and the others in
        // the order of their round trips.
        let mut linked: Vec<(Holder, HolderLink)> =
            self.holders.iter().filter_map(|holder| Some((*holder, link(&holder.peer)?))).collect();
        linked.sort_unstable_by_key(|(holder, to)| {
            (holder.late, holder.peer == self.origin, to.timeout, holder.peer)
        });
        for (Holder { peer, late }, HolderLink { link, .. }) in linked {
            let window = (WINDOW_CHUNKS >> late.min(16)).max(1);
            let in_flight = self.asked.values().filter(|(asked, _)| *asked == peer).count();
            // Refill the window only when it is half empty, so that requests are few and the connection stays
            // busy.
            if in_flight > window / 2 {
                continue;
            }
            for _ in in_flight..window {
                let Some(index) = self.next_index() else { break };
                self.asked.insert(index, (peer, now));
                // Extend the previous request if this chunk follows its last one.
                match requests.last_mut() {
                    Some(last)
                        if last.link == link
                            && last.id == id
                            && last.first + last.count == index
                            && last.count < CHUNKS_PER_REQUEST_MAX =>
                    {
                        last.count += 1;
                    }
                    _ => requests.push(Request { link, id, first: index, count: 1 }),
                }
            }
        }
    }

    /// The size that a chunk must have. Only the last chunk may be shorter than `CHUNK_BYTES`.
    fn chunk_bytes(&self, index: u32) -> usize {
        let start = u64::from(index) * CHUNK_BYTES as u64;
        self.length.saturating_sub(start).min(CHUNK_BYTES as u64) as usize
    }

    /// Takes the next chunk to request: retries first, then the chunks that were never requested.
    fn next_index(&mut self) -> Option<u32> {
        if let Some(index) = self.to_retry.pop_first() {
            return Some(index);
        }
        while self.next < self.count {
            self.next += 1;
            if self.piece(self.next - 1).is_none() {
                return Some(self.next - 1);
            }
        }
        None
    }

    /// The holders from which chunks are outstanding, each with the time of a request.
    pub(super) fn outstanding(&self) -> impl Iterator<Item = (PeerId, Time)> {
        self.asked.values().copied()
    }

    /// Whether the transfer has lost its links halfway: some chunks have arrived and holders are known, but
    /// no chunk is outstanding.
    pub(super) fn is_interrupted(&self) -> bool {
        self.has_chunks() && self.asked.is_empty() && !self.holders.is_empty()
    }

    pub(super) fn has_chunks(&self) -> bool {
        self.received > 0
    }

    /// Requeues the chunks that timed out, and counts the timeout against their holders. A chunk times out
    /// after four round-trip timeouts, and no earlier than `CHUNK_WAIT_MIN`. The chunks of a busy holder may
    /// merely be queued, so they time out only if a punctual holder answers more than twice as fast.
    fn expire(&mut self, now: Time, link: &impl Fn(&PeerId) -> Option<HolderLink>) {
        let punctual = self.holders.iter().filter(|holder| holder.late == 0);
        let fastest = punctual.filter_map(|holder| Some(link(&holder.peer)?.timeout)).min();
        let is_late = |peer: &PeerId, asked_at: Time| {
            if now < asked_at + CHUNK_WAIT_MIN {
                return false;
            }
            let Some(to) = link(peer) else { return true };
            let has_faster_holder = fastest.is_some_and(|fastest| fastest * 2 < to.timeout);
            now >= asked_at + to.timeout * 4 && (!to.is_busy || has_faster_holder)
        };
        let late: BTreeSet<PeerId> =
            self.outstanding().filter(|(peer, at)| is_late(peer, *at)).map(|(peer, _)| peer).collect();
        for holder in self.holders.iter_mut().filter(|holder| late.contains(&holder.peer)) {
            holder.late = holder.late.saturating_add(1);
        }
        self.requeue(is_late);
    }

    /// Queues outstanding chunks for a retry. `should_retry` gets the peer that was asked and the time of the
    /// request.
    fn requeue(&mut self, should_retry: impl Fn(&PeerId, Time) -> bool) {
        let to_retry = &mut self.to_retry;
        self.asked.retain(|index, (peer, at)| {
            let is_retried = should_retry(peer, *at);
            if is_retried {
                to_retry.insert(*index);
            }
            !is_retried
        });
    }
}
