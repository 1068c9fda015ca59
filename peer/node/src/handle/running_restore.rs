//! Tells the peer that a backup is being restored into it, so that it makes no removal of a writer final
//! before the writer's transactions have arrived.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use sorcha_peer_core::types::WallTime;

/// After this time, an unfinished or partial restore counts as abandoned (guess).
pub(crate) const RESTORE_TIME_MAX: Duration = Duration::from_secs(24 * 3600);

/// An unfinished restore, and the private registers that wait for it. Clones share one state.
#[derive(Debug, Clone, Default)]
pub struct RunningRestore(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    began: Option<WallTime>,
    last_request: Option<Instant>,
    delayed_registers: BTreeSet<String>,
}

impl RunningRestore {
    /// Notes that a restore brings declarations, which come before their transactions.
    pub fn begin(&self, now: WallTime) {
        self.0.lock().began = Some(now);
    }

    /// Notes that a restore has brought records, such as declarations or cursors.
    pub fn note_records(&self) {
        self.0.lock().last_request = Some(Instant::now());
    }

    /// Notes that transactions have arrived. They alone begin no restore, because `outbox import` sends them
    /// in the same way.
    pub fn note_transactions(&self) {
        if let Some(last_request) = &mut self.0.lock().last_request {
            *last_request = Instant::now();
        }
    }

    /// Notes that the restore has ended.
    pub fn finish(&self) {
        let mut state = self.0.lock();
        state.began = None;
        state.last_request = None;
    }

    /// For how long an unfinished restore has brought nothing. `None` if there is no such restore, or if it
    /// counts as abandoned.
    pub fn silence(&self) -> Option<Duration> {
        Some(self.0.lock().last_request?.elapsed()).filter(|silence| *silence < RESTORE_TIME_MAX)
    }

    /// When the restore began, unless it has ended or is abandoned.
    pub fn began_unix_ms(&self, now: WallTime) -> Option<u64> {
        let began = self.0.lock().began?.as_unix_ms();
        (Duration::from_millis(now.as_unix_ms().abs_diff(began)) < RESTORE_TIME_MAX).then_some(began)
    }

    /// Whether this peer, as an owner, delays a change to a register until a restore is complete.
    pub fn delays(&self, register: &str) -> bool {
        self.0.lock().delayed_registers.contains(register)
    }

    pub(crate) fn set_delayed_registers(&self, names: BTreeSet<String>) {
        self.0.lock().delayed_registers = names;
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
        restore.note_transactions();
        assert_eq!(restore.silence(), None);
        restore.note_records();
        assert!(restore.silence().is_some());
        restore.finish();
        assert_eq!(restore.began_unix_ms(at(2)), None);
        assert_eq!(restore.silence(), None);
    }
}
