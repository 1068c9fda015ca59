//! Runs a fixed set of seeds of the scenario `failover`.

use sorcha_peer_sim::scenario::failover::Failover;

#[test]
fn cursors_fail_over_without_skipping_a_transaction() {
    let report = Failover { seed: 1, seeds: 100 }.run();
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
fn one_seed_gives_one_history() {
    let run = |seed| Failover { seed, seeds: 2 }.run();
    assert_eq!(run(1), run(1));
    assert_ne!(run(1), run(3));
}
