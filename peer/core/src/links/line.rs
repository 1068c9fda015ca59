//! `LineEstimate`: how fast the line under one link carries this peer's frames, and how much of them is
//! queued.
//!
//! `note_sent` and `note_delivered` measure the rate, and `note_pong` measures the queue. Three sizes follow
//! from the estimate (docs/internals/flow-control.md): the window, the *group* of stored transactions that
//! are sent together, and the number of ids in one message. The estimate also decides whether the transport
//! *packs* (compresses) frames. A line is *near* or *distant* by its round trip, and *loaded* while enough
//! bytes are in flight for a ping to measure it.
//!
//! Bytes are counted before the transport packs them, so the rate is higher for data that compresses well.

use std::ops::Range;
use std::time::Duration;

use super::window::{QUEUE_DELAY_TARGET, RecentMinimum};
use crate::types::{Time, WallTime};

/// A group of transactions is sized so that sending it takes this long. Guess: such a group compresses well,
/// and delays a new transaction little.
const GROUP_TIME: Duration = Duration::from_millis(100);
/// Smaller groups compress badly, and larger ones hardly better (measured with JSON orders).
const GROUP_BYTES_MIN: u32 = 8 * 1024;
const GROUP_BYTES_MAX: u32 = 48 * 1024;
/// The window of a line whose rate is unknown: about TCP's initial window (RFC 6928).
pub(super) const WINDOW_BYTES_MIN: u32 = 2 * GROUP_BYTES_MIN;
/// Fills 200 Mbit/s at a round trip of 160 ms.
pub(super) const WINDOW_BYTES_MAX: u32 = 4 * 1024 * 1024;
/// What the remote peer adds to a round trip before it acknowledges: its delay of acknowledgements, and a
/// write. Guess.
const ACK_TIME: Duration = Duration::from_millis(50);
/// A throttled line lets this many bytes pass at full speed. So that such a burst does not inflate the rate,
/// a smaller sample counts as having taken at least `GROUP_TIME`. Guess.
const BURST_BYTES: u64 = 32 * 1024;
/// A frame that has waited this long was in a queue, so its sample may lower the rate. Guess.
const LONG_QUEUE: Duration = Duration::from_millis(250);
/// Upper bound of `LineEstimate::queued_back`, by which windows grow. Without it, two peers that both send
/// would lengthen each other's queues without end (simulated at 256 kbit/s: a new transaction waited up to 9
/// s instead of 2).
const QUEUED_BACK_MAX: Duration = Duration::from_secs(1);
/// With fewer bytes in flight, a late ping says nothing about the rate. This many bytes take
/// `QUEUE_DELAY_TARGET` at 650 kbit/s.
const LOAD_BYTES_MIN: u32 = 4 * 1024;
/// Pushes wait at this peer if they would queue in the network for longer than this, and more than
/// `PUSH_BYTES_MIN` are in flight. Both values are guesses.
const PUSH_QUEUE_MAX: Duration = Duration::from_millis(500);
const PUSH_BYTES_MIN: u32 = 48 * 1024;
/// A message may list this many ids even on the slowest line. They take half a second at 32 kbit/s.
pub(crate) const LIST_IDS_MIN: usize = 64;
/// A line with at least this round trip is distant: it leaves the building, so its bytes may cost money.
/// Guess.
const DISTANT_RTT_MIN: Duration = Duration::from_millis(8);
/// From this rate on, in bytes per second, a line is fast: compression costs more time than it saves. The
/// threshold of a near line is lower, because its rate is more often limited by a busy processor, which all
/// near links share.
const FAST_RATE_DISTANT: u64 = 8_000_000;
const FAST_RATE_NEAR: u64 = 1_000_000;

/// When a frame was sent, and how many bytes had been acknowledged by then.
#[derive(Debug, Clone, Copy)]
pub(super) struct SendMark {
    pub(super) at: Time,
    delivered_bytes: u64,
    /// How long the acknowledgements had stalled when the frame was sent. The overdue ones arrive while the
    /// frame is in flight, so this time is added to that of its sample. Otherwise they would inflate the
    /// rate.
    stalled: Duration,
}

/// The estimate for one link.
#[derive(Debug, Default)]
pub(crate) struct LineEstimate {
    /// The estimated rate in bytes per second. Until the line has been busy, the real rate may be higher.
    rate: u64,
    /// Bytes sent, and neither acknowledged nor counted as lost.
    in_flight_bytes: u32,
    delivered_bytes: u64,
    /// When a sample last lowered the rate.
    lowered_at: Time,
    /// Since when the next acknowledgement is expected.
    ack_expected_at: Time,
    /// How many other near links of this peer were loaded when this link last received a pong while it was
    /// loaded itself.
    pub(super) other_loaded_links: u64,

    idle_rtt: RecentMinimum,
    /// The least difference between the time in a pong and that of its ping: the delay on the way out, plus
    /// the offset of the clocks.
    idle_outward: RecentMinimum,
    /// How long the last pong waited behind the remote peer's own data. Sending less would not shorten that.
    queued_back: Duration,
    /// Whether pings currently wait behind this peer's own data.
    is_congested: bool,
    /// Whether the line has ever been congested. Until then, `rate` is only a lower bound.
    pub(super) is_measured: bool,
}

impl LineEstimate {
    /// Records a sent frame. Pass the returned mark to `note_delivered` when the frame is acknowledged.
    pub(super) fn note_sent(&mut self, bytes: u32, now: Time) -> SendMark {
        if self.in_flight_bytes == 0 {
            self.ack_expected_at = now + self.round_trip();
        }
        self.in_flight_bytes = self.in_flight_bytes.saturating_add(bytes);
        SendMark { at: now, delivered_bytes: self.delivered_bytes, stalled: self.stall_time(now) }
    }

    pub(super) fn note_lost(&mut self, bytes: u32) {
        self.in_flight_bytes = self.in_flight_bytes.saturating_sub(bytes);
    }

    /// Records that frames of `bytes` in total were acknowledged, and samples the rate as BBR does: all bytes
    /// that were acknowledged while the `newest` of these frames was in flight, divided by that time.
    ///
    /// A sample lowers the rate only if the frame was queued, or if more data waits for the window
    /// (`has_more`).
    pub(super) fn note_delivered(&mut self, bytes: u32, newest: SendMark, has_more: bool, now: Time) {
        self.in_flight_bytes = self.in_flight_bytes.saturating_sub(bytes);
        self.delivered_bytes += u64::from(bytes);
        self.ack_expected_at = now;

        let bytes = self.delivered_bytes - newest.delivered_bytes;
        let elapsed_min = if bytes < BURST_BYTES { GROUP_TIME } else { Duration::from_millis(1) };
        let elapsed = now.since(newest.at).max(elapsed_min);
        let sample = bytes.saturating_mul(1_000_000) / (elapsed + newest.stalled).as_micros() as u64;
        let was_queued = elapsed > self.round_trip() + LONG_QUEUE;
        // The many acknowledgements that end a stall count as one sample.
        let may_lower = now.since(self.lowered_at) >= self.idle_rtt().unwrap_or_default();
        if sample >= self.rate {
            self.rate = sample;
        } else if may_lower && (was_queued || has_more) {
            // A queue is strong evidence, so its sample has the weight 1/2 instead of 1/8.
            self.rate =
                if was_queued { u64::midpoint(self.rate, sample) } else { (7 * self.rate + sample) / 8 };
            self.lowered_at = now;
        }
    }

    /// Handles the pong for the ping sent at `sent`. `clock`: when the remote peer answered, by its own
    /// clock. That time splits the ping's extra delay in two. Only the part on the way out shows that this
    /// peer's data congests the line; the rest is `queued_back`.
    pub(super) fn note_pong(&mut self, sent: Time, clock: Option<WallTime>, now: Time) {
        // The minimum delays expire only while little is in flight. Otherwise they would grow by this peer's
        // own queue, again and again during a long transfer.
        let may_expire = self.in_flight_bytes <= 2 * WINDOW_BYTES_MIN;
        let rtt = now.since(sent);
        // `measured` records a sample and returns the recent minimum. Any delay beyond that was spent in
        // queues.
        let queued = rtt.saturating_sub(self.idle_rtt.measured(rtt, may_expire, now));
        let outward = clock
            .map(|clock| Duration::from_millis(clock.as_unix_ms()).saturating_sub(sent.since(Time::ZERO)));
        let queued_outward = outward.map_or(queued, |outward| {
            outward.saturating_sub(self.idle_outward.measured(outward, may_expire, now)).min(queued)
        });
        self.queued_back = queued.saturating_sub(queued_outward).min(QUEUED_BACK_MAX);

        let is_late = queued_outward > QUEUE_DELAY_TARGET;
        // Only two cases change the verdict: a late pong on a loaded line, and a timely pong on a line
        // without load.
        if self.is_loaded() == is_late {
            self.is_congested = is_late;
            self.is_measured |= is_late;
        }
    }

    /// The round trip without any queue, once it is measured.
    pub(crate) fn idle_rtt(&self) -> Option<Duration> {
        self.idle_rtt.get()
    }

    /// The round trip without this peer's own queue.
    pub(super) fn round_trip(&self) -> Duration {
        self.idle_rtt().unwrap_or_default() + self.queued_back
    }

    /// The bytes that the line carries in one round trip plus the time `more`.
    pub(super) fn bytes_per_round_trip(&self, more: Duration) -> u32 {
        self.bytes_in(self.round_trip() + more)
    }

    fn bytes_in(&self, time: Duration) -> u32 {
        (self.rate.saturating_mul(time.as_micros() as u64) / 1_000_000).min(WINDOW_BYTES_MAX.into()) as u32
    }

    /// How long the line takes to carry these bytes; `None` while nothing has been acknowledged.
    pub(crate) fn time_for(&self, bytes: u64) -> Option<Duration> {
        bytes.saturating_mul(1_000_000).checked_div(self.rate).map(Duration::from_micros)
    }

    /// How long a frame that is sent now waits for earlier ones.
    pub(super) fn queue_time(&self) -> Duration {
        if self.is_slow() {
            self.time_for(self.in_flight_bytes.into()).unwrap_or_default()
        } else {
            Duration::ZERO
        }
    }

    /// Whether a frame sent at `sent` would have been acknowledged by now, if it had met no queue.
    pub(super) fn has_queued(&self, sent: Time, now: Time) -> bool {
        now.since(sent) > self.idle_rtt().unwrap_or_default() + LONG_QUEUE
    }

    /// The bytes of stored transactions to send, and to compress, together.
    pub(super) fn group_bytes(&self) -> u32 {
        self.bytes_in(GROUP_TIME).clamp(GROUP_BYTES_MIN, GROUP_BYTES_MAX)
    }

    /// The bytes in flight that keep the line busy: those that await their acknowledgement, a group that
    /// leaves, and the next group.
    pub(super) fn window_bytes(&self) -> u32 {
        self.bytes_per_round_trip(ACK_TIME) + 2 * self.group_bytes()
    }

    /// The bytes that may be sent beyond the window, because acknowledgements stall.
    ///
    /// While TCP repairs a lost packet, the remote peer gets nothing for a round trip, and then everything at
    /// once. A sender that paused would then release its whole window in one burst, which overflows the
    /// router's buffer and causes the next loss. So the sender keeps its pace, as TCP's fast recovery does
    /// (RFC 5681, section 3.2).
    pub(super) fn stall_bytes(&self, now: Time) -> u32 {
        self.bytes_in(self.stall_time(now))
    }

    /// When a stall of the acknowledgements would allow sending the next group; `None` if the sender does not
    /// keep its pace in this stall, or no longer does.
    pub(super) fn next_stall_step(&self, now: Time) -> Option<Time> {
        self.bridged_stall().filter(|stall| now < stall.end).map(|stall| stall.start.max(now) + GROUP_TIME)
    }

    /// How long the acknowledgements have stalled, counting only the period of `bridged_stall`.
    fn stall_time(&self, now: Time) -> Duration {
        self.bridged_stall().map_or(Duration::ZERO, |stall| now.min(stall.end).since(stall.start))
    }

    /// The period in which the sender keeps its pace if no acknowledgement arrives. `None` where the burst
    /// would be harmless.
    fn bridged_stall(&self) -> Option<Range<Time>> {
        // Only a line with a long round trip, a known limit and a low rate needs this. A stall lasts one
        // round trip, so a short one holds back less than one group. A line that was never congested
        // (`!is_measured`) has shown no full buffer. On such a distant line, `is_worth_packing` means "not
        // fast".
        let rtt =
            self.idle_rtt().filter(|rtt| *rtt > GROUP_TIME && self.is_measured && self.is_worth_packing())?;
        // An acknowledgement is not overdue before the line has had the time to carry a group.
        let start = self.ack_expected_at + self.time_for(self.group_bytes().into())?;
        Some(start..start + rtt)
    }

    /// How many ids to list in one message, at most `max`.
    pub(crate) fn list_ids(&self, max: usize) -> usize {
        // An id has 32 bytes.
        (self.bytes_per_round_trip(LONG_QUEUE) as usize / 32).clamp(LIST_IDS_MIN, max)
    }

    /// Whether a further push would wait long in the network, where nothing can overtake it. `exempt_bytes`
    /// of the bytes in flight do not count: bulk data, which has its own window, and a reserve for the
    /// registers that have not filled the line. Any line may be slow until acknowledgements have shown that
    /// it is fast.
    pub(super) fn is_full(&self, exempt_bytes: u32) -> bool {
        let pushed = self.in_flight_bytes.saturating_sub(exempt_bytes);
        pushed > PUSH_BYTES_MIN && !self.is_fast() && pushed > self.bytes_per_round_trip(PUSH_QUEUE_MAX)
    }

    fn is_fast(&self) -> bool {
        let near_rate = FAST_RATE_NEAR / (1 + self.other_loaded_links);
        self.rate >= if self.is_distant() { FAST_RATE_DISTANT } else { near_rate }
    }

    fn is_loaded(&self) -> bool {
        self.in_flight_bytes >= LOAD_BYTES_MIN
    }

    pub(super) fn is_near_and_loaded(&self) -> bool {
        self.is_loaded() && !self.is_distant()
    }

    fn is_distant(&self) -> bool {
        self.idle_rtt().is_some_and(|rtt| rtt >= DISTANT_RTT_MIN)
    }

    /// Whether the line is congested by this peer's data now, and its rate is below that of a fast line.
    pub(crate) fn is_slow(&self) -> bool {
        self.is_congested && self.is_worth_packing()
    }

    /// Whether compression is worth its processor time: the line is not fast, and is distant or congested.
    pub(crate) fn is_worth_packing(&self) -> bool {
        !self.is_fast() && (self.is_distant() || self.is_congested)
    }
}

#[cfg(test)]
mod tests {
    use super::super::session::tests::at;
    use super::*;

    /// A congested line that has carried 400 kB/s until second 3, and has as much in flight.
    fn busy_line(rtt_ms: u64) -> LineEstimate {
        let mut line = LineEstimate::default();
        line.note_pong(at(0), None, at(rtt_ms));
        let mark = line.note_sent(800_000, at(2_000));
        line.note_pong(at(2_000), None, at(3_000));
        line.note_delivered(400_000, mark, true, at(3_000));
        line
    }

    #[test]
    fn a_sender_on_a_long_line_keeps_its_pace_for_one_round_trip_without_acknowledgements() {
        let line = busy_line(600);
        assert_eq!([3_100, 3_400, 9_000].map(|ms| line.stall_bytes(at(ms))), [0, 120_000, 240_000]);
        assert_eq!([3_400, 9_000].map(|ms| line.next_stall_step(at(ms))), [Some(at(3_500)), None]);
        assert_eq!(busy_line(40).stall_bytes(at(3_400)), 0);
    }

    #[test]
    fn the_acknowledgements_that_end_a_stall_lower_the_rate_once() {
        let mut line = busy_line(600);
        let mark = line.note_sent(0, at(3_000));
        for _ in 0..10 {
            line.note_delivered(10_000, mark, true, at(4_400));
        }
        assert!((200_000..400_000).contains(&line.rate), "{}", line.rate);
    }

    #[test]
    fn near_links_that_together_carry_much_are_not_slow() {
        let is_slow =
            |rtt_ms, other_loaded_links| LineEstimate { other_loaded_links, ..busy_line(rtt_ms) }.is_slow();
        assert_eq!([is_slow(1, 0), is_slow(1, 3), is_slow(40, 3)], [true, false, true]);
    }
}
