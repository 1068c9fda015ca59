//! Tells the peer that a backup is being restored into it, so that it makes no removal of a writer final
//! before the writer's transactions have arrived.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use sorcha_peer_core::types::WallTime;

/// After this time, an unfinished or partial restore counts as abandoned (guess).
pub(crate) const RESTORE_TIME_MAX: Duration = Duration::from_secs(24 * 3600);

/// When the unfinished restore began. Clones share one state.
#[derive(Debug, Clone, Default)]
pub struct RunningRestore(Arc<Mutex<Option<WallTime>>>);

impl RunningRestore {
    /// Notes that a restore brings declarations, which come before their transactions.
    pub fn begin(&self, now: WallTime) {
        *self.0.lock() = Some(now);
    }

    /// Notes that the restore has ended.
    pub fn finish(&self) {
        *self.0.lock() = None;
    }

    /// When the restore began, unless it has ended or is abandoned.
    pub fn began_unix_ms(&self, now: WallTime) -> Option<u64> {
        let began = (*self.0.lock())?.as_unix_ms();
        (Duration::from_millis(now.as_unix_ms().abs_diff(began)) < RESTORE_TIME_MAX).then_some(began)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restore_runs_until_it_ends_or_is_abandoned() {
        let restore = RunningRestore::default();
        let at = WallTime::from_unix_ms;
        restore.begin(at(1));
        assert_eq!([2, 25 * 3_600_000].map(|now| restore.began_unix_ms(at(now))), [Some(1), None]);
        restore.finish();
        assert_eq!(restore.began_unix_ms(at(2)), None);
    }
}
