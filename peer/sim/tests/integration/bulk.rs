//! Bulk transfers saturate an uplink without starving live traffic. The files in `scenarios/bulk` measure
//! this in longer runs.

use sorcha_peer_sim::scenario::bulk::{CatchUp, SlowLine, file};

const SECOND: u64 = 1_000_000;

#[test]
fn a_peer_that_catches_up_does_not_wait_for_round_trips() {
    let run = CatchUp {
        peers: 4,
        gap: 8_000,
        body_bytes: 64,
        delay_ms: 80.0,
        bandwidth_bps: 0,
        live_every: SECOND / 20,
        most: 60 * SECOND,
        through_wire: false,
    };
    let figures = run.run().figures;
    // Fetching one message's worth per three round trips would give 1,100 per second.
    assert!(figures["perSecond"] > 3_000.0 && figures["missing"] == 0.0, "{figures:?}");
    assert!(figures["liveThereP95Ms"] < 250.0, "{figures:?}");
}

#[test]
fn large_bodies_on_a_slow_line_hold_up_neither_pings_nor_pushes() {
    let run = SlowLine {
        links: 30,
        bodies: 3,
        body_bytes: 1 << 20,
        bandwidth_bps: 10_000_000,
        delay_ms: 20.0,
        lasts: 20 * SECOND,
        through_wire: false,
    };
    let figures = run.run().figures;
    assert!(figures["linksEnded"] == 0.0 && figures["missing"] == 0.0, "{figures:?}");
    assert!(figures["pingP50Ms"] < 200.0 && figures["pingMostMs"] < 4_000.0, "{figures:?}");
    assert!(figures["mbps"] > 9.0 && figures["chunksLeast"] * 2.0 > figures["chunksMost"], "{figures:?}");
}

#[test]
fn a_slow_and_a_long_line_meet_the_bars_of_their_scenarios() {
    let paths = ["4-slow-line", "5-long-line"].map(|name| format!("scenarios/bulk/{name}.yaml").into());
    for scenario in file::read(&paths).expect("they are good") {
        let report = scenario.run();
        assert!(report.missed.is_empty(), "{}: {:?}", report.name, report.missed);
    }
}

#[test]
fn a_backlog_drains_over_any_line_once_and_in_order() {
    let scenarios = file::read(&["scenarios/lines".into()]).expect("they are good");
    let mut misses = Vec::new();
    for scenario in scenarios {
        let report = scenario.run();
        misses.extend(report.missed.iter().map(|miss| format!("{}: {miss}", report.name)));
    }
    assert!(misses.is_empty(), "{misses:#?}");
}
