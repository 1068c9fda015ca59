//! Limits the ranges that reconciliation compares to this peer's floor.
//!
//! A peer neither stores nor accepts transactions below its floor, so the floor acts as a tombstone for
//! everything published before it: what retention has removed cannot come back from another peer. Two peers
//! compare only what lies above both floors. Retention decides when transactions are removed, not this
//! module.

use crate::message::{Fingerprint, SyncBound, SyncContent, SyncRange};
use crate::types::WallTime;

/// The lowest bound of the transactions published at or after `floor`.
pub(crate) fn bound(floor: WallTime) -> SyncBound {
    SyncBound::open(floor, [0; 32])
}

/// Clips the remote peer's ranges at `floor`. Ranges below it are dropped, and the rest of a range that
/// crosses it counts as different, because the remote peer's summary also covers the part below the floor.
/// Only rounds about all open registers are clipped here. In other rounds, the store query has a floor for
/// each register.
pub(crate) fn clip_ranges(ranges: Vec<SyncRange>, floor: WallTime) -> Vec<SyncRange> {
    let floor = bound(floor);
    let above = ranges.into_iter().filter(|range| range.upper > floor);
    above
        .map(|range| {
            if range.lower >= floor {
                return range;
            }
            SyncRange { lower: floor, content: SyncContent::Fingerprint(Fingerprint::UNEQUAL), ..range }
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> WallTime {
        WallTime::from_unix_ms(ms)
    }

    #[test]
    fn ranges_are_cut_at_the_floor_and_a_cut_range_counts_as_different() {
        let print = Fingerprint { count: 3, sum: [1; 32] };
        let range = |lower, upper| SyncRange {
            lower: bound(at(lower)),
            upper: bound(at(upper)),
            content: SyncContent::Fingerprint(print),
        };
        let lifted = clip_ranges(vec![range(0, 5), range(5, 10), range(10, 20), range(20, 30)], at(10));
        assert_eq!(lifted, [range(10, 20), range(20, 30)], "a bound is exclusive above");
        let lifted = clip_ranges(vec![range(0, 20)], at(10));
        assert_eq!((lifted[0].lower, lifted[0].upper), (bound(at(10)), bound(at(20))));
        assert_eq!(lifted[0].content, SyncContent::Fingerprint(Fingerprint::UNEQUAL));
    }
}
