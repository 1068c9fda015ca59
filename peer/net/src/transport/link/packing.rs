//! Decides which frames of a slow link are packed, and packs them when they leave the send queue
//! (docs/internals/encoding.md).

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use sorcha_peer_core::event::SendPriority;
use sorcha_peer_core::message::{Frame, Hello, Message};
use sorcha_peer_core::payload::Codings;
use sorcha_peer_wire::{
    BodyBytes, GROUP_BYTES_MAX, PACKED_BYTES_MAX, PackingBase, PushPacker, deflate_chunk, frame_to_proto,
};
use sorcha_proto::v1;
use sorcha_proto::v1::frame::Body;
use sorcha_rate_limit::RateLimit;

use super::send_queue::{SendQueue, UnpackedFrame};

/// The budget allows one part in this many of a processor. Guess: enough for thousands of transactions a
/// second.
const PROCESSOR_SHARE: u32 = 10;
/// The period over which that share is averaged (guess).
const BUDGET_PERIOD: Duration = Duration::from_secs(2);
/// While work waits this long for the processor, packing new pushes would lower the throughput, so its time
/// counts `SHORTAGE_FACTOR` times. Guesses: that still leaves enough for the sales of a busy till.
const SHORTAGE_WAIT_MIN: Duration = Duration::from_micros(500);
const SHORTAGE_FACTOR: u32 = 10;

/// Limits the time that all links together spend on packing new pushes and chunks, which a peer may send to
/// many links at once.
#[derive(Debug)]
pub(crate) struct PackingBudget {
    time: Mutex<RateLimit>,
    is_processor_short: AtomicBool,
}

impl Default for PackingBudget {
    fn default() -> Self {
        Self {
            time: Mutex::new(RateLimit::new(Duration::ZERO, Instant::now())),
            is_processor_short: AtomicBool::new(false),
        }
    }
}

impl PackingBudget {
    /// The pushes of a backlog are always packed.
    fn applies_to(class: SendPriority, message: &Message) -> bool {
        class != SendPriority::Bulk || !matches!(message, Message::Push(_))
    }

    fn has_time(&self, now: Instant) -> bool {
        self.time.lock().used(now) < BUDGET_PERIOD
    }

    pub(crate) fn note_processor_wait(&self, wait: Duration) {
        self.is_processor_short.store(wait >= SHORTAGE_WAIT_MIN, Ordering::Relaxed);
    }

    pub(crate) fn charge(&self, class: SendPriority, work: Duration, now: Instant) {
        let is_costly = class == SendPriority::Push && self.is_processor_short.load(Ordering::Relaxed);
        self.time.lock().charge(work * PROCESSOR_SHARE * if is_costly { SHORTAGE_FACTOR } else { 1 }, now);
    }
}

/// Whether and how one link packs.
#[derive(Debug, Default)]
pub(crate) struct LinkPacking {
    is_on: AtomicBool,
    /// From this peer's Hello.
    base: OnceLock<PackingBase>,
    /// One of the Hellos names no coding, as with `links.compression: none`.
    is_deflate_off: AtomicBool,
}

impl LinkPacking {
    pub(crate) fn set(&self, is_on: bool) {
        self.is_on.store(is_on, Ordering::Relaxed);
    }

    /// Whether the core regards the link as slow or distant.
    pub(super) fn is_on(&self) -> bool {
        self.is_on.load(Ordering::Relaxed)
    }

    pub(super) fn note_own_hello(&self, hello: &Hello) {
        self.is_deflate_off.fetch_or(hello.codings == Codings::NONE, Ordering::Relaxed);
        self.base.get_or_init(|| PackingBase::new(hello));
    }

    pub(super) fn note_remote_hello(&self, hello: &v1::Hello) {
        self.is_deflate_off
            .fetch_or(!hello.codings.contains(&v1::Coding::Lz4Block.into()), Ordering::Relaxed);
    }

    fn may_deflate(&self) -> bool {
        !self.is_deflate_off.load(Ordering::Relaxed)
    }

    /// Whether a message is to be queued for [`Self::pack`].
    pub(super) fn accepts(&self, class: SendPriority, message: &Message, budget: &PackingBudget) -> bool {
        self.is_on()
            && self.base.get().is_some()
            && matches!(class, SendPriority::Push | SendPriority::Bulk)
            && match message {
                Message::Push(_) => true,
                Message::Chunk { .. } => self.may_deflate(),
                _ => false,
            }
            && (!PackingBudget::applies_to(class, message) || budget.has_time(Instant::now()))
    }

    /// Encodes a frame that has left the queue. A push takes the pushes behind it along, as far as they fit.
    pub(super) fn pack(
        &self,
        first: &UnpackedFrame,
        queue: &SendQueue,
        budget: &PackingBudget,
    ) -> (v1::Frame, BodyBytes) {
        let start = Instant::now();
        let packed = match first.frame.message {
            Message::Push(_) => self.pack_pushes(first, queue),
            _ => encode_chunk(&first.frame, budget.has_time(start)),
        };
        if PackingBudget::applies_to(first.class, &first.frame.message) {
            budget.charge(first.class, start.elapsed(), start);
        }
        packed
    }

    fn pack_pushes(&self, first: &UnpackedFrame, queue: &SendQueue) -> (v1::Frame, BodyBytes) {
        let is_bulk = first.class == SendPriority::Bulk;
        let base = self.base.get().expect("only accepted frames are packed");
        let mut packer = PushPacker::new(base, if is_bulk { PACKED_BYTES_MAX } else { GROUP_BYTES_MAX });
        packer.add(&first.frame);
        // The core sizes each burst of a backlog for the line, so bursts of different turns stay apart.
        while queue.pop_unpacked_if(first.class, |next| {
            (!is_bulk || next.turn == first.turn) && packer.add(&next.frame)
        }) {}
        packer.finish(self.may_deflate())
    }
}

fn encode_chunk(frame: &Frame, may_deflate: bool) -> (v1::Frame, BodyBytes) {
    let mut encoded = frame_to_proto(frame);
    let mut body_bytes = BodyBytes::of_message(&frame.message);
    if may_deflate
        && let (Some(Body::Chunk(chunk)), Some(data)) = (&mut encoded.body, frame.message.payload())
    {
        deflate_chunk(chunk, data.plain());
        body_bytes.carried = chunk.data.len();
    }
    (encoded, body_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds of packing that the budget allows within 100 s.
    fn count_allowed_seconds(class: SendPriority, processor_wait: Duration) -> u64 {
        let budget = PackingBudget::default();
        budget.note_processor_wait(processor_wait);
        let start = Instant::now();
        let step = Duration::from_millis(1);
        let mut worked = Duration::ZERO;
        for now in (0..100_000).map(|count| start + step * count) {
            if budget.has_time(now) {
                budget.charge(class, step, now);
                worked += step;
            }
        }
        worked.as_secs()
    }

    #[test]
    fn the_budget_allows_a_tenth_of_a_processor_and_less_for_new_pushes_while_that_is_short() {
        assert_eq!(count_allowed_seconds(SendPriority::Push, Duration::ZERO), 10);
        assert_eq!(count_allowed_seconds(SendPriority::Push, Duration::from_millis(2)), 1);
        assert_eq!(count_allowed_seconds(SendPriority::Bulk, Duration::from_millis(2)), 10);
    }
}
