//! Where reads stop: at a transaction that is fetched again, and at the end of a run.

use super::*;
use crate::CursorFilter;
use crate::damage::DamageTracker;
use crate::read::by_position::{read_after, read_filtered};
use crate::read::numbers::read_numbers;

#[test]
fn a_read_waits_for_a_lost_transaction_only_if_its_limit_reaches_it() {
    let (_directory, mut shared) = store_without_threads(2);
    shared.damage = DamageTracker::new(Duration::from_secs(3600));
    shared.damage.reserve(&set_of([3]));
    for (limit, waits) in [(2, false), (3, true)] {
        assert_eq!(read_after(&shared, 0, limit).is_err(), waits);
        assert_eq!(read_numbers(&shared, &[(1, 9)], limit, false).is_err(), waits);
    }
}

#[test]
fn a_filtered_read_ends_with_its_run_and_covers_at_least_its_limit() {
    let (_directory, shared) = store_without_threads(5);
    shared.contents.lock().state.positions.begin_run(5, 10);
    let filter = CursorFilter { registers: vec!["invoices".to_owned()], ..CursorFilter::default() };
    for (position, limit, end) in [(0, 1, Some(5)), (2, 3, Some(5)), (2, 4, None), (5, 1, None)] {
        let log = read_filtered(&shared, position, 10, limit, &filter, false).expect("readable");
        assert_eq!(log.map(|log| log.to), end, "{limit} after {position}");
    }
}
