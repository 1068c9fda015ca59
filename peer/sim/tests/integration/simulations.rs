//! Whole simulations of the real core, small enough for every test run.

use std::time::Duration;

use sorcha_peer_sim::injected_fault::InjectedFault;
use sorcha_peer_sim::network::geography::Geography;
use sorcha_peer_sim::scenario::cells;
use sorcha_peer_sim::scenario::reach::report::ReachReport;
use sorcha_peer_sim::scenario::reach::{Faults, Reach};
use sorcha_peer_sim::scenario::soak::mix::Mix;
use sorcha_peer_sim::scenario::soak::{Cursors, Soak};
use sorcha_peer_sim::world::Settings;
use sorcha_test_size::scale;

fn reach(peers: usize) -> Reach {
    Reach {
        peers,
        transactions: 5,
        warm_up: 5,
        body_bytes: 1024,
        spacing_ms: 1_000,
        repair_rounds: 1,
        delay_ms: 60.0,
        sigma: 0.5,
        geography: Geography::default(),
        faults: Faults::default(),
        bandwidth_bps: 0,
        download_bps: 0,
        slow_start: false,
        buffered: false,
        heartbeat: true,
        cold: false,
        warm_start: false,
        members: 0,
        seed: 1,
        settings: Settings::default(),
    }
}

fn soak(seed: u64, seeds: u64, injected: Option<InjectedFault>) -> Soak {
    Soak {
        seed,
        seeds,
        peers: Some(8),
        seconds: 20,
        malicious: None,
        routers: Some(0.0),
        cursors: Some(Cursors::Local),
        sites: false,
        erasures: false,
        registers: false,
        mix: None,
        injected,
        trace: None,
        settings: Settings::default(),
    }
}

/// Asserts what must hold in every fault-free run.
fn holds_everything(report: &ReachReport) {
    assert_eq!(report.accepted, 5, "{report:?}");
    assert_eq!(report.incomplete, 0, "{report:?}");
    assert!((report.reach_3_s - 1.0).abs() < f64::EPSILON, "{report:?}");
    assert!(report.evidence.is_empty(), "{report:?}");
}

#[test]
fn one_seed_gives_one_trace_and_another_seed_another() {
    let run = |seed| {
        let mut scenario = reach(12);
        scenario.seed = seed;
        let report = scenario.run();
        (report.trace, report.events)
    };
    assert_eq!(run(1), run(1));
    assert_ne!(run(1), run(2));
}

#[test]
fn one_seed_gives_one_trace_under_faults() {
    let run = || {
        let mut scenario = reach(40);
        scenario.faults = Faults {
            tcp_loss: 0.1,
            nat: 0.2,
            withholding: 0.1,
            churn_per_minute: 3.0,
            newcomers: 0.1,
            ..Faults::default()
        };
        let report = scenario.run();
        assert!(report.replaced > 5, "{report:?}");
        (report.trace, report.events)
    };
    assert_eq!(run(), run());
}

#[test]
fn a_small_network_sends_to_all_and_holds_everything() {
    let report = reach(5).run();
    holds_everything(&report);
    assert_eq!(report.hops_max, 1, "below the grid everyone is sent to directly: {report:?}");
}

#[test]
fn sixty_peers_hold_everything_over_the_grid_for_about_one_copy_each() {
    let report = reach(60).run();
    holds_everything(&report);
    assert!(report.copies_sent < 1.3, "{report:?}");
    assert!(report.hops_max <= 3, "{report:?}");
}

#[test]
fn a_body_crosses_to_each_region_once_also_to_one_that_only_dials_out() {
    let mut scenario = reach(40);
    scenario.geography = Geography { regions: 4, exposed: 2, closed: 1, ..Geography::default() };
    let report = scenario.run();
    holds_everything(&report);
    assert!(report.copies_between_regions <= 3.3, "{report:?}");
}

#[test]
fn peers_that_are_far_apart_and_name_no_site_get_faster_within_a_minute() {
    let p95_ms = |spacing_ms| {
        let geography = Geography { regions: 16, unlabelled: true, ..Geography::default() };
        Reach { geography, spacing_ms, transactions: 24, seed: 2, ..reach(200) }.run().reach_90_ms.p95
    };
    let before = p95_ms(100);
    let after = p95_ms(10_000);
    assert!(after < 0.95 * before, "{before} ms, then {after} ms");
}

#[test]
fn a_peer_with_few_links_learns_that_a_peer_of_another_site_has_left() {
    let scenario = Soak { sites: true, peers: None, seconds: 60, ..soak(1_798_700_068, 1, None) };
    let report = scenario.run().expect("no file is written");
    assert!(!report.failed(), "{report}");
}

#[test]
fn sites_that_are_closed_lost_or_claimed_falsely_lose_nothing() {
    let report = Soak { sites: true, peers: None, cursors: None, ..soak(1, scale(3), None) }
        .run()
        .expect("no file is written");
    assert!(!report.failed(), "{report:#?}");
}

#[test]
fn a_peer_that_is_silent_between_two_heartbeats_still_gets_pushes() {
    let mut scenario = reach(50);
    scenario.transactions = 60;
    scenario.spacing_ms = 730;
    scenario.delay_ms = 20.0;
    scenario.sigma = 0.1;
    let report = scenario.run();
    let asked = report.kinds.iter().find(|kind| kind.kind == "fetch").map(|kind| kind.frames_per_peer);
    assert_eq!((report.accepted, asked), (60, Some(0.0)), "nobody had to ask for a body: {report:?}");
}

#[test]
fn a_peer_with_27_links_sends_at_most_250_bytes_a_second_at_rest() {
    /// gRPC 5, HTTP/2 9, TLS 22, TCP with timestamps and IPv4 52, and as much for TCP's acknowledgement.
    const OVERHEAD_BYTES: f64 = 140.0;
    // Five minutes, and two hours in which records are renewed.
    for (transactions, seconds) in [(1, 300), (12, 600)] {
        let mut scenario = reach(50);
        scenario.transactions = transactions;
        scenario.spacing_ms = seconds * 1_000;
        scenario.delay_ms = 20.0;
        scenario.sigma = 0.1;
        let report = scenario.run();
        let at_rest = report.kinds.iter().filter(|kind| !["push", "announce"].contains(&kind.kind.as_str()));
        let bytes: f64 =
            at_rest.map(|kind| kind.bytes_per_peer + kind.frames_per_peer * OVERHEAD_BYTES).sum();
        let rate = bytes / seconds as f64;
        assert!(report.links_mean > 26.0 && rate <= 250.0, "{rate} B/s: {report}");
    }
}

#[test]
fn a_cold_start_finds_every_peer() {
    let mut scenario = reach(12);
    scenario.cold = true;
    holds_everything(&scenario.run());
}

#[test]
fn a_large_body_reaches_every_peer_in_chunks() {
    let mut scenario = reach(8);
    scenario.body_bytes = 100_000;
    scenario.bandwidth_bps = 100_000_000;
    let report = scenario.run();
    assert_eq!((report.accepted, report.incomplete), (5, 0), "{report:?}");
}

#[test]
fn all_properties_hold_under_random_faults() {
    let report = Soak { cursors: None, ..soak(1, scale(4), None) }.run().expect("no file is written");
    let violations: Vec<_> = report.runs.iter().map(|run| (&run.reproduce, &run.violations)).collect();
    assert!(!report.failed(), "{violations:#?}");
    assert!(report.runs.iter().all(|run| run.acknowledged > 0), "{report:?}");
}

#[test]
fn a_file_of_faults_is_played_and_named_in_the_command() {
    let mix = Mix { peers: 5, seconds: 15, restore_every_seconds: 3.0, leave: true, ..Mix::calm() };
    let scenario = Soak { mix: Some(("some/mix.yaml".into(), mix)), ..soak(3, 1, None) };
    let report = scenario.run().expect("no file is written");
    assert!(!report.failed(), "{report:#?}");
    let run = &report.runs[0];
    assert!(run.faults["disks restored"] > 0 && run.faults.len() == 1, "{:?}", run.faults);
    assert_eq!(run.reproduce, "sorcha-peer-sim soak --seed 3 --seeds 1 --file some/mix.yaml");
}

/// Injected faults that show in every small run; `sorcha-peer-sim plants` tests all of them.
#[test]
fn the_checker_catches_injected_faults() {
    for injected in [
        InjectedFault::AnswerBeforeDurable,
        InjectedFault::BodyAltered,
        InjectedFault::OmittedSync,
        InjectedFault::KeysForgotten,
        InjectedFault::SwallowedLinkDown,
        InjectedFault::LostRetry,
    ] {
        let report = soak(1, 6, Some(injected)).run().expect("no file is written");
        let caught = report.caught();
        assert!(caught.is_some(), "{injected:?} was not caught: {report:#?}");
        let run = report.runs.last().expect("one ran");
        assert!(run.reproduce.contains(&format!("--plant {}", injected.name())), "{run:?}");
        assert!(!run.violations[0].last_events.is_empty(), "{run:?}");
    }
}

#[test]
fn peers_that_cannot_be_dialled_send_and_receive_below_the_grid_and_in_it() {
    for peers in [9, 40] {
        let mut scenario = reach(peers);
        scenario.faults.nat = 0.5;
        let report = scenario.run();
        holds_everything(&report);
        assert!(report.copies_sent < 1.6, "{report:?}");
        assert!(report.hops_max <= 3, "{report:?}");
    }
}

/// With these seeds, some rows have no peer that can be dialled, or origins are linked only to a row's
/// undiallable members.
#[test]
fn no_peer_needs_repair_when_four_of_five_cannot_be_dialled() {
    for seed in [2, 31, 51] {
        let mut scenario = reach(100);
        scenario.faults.nat = 0.8;
        scenario.seed = seed;
        let report = scenario.run();
        holds_everything(&report);
        assert!(report.reach_last_ms.max < 1000.0, "{report:?}");
    }
}

#[test]
fn withholding_peers_do_not_keep_transactions_from_honest_ones() {
    let mut scenario = reach(60);
    scenario.faults.withholding = 0.2;
    let report = scenario.run();
    assert_eq!((report.accepted, report.incomplete), (5, 0), "{report:?}");
    assert!(report.copies_sent < 2.2, "{report:?}");
}

#[test]
fn views_that_differ_cost_little() {
    let mut scenario = reach(60);
    scenario.faults.views = 0.1;
    let report = scenario.run();
    assert_eq!((report.accepted, report.incomplete), (5, 0), "{report:?}");
    assert!(report.copies_sent < 1.6, "{report:?}");
}

/// Mean bytes of a push.
fn push_bytes(report: &ReachReport) -> f64 {
    let push = report.kinds.iter().find(|kind| kind.kind == "push").expect("there are pushes");
    push.bytes_per_peer / push.frames_per_peer
}

#[test]
#[expect(clippy::print_stdout, reason = "the figures are the point")]
fn certificates_by_reference_halve_small_pushes() {
    let run = |references_after| {
        let mut scenario = reach(60);
        scenario.body_bytes = 256;
        scenario.settings.through_wire = true;
        scenario.settings.config.references_after = references_after;
        let report = scenario.run();
        holds_everything(&report);
        report
    };
    let whole = run(None);
    let referring = run(Some(Duration::ZERO));
    let before = push_bytes(&whole);
    let after = push_bytes(&referring);
    println!("a push of 256 bytes takes {before:.0} bytes whole, {after:.0} by reference");
    assert!(after < 0.55 * before, "{after:.0} of {before:.0} bytes");
    assert!(referring.copies_sent < 1.01 * whole.copies_sent, "{referring:?}");
}

#[test]
#[expect(clippy::print_stdout, reason = "the figures are the point")]
fn newcomers_and_peers_that_lack_a_record_lose_nothing_to_references() {
    for (cold, views, newcomers) in [(true, 0.0, 0.0), (true, 0.0, 0.3), (false, 0.2, 0.0)] {
        let mut scenario = reach(40);
        scenario.cold = cold;
        scenario.repair_rounds = 2;
        scenario.faults.views = views;
        scenario.faults.newcomers = newcomers;
        scenario.settings.through_wire = true;
        scenario.settings.config.references_after = Some(Duration::ZERO);
        let report = scenario.run();
        assert_eq!((report.accepted, report.incomplete), (5, 0), "{report:?}");
        assert!(views > 0.0 || report.evidence.is_empty(), "{report:?}");
        println!(
            "{:.0} bytes a push, {:.2} copies, evidence {:?}",
            push_bytes(&report),
            report.copies_sent,
            report.evidence
        );
    }
}

#[test]
fn a_warm_start_makes_the_links_that_the_network_would_have_made() {
    let run = |warm_start, nat| {
        let mut scenario = reach(60);
        scenario.faults.nat = nat;
        scenario.warm_start = warm_start;
        scenario.run()
    };
    for nat in [0.0, 0.3] {
        let warm = run(true, nat);
        let linked = run(false, nat);
        holds_everything(&warm);
        assert!((warm.links_mean / linked.links_mean - 1.0).abs() < 0.1, "{warm:?}\n{linked:?}");
        assert!((warm.copies_sent / linked.copies_sent - 1.0).abs() < 0.1, "{warm:?}\n{linked:?}");
        assert!(warm.conditions.warm_start && !linked.conditions.warm_start);
        assert_eq!(warm.trace, run(true, nat).trace);
    }
}

#[test]
fn a_large_body_reaches_twenty_peers_within_the_bars_of_its_scenarios() {
    let mut cells = cells::read(&["scenarios/large".into()]).expect("they are good");
    cells.retain(|cell| cell.reach.peers == 20);
    for cell in &mut cells {
        cell.reach.transactions = if sorcha_test_size::is_basic() { 1 } else { 2 };
    }
    let report = sorcha_peer_sim::scenario::matrix::run(&cells, 1, &|_| {});
    assert_eq!((report.cells.len(), report.missed()), (6, 0), "{report}");
}

#[test]
fn every_scenario_file_can_be_read() {
    let directories = ["scenarios/reach", "scenarios/quick", "scenarios/large"].map(std::path::PathBuf::from);
    let cells = cells::read(&directories).expect("they are good");
    assert!(cells.len() > 100, "{}", cells.len());
    let bar = cells.iter().find(|cell| cell.reach.peers == 10_000).and_then(|cell| cell.bars.p95_ms);
    assert_eq!(bar, Some(215.0));
}

/// In seed 3, trust returns while the signatures of refused transactions are being checked.
#[test]
fn newcomers_get_all_trusted_history_past_what_they_refuse() {
    let scenario = Soak { sites: true, erasures: true, peers: None, seconds: 1, ..soak(3, scale(6), None) };
    for run in scenario.run().expect("no file is written").runs {
        assert!(run.violations.is_empty(), "{}: {:?}", run.reproduce, run.violations);
    }
}
