//! TCP's slow start on one direction of a connection: when the congestion window lets a frame leave.

use std::collections::VecDeque;

use super::loss::{RTO_MIN, SEGMENT_BYTES};
use crate::queue::Micros;

/// Ten segments (RFC 6928).
const INITIAL_BYTES: u32 = 10 * SEGMENT_BYTES;
/// The flow-control window of the peer's HTTP/2 connections, which bounds the bytes in flight whatever TCP
/// allows.
const WINDOW_BYTES_MAX: u32 = 2 * 1024 * 1024;

/// The window grows by what is acknowledged while at least half of it is used (RFC 5681 § 3.1), and is halved
/// for every retransmission timeout in which it is not (RFC 2861), as on Linux. Losses do not shrink it.
#[derive(Debug, Default)]
pub(super) struct CongestionWindow {
    /// The window is `INITIAL_BYTES` plus this.
    grown: u32,
    /// Bytes in flight, with the time of their acknowledgement.
    flight: VecDeque<(Micros, u32)>,
    flying: u32,
    /// Most bytes in flight since the window last shrank.
    peak: u32,
    /// When at least half of the window was last in use.
    used_at: Micros,
    /// When the last byte so far may leave.
    pub(super) released: Micros,
}

impl CongestionWindow {
    fn bytes(&self) -> u32 {
        INITIAL_BYTES + self.grown
    }

    /// Queues bytes behind all earlier ones. Returns when the last of them may leave.
    pub(super) fn admit(&mut self, now: Micros, mut bytes: u32, round_trip: Micros) -> Micros {
        let mut at = now.max(self.released);
        self.acknowledge(at);
        let timeouts = (at - self.used_at) / (round_trip + RTO_MIN);
        if timeouts > 0 {
            self.grown = (self.bytes() >> timeouts.min(31)).saturating_sub(INITIAL_BYTES);
            self.peak = 0;
            self.used_at = at;
        }
        loop {
            let sent = bytes.min(self.bytes().saturating_sub(self.flying));
            self.flight.extend((sent > 0).then_some((at + round_trip, sent)));
            self.flying += sent;
            self.peak = self.peak.max(self.flying);
            if 2 * self.flying >= self.bytes() {
                self.used_at = at;
            }
            bytes -= sent;
            let Some((acknowledged, _)) = self.flight.front().filter(|_| bytes > 0) else { break };
            at = *acknowledged;
            self.acknowledge(at);
        }
        self.released = at;
        at
    }

    fn acknowledge(&mut self, until: Micros) {
        while let Some((_, bytes)) = self.flight.pop_front_if(|(at, _)| *at <= until) {
            self.flying -= bytes;
            if self.bytes() < 2 * self.peak {
                self.grown = (self.grown + bytes).min(WINDOW_BYTES_MAX - INITIAL_BYTES);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROUND_TRIP: Micros = 100_000;

    #[test]
    fn the_window_doubles_every_round_trip_and_starts_again_after_a_pause() {
        let mut window = CongestionWindow::default();
        let mut rounds = |now: Micros, windows: u32| {
            (window.admit(now, windows * INITIAL_BYTES, ROUND_TRIP) - now) / ROUND_TRIP
        };
        assert_eq!([rounds(0, 1), rounds(0, 2), rounds(0, 4), rounds(0, 8)], [0, 1, 2, 3]);
        assert_eq!(rounds(4 * ROUND_TRIP, 16), 0, "the connection is warm");
        assert_eq!(rounds(100 * ROUND_TRIP, 15), 3);
    }

    #[test]
    fn small_frames_do_not_open_the_window() {
        let mut window = CongestionWindow::default();
        assert!((0..1000).all(|at| window.admit(at * 10_000, 100, ROUND_TRIP) == at * 10_000));
        assert_eq!(window.bytes(), INITIAL_BYTES);
    }
}
