//! Chooses where a store's positions continue when the store is opened.
//!
//! Subscribers keep positions as plain numbers. When one resumes, the peer may have the same store, a new one
//! after a disk was replaced, or a restored older copy. So no position is ever assigned twice: each time a
//! store is opened (a start), its positions continue from the clock, above all earlier ones. A subscriber's
//! position between two starts belonged to a store that is gone, and is reported as a gap.
//!
//! Once a wrong clock has put the positions ahead of the time, the clock no longer tells a copy from its
//! original. Each start then skips a random distance, so that the two continue far apart, in either order.

use sorcha_peer_core::types::WallTime;

/// When a store is opened, its positions continue at the Unix time in microseconds. They do not overtake the
/// clock, because no disk takes a million transactions a second. They stay below 2^53, which every JSON
/// reader takes exactly, until the year 2255.
const POSITIONS_PER_MS: u64 = 1_000;
/// The minimum number of positions to skip if the clock is not ahead of the last position. It is more than a
/// store assigns between two starts. Guess: a day at 10,000 transactions a second.
const START_DISTANCE: u64 = 1 << 30;
/// Positions stay below this, so that JSON readers take them exactly.
const POSITIONS_END: u64 = 1 << 53;
/// The random distance is at most the remaining positions divided by this. That is about 2^38, and leaves
/// room for 100,000 such starts.
const RANDOM_DISTANCE_DIVISOR: u64 = 1 << 14;
/// A store that is created while the clock is unset begins at a random position between 2^51 and 2^52.
const RANDOM_START_MIN: u64 = 1 << 51;

/// The position after which a store continues when it is opened. `last` is the last position that it holds,
/// or 0 if it is new. `random` is used only if the clock is unset or behind the positions.
pub fn position_before_start(last: u64, wall: WallTime, random: u64) -> u64 {
    let by_clock = wall.as_unix_ms().saturating_mul(POSITIONS_PER_MS);
    match last {
        0 if wall < WallTime::CLOCK_SET_MIN => RANDOM_START_MIN + random % RANDOM_START_MIN,
        _ if by_clock > last => by_clock,
        // The clock is behind the positions: skip `START_DISTANCE`, plus a random distance.
        _ => {
            let spread = (POSITIONS_END.saturating_sub(last) / RANDOM_DISTANCE_DIVISOR).max(START_DISTANCE);
            last.saturating_add(START_DISTANCE + random % spread)
        }
    }
}

/// Whether a store's last position, `head`, is far ahead of the clock. If such a store is a restored copy, it
/// may have continued below the positions of its original, although it was opened later.
pub fn is_ahead_of_clock(head: u64, wall: WallTime) -> bool {
    head.saturating_sub(START_DISTANCE / 2) > wall.as_unix_ms().saturating_mul(POSITIONS_PER_MS)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> WallTime {
        WallTime::from_unix_ms(WallTime::CLOCK_SET_MIN.as_unix_ms() + ms)
    }

    #[test]
    fn each_start_begins_above_all_positions_that_were_ever_given() {
        let first = position_before_start(0, at(0), 7);
        // One run of a minute with 100,000 transactions, then a new disk, a copy from before them, or the
        // same disk.
        let last = first + 100_000;
        for known in [0, first + 10, last] {
            assert!(position_before_start(known, at(60_000), 7) > last, "{known}");
        }
        assert!(position_before_start(780, at(0), 7) > 780, "a store whose positions began at 1");
        assert!(position_before_start(last, at(50), 7) >= last + START_DISTANCE, "the clock was set back");
        assert!(
            position_before_start(0, at(200 * 365 * 86_400_000), 7) < 1 << 53,
            "exact in every reader of JSON"
        );
    }

    #[test]
    fn a_machine_without_a_clock_can_start_100_000_times() {
        use rand::{RngExt as _, SeedableRng as _};
        let unset = WallTime::from_unix_ms(60_000);
        let mut rng = rand_chacha::ChaCha8Rng::seed_from_u64(1);
        let last = (0..100_000)
            .fold(2 * RANDOM_START_MIN, |last, _| position_before_start(last, unset, rng.random()));
        assert!(last < POSITIONS_END, "{last}");
    }

    #[test]
    fn without_a_clock_two_new_stores_begin_far_apart() {
        let unset = WallTime::from_unix_ms(60_000);
        let begins = [3, u64::MAX / 3, u64::MAX].map(|lot| position_before_start(0, unset, lot));
        assert!(
            begins.iter().all(|begin| (RANDOM_START_MIN..2 * RANDOM_START_MIN).contains(begin)),
            "{begins:?}"
        );
        assert!(
            begins[0].abs_diff(begins[1]) > START_DISTANCE && begins[1].abs_diff(begins[2]) > START_DISTANCE
        );
        assert_eq!(
            position_before_start(begins[0], at(0), 7),
            begins[0] + START_DISTANCE + 7,
            "once the clock is set"
        );
    }
}
