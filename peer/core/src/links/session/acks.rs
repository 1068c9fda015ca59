//! Tracks which frames received on one link are to be acknowledged, and by when.
//!
//! A frame is *marked* once it may be acknowledged. An acknowledgement is the highest marked sequence number
//! and a bitmap of the 64 before it. Outgoing frames carry one, so a separate frame is sent only when a
//! deadline passes.

use std::time::Duration;

use crate::message::Message;
use crate::types::Time;

/// How long an acknowledgement waits for a frame to piggyback on. TCP's minimal delayed acknowledgement
/// (Linux), 40 ms.
pub(super) const ACK_DELAY: Duration = Duration::from_millis(40);
/// The longest delay of the acknowledgement of announcements, once `ANNOUNCEMENTS_PER_ACK` are pending. The
/// sender does not wait for it, and only needs a sign of life within `ANSWER_WAIT_MIN`. Guess, a quarter of
/// that wait.
const ACK_DELAY_LAZY: Duration = Duration::from_millis(500);
/// This many announcements trigger an acknowledgement; a single one waits for any outgoing frame, a ping at
/// the latest. Announcements are most of the traffic. With 50 peers and two transactions a second, this cuts
/// acknowledgement frames per peer and transaction from 9.3 to 3.4 (simulated), and with 1,000 peers and ten
/// a second from 6.4 to 3.1.
pub(super) const ANNOUNCEMENTS_PER_ACK: usize = 2;
/// Acknowledgements of announcements are due at multiples of this, so that those of all links wake the peer
/// together: one transaction brings announcements on a dozen links, each a few milliseconds after the other.
/// Guess, half the delay.
const ACK_LAZY_GRANULARITY: Duration = Duration::from_millis(250);
/// Number of pending acknowledgements that forces sending at once: half of what one frame's bitmap covers.
const ACK_AFTER_MARKS: usize = 32;
/// Once this many frames have carried the same acknowledgement, pings and pongs leave it out. Guess: one of
/// those frames has arrived.
const REPORTS_MIN: u8 = 3;

/// How soon a frame is acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AckTiming {
    /// Within `ACK_DELAY`.
    Soon,
    /// For announcements: together with the next one, or with any outgoing frame.
    Lazily,
}

/// The received frames to acknowledge, and which of them have not been reported yet.
#[derive(Debug, Default)]
pub(crate) struct Acks {
    /// The highest marked sequence number; 0 until the first frame is marked.
    highest: u64,
    /// Bit `n` is set if the sequence number `highest - 1 - n` is marked.
    bits: u64,
    /// Sequence numbers that are marked and not yet reported. They are reported at the latest when there are
    /// `ACK_AFTER_MARKS`.
    unreported: Vec<u64>,
    due: Option<Time>,
    /// How many frames have carried the acknowledgement since it last changed.
    reports: u8,
    /// The time of this link's entry in the `AckSchedule`.
    pub(in crate::links) scheduled: Option<Time>,
}

impl Acks {
    /// Marks a frame for acknowledgement, unless it is unnumbered (`sequence` 0). Returns the deadline for
    /// sending acknowledgements, if there is one.
    pub(crate) fn mark(&mut self, sequence: u64, now: Time, timing: AckTiming) -> Option<Time> {
        if sequence == 0 {
            return None;
        }
        self.insert(sequence);
        let by = match (self.unreported.len(), timing) {
            (ACK_AFTER_MARKS.., _) => Some(now),
            (_, AckTiming::Soon) => Some(now + ACK_DELAY),
            (ANNOUNCEMENTS_PER_ACK.., _) => Some((now + ACK_DELAY_LAZY).rounded_down(ACK_LAZY_GRANULARITY)),
            _ => None,
        };
        self.due = self.due.into_iter().chain(by).min();
        self.due
    }

    pub(crate) fn due(&self) -> Option<Time> {
        self.due
    }

    fn insert(&mut self, sequence: u64) {
        if sequence > self.highest {
            let shift = sequence - self.highest;
            let previous_highest_bit = u64::from(self.highest > 0);
            self.bits = match shift {
                1..64 => self.bits << shift | previous_highest_bit << (shift - 1),
                64 => previous_highest_bit << 63,
                _ => 0,
            };
            self.highest = sequence;
        } else if let behind @ 1..=64 = self.highest - sequence {
            self.bits |= 1 << (behind - 1);
        }
        self.unreported.push(sequence);
        self.reports = 0;
    }

    /// Returns the acknowledgement to piggyback on a frame with this message, as the highest sequence number
    /// and the bitmap, and counts it as reported. `(0, 0)` acknowledges nothing.
    pub(super) fn report(&mut self, message: &Message) -> (u64, u64) {
        if self.reports >= REPORTS_MIN && matches!(message, Message::Ping { .. } | Message::Pong { .. }) {
            return (0, 0);
        }
        self.reports = self.reports.saturating_add(1);
        let highest = self.highest;
        self.unreported.retain(|sequence| highest - sequence > 64);
        if self.unreported.is_empty() {
            self.due = None;
        }
        (self.highest, self.bits)
    }

    /// Takes a separate acknowledgement for marked frames that are too old for the bitmap. Call it until it
    /// returns `None`.
    pub(super) fn late_report(&mut self) -> Option<(u64, u64)> {
        let highest =
            self.unreported.iter().copied().filter(|sequence| self.highest - sequence > 64).max()?;
        let mut bits = 0;
        self.unreported.retain(|sequence| match highest.checked_sub(*sequence) {
            Some(0) => false,
            Some(behind @ 1..=64) => {
                bits |= 1 << (behind - 1);
                false
            }
            _ => true,
        });
        Some((highest, bits))
    }
}
