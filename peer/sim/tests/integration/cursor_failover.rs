//! Runs a fixed set of seeds of the scenario `failover`.

use sorcha_peer_sim::scenario::failover::{Failover, Safeguard};

#[test]
fn cursors_fail_over_without_skipping_a_transaction() {
    let report = Failover { seed: 1, seeds: 120 }.run();
    assert!(report.violations.is_empty(), "{report}");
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
        "subscriptions that stopped holding back",
        "gaps after another filter",
        "gaps after retention",
        "moves to a linked keeper",
        "stays at a lone keeper",
        "waits as a standby",
    ] {
        assert!(report.counts.contains_key(happened), "no {happened} in:\n{report}");
    }
}

#[test]
fn a_worker_follows_a_new_successor_before_it_takes_over() {
    let report = Failover { seed: 1_798_641_332, seeds: 1 }.run();
    assert!(report.violations.is_empty(), "{report}");
}

#[test]
fn a_gap_of_retention_does_not_hide_what_was_held_back() {
    assert_eq!(Failover { seed: 240, seeds: 1 }.run().violations, []);
}

#[test]
fn a_member_protects_a_private_register_that_a_non_member_has_left_out_of_the_filter() {
    for seed in [2_753, 15_285, 16_858, 400_330] {
        assert_eq!(Failover { seed, seeds: 1 }.run().violations, []);
    }
}

/// Asserts that one of the first histories violates a property without the safeguard, and none with it.
fn assert_found(safeguard: Safeguard, property: &str) {
    let violates =
        |run: &Failover| run.run_without(safeguard).violations.iter().any(|it| it.property == property);
    let found = (1..=50).map(|seed| Failover { seed, seeds: 1 }).find(violates);
    assert_eq!(found.expect("a history violates the property").run().violations, []);
}

#[test]
fn a_cursor_that_forgets_its_earlier_filter_is_found_to_skip_transactions() {
    assert_found(Safeguard::FilterHistory, "nothingSkipped");
}

#[test]
fn workers_that_are_not_told_are_found_to_stay_at_a_lone_keeper() {
    assert_found(Safeguard::AloneFlag, "workersLeaveLoneKeeper");
}

#[test]
fn one_seed_gives_one_history() {
    let run = |seed| Failover { seed, seeds: 2 }.run();
    assert_eq!(run(1), run(1));
    assert_ne!(run(1), run(3));
}
