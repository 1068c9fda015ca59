//! Tests of the retention window, and of the floor of the open registers.

use std::time::Duration;

use super::window::PastExpiry;
use super::{CopyHolder, CopyValue, RetentionWindow, RunKind, StoredFloor};
use crate::clock_trust::{STEADY_AFTER, TimeBounds};
use crate::types::{Now, Time, WallTime};

const HOUR: Option<Duration> = Some(Duration::from_secs(3_600));
const MEMBER: CopyHolder =
    CopyHolder { is_durable: true, shares_register: true, is_draining: false, is_outranked: false };

fn minute(number: u64) -> WallTime {
    WallTime::from_unix_ms(number * 60_000)
}

fn steady(at: u64) -> TimeBounds {
    TimeBounds::new(minute(at), minute(at), STEADY_AFTER)
}

fn unsteady(at: u64) -> TimeBounds {
    TimeBounds::new(minute(at), minute(at), Duration::ZERO)
}

fn private(age: Option<Duration>, expired_before: u64) -> RetentionWindow {
    RetentionWindow { age, expired: PastExpiry::Declared { before: minute(expired_before) } }
}

#[test]
fn a_copy_counts_only_inside_the_window_at_the_latest_time() {
    for window in [StoredFloor::new(minute(0)).window(HOUR), private(HOUR, 0)] {
        for (published, latest, expected) in [
            (940, 1_000, CopyValue::Counts),
            (939, 1_000, CopyValue::Expiring),
            (999, 1_060, CopyValue::Expiring),
            (1_000, 1_061, CopyValue::Ignored),
        ] {
            let mut time = unsteady(1_000);
            time.latest = minute(latest);
            let value = window.counts_as_copy(MEMBER, Some(minute(published)), &time);
            assert_eq!(value, expected, "{published} at {latest} in {window:?}");
        }
    }
}

#[test]
fn a_copy_counts_only_at_a_durable_member() {
    let value = |holder| private(None, 0).counts_as_copy(holder, None, &steady(1_000));
    assert_eq!(value(MEMBER), CopyValue::Counts);
    assert_eq!(value(CopyHolder { is_durable: false, ..MEMBER }), CopyValue::Ignored);
    assert_eq!(value(CopyHolder { shares_register: false, ..MEMBER }), CopyValue::Ignored);
}

#[test]
fn a_copy_at_a_draining_or_outranked_holder_is_only_a_second_copy_while_it_lasts() {
    for holder in [CopyHolder { is_draining: true, ..MEMBER }, CopyHolder { is_outranked: true, ..MEMBER }] {
        let value = |published| private(HOUR, 0).counts_as_copy(holder, published, &steady(1_000));
        assert_eq!(value(None), CopyValue::Interim);
        assert_eq!(value(Some(minute(940))), CopyValue::Interim);
        assert_eq!(value(Some(minute(939))), CopyValue::Ignored);
    }
}

#[test]
fn open_registers_neither_delete_nor_refuse_by_age_before_the_clock_is_steady() {
    let mut floor = StoredFloor::new(minute(0));
    for (time, expected) in [(unsteady(1_000), 0), (steady(1_000), 940)] {
        let (limits, _) = floor.begin_run(HOUR, None, time);
        assert_eq!(limits.before, minute(expected));
        assert_eq!(floor.window(HOUR).floor(time.wall), minute(expected));
    }
}

#[test]
fn a_declared_expiry_needs_no_trusted_time_and_spares_new_transactions() {
    assert_eq!(private(HOUR, 900).declared_expiry(unsteady(1_000)), None, "the age limit is later");
    assert_eq!(private(HOUR, 950).declared_expiry(unsteady(1_000)), Some(minute(950)));
    assert_eq!(private(None, 5_000).declared_expiry(unsteady(1_000)), Some(minute(999)));
}

#[test]
fn a_floor_in_the_future_deletes_nothing_and_is_lowered_only_by_a_trusted_time() {
    let mut floor = StoredFloor::new(minute(5_000));
    let now = Now { time: Time::ZERO, wall: minute(1_000) };
    assert!(floor.follow_clock(now, HOUR));
    assert!(floor.may_have_deleted(minute(4_999)));

    let (limits, kind) = floor.begin_run(HOUR, Some(0), unsteady(1_000));
    assert!(!limits.removes(minute(1), minute(5_000), 1));
    floor.end_run(kind, limits.floor(minute(5_000)));
    assert_eq!(floor.window(HOUR).floor(now.wall), minute(990), "the provisional floor stays");

    let (limits, kind) = floor.begin_run(HOUR, None, steady(1_010));
    assert_eq!((limits.floor(minute(5_000)), kind), (minute(950), RunKind::Correction));
}
