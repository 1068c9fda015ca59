//! Times the *beacons*, the broadcasts by which a peer tells its LAN where it listens. They are frequent
//! after a change and rare otherwise.

use std::time::Duration;

use crate::types::Time;

/// The first pause, which then doubles. Guess: a switch may drop the first packets after a machine has
/// booted.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// The longest pause. A beacon then costs a third of a byte per second.
const PAUSE_MAX: Duration = Duration::from_secs(300);
/// The longest pause while this peer is cut off from the wider network or a neighbour does not answer, so
/// that peers on a LAN link within 30 s after the LAN is repaired.
const PAUSE_MAX_URGENT: Duration = Duration::from_secs(16);

/// The pause after `count` beacons. Also the backoff after `count` failed dials to a peer on the LAN.
pub(super) fn pause_after(count: u32, is_urgent: bool) -> Duration {
    let doubled = PAUSE_MIN.saturating_mul(2_u32.saturating_pow(count.saturating_sub(1)));
    doubled.min(if is_urgent { PAUSE_MAX_URGENT } else { PAUSE_MAX })
}

#[derive(Debug, Default)]
pub(super) struct BeaconSchedule {
    /// Beacons since the last change.
    sent: u32,
    last_sent: Option<Time>,
}

impl BeaconSchedule {
    /// Returns to the shortest pause.
    pub(super) fn restart(&mut self) {
        self.sent = 0;
    }

    /// Returns whether to send a beacon now, and if so counts it as sent.
    pub(super) fn take_due(&mut self, is_urgent: bool, now: Time) -> bool {
        let is_due = self.last_sent.is_none_or(|at| now.since(at) >= pause_after(self.sent, is_urgent));
        if is_due {
            self.sent = self.sent.saturating_add(1);
            self.last_sent = Some(now);
        }
        is_due
    }
}
