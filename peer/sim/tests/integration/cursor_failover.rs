//! Runs the seeds of `soak` that concentrate on the failover of cursors.

use sorcha_peer_sim::injected_fault::InjectedFault;
use sorcha_peer_sim::scenario::soak::report::SoakReport;
use sorcha_peer_sim::scenario::soak::{Cursors, Soak};
use sorcha_peer_sim::world::Settings;
use sorcha_test_size::{is_basic, scale};

fn plan(seed: u64, seeds: u64, injected: Option<InjectedFault>) -> Soak {
    Soak {
        seed,
        seeds,
        peers: None,
        seconds: 60,
        malicious: None,
        routers: None,
        cursors: Some(Cursors::Failover),
        sites: false,
        erasures: false,
        registers: false,
        mix: None,
        injected,
        trace: None,
        settings: Settings::default(),
    }
}

fn run(seed: u64, seeds: u64, injected: Option<InjectedFault>) -> SoakReport {
    plan(seed, seeds, injected).run().expect("no file is written")
}

#[test]
fn cursors_fail_over_without_skipping_a_transaction() {
    let report = run(1, scale(50), None);
    assert!(!report.failed(), "{report}");
    let counts = report.count_for_workers();
    for happened in [
        "takeovers",
        "requests with takeOver",
        "lost disks",
        "scaled down",
        "one-way partitions",
        "deletions",
        "retried",
        "dropped",
        "full messages",
        "updates to a non-member",
        "repeats of the second before a crash",
        "local cursors",
        "streams",
        "ordered batches",
        "moves",
        "deliveries of erasures",
        "changes of registers",
        "changes of rights",
        "gaps after retention",
        "moves to a linked keeper",
        "stays at a lone keeper",
        "waits as a standby",
        "batches resumed",
        "batches resumed at another keeper",
        "workers that a transaction killed",
        "workers that hung",
    ] {
        let is_fault = report.runs.iter().any(|run| run.faults.contains_key(happened));
        assert!(is_basic() || is_fault || counts.contains_key(happened), "no {happened} in:\n{report}");
    }
}

/// In these seeds, the disk does not read at a start, and later transactions fill holes among the stored
/// ones.
#[test]
fn a_peer_that_cannot_read_at_its_start_does_not_miss_what_it_has_stored() {
    for seed in [208, 287, 371] {
        let report = run(seed, 1, None);
        assert!(!report.failed(), "{report}");
    }
}

/// In this seed, a transaction reaches the other peers only in commits during which they crash.
#[test]
fn a_copy_that_lands_in_a_crash_lets_the_transaction_expire() {
    let report = run(572, 1, None);
    assert!(!report.failed(), "{report}");
}

#[test]
fn submissions_that_flow_control_delays_are_no_unanswered_effects() {
    let report = run(426, 1, None);
    assert!(!report.failed(), "{report}");
}

/// In this seed, a worker creates the cursor at a keeper that has removed a transaction and then received it
/// again. The seed has 30 peers, so the basic run leaves it out.
#[test]
fn a_new_cursor_may_pass_the_removed_copy_of_a_republished_transaction() {
    if is_basic() {
        return;
    }
    let soak = Soak { cursors: Some(Cursors::Workers), ..plan(72_000_047, 1, None) };
    let report = soak.run().expect("no file is written");
    assert!(!report.failed(), "{report}");
}

/// In this seed, a subscription resumes at a busy peer whose clock is far behind that of a publisher.
#[test]
fn a_publisher_whose_clock_is_ahead_is_not_taken_for_newly_started() {
    let report = run(84_106_471, 1, None);
    assert!(!report.failed(), "{report}");
}

/// In this seed, all keepers lose their disks after a change of the filter. One is restored from a backup,
/// and sends the cursor to the other keepers.
#[test]
fn a_restored_cursor_gets_what_its_first_filter_excluded() {
    let report = run(84_201_499, 1, None);
    assert!(!report.failed(), "{report}");
}

/// In this seed, a worker reports a success to a keeper with a new disk. The keeper hands the cursor over
/// while its reader still waits for earlier transactions of the same origin.
#[test]
fn a_success_that_is_ahead_of_the_reader_survives_a_hand_over() {
    let report = run(910_000_841, 1, None);
    assert!(!report.failed(), "{report}");
}

/// In this seed, a transaction reaches a keeper with a new disk just after its success. The worker asks for
/// nothing more before that keeper crashes.
#[test]
fn a_success_is_shared_while_no_consumer_waits() {
    let report = run(963_000_705, 1, None);
    assert!(!report.failed(), "{report}");
}

/// In this seed, a worker resumes a private transaction at a keeper that learns of the register 100 s later.
#[test]
fn a_success_at_a_keeper_that_does_not_know_the_register_may_be_repeated() {
    let report = run(962_001_305, 1, None);
    assert!(!report.failed(), "{report}");
}

/// In this seed, a keeper with a new disk creates the cursor before it knows the cursor's private register.
/// Another keeper takes over for a worker whose filter lacks that register.
#[test]
fn a_private_register_that_the_creator_of_a_cursor_did_not_know_is_not_skipped() {
    let report = run(1_110_002_657, 1, None);
    assert!(!report.failed(), "{report}");
}

/// In this seed, a keeper moves the cursor before it knows the cursor's private register, and serves the same
/// filter once it knows it. Retention has removed transactions of that register at another keeper.
#[test]
fn a_private_register_that_a_keeper_learns_of_later_gets_its_gap() {
    let report = run(1_112_001_121, 1, None);
    assert!(!report.failed(), "{report}");
}

/// A keeper stops in order, and returns with a new disk while a worker of its local cursor is still running.
#[test]
fn a_local_cursor_that_is_lost_with_its_disk_may_repeat_a_running_transaction() {
    let report = run(1_192_000_661, 1, None);
    assert!(!report.failed(), "{report}");
}

/// A keeper with a slow disk claims a cursor for a gap, and at once for a subscriber with a narrower filter.
#[test]
fn a_claim_right_after_a_takeover_stores_the_filter_of_its_subscriber() {
    let report = run(1_122_001_638, 1, None);
    assert!(!report.failed(), "{report}");
}

/// A worker finishes a private transaction at a keeper with a new disk, which gets it 78 s later.
#[test]
fn a_success_for_a_transaction_that_arrives_too_late_may_be_repeated() {
    let report = run(1_112_001_455, 1, None);
    assert!(!report.failed(), "{report}");
}

/// In this seed, a second retry wins against the success of the first, and retention then removes the
/// transaction.
#[test]
fn a_second_retry_that_outlasts_the_retention_is_a_true_gap() {
    let report = run(962_004_593, 1, None);
    assert!(!report.failed(), "{report}");
}

/// In this seed, workers die with large batches, and retention removes a suspect that waits for its turn.
#[test]
fn a_suspect_that_outlasts_the_retention_is_a_true_gap() {
    let report = run(961_002_552, 1, None);
    assert!(!report.failed(), "{report}");
}

/// In this seed, the workers get the right to read a register after retention has removed a part of it.
#[test]
fn a_register_that_expires_before_it_is_added_is_a_true_gap() {
    let report = run(719, 1, None);
    assert!(!report.failed(), "{report}");
}

/// In this seed, a keeper with a new disk repeats its earlier claim with another filter.
#[test]
fn a_repeated_claim_ends_with_the_filter_of_its_subscriber() {
    let report = run(1_313, 1, None);
    assert!(!report.failed(), "{report}");
}

/// Asserts that one of the first seeds catches an injected fault.
fn assert_caught(injected: InjectedFault) {
    let report = run(1, 20, Some(injected));
    assert!(report.caught().is_some(), "{report}");
}

#[test]
fn a_cursor_that_forgets_its_earlier_filter_is_found_to_skip_transactions() {
    assert_caught(InjectedFault::FilterHistoryForgotten);
}

#[test]
fn workers_that_are_not_told_are_found_to_stay_at_a_lone_keeper() {
    assert_caught(InjectedFault::AloneNotTold);
}

#[test]
fn a_successor_that_does_not_wait_for_the_workers_is_found_to_restart_their_transactions() {
    assert_caught(InjectedFault::WorkersNotListed);
}

#[test]
fn a_service_that_does_not_know_its_workers_is_found_to_treat_them_unfairly() {
    assert_caught(InjectedFault::WorkerNamesDropped);
}

#[test]
fn one_seed_gives_one_history() {
    assert_eq!(run(1, 1, None).runs, run(1, 1, None).runs);
    assert_ne!(run(1, 1, None).runs[0].trace, run(3, 1, None).runs[0].trace);
}
