//! Tests of the work queue: leases, retries, and setting aside transactions that keep failing. A closure
//! plays the consumers.

use super::*;
use crate::lease::{EventResult, LEASE_MAX};

const MINUTE: Duration = Duration::from_secs(60);

fn at(seconds: u64) -> Time {
    Time::from_micros(seconds * 1_000_000)
}

fn counts(processed: usize, failed: usize) -> BatchResults {
    BatchResults::Counts { processed, failed }
}

fn grant(queue: &mut WorkQueue<u32>, items: &[u32], seconds: u64) -> u64 {
    queue.grant(
        items.iter().map(|item| Job::new(*item, JobKind::Transaction)).collect(),
        None,
        Duration::from_secs(seconds),
        at(0),
    )
}

/// Each item with its failures.
fn repeats(queue: &mut WorkQueue<u32>, max: usize) -> Vec<(u32, u32)> {
    queue.take_repeats(max, at(0)).into_iter().map(|job| (job.item, job.failures)).collect()
}

#[test]
fn an_expired_lease_is_delivered_again_in_order() {
    let mut queue = WorkQueue::default();
    let [first, second, third] = [(&[1, 2, 3][..], 10), (&[4, 5], 20), (&[6], 15)]
        .map(|(items, until)| grant(&mut queue, items, until));
    assert_eq!((first, queue.leased(), queue.deadline()), (1, 6, Some(at(10))));
    queue.expire(at(9));
    assert_eq!(repeats(&mut queue, 9), []);
    queue.expire(at(15));
    assert_eq!(repeats(&mut queue, 2), [(1, 1), (2, 1)]);
    assert_eq!(repeats(&mut queue, 9), [(3, 1), (6, 1)]);
    assert_eq!(queue.finish(first, &counts(3, 0), "", at(15)), None, "another consumer has it");
    assert_eq!(queue.finish(third, &counts(1, 0), "", at(15)), None);
    assert_eq!(queue.finish(second, &counts(usize::MAX, 0), "", at(15)), Some(vec![4, 5]));
    assert_eq!(queue.unfinished(), 0);
}

#[test]
fn the_rest_of_a_batch_comes_before_anything_else_and_only_a_failure_counts() {
    let mut queue = WorkQueue::default();
    let early = grant(&mut queue, &[1, 2, 3], 10);
    let late = grant(&mut queue, &[4, 5], 10);
    assert_eq!(queue.finish(late, &counts(0, 0), "", at(0)), Some(vec![]));
    assert_eq!(queue.finish(early, &counts(1, 1), "", at(0)), Some(vec![1]));
    assert_eq!(repeats(&mut queue, 9), [(2, 1), (3, 0), (4, 0), (5, 0)]);
}

#[test]
fn a_failure_that_an_extension_reports_is_repeated_before_the_rest_of_its_batch() {
    let results = BatchResults::Each(vec![EventResult::Processed, EventResult::Failed]);
    for end in ["finish", "release", "expire"] {
        let mut queue = WorkQueue::default();
        let batch = grant(&mut queue, &[1, 2, 3, 4], 10);
        assert_eq!(queue.extend(batch, &results, "", MINUTE, at(0)), Some(vec![1]));
        match end {
            "finish" => assert_eq!(queue.finish(batch, &results, "", at(0)), Some(vec![])),
            "release" => queue.release(),
            _ => queue.expire(at(60)),
        }
        let order: Vec<u32> = repeats(&mut queue, 9).into_iter().map(|(item, _)| item).collect();
        assert_eq!(order, [2, 3, 4], "{end}");
    }
}

#[test]
fn an_extended_lease_keeps_its_batch_for_half_a_day_at_most() {
    let mut queue = WorkQueue::default();
    let batch = grant(&mut queue, &[1, 2, 3, 4], 10);
    assert_eq!(queue.extend(batch, &counts(2, 0), "", MINUTE, at(9)), Some(vec![1, 2]));
    queue.expire(at(68));
    assert_eq!(
        queue.extend(batch, &counts(1, 0), "", LEASE_MAX, at(68)),
        Some(vec![]),
        "a late request takes nothing back"
    );
    assert_eq!(queue.deadline(), Some(at(0) + LEASE_MAX));
    assert_eq!(queue.extend(batch, &counts(3, 0), "", MINUTE, at(0) + LEASE_MAX), None);
    assert_eq!(queue.finish(batch, &counts(3, 0), "", at(70)), Some(vec![3]));
    queue.release();
    assert_eq!(repeats(&mut queue, 9), [(4, 0)]);
}

/// One consumer takes batches of 100 from `count` transactions for an hour, ten a second. `is_atomic`: a
/// failure undoes the whole batch. Returns what it has processed, and what was parked.
fn consume(count: u32, is_atomic: bool, fails: impl Fn(u32, Time) -> bool) -> (Vec<u32>, Vec<u32>) {
    let policy = RetryPolicy { park_after: 3, backoff: Duration::from_secs(1) };
    let mut queue = WorkQueue { policy, ..WorkQueue::default() };
    let mut fresh = 0..count;
    let mut done = Vec::new();
    let mut parked = Vec::new();
    for now in (0..36_000).map(|tick| Time::from_micros(tick * 100_000)) {
        let mut jobs = queue.take_repeats(100, now);
        if jobs.is_empty() {
            jobs.extend(fresh.by_ref().take(100).map(|item| Job::new(item, JobKind::Transaction)));
        }
        let (processed, failed) = match jobs.iter().position(|job| fails(job.item, now)) {
            None => (jobs.len(), 0),
            Some(_) if is_atomic => (0, usize::MAX),
            Some(first) => (first, 1),
        };
        let batch = queue.grant(jobs, None, MINUTE, now);
        done.extend(queue.finish(batch, &counts(processed, failed), "", now).expect("leased"));
        parked.extend(queue.take_parked().into_iter().map(|job| job.item));
    }
    done.sort_unstable();
    parked.sort_unstable();
    (done, parked)
}

#[test]
fn transactions_that_always_fail_are_parked_wherever_they_are_and_the_rest_is_done() {
    for is_atomic in [false, true] {
        for bad in [&[0][..], &[600], &[1_199], &[3, 4, 5, 700]] {
            let (done, parked) = consume(1_200, is_atomic, |item, _| bad.contains(&item));
            assert_eq!(parked, bad, "atomic: {is_atomic}");
            assert_eq!(done, (0..1_200).filter(|item| !bad.contains(item)).collect::<Vec<_>>());
        }
    }
}

#[test]
fn nothing_is_parked_while_everything_fails() {
    for (count, is_atomic) in [(2, false), (20, false), (1_200, false), (20, true), (1_200, true)] {
        let (done, parked) = consume(count, is_atomic, |_, now| now < at(1_800));
        assert_eq!((done.len(), parked), (count as usize, vec![]), "atomic: {is_atomic}");
    }
    let (done, parked) =
        consume(1_200, false, |item, now| item == 900 || (at(0) + FRESH_TURN..at(1_800)).contains(&now));
    assert_eq!((done.len(), parked), (1_199, vec![900]), "after the outage the bad one is found");
}

#[test]
fn each_delivery_of_a_batch_has_its_own_result() {
    use EventResult::{Failed, Open, Processed};
    let mut queue = WorkQueue::default();
    let batch = grant(&mut queue, &[1, 2, 3, 4, 5], 10);
    let early = BatchResults::Each(vec![Open, Processed]);
    assert_eq!((queue.extend(batch, &early, "", MINUTE, at(0)), queue.leased()), (Some(vec![2]), 4));
    let all = BatchResults::Each(vec![Failed, Processed, Open, Processed]);
    assert_eq!(queue.finish(batch, &all, "", at(0)), Some(vec![4]));
    assert_eq!(repeats(&mut queue, 9), [(1, 1), (3, 0), (5, 0)]);
}

#[test]
fn removing_a_leased_delivery_does_not_shift_the_results_of_the_others() {
    let mut queue = WorkQueue::default();
    let batch = grant(&mut queue, &[1, 2, 3], 10);
    assert_eq!(queue.remove(|job| job.item == 1).len(), 1);
    assert_eq!(queue.finish(batch, &counts(0, 1), "", at(0)), Some(vec![]));
    assert_eq!(repeats(&mut queue, 9), [(2, 0), (3, 0)]);
}

#[test]
fn a_parked_transaction_that_fails_again_does_not_block_a_cursor_that_parks_nothing() {
    let mut queue = WorkQueue::default();
    let batch = queue.grant(vec![Job::new(7, JobKind::Unparked)], None, MINUTE, at(0));
    queue.finish(batch, &counts(0, 1), "still unreadable", at(0));
    assert_eq!((&*queue.take_parked()[0].reason, queue.unfinished()), ("still unreadable", 0));
}

/// Delivers three transactions once a minute, and returns the first round after which the setbacks last.
/// `results` is `None` for a consumer that lets its lease expire.
fn count_rounds_until_stuck(park_after: u32, is_worker: bool, results: Option<&BatchResults>) -> Option<u64> {
    let policy = RetryPolicy { park_after, backoff: Duration::ZERO };
    let mut queue = WorkQueue { policy, ..WorkQueue::default() };
    queue.give_back((1..=3_u32).map(|item| Job::new(item, JobKind::Transaction)).collect());
    (1..=40).find(|round| {
        let now = at(60 * round);
        let jobs = queue.remove_waiting(|_| true);
        let holder = is_worker.then(|| Holder { name: "worker".into(), is_ordered: false });
        let batch = queue.grant(jobs, holder, Duration::from_secs(30), now);
        match results {
            Some(results) => assert_eq!(queue.finish(batch, results, "", now), Some(vec![])),
            None => queue.expire(now + MINUTE / 2),
        }
        queue.setbacks.are_lasting()
    })
}

#[test]
fn an_anonymous_consumer_may_return_batches_and_let_leases_expire() {
    assert_eq!(count_rounds_until_stuck(5, false, Some(&BatchResults::NONE)), None);
    assert_eq!(count_rounds_until_stuck(0, false, None), None);
    assert_eq!(count_rounds_until_stuck(5, true, Some(&BatchResults::NONE)), Some(10));
    assert_eq!(count_rounds_until_stuck(0, true, None), Some(3));
}

#[test]
fn failures_are_setbacks_from_the_last_attempt_on() {
    assert_eq!(count_rounds_until_stuck(5, false, None), Some(7));
    for is_worker in [false, true] {
        assert_eq!(count_rounds_until_stuck(20, is_worker, Some(&counts(0, 3))), Some(29));
    }
}
