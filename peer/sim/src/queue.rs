//! The event queue: ordered by virtual time, ties in insertion order.
//!
//! A calendar queue (Brown 1988): near events are kept unsorted in slots of a fixed width, a slot is sorted
//! when its time comes, and events beyond the last slot wait in a separate map. With a million pending events
//! a slot is a few kilobytes, whereas a single ordered structure would cause cache misses for every event.
//!
//! It knows neither peers nor networks; the same pushes give the same pops.

use std::collections::BTreeMap;

/// Virtual time: microseconds since the simulation began.
pub type Micros = u64;

/// A millisecond of virtual time.
pub const MS: Micros = 1_000;
/// A second of virtual time.
pub const SECOND: Micros = 1_000 * MS;

/// A slot is 2^9 = 512 µs wide: at 10,000 peers some hundred events.
const SLOT_BITS: u32 = 9;
/// Number of slots, a power of two. They cover 2.1 s, more than the delay of nearly all frames.
const SLOTS: u64 = 4096;

/// When an event is due, and how many were planned before it.
type Due = (Micros, u64);

/// Events in the order of their time.
#[derive(Debug)]
pub(crate) struct Queue<E> {
    /// Due up to the end of slot `at_slot`.
    soon: BTreeMap<Due, E>,
    /// Due in slot `number` after `at_slot`, at `number % SLOTS`.
    slots: Vec<Vec<(Due, E)>>,
    /// How many there are in `slots`.
    in_slots: usize,
    /// Due after all slots.
    far: BTreeMap<Due, E>,
    at_slot: u64,
    /// Events planned so far.
    planned: u64,
}

fn slot(at: Micros) -> u64 {
    at >> SLOT_BITS
}

impl<E> Queue<E> {
    /// An empty queue.
    pub(crate) fn new() -> Self {
        Self {
            soon: BTreeMap::new(),
            slots: (0..SLOTS).map(|_| Vec::new()).collect(),
            in_slots: 0,
            far: BTreeMap::new(),
            at_slot: 0,
            planned: 0,
        }
    }

    /// Schedules `event` at `at`, after all events already scheduled for the same time.
    pub(crate) fn push(&mut self, at: Micros, event: E) {
        self.put((at, self.planned), event);
        self.planned += 1;
    }

    fn put(&mut self, due: Due, event: E) {
        let slot = slot(due.0);
        if slot <= self.at_slot {
            self.soon.insert(due, event);
        } else if slot < self.at_slot + SLOTS {
            self.slots[(slot % SLOTS) as usize].push((due, event));
            self.in_slots += 1;
        } else {
            self.far.insert(due, event);
        }
    }

    /// Removes and returns the earliest event if it is due at or before `until`.
    pub(crate) fn pop_until(&mut self, until: Micros) -> Option<(Micros, E)> {
        while self.soon.is_empty() {
            if self.at_slot >= slot(until) || !self.turn() {
                return None;
            }
        }
        let first = self.soon.first_entry().filter(|first| first.key().0 <= until)?;
        let ((at, _), event) = first.remove_entry();
        Some((at, event))
    }

    /// Advances to the next slot that may hold events. Returns `false` if nothing is scheduled.
    fn turn(&mut self) -> bool {
        self.at_slot = match self.far.first_key_value() {
            _ if self.in_slots > 0 => self.at_slot + 1,
            Some(((at, _), _)) => slot(*at),
            None => return false,
        };
        let due = std::mem::take(&mut self.slots[(self.at_slot % SLOTS) as usize]);
        self.in_slots -= due.len();
        self.soon = due.into_iter().collect();
        let reach = self.at_slot + SLOTS;
        while let Some(first) = self.far.first_entry().filter(|first| slot(first.key().0) < reach) {
            let (due, event) = first.remove_entry();
            self.put(due, event);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn planned<E>(queue: &Queue<E>) -> usize {
        queue.soon.len() + queue.in_slots + queue.far.len()
    }

    proptest! {
        // A queue that passes through seconds of empty slots takes a while in an unoptimised build.
        #![proptest_config(ProptestConfig::with_cases(24))]
        #[test]
        fn a_calendar_keeps_the_order_of_one_map(
            steps in prop::collection::vec((0..4_u8, 0..6_000_000_u64, 1..6_usize), 1..60)
        ) {
            // Each step plans some events, near or far from now or for a time that has passed, and pops what
            // is due then.
            let mut queue = Queue::new();
            let mut map = BTreeMap::new();
            let mut now = 0_u64;
            let mut order = 0_u64;
            for (scale, after, count) in steps {
                let after = after >> (scale * 6);
                for number in 0..count as u64 {
                    let at = if scale == 3 { now.saturating_sub(after) } else { now + after * number };
                    queue.push(at, order);
                    map.insert((at, order), order);
                    order += 1;
                }
                let until = now + after;
                while map.first_key_value().is_some_and(|((at, _), _)| *at <= until) {
                    let expected = map.pop_first().map(|((at, _), event)| (at, event));
                    prop_assert_eq!(queue.pop_until(until), expected);
                }
                prop_assert_eq!(queue.pop_until(until), None);
                prop_assert_eq!(planned(&queue), map.len());
                now = until;
            }
            while let Some(((at, _), event)) = map.pop_first() {
                prop_assert_eq!(queue.pop_until(u64::MAX), Some((at, event)));
            }
            prop_assert_eq!(planned(&queue), 0);
        }
    }

    #[test]
    fn events_come_by_time_and_then_in_the_order_of_planning() {
        let mut queue = Queue::new();
        for (at, name) in [(5, "d"), (1, "a"), (3, "b"), (3, "c")] {
            queue.push(at, name);
        }
        let mut seen = Vec::new();
        while let Some((at, name)) = queue.pop_until(4) {
            seen.push((at, name));
        }
        assert_eq!(seen, [(1, "a"), (3, "b"), (3, "c")]);
        assert_eq!(planned(&queue), 1);
    }
}
