//! Looks for missed transactions after each absence: when the peer has started, and when it had no link or no working disk for longer than
//! the retention.

use std::time::Duration;

use sorcha_peer_core::types::WallTime;
use sorcha_peer_system::clock::wall_now;

use crate::handle::{LastKnown, NodeHandle};

const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// `caught_up` stays true without links, so it counts only after so many samples in a row. Guess: enough for the first reconciliation,
/// and less than a subscription waits for a missing number.
const CAUGHT_UP_SAMPLES_MIN: u32 = 4;

/// A time in which the running peer could not receive transactions.
#[derive(Default)]
struct Absence {
    began: WallTime,
    before: LastKnown,
    caught_up_samples: u32,
}

impl Absence {
    /// Takes a sample. Returns the length of the absence if it has ended.
    fn sample(&mut self, is_caught_up: bool, now: WallTime) -> Option<Duration> {
        self.caught_up_samples = if is_caught_up { self.caught_up_samples + 1 } else { 0 };
        let length = Duration::from_millis(now.as_unix_ms().saturating_sub(self.began.as_unix_ms()));
        (self.caught_up_samples >= CAUGHT_UP_SAMPLES_MIN).then_some(length)
    }
}

/// Runs until the peer stops. `start` is the store's last position before this run.
pub async fn track_absences(node: NodeHandle, start: u64, retention_age: Option<Duration>) {
    let before = read_last_known(&node, start).await;
    node.wait_until_caught_up().await;
    find_missed(&node, before).await;

    let Some(retention_age) = retention_age else { return };
    let (mut absence, mut sampled) = (None::<Absence>, wall_now());
    while let Ok(status) = node.status().await {
        let previous = std::mem::replace(&mut sampled, wall_now());
        let can_receive = status.peers_linked > 0 && status.store_fault.is_none();
        if !can_receive && absence.is_none() {
            let position = *node.store().head().borrow();
            let before = read_last_known(&node, position).await;
            absence = Some(Absence { began: previous, before, caught_up_samples: 0 });
        }
        if let Some(length) =
            absence.as_mut().and_then(|it| it.sample(can_receive && status.caught_up, sampled))
            && let Some(ended) = absence.take()
            && length >= retention_age
        {
            find_missed(&node, ended.before).await;
        }
        tokio::time::sleep(SAMPLE_INTERVAL).await;
    }
}

/// An unreadable store counts as empty, so that nothing is reported as missed.
async fn read_last_known(node: &NodeHandle, position: u64) -> LastKnown {
    let store = node.store().clone();
    let read = tokio::task::spawn_blocking(move || LastKnown::read(&store, position)).await;
    read.ok().and_then(Result::ok).unwrap_or_default()
}

async fn find_missed(node: &NodeHandle, before: LastKnown) {
    node.removed_while_away().compute(node.store().clone(), before, node.identity().id).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_absence_lasts_until_the_peer_stays_caught_up() {
        let (mut absence, now) = (Absence::default(), WallTime::from_unix_ms(90_000));
        for is_caught_up in [false, true, true, false, true, true, true] {
            assert_eq!(absence.sample(is_caught_up, now), None);
        }
        assert_eq!(absence.sample(true, now), Some(Duration::from_secs(90)));
    }
}
