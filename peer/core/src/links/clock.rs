//! Compares this peer's wall clock with those of linked peers, which send theirs in every pong.
//!
//! The local clock counts as wrong if most linked peers differ from it in the same direction, so one wrong
//! clock raises no alarm on other peers. With a single linked peer it is impossible to tell which of the two
//! is wrong.

use std::time::Duration;

use crate::clock_trust::median_lead_ms;
use crate::context::Context;
use crate::context::timers::Timer;
use crate::event::Event;
use crate::types::bounds::CLOCK_OFFSET_MS_MAX;
use crate::types::{Time, WallTime};
use crate::view::ClockView;

/// Slower pongs are ignored: the measurement error is up to half a round trip, here 5 s.
const ROUND_TRIP_MAX: Duration = Duration::from_secs(10);
/// Hysteresis: a clock reported as wrong counts as right again below this offset, so that the report does not
/// flap.
const RECOVERED_OFFSET_MS_MAX: u64 = CLOCK_OFFSET_MS_MAX / 2;

/// How far the local clock (`own`) is ahead of the remote peer's clock (`theirs`, from its pong), in ms.
/// `None` if the pong took too long.
pub(crate) fn measure_offset_ms(own: WallTime, theirs: WallTime, round_trip: Duration) -> Option<i64> {
    let signed = |ms: u64| i64::try_from(ms).unwrap_or(i64::MAX);
    let theirs_now = theirs.as_unix_ms().saturating_add(round_trip.as_millis() as u64 / 2);
    (round_trip <= ROUND_TRIP_MAX).then(|| signed(own.as_unix_ms()) - signed(theirs_now))
}

/// A warning if a linked peer's clock differs by more than the limit. `offset_ms` is how far the local clock
/// is ahead.
pub(crate) fn peer_fault(offset_ms: i64) -> Option<String> {
    let side = if offset_ms < 0 { "ahead of" } else { "behind" };
    let is_apart = offset_ms.unsigned_abs() > CLOCK_OFFSET_MS_MAX;
    is_apart.then(|| format!("its clock is {} {side} this peer's", format_offset(offset_ms.unsigned_abs())))
}

struct Comparison {
    /// The median of how far the local clock is ahead; `None` if no linked peer has sent its time.
    offset_ms: Option<i64>,
    /// Linked peers that have sent their time.
    peers: usize,
    /// Peers whose clock differs by more than the limit, in the direction of the median; 0 if the median is
    /// within the limit.
    apart: usize,
}

impl Comparison {
    fn new(mut offsets_ms: Vec<i64>, limit_ms: u64) -> Self {
        let peers = offsets_ms.len();
        let is_apart = |offset: i64| offset.unsigned_abs() > limit_ms;
        let offset_ms = median_lead_ms(&mut offsets_ms);
        let apart = offset_ms.filter(|median| is_apart(*median)).map_or(0, |median| {
            offsets_ms
                .iter()
                .filter(|offset| is_apart(**offset) && offset.signum() == median.signum())
                .count()
        });
        Self { offset_ms, peers, apart }
    }

    /// The warning that the local clock is wrong, with advice.
    fn warning(&self) -> Option<String> {
        let offset_ms = self.offset_ms.filter(|_| self.apart > 0)?;
        let side = if offset_ms < 0 { "behind" } else { "ahead of" };
        let (whose, advice) = match (self.apart, self.peers) {
            (1, 1) => ("1 peer".to_owned(), "one of the two is wrong, set it by NTP"),
            (apart, peers) if apart == peers => (format!("{peers} peers"), "set it by NTP"),
            (apart, peers) => (format!("{apart} of {peers} peers"), "set it by NTP"),
        };
        Some(format!(
            "this clock is {} {side} that of {whose}: {advice}",
            format_offset(offset_ms.unsigned_abs())
        ))
    }
}

/// Formats a duration in the largest unit of which there are two or more.
fn format_offset(ms: u64) -> String {
    let seconds = ms.saturating_add(500) / 1000;
    let units = [("days", 86_400), ("hours", 3_600), ("minutes", 60)];
    let (unit, length) =
        units.into_iter().find(|(_, length)| seconds >= 2 * length).unwrap_or(("seconds", 1));
    format!("{} {unit}", (seconds + length / 2) / length)
}

/// Decides when the clock of this peer is reported as wrong, and when as right again.
#[derive(Debug, Default)]
pub(crate) struct ClockWatch {
    is_wrong: bool,
    /// Since when the measurements have contradicted `is_wrong`.
    contradicted_since: Option<Time>,
}

impl ClockWatch {
    /// Reports when the local wall clock becomes wrong or right again. Returns whether it has just become
    /// right; the caller then checks the transactions again that were held back as dated in the future.
    /// `offsets_ms`: how far it is ahead of each linked peer.
    pub(crate) fn check(&mut self, offsets_ms: Vec<i64>, ctx: &mut Context) -> bool {
        // `ctx.clock` decides how far the local clock is trusted, and needs the comparison for that.
        if let Comparison { offset_ms: Some(lead_ms), apart, .. } = self.compare(offsets_ms.clone()) {
            ctx.clock.record_comparison(lead_ms, apart);
        }
        // Every new link is pinged at once, so all linked peers have sent their time within one interval.
        let interval = ctx.config.discovery.heartbeat_interval;
        let is_wrong = self.update(offsets_ms.clone(), ctx.now.time, interval);
        if is_wrong.is_some() {
            ctx.event(Event::ClockFault { fault: self.view(offsets_ms).fault });
        }
        ctx.wake_at(Timer::Liveness, self.contradicted_since.map(|since| since + interval));
        is_wrong == Some(false)
    }

    /// Evaluates the offsets of all links. Returns the new value of `is_wrong` if it has changed, and
    /// otherwise `None`. A change must last for `stable_for`, because links come up one by one, and the first
    /// may lead to the peer whose clock is wrong.
    fn update(&mut self, offsets_ms: Vec<i64>, now: Time, stable_for: Duration) -> Option<bool> {
        let comparison = self.compare(offsets_ms);
        let is_wrong = comparison.apart > 0;
        if is_wrong == self.is_wrong || comparison.peers == 0 {
            self.contradicted_since = None;
            return None;
        }
        if now.since(*self.contradicted_since.get_or_insert(now)) < stable_for {
            return None;
        }
        self.is_wrong = is_wrong;
        self.contradicted_since = None;
        Some(is_wrong)
    }

    /// The clock status shown to users.
    pub(crate) fn view(&self, offsets_ms: Vec<i64>) -> ClockView {
        let comparison = self.compare(offsets_ms);
        let fault = comparison.warning().filter(|_| self.is_wrong);
        ClockView { offset_ms: comparison.offset_ms, peers: comparison.peers, fault }
    }

    fn compare(&self, offsets_ms: Vec<i64>) -> Comparison {
        Comparison::new(offsets_ms, if self.is_wrong { RECOVERED_OFFSET_MS_MAX } else { CLOCK_OFFSET_MS_MAX })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: i64 = 60_000;

    fn at(seconds: u64) -> Time {
        Time::from_micros(seconds * 1_000_000)
    }

    /// The fault that is reported once these offsets have lasted for a while.
    fn reported(offsets_ms: &[i64]) -> Option<String> {
        let mut watch = ClockWatch::default();
        for second in [0, 5] {
            watch.update(offsets_ms.to_vec(), at(second), Duration::from_secs(5));
        }
        watch.view(offsets_ms.to_vec()).fault
    }

    #[test]
    fn most_linked_peers_have_to_disagree_in_the_same_direction() {
        for (offsets_ms, expected) in [
            (vec![], None),
            (vec![-30_000], None),
            (
                vec![-10 * MINUTE],
                Some("10 minutes behind that of 1 peer: one of the two is wrong, set it by NTP"),
            ),
            (vec![-10 * MINUTE, 0], None),
            (vec![-10 * MINUTE, 10 * MINUTE], None),
            (
                vec![-10 * MINUTE, -10 * MINUTE - 400],
                Some("10 minutes behind that of 2 peers: set it by NTP"),
            ),
            (vec![0, 7 * MINUTE, 0], None),
            (vec![45_000, 0, 45_000], Some("45 seconds ahead of that of 2 of 3 peers: set it by NTP")),
            (vec![0, MINUTE, 0, MINUTE], None),
            (vec![i64::MIN, i64::MAX, i64::MAX, 1, 0], None),
            (
                vec![i64::MIN, 180 * MINUTE, 181 * MINUTE, i64::MAX, 0],
                Some("3 hours ahead of that of 3 of 5 peers: set it by NTP"),
            ),
        ] {
            let expected = expected.map(|rest| format!("this clock is {rest}"));
            assert_eq!(reported(&offsets_ms), expected, "{offsets_ms:?}");
        }
    }

    #[test]
    fn a_change_is_reported_once_it_has_lasted_and_ends_well_below_the_limit() {
        let mut watch = ClockWatch::default();
        let mut update =
            |offset_ms, second| watch.update(vec![offset_ms], at(second), Duration::from_secs(5));
        assert_eq!(update(MINUTE, 0), None);
        assert_eq!(update(MINUTE, 4), None);
        assert_eq!(update(0, 5), None, "the next link says otherwise");
        assert_eq!(update(MINUTE, 6), None);
        assert_eq!(update(MINUTE, 11), Some(true));
        assert_eq!(update(20_000, 12), None);
        assert_eq!(update(20_000, 20), None, "still more than half of the limit");
        assert_eq!(update(0, 21), None);
        assert_eq!(update(0, 26), Some(false));
    }

    #[test]
    fn half_of_the_round_trip_is_taken_off_and_slow_pongs_are_not_used() {
        let own = WallTime::from_unix_ms(100_000);
        let theirs = WallTime::from_unix_ms(40_000);
        assert_eq!(measure_offset_ms(own, theirs, Duration::from_secs(2)), Some(59_000));
        assert_eq!(measure_offset_ms(theirs, own, Duration::from_secs(2)), Some(-61_000));
        assert_eq!(measure_offset_ms(own, theirs, Duration::from_secs(11)), None);
        let end = WallTime::from_unix_ms(u64::MAX);
        assert_eq!(measure_offset_ms(own, end, Duration::from_secs(1)), Some(100_000 - i64::MAX));
    }
}
