//! The controller's work queue, which decides which network is reconciled next. Watches `add` a network when
//! it changes; the leader takes it with `next` and returns it with `done`. A network is never reconciled
//! twice at once, and only at a limited rate.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use sorcha_rate_limit::RateLimit;
use tokio::sync::Notify;
use tokio::time::Instant;

/// Maximum number of back-to-back reconciles of a network (a guess: the pods of a starting network change in
/// bursts).
const BURST: u32 = 20;
/// Minimum interval between reconciles after a burst. It bounds the load if another program fights over a
/// field (a guess).
const INTERVAL: Duration = Duration::from_millis(500);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Next {
    /// After this time, or as soon as something changes.
    After(Duration),
    /// After this time, even if something changes.
    NotBefore(Duration),
}

/// A queue of keys. Bounded by the number of networks.
#[derive(Debug)]
pub(crate) struct Queue<K> {
    state: Mutex<State<K>>,
    changed: Notify,
}

#[derive(Debug)]
struct State<K> {
    entries: BTreeMap<K, Entry>,
}

#[derive(Debug)]
struct Entry {
    running: bool,
    /// Something changed while it was reconciled.
    again: bool,
    due: Option<Instant>,
    not_before: Instant,
    rate: RateLimit,
}

impl Entry {
    fn new(now: Instant) -> Self {
        Self {
            running: false,
            again: false,
            due: None,
            not_before: now,
            rate: RateLimit::new(Duration::ZERO, now.into_std()),
        }
    }

    /// The earliest time of a reconcile after a change.
    fn soonest(&self, now: Instant) -> Instant {
        let allowed = now + self.rate.wait_for(INTERVAL, INTERVAL * BURST, now.into_std());
        allowed.max(self.not_before)
    }
}

impl<K: Ord + Clone> Default for Queue<K> {
    fn default() -> Self {
        Self { state: Mutex::new(State { entries: BTreeMap::new() }), changed: Notify::new() }
    }
}

impl<K: Ord + Clone> Queue<K> {
    /// Adds a key that has changed.
    pub(crate) fn add(&self, key: K) {
        self.state.lock().add(key, Instant::now());
        self.changed.notify_one();
    }

    /// Waits for the next due key. It is not returned again before [`Self::done`].
    pub(crate) async fn next(&self) -> K {
        loop {
            let taken = self.state.lock().take(Instant::now());
            match taken {
                Ok(key) => return key,
                // A timeout only means that the next key is due.
                Err(Some(until)) => drop(tokio::time::timeout_at(until, self.changed.notified()).await),
                Err(None) => self.changed.notified().await,
            }
        }
    }

    /// Ends the reconcile of a key. `None` removes it until it changes.
    pub(crate) fn done(&self, key: &K, next: Option<Next>) {
        self.state.lock().done(key, next, Instant::now());
        self.changed.notify_one();
    }

    /// Number of due keys.
    pub(crate) fn waiting(&self) -> usize {
        let now = Instant::now();
        self.state.lock().entries.values().filter(|entry| entry.due.is_some_and(|due| due <= now)).count()
    }
}

impl<K: Ord + Clone> State<K> {
    fn add(&mut self, key: K, now: Instant) {
        let entry = self.entries.entry(key).or_insert_with(|| Entry::new(now));
        if entry.running {
            entry.again = true;
        } else {
            let soonest = entry.soonest(now);
            entry.due = Some(entry.due.map_or(soonest, |due| due.min(soonest)));
        }
    }

    /// Takes the key that has been due longest. If none is due, the error is the time at which the next one
    /// is, if any.
    fn take(&mut self, now: Instant) -> Result<K, Option<Instant>> {
        let due = self.entries.iter_mut().filter_map(|(key, entry)| Some((entry.due?, key, entry)));
        let Some((due, key, entry)) = due.min_by_key(|(due, ..)| *due) else { return Err(None) };
        if due > now {
            return Err(Some(due));
        }
        entry.due = None;
        entry.running = true;
        // A reconcile that was scheduled does not wait for the rate limit, and must not delay later ones
        // beyond one interval.
        let excess = entry.rate.take(INTERVAL, INTERVAL * BURST, now.into_std());
        entry.rate.refund(excess);
        Ok(key.clone())
    }

    fn done(&mut self, key: &K, next: Option<Next>, now: Instant) {
        let Some(entry) = self.entries.get_mut(key) else { return };
        entry.running = false;
        let again = std::mem::take(&mut entry.again);
        let due = match next {
            Some(Next::NotBefore(wait)) => {
                entry.not_before = now + wait;
                now + wait
            }
            _ if again => entry.soonest(now),
            Some(Next::After(wait)) => now + wait,
            None => {
                self.entries.remove(key);
                return;
            }
        };
        entry.due = Some(due);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn state() -> (State<&'static str>, Instant) {
        (State { entries: BTreeMap::new() }, Instant::now())
    }

    #[test]
    fn a_change_during_a_reconcile_causes_another() {
        let (mut state, now) = state();
        state.add("a", now);
        assert_eq!(state.take(now), Ok("a"));
        state.add("a", now);
        assert_eq!(state.take(now), Err(None), "one reconcile at a time");
        state.done(&"a", Some(Next::After(60 * SECOND)), now);
        assert_eq!(state.take(now), Ok("a"));
        state.done(&"a", Some(Next::After(60 * SECOND)), now);
        assert_eq!(state.take(now), Err(Some(now + 60 * SECOND)));
        assert_eq!(state.take(now + 60 * SECOND), Ok("a"));
        state.done(&"a", None, now);
        assert!(state.entries.is_empty());
    }

    #[test]
    fn after_a_failure_nothing_shortens_the_wait() {
        let (mut state, now) = state();
        state.add("a", now);
        assert_eq!(state.take(now), Ok("a"));
        state.add("a", now);
        state.done(&"a", Some(Next::NotBefore(10 * SECOND)), now);
        state.add("a", now + SECOND);
        assert_eq!(state.take(now + SECOND), Err(Some(now + 10 * SECOND)));
        assert_eq!(state.take(now + 10 * SECOND), Ok("a"));
        state.done(&"a", Some(Next::After(60 * SECOND)), now + 10 * SECOND);
        state.add("a", now + 11 * SECOND);
        assert_eq!(state.take(now + 11 * SECOND), Ok("a"), "the wait is over");
    }

    #[test]
    fn a_fight_over_a_field_is_no_hot_loop() {
        let (mut state, start) = state();
        let mut now = start;
        let mut reconciles = 0;
        while now < start + 60 * SECOND {
            state.add("a", now);
            if state.take(now).is_ok() {
                reconciles += 1;
                state.done(&"a", Some(Next::After(60 * SECOND)), now);
            }
            now += Duration::from_millis(10);
        }
        assert!(
            (130..=141).contains(&reconciles),
            "{reconciles} reconciles in a minute: a burst of 20, then 2 a second"
        );
    }
}
