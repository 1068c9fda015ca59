//! What readers wait for, and what they get from memory.

use super::*;
use crate::StoredTransaction;
use crate::damage::DamageTracker;
use crate::error::{StoreError, Suspect};
use crate::log::name::FileName;
use crate::recent_log::RecentLog;
use crate::state::State;
use crate::state::snapshot::Snapshot;

#[test]
fn readers_wait_only_at_reserved_positions_until_their_transactions_return() {
    let damage = DamageTracker::new(Duration::from_secs(3600));
    damage.reserve(&set_of([5]));
    damage.reserve(&set_of([5, 8]));
    let must_wait = |run: (u64, u64)| damage.check_gap(run).is_err();
    assert_eq!([(1, 4), (5, 5), (6, 7), (6, 9), (9, 1)].map(must_wait), [false, true, false, true, false]);
    assert!(matches!(damage.describe_missing(&id(1), 5), StoreError::Refetching));
    assert!(matches!(damage.describe_missing(&id(1), 6), StoreError::Missing(_)));

    damage.note_returned(2, &set_of([8, 9]));
    assert_eq!(
        ([5, 8, 9].map(|position| damage.claim(position)), damage.returned()),
        ([false, true, false], 2)
    );
    // A reader that has missed a return does not block.
    damage.wait(0);
}

#[test]
fn a_read_is_repeated_after_a_return_and_after_a_bounded_number_of_repairs() {
    let (_directory, shared) = store_without_threads(0);
    let mut attempts = 0_u32;
    let read = shared.read(|| {
        attempts += 1;
        shared.damage.note_returned(u64::from(attempts == 1), &RoaringTreemap::new());
        Ok(attempts)
    });
    assert_eq!(read, Ok(2));
    for (mut repairs_left, succeeds) in [(32, true), (33, false)] {
        let read = shared.read(|| {
            if repairs_left == 0 {
                return Ok(());
            }
            repairs_left -= 1;
            shared.tasks.next_generation();
            Err(StoreError::damaged(Suspect::Lookup, Path::new("lookup"), "a bad page"))
        });
        assert_eq!(read.is_ok(), succeeds);
    }
}

#[test]
fn the_maintenance_thread_takes_each_request_once() {
    let tasks = Tasks::default();
    let snapshot = Snapshot::new(FileName::new(7, 2), &State::default());
    assert_eq!(tasks.request(|requests| requests.snapshot = Some(snapshot)), 1);
    assert!(tasks.has_snapshot() && !tasks.repair(Suspect::Segment(1), 0, Instant::now()));
    tasks.next_generation();
    assert!(tasks.repair(Suspect::Lookup, 0, Instant::now()), "the files have changed since that read");
    assert!(tasks.take(Instant::now()).suspects.into_iter().eq([Suspect::Segment(1)]));
    assert_eq!((tasks.has_snapshot(), tasks.take(Instant::now()).number), (false, 2));

    let is_closed = tasks.closed_flag();
    tasks.close();
    assert!(is_closed.load(std::sync::atomic::Ordering::SeqCst));
    assert_eq!(tasks.run(|_| ()), Err(StoreError::Closed.to_fault()));
}

#[test]
fn the_log_in_memory_has_the_last_second_up_to_a_limit_and_no_gap() {
    let mut log = RecentLog::default();
    let envelope = small(1).0;
    for (positions, received, first) in
        [(1..=1, 5000, 1), (2..=2, 6000, 1), (3..=3, 6001, 2), (5..=5, 6001, 5), (6..=2053, 6001, 6)]
    {
        for position in positions {
            let envelope = Arc::clone(&envelope);
            log.push(StoredTransaction {
                position,
                envelope,
                received: at(received),
                body: None,
                is_erased: false,
            });
        }
        assert_eq!((1..10_u64).find(|position| log.after(position - 1, 1).is_some()), Some(first));
    }
}
