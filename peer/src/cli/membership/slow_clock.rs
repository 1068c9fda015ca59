//! Corrects the date of a removal if this machine's clock is behind. A date that is too early invalidates
//! transactions that the removed peer has already acknowledged. See docs/internals/clocks.md.

use jiff::SignedDuration;
use sorcha_peer_core::clock_trust::OUTVOTING_PEERS_MIN;
use sorcha_peer_core::types::bounds::CLOCK_OFFSET_MS_MAX;
use sorcha_proto::v1::Status;

/// Limits how far stolen machines can postpone their removal. Certificates are backdated by as much, so new
/// ones are valid at once.
const CORRECTION_MAX: SignedDuration = SignedDuration::from_hours(24);

/// A clock that is behind the clocks of most linked peers.
#[derive(Debug, Clone, Copy)]
pub(super) struct SlowClock {
    lag: SignedDuration,
    /// What to add to the clock.
    pub(super) correction: SignedDuration,
}

impl SlowClock {
    /// `None` unless the running peer finds its clock behind.
    pub(super) fn detect(status: &Status) -> Option<Self> {
        let lag = SignedDuration::from_millis(status.clock_offset_ms.saturating_neg());
        let is_outvoted = status.clock_peers as usize >= OUTVOTING_PEERS_MIN;
        let correction = if is_outvoted { lag.min(CORRECTION_MAX) } else { SignedDuration::ZERO };
        (lag.as_millis() > i128::from(CLOCK_OFFSET_MS_MAX)).then_some(Self { lag, correction })
    }

    /// A line for the report of the removal.
    pub(super) fn warning(self) -> String {
        let effect = match (self.lag - self.correction).as_secs() {
            0 => "The removal is dated by their time".to_owned(),
            seconds => format!("The removal may also invalidate open transactions of the last {seconds} s"),
        };
        let seconds = self.lag.as_secs();
        format!("Warning: this clock is {seconds} s behind the linked peers: set it by NTP. {effect}.")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_peers_postpone_a_removal_by_up_to_a_day_and_never_bring_it_forward() {
        for (clock_offset_ms, clock_peers, expected) in [
            (-500, 2, None),
            (600_000, 2, None),
            (-600_000, 1, Some((0, true))),
            (-600_000, 2, Some((600, false))),
            (i64::MIN, 2, Some((86_400, true))),
        ] {
            let clock = SlowClock::detect(&Status { clock_offset_ms, clock_peers, ..Status::default() });
            let found = clock.map(|it| (it.correction.as_secs(), it.warning().contains("invalidate")));
            assert_eq!(found, expected, "{clock_offset_ms} ms by {clock_peers} peers");
        }
    }
}
