//! Flow control for bulk data. Each link has a `Bulk` queue. An item is loaded from the store and sent only
//! while the unacknowledged bytes fit the link's window. `bulk_scheduler.rs` applies a second window to all
//! links together. Pings sent beside the data (*probes*) measure the queueing delay and resize both windows.
//!
//! An item passes through `push`, `next` (its load begins), `loaded`, `sent` and `acknowledged`.
//!
//! A link's window never falls below what `LineEstimate` needs to keep the line busy. On a slow line, that is
//! the limit that applies.
//!
//! *Live* items go first on their link and are exempt from the total limit. They are chunks that follow their
//! header, and transactions fetched after an announcement. Other requested items go next, and the backlog
//! (see `backlog_queue.rs`) goes last. Transactions that are loaded at the same time form a *group*, which is
//! sent together so that it compresses well.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use super::backlog_queue::{BacklogQueue, DeferredPush};
use super::black_holes::LARGE_BYTES;
use super::line::{LineEstimate, WINDOW_BYTES_MAX, WINDOW_BYTES_MIN};
use super::window::{BulkWindow, QUEUE_DELAY_TARGET, WindowSample};
use crate::data::register::RegisterId;
use crate::event::Loaded;
use crate::message::BacklogPage;
use crate::types::bounds::CHUNKS_PUSHED_MAX;
use crate::types::{Time, TxId};

/// The initial window of a link, and the bounds within which probes resize it.
const WINDOW: BulkWindow = BulkWindow::new(WINDOW_BYTES_MIN, WINDOW_BYTES_MIN, WINDOW_BYTES_MAX);
/// The minimum window for chunks and live items until the line is measured: as many chunks as may follow a
/// header without a request.
const FIRST_CHUNKS_BYTES: u32 = CHUNKS_PUSHED_MAX * CHUNK_BYTES;
/// After this peer has offered chunks on a link, the window for chunks and live items is at least
/// `SWARM_WINDOW_BYTES` for this long. The receiver already limits how many chunks it requests, and a second
/// window that starts small would slow down the first round trips. Guess.
const SWARM_TIME: Duration = Duration::from_secs(2);
const SWARM_WINDOW_BYTES: u32 = 32 * CHUNK_BYTES;
/// Bounds on unacknowledged bulk frames on one link. The maximum is less than the remote peer admits
/// (`PENDING_MAX` in `dissemination/tables/intake.rs`).
const FRAMES_MIN: u32 = 768;
const FRAMES_MAX: u32 = 6144;
/// Concurrent store loads for one link: enough to keep a disk busy, few enough to be fair.
pub(crate) const LOADS_MAX: u16 = 64;
/// Assumed size of a pending chunk load, including its proof.
const CHUNK_BYTES: u32 = 17 * 1024;
/// Assumed size of a transaction until the first is sent. Guess.
const ENVELOPE_BYTES: u32 = 2 * 1024;
/// Maximum number of items queued for one link. Further ones are dropped, and the remote peer requests them
/// again.
pub(super) const QUEUE_ITEMS_MAX: usize = 4096;
/// Minimum interval between probes. Guess: a few bytes per many kilobytes.
const PROBE_INTERVAL_MIN: Duration = Duration::from_millis(10);
/// A probe that is this late counts as a sample before its pong arrives. Guess: twice the target delay.
const PROBE_LATE_AFTER: Duration = Duration::from_millis(100);
/// Bytes in flight on a link from which a probe is useful: 50 ms at 10 Mbit/s.
const PROBE_BYTES_MIN: u32 = 64 * 1024;
/// A probe unanswered for this long is replaced: it was lost, or has already shown the delay.
const PROBE_TIMEOUT: Duration = Duration::from_secs(20);

/// The default is the window of one link. `BulkScheduler` sets other bounds for the total window.
impl Default for BulkWindow {
    fn default() -> Self {
        WINDOW
    }
}

/// The queue of a link in which an item waits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Lane {
    /// For live items, which go first because the remote peer waits for them.
    Live,
    Normal,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Item {
    /// An envelope, with its body if that is small.
    Envelope(TxId),
    /// An envelope that the remote peer has requested after an announcement. It is urgent.
    Fetched(TxId),
    /// As `Fetched`, but requested by short id. If the transaction is missing, no answer names it, because
    /// that could reveal the whole id of a private transaction.
    Announced(TxId),
    /// An envelope with its full certificate, because the remote peer could not resolve the reference to it.
    Whole(TxId),
    /// An envelope from a page of the backlog. The remote peer has requested the page, and does not know the
    /// transaction's id.
    Paged(TxId),
    /// A push that had to wait because the line was full.
    Deferred(DeferredPush),
    /// The chunk with this index of a large body.
    Chunk(TxId, u32),
}

/// What a frame carries: a transaction, or the chunk with this index of its body.
pub(crate) type Content = (TxId, Option<u32>);

impl Item {
    pub(crate) fn content(self) -> Content {
        match self {
            Self::Envelope(id)
            | Self::Fetched(id)
            | Self::Announced(id)
            | Self::Whole(id)
            | Self::Paged(id)
            | Self::Deferred(DeferredPush { id, .. }) => (id, None),
            Self::Chunk(id, index) => (id, Some(index)),
        }
    }

    /// Whether it is a transaction that urgent frames may overtake. Besides the items of the backlog, that
    /// includes a requested `Envelope`.
    pub(crate) fn is_backlog(self) -> bool {
        matches!(self, Self::Envelope(_) | Self::Paged(_) | Self::Deferred(_))
    }
}

/// A probe that awaits its pong, with the bytes that were in flight when it was sent. Pending loads do not
/// count, because they are not ahead of the probe on the line.
#[derive(Debug)]
struct Probe {
    at: Time,
    link_bytes: u32,
    total_bytes: u32,
}

#[derive(Debug, Default)]
pub(crate) struct Bulk {
    live: VecDeque<Item>,
    /// The other items that the remote peer has requested.
    queue: VecDeque<Item>,
    pub(crate) backlog: BacklogQueue,
    /// The items in `live` and `queue`, for deduplication: a peer that waits long repeats its request.
    queued: BTreeSet<Item>,
    /// The number of items that are being loaded from the store, or wait in `group`.
    loading: u16,
    /// How many of the `loading` items are chunks.
    loading_chunks: u16,
    /// About how many of the items that are being loaded or in flight are deferred pushes.
    deferred_under_way: u16,
    /// Loaded transactions that wait for the rest of their group, each with what the store has found.
    group: Vec<(Item, Option<Loaded>)>,
    /// Moving average of the size of a frame with a transaction; `None` until the first is sent.
    envelope_bytes: Option<u32>,
    /// Moving average of the size of a transaction, including the chunks of its body.
    pub(crate) transaction_bytes: u64,
    /// Bytes of large bodies whose headers were sent, but whose chunks were not. The backlog pauses while
    /// this exceeds the window.
    promised_bytes: u64,
    pub(super) in_flight_bytes: u32,
    /// Frames sent and not acknowledged.
    pub(super) frames: u16,
    /// When the remote peer last acknowledged a bulk frame.
    pub(crate) confirmed_at: Option<Time>,
    /// When this peer last offered chunks on the link.
    pub(super) offered_at: Option<Time>,
    window: BulkWindow,

    probe: Option<Probe>,
    probed_at: Option<Time>,
    /// Set if large data broke the last link to this peer (see `black_holes.rs`). Chunks wait until this
    /// time, and then the first chunk tests the path. While this is set, at most one frame is in flight.
    pub(super) small_frames_until: Option<Time>,
    /// A large frame was acknowledged.
    pub(super) has_passed_large: bool,
    /// The bytes that `BulkScheduler` last counted for this link in its total.
    pub(super) counted: u32,
    /// Whether the link is in the round-robin queue of `BulkScheduler`.
    pub(super) is_enqueued: bool,
}

impl Bulk {
    pub(crate) fn len(&self) -> usize {
        self.live.len() + self.queue.len()
    }

    pub(crate) fn has_more(&self) -> bool {
        self.len() > 0 || !self.backlog.is_empty()
    }

    pub(crate) fn count_in_flight(&self) -> usize {
        self.frames.into()
    }

    /// The number of deferred pushes that the remote peer has yet to acknowledge, whether queued or sent.
    pub(super) fn count_deferred(&self) -> usize {
        self.backlog.count_deferred() + usize::from(self.count_deferred_under_way())
    }

    /// `deferred_under_way` is an estimate, so it is capped at the number of items that are under way.
    fn count_deferred_under_way(&self) -> u16 {
        self.deferred_under_way.min(self.loading + self.frames)
    }

    /// What the queued items will carry, without the backlog.
    pub(super) fn contents(&self) -> impl Iterator<Item = Content> {
        self.queued.iter().map(|item| item.content())
    }

    /// Queues an item. Returns `false` if the queue is full.
    pub(crate) fn push(&mut self, item: Item, lane: Lane) -> bool {
        if self.len() >= QUEUE_ITEMS_MAX {
            return false;
        }
        if self.queued.insert(item) {
            let items = if lane == Lane::Live { &mut self.live } else { &mut self.queue };
            items.push_back(item);
        }
        true
    }

    /// Takes the next item to load, if the window has room. The backlog follows the items of `Lane::Normal`.
    pub(super) fn next(&mut self, lane: Lane, line: &LineEstimate, now: Time) -> Option<Item> {
        if !self.has_more() || !self.has_room(lane, line, now) {
            return None;
        }
        let items = if lane == Lane::Live { &mut self.live } else { &mut self.queue };
        let first = match self.small_frames_until {
            None => Some(0),
            // Chunks wait until `small_frames_until`, and go after all other items.
            Some(until) => {
                let small = items.iter().position(|item| !matches!(item, Item::Chunk(..)));
                small.or((now >= until).then_some(0))
            }
        };
        let item = match first.and_then(|first| items.remove(first)) {
            Some(item) => item,
            None if lane == Lane::Live => return None,
            None => self.next_of_backlog(line)?,
        };
        self.queued.remove(&item);
        self.deferred_under_way =
            self.count_deferred_under_way() + u16::from(matches!(item, Item::Deferred(_)));
        self.loading += 1;
        self.loading_chunks += u16::from(matches!(item, Item::Chunk(..)));
        Some(item)
    }

    fn next_of_backlog(&mut self, line: &LineEstimate) -> Option<Item> {
        if self.loading + self.frames == 0 {
            // Nothing is loading or in flight, so the remote peer is fetching the chunks of those large
            // bodies from other peers. Stop waiting for its requests.
            self.promised_bytes = 0;
        }
        if self.promised_bytes > self.window_bytes(line).into() {
            return None;
        }
        self.backlog.pop_paged().map(Item::Paged).or_else(|| self.backlog.pop_deferred().map(Item::Deferred))
    }

    /// Takes the start message of the next page of the backlog, once all transactions before it have been
    /// sent.
    pub(crate) fn take_page_start(&mut self, is_member: impl Fn(&RegisterId) -> bool) -> Option<BacklogPage> {
        if self.loading > 0 { None } else { self.backlog.take_page_start(is_member) }
    }

    /// When to try sending again even if no acknowledgement arrives: when `small_frames_until` releases the
    /// chunks, or when a stall of the acknowledgements allows another group (see
    /// `LineEstimate::stall_bytes`).
    pub(crate) fn tries_at(&self, line: &LineEstimate, now: Time) -> Option<Time> {
        match self.small_frames_until {
            Some(until) => self.has_chunks().then_some(until),
            None => line.next_stall_step(now).filter(|_| self.has_more()),
        }
    }

    fn has_chunks(&self) -> bool {
        self.contents().any(|(_, chunk)| chunk.is_some())
    }

    fn window_bytes(&self, line: &LineEstimate) -> u32 {
        self.window.bytes.max(line.window_bytes())
    }

    /// Whether the limits on loads, bytes and frames allow loading another item. Also clears
    /// `small_frames_until` if its time has passed and no chunk waits.
    fn has_room(&mut self, lane: Lane, line: &LineEstimate, now: Time) -> bool {
        if let Some(until) = self.small_frames_until {
            let is_idle = self.loading + self.frames == 0;
            if is_idle && now >= until && !self.has_chunks() {
                // There is no chunk to test the path with.
                self.small_frames_until = None;
            }
            return is_idle;
        }
        if self.loading >= LOADS_MAX {
            return false;
        }
        let has_byte_room = self.under_way() < self.allowed_bytes(lane, line, now);
        let frames = u32::from(self.frames + self.loading);
        if lane == Lane::Live {
            return has_byte_room && frames < FRAMES_MAX;
        }
        // Part of a group is loaded and waits for the rest. A further load would delay the whole group.
        if !self.group.is_empty() {
            return false;
        }
        // Where compression is worth its processor time, transactions are loaded in whole groups.
        if line.is_worth_packing() && self.loading > self.loading_chunks {
            // A group that has begun is filled, even beyond the window.
            return self.loading_bytes() < line.group_bytes();
        }
        has_byte_room && frames < self.allowed_frames(line, now)
    }

    /// The window that applies to the next item of a lane.
    fn allowed_bytes(&self, lane: Lane, line: &LineEstimate, now: Time) -> u32 {
        let is_live_or_chunk = lane == Lane::Live || matches!(self.queue.front(), Some(Item::Chunk(..)));
        let window_min = if is_live_or_chunk && self.offered_at.is_some_and(|at| now.since(at) < SWARM_TIME) {
            SWARM_WINDOW_BYTES
        } else if is_live_or_chunk && !line.is_measured {
            FIRST_CHUNKS_BYTES
        } else {
            0
        };
        // Acknowledgements stall while TCP repairs a lost packet, and then arrive all at once. The window
        // grows meanwhile so that the sender keeps its pace, because a burst afterwards would cause the next
        // loss.
        self.window_bytes(line).max(line.window_bytes() + line.stall_bytes(now)).max(window_min)
    }

    /// As many frames as the line carries in a round trip, plus some headroom. Bytes are not enough: probes
    /// do not show a queue for the remote peer's processor or disk, which would also delay new transactions.
    fn allowed_frames(&self, line: &LineEstimate, now: Time) -> u32 {
        let headroom = line.round_trip() / 4 + QUEUE_DELAY_TARGET;
        let bytes = line.bytes_per_round_trip(headroom) + line.stall_bytes(now);
        (bytes / self.envelope_bytes()).clamp(FRAMES_MIN, FRAMES_MAX)
    }

    fn envelope_bytes(&self) -> u32 {
        self.envelope_bytes.unwrap_or(ENVELOPE_BYTES)
    }

    /// The estimated size of the items that are being loaded.
    fn loading_bytes(&self) -> u32 {
        u32::from(self.loading_chunks) * CHUNK_BYTES
            + u32::from(self.loading - self.loading_chunks) * self.envelope_bytes()
    }

    /// Bytes sent and not acknowledged, and those that are being loaded.
    pub(super) fn under_way(&self) -> u32 {
        self.in_flight_bytes.saturating_add(self.loading_bytes())
    }

    /// Keeps a loaded transaction until the rest of its group is loaded.
    pub(crate) fn add_to_group(&mut self, item: Item, found: Option<Loaded>) {
        self.group.push((item, found));
    }

    /// Takes the group if all its transactions are loaded; otherwise returns an empty list.
    pub(crate) fn take_group(&mut self) -> Vec<(Item, Option<Loaded>)> {
        if self.group.len() < usize::from(self.loading - self.loading_chunks) {
            return Vec::new();
        }
        self.backlog.end_turn();
        std::mem::take(&mut self.group)
    }

    /// Records that a loaded item is sent or dropped.
    pub(crate) fn loaded(&mut self, item: Item) {
        self.loading -= 1;
        if matches!(item, Item::Chunk(..)) {
            self.loading_chunks -= 1;
            self.promised_bytes = self.promised_bytes.saturating_sub(CHUNK_BYTES.into());
        }
    }

    /// Adds a sent transaction to the average sizes. `chunked_bytes` is the size of its body if that travels
    /// in chunks, and otherwise 0.
    pub(crate) fn note_transaction(&mut self, frame_bytes: u32, chunked_bytes: u64) {
        // The first sample replaces the averages, and each later one has the weight 1/8.
        let weight: u32 = if self.envelope_bytes.is_some() { 8 } else { 1 };
        self.envelope_bytes = Some(((weight - 1) * self.envelope_bytes() + frame_bytes) / weight);
        self.transaction_bytes =
            (u64::from(weight - 1) * self.transaction_bytes + u64::from(frame_bytes) + chunked_bytes)
                / u64::from(weight);
        self.promised_bytes += chunked_bytes;
    }

    pub(crate) fn sent(&mut self, bytes: u32) {
        self.in_flight_bytes = self.in_flight_bytes.saturating_add(bytes);
        self.frames = self.frames.saturating_add(1);
    }

    pub(crate) fn acknowledged(&mut self, bytes: u32) {
        if bytes > LARGE_BYTES {
            self.has_passed_large = true;
            self.small_frames_until = None;
        }
        self.remove_frame(bytes);
    }

    /// Records that a bulk frame of this size is no longer in flight: it was acknowledged or has timed out.
    pub(crate) fn remove_frame(&mut self, bytes: u32) {
        self.in_flight_bytes = self.in_flight_bytes.saturating_sub(bytes);
        self.frames = self.frames.saturating_sub(1);
        self.deferred_under_way = self.deferred_under_way.saturating_sub(1);
    }

    /// Whether to send a probe now. If the pending probe is late, also adjusts both windows. `total_bytes`
    /// are under way on all links together, and `total_window` is their limit.
    pub(super) fn is_probe_due(
        &mut self,
        total_bytes: u32,
        total_window: &mut BulkWindow,
        line: &LineEstimate,
        now: Time,
    ) -> bool {
        let is_due = self.probed_at.is_none_or(|at| now.since(at) >= PROBE_INTERVAL_MIN);
        let has_total_room = total_bytes < total_window.bytes / 2;
        // Until the window's fast initial growth has ended (`settled`), a probe waits for the pending loads.
        // It then follows a full window of data, which lets the window grow the most.
        let is_early = !self.window.settled && self.loading > 0 && has_total_room;
        let is_lightly_loaded =
            self.under_way() < PROBE_BYTES_MIN.min(self.window.bytes / 2) && has_total_room;
        if !is_due || is_early || is_lightly_loaded {
            return false;
        }
        if let Some(probe) = &self.probe {
            let waited = now.since(probe.at);
            // The probe is already late, so adjust the windows without waiting for the pong.
            if line.idle_rtt().is_some() && waited > line.round_trip() + PROBE_LATE_AFTER {
                let sample = WindowSample { bytes: probe.link_bytes, rtt: waited, least: line.round_trip() };
                self.window.update(sample);
                total_window.update_shared(WindowSample { bytes: probe.total_bytes, ..sample }, now);
            }
            if waited < PROBE_TIMEOUT {
                return false;
            }
        }
        true
    }

    /// Records a probe that is sent now, while `total_bytes` are in flight on all links.
    pub(super) fn begin_probe(&mut self, total_bytes: u32, now: Time) {
        self.probe = Some(Probe { at: now, link_bytes: self.in_flight_bytes, total_bytes });
        self.probed_at = Some(now);
    }

    pub(super) fn is_probe(&self, sent: Time) -> bool {
        self.probe.as_ref().is_some_and(|probe| probe.at == sent)
    }

    /// Resizes both windows if the ping sent at `sent` was the pending probe. The caller must pass the pong
    /// to `line` first.
    pub(super) fn receive_pong(
        &mut self,
        sent: Time,
        line: &LineEstimate,
        total_window: &mut BulkWindow,
        now: Time,
    ) {
        let Some(Probe { link_bytes, total_bytes, .. }) = self.probe.take_if(|probe| probe.at == sent) else {
            return;
        };
        let sample = WindowSample { bytes: link_bytes, rtt: now.since(sent), least: line.round_trip() };
        if !self.window.settle(sample) {
            self.window.update(sample);
        }
        total_window.update_shared(WindowSample { bytes: total_bytes, ..sample }, now);
    }
}

#[cfg(test)]
mod tests {
    use super::Lane::{Live, Normal};
    use super::*;
    use crate::types::WallTime;

    const NOW: Time = Time::ZERO;
    const START_BYTES: u32 = 1 << 20;

    #[test]
    fn only_a_queue_on_the_way_out_shrinks_the_window() {
        let window_after = |out_ms: u64, back_ms: u64| {
            let mut bulk = Bulk::default();
            let mut line = LineEstimate::default();
            let mut total_bytes = BulkWindow::new(0, START_BYTES, WINDOW_BYTES_MAX);
            let at = |ms: u64| NOW + Duration::from_millis(ms);
            let clock = |ms: u64| Some(WallTime::from_unix_ms(1_000_000 + ms));
            line.note_pong(at(0), clock(20), at(40));
            bulk.sent(total_bytes.bytes);
            bulk.begin_probe(total_bytes.bytes, at(1_000));
            line.note_pong(at(1_000), clock(1_000 + out_ms), at(1_000 + out_ms + back_ms));
            bulk.receive_pong(at(1_000), &line, &mut total_bytes, at(1_000 + out_ms + back_ms));
            total_bytes.bytes
        };
        assert!(window_after(320, 20) < START_BYTES / 2);
        assert!(window_after(20, 320) >= START_BYTES);
    }

    #[test]
    fn after_large_data_broke_a_link_small_items_go_first_and_one_chunk_is_tried() {
        let mut bulk = Bulk::default();
        let until = NOW + Duration::from_secs(10);
        let id = |number: u8| TxId::from_bytes([number; 32]);
        bulk.small_frames_until = Some(until);
        assert!(bulk.push(Item::Chunk(id(1), 0), Live) && bulk.push(Item::Chunk(id(1), 1), Live));
        assert!(bulk.push(Item::Chunk(id(1), 2), Normal));
        assert!(bulk.push(Item::Envelope(id(2)), Normal) && bulk.push(Item::Envelope(id(3)), Normal));
        for number in [2, 3] {
            assert_eq!(
                (
                    bulk.next(Live, &LineEstimate::default(), NOW),
                    bulk.next(Normal, &LineEstimate::default(), NOW)
                ),
                (None, Some(Item::Envelope(id(number))))
            );
            assert_eq!(bulk.next(Normal, &LineEstimate::default(), NOW), None, "one at a time");
            bulk.loaded(Item::Envelope(id(number)));
            bulk.sent(900);
            assert_eq!(bulk.next(Normal, &LineEstimate::default(), NOW), None, "it is not acknowledged");
            bulk.acknowledged(900);
        }
        assert_eq!(
            (
                bulk.next(Normal, &LineEstimate::default(), NOW),
                bulk.next(Live, &LineEstimate::default(), NOW),
                bulk.tries_at(&LineEstimate::default(), NOW)
            ),
            (None, None, Some(until))
        );
        assert_eq!(bulk.next(Live, &LineEstimate::default(), until), Some(Item::Chunk(id(1), 0)));
        bulk.loaded(Item::Chunk(id(1), 0));
        bulk.sent(CHUNK_BYTES);
        assert_eq!(
            (bulk.next(Live, &LineEstimate::default(), until), bulk.has_passed_large),
            (None, false),
            "a trial"
        );
        bulk.acknowledged(CHUNK_BYTES);
        assert!(bulk.has_passed_large);
        assert!(
            bulk.next(Live, &LineEstimate::default(), until).is_some()
                && bulk.next(Normal, &LineEstimate::default(), until).is_some(),
            "the path is good"
        );
    }

    #[test]
    fn the_window_holds_back_and_opens_again() {
        let mut bulk = Bulk::default();
        for index in 0..200 {
            assert!(bulk.push(Item::Chunk(TxId::from_bytes([1; 32]), index), Normal));
        }
        let mut started = 0;
        while let Some(item) = bulk.next(Normal, &LineEstimate::default(), NOW) {
            bulk.loaded(item);
            bulk.sent(CHUNK_BYTES);
            started += 1;
        }
        assert_eq!(started, FIRST_CHUNKS_BYTES.div_ceil(CHUNK_BYTES));
        bulk.acknowledged(CHUNK_BYTES);
        assert!(bulk.next(Normal, &LineEstimate::default(), NOW).is_some());
    }

    #[test]
    fn a_chunk_that_is_asked_for_again_while_it_waits_is_sent_once() {
        let mut bulk = Bulk::default();
        let chunk = Item::Chunk(TxId::from_bytes([1; 32]), 0);
        assert!(bulk.push(chunk, Normal) && bulk.push(chunk, Normal) && bulk.push(chunk, Live));
        assert_eq!(
            (
                bulk.next(Normal, &LineEstimate::default(), NOW),
                bulk.next(Normal, &LineEstimate::default(), NOW),
                bulk.next(Live, &LineEstimate::default(), NOW)
            ),
            (Some(chunk), None, None)
        );
        assert!(bulk.push(chunk, Normal));
        assert_eq!(bulk.next(Normal, &LineEstimate::default(), NOW), Some(chunk), "it may have been lost");
    }

    #[test]
    fn a_full_queue_refuses() {
        let mut bulk = Bulk::default();
        let item = |number: usize| Item::Envelope(TxId::of_header(&number.to_le_bytes()));
        assert!((0..QUEUE_ITEMS_MAX).all(|number| bulk.push(item(number), Normal)));
        assert!(!bulk.push(item(QUEUE_ITEMS_MAX), Normal));
    }
}
