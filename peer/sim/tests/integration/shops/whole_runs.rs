//! The cost of the links at rest, and the usual scenarios with routers.

use std::collections::BTreeMap;
use std::time::Duration;

use sorcha_peer_core::message::Frame;
use sorcha_peer_sim::ledger::{FRAME_OVERHEAD_BYTES, Kind};
use sorcha_peer_sim::network::lans::Router;
use sorcha_peer_sim::scenario::soak::{Cursors, Soak};
use sorcha_peer_sim::scenario::{cells, matrix};
use sorcha_peer_sim::world::Settings;
use sorcha_test_size::scale;

use super::chain::{Chain, MINUTE, OFFICE, settings};

/// A beacon with the headers of UDP and IPv4, rounded up.
const BEACON_BYTES: u64 = 100;

/// The bytes that the tills send in twenty idle minutes, by kind.
fn bytes_at_rest(mut chain: Chain) -> BTreeMap<String, u64> {
    chain.start_all();
    chain.run_for(3 * MINUTE);
    chain.clear_history();
    chain.world.state.ledger.beacons.clear();
    chain.run_for(20 * MINUTE);
    let state = chain.world.state;
    let mut bytes =
        BTreeMap::from([("beacon".to_owned(), state.ledger.beacons.values().sum::<u64>() * BEACON_BYTES)]);
    for (_, _, message) in state.probe.sent.into_iter().filter(|(from, ..)| *from != OFFICE) {
        let frame = Frame { sequence: 1, ack: 1, ack_bits: 0, message };
        let length = sorcha_peer_wire::frame_len(&frame) as u64 + FRAME_OVERHEAD_BYTES;
        *bytes.entry(Kind::of(&frame.message).word()).or_default() += length;
    }
    bytes
}

#[test]
fn tills_at_rest_send_at_most_half_as_much_again_as_without_direct_links() {
    // The default heartbeat, and the one that `sorcha-peer join` sets.
    for (shops, tills, heartbeat_s) in [(10, 1, 5), (10, 1, 2), (4, 3, 5), (4, 3, 2)] {
        let [without, with] = [false, true].map(|has_routers| {
            let mut settings = Settings { has_routers, ..settings(1, 20.0) };
            settings.config.discovery.heartbeat_interval = Duration::from_secs(heartbeat_s);
            bytes_at_rest(Chain::new(settings, &vec![Router::default(); shops], tills))
        });
        let ratio = with.values().sum::<u64>() as f64 / without.values().sum::<u64>() as f64;
        assert!(
            ratio <= 1.5,
            "{shops} shops of {tills}, heartbeat {heartbeat_s} s: {ratio:.2} times, {with:?} against {without:?}"
        );
    }
}

fn soak_behind_routers(seed: u64) -> Soak {
    Soak {
        seed,
        seeds: 1,
        peers: None,
        seconds: 60,
        malicious: None,
        routers: Some(1.0),
        cursors: Some(Cursors::Local),
        sites: false,
        erasures: false,
        registers: false,
        mix: None,
        injected: None,
        trace: None,
        settings: Settings::default(),
    }
}

/// The origin and the first peer that it meets have both just started, so neither applies its retention yet.
#[test]
fn a_copy_that_is_about_to_expire_leaves_a_transaction_in_the_outbox() {
    let report = soak_behind_routers(1_798_812_096).run().expect("no file is written");
    assert!(!report.failed(), "{report}");
}

/// The peer restarts with its clock set back, while another peer still has a slow link to its former process.
#[test]
fn a_slow_link_to_a_dead_process_does_not_make_its_successor_a_duplicate() {
    let report = soak_behind_routers(1_798_821_385).run().expect("no file is written");
    assert!(!report.failed(), "{report}");
}

#[test]
fn all_properties_hold_under_random_faults_behind_routers() {
    let mut local = 0;
    let mut punched = 0;
    for registers in [false, true] {
        let soak = Soak {
            seeds: scale(8),
            peers: Some(12),
            seconds: 20,
            registers,
            cursors: None,
            ..soak_behind_routers(1)
        };
        let report = soak.run().expect("no file is written");
        assert!(!report.failed(), "{report}");
        local += report.runs.iter().map(|run| run.local_links).sum::<u64>();
        punched += report.runs.iter().map(|run| run.punched_links).sum::<u64>();
    }
    assert!(local > 0 && punched > 0, "{local} links in LANs and {punched} through NATs");
}

#[test]
fn ten_peers_behind_routers_meet_the_targets_of_reach() {
    let files = ["30-routers-50", "31-routers-80"].map(|name| format!("scenarios/reach/{name}.yaml").into());
    let mut cells = cells::read(&files).expect("they are good");
    cells.retain(|cell| cell.reach.peers == 10);
    let report = matrix::run(&cells, 1, &|_| {});
    assert_eq!((report.cells.len(), report.missed()), (2, 0), "{report}");
}
