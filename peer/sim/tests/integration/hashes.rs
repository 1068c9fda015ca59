//! Hashes over everything that simulated peers do and send. A change of structure or names leaves them as
//! they are.
//!
//! After a change of behaviour, record them anew: `INSTA_UPDATE=always cargo test -p sorcha-peer-sim --test
//! integration hashes`.

use std::fmt::Write as _;
use std::time::Duration;

use bytes::Bytes;
use sorcha_peer_core::KnownRecords;
use sorcha_peer_core::ban::{Ban, BannedBy, Subject};
use sorcha_peer_core::event::Input;
use sorcha_peer_core::types::{Address, WallTime};
use sorcha_peer_sim::network::geography::Geography;
use sorcha_peer_sim::scenario::bulk::{CatchUp, SlowLine};
use sorcha_peer_sim::scenario::discovery::Discovery;
use sorcha_peer_sim::scenario::reach::{Faults, Reach};
use sorcha_peer_sim::scenario::soak::{Cursors, Soak};
use sorcha_peer_sim::world::{Settings, World};

const SECOND: u64 = 1_000_000;

fn settings() -> Settings {
    Settings { through_wire: true, ..Settings::default() }
}

/// The trace hash of each seed of `soak`.
fn soak_hashes(seeds: u64, registers: bool) -> String {
    let soak = Soak {
        seed: 1,
        seeds,
        peers: None,
        seconds: 15,
        malicious: None,
        routers: Some(0.0),
        cursors: Some(Cursors::Local),
        sites: false,
        erasures: false,
        registers,
        mix: None,
        injected: None,
        trace: None,
        settings: settings(),
    };
    let report = soak.run().expect("no file is written");
    report.runs.iter().fold(String::new(), |mut text, run| {
        writeln!(text, "{} {}", run.seed, run.trace).expect("a text takes everything");
        text
    })
}

#[test]
fn random_faults() {
    let hashes = soak_hashes(sorcha_test_size::scale(30), false);
    if sorcha_test_size::is_basic() {
        let all = include_str!("snapshots/integration__hashes__random_faults.snap");
        assert!(
            all.contains(&format!("---\n{hashes}")),
            "the hashes of the first seeds have changed:\n{hashes}"
        );
    } else {
        insta::assert_snapshot!(hashes);
    }
}

#[test]
fn random_faults_with_registers() {
    let hashes = soak_hashes(5, true);
    insta::assert_snapshot!(hashes);
}

#[test]
fn transactions_in_a_grid() {
    let reach = |peers, body_bytes, cold, faults| Reach {
        peers,
        transactions: 6,
        warm_up: 3,
        body_bytes,
        spacing_ms: 1_000,
        repair_rounds: 2,
        delay_ms: 60.0,
        sigma: 0.5,
        geography: Geography::default(),
        faults: Faults { tcp_loss: 0.05, ..faults },
        bandwidth_bps: 0,
        download_bps: 0,
        slow_start: false,
        buffered: false,
        heartbeat: true,
        cold,
        warm_start: false,
        members: 0,
        seed: 1,
        settings: settings(),
    };
    let faults =
        Faults { nat: 0.2, withholding: 0.1, churn_per_minute: 3.0, newcomers: 0.1, ..Faults::default() };
    let runs = [
        ("small", reach(12, 900, true, Faults::default())),
        ("large bodies", reach(30, 100_000, false, Faults::default())),
        ("faults", reach(70, 2_000, false, faults)),
    ];
    insta::assert_debug_snapshot!(runs.map(|(name, reach)| (name, reach.run().trace)));
}

#[test]
fn discovery_and_an_eclipse() {
    let run = |text: &str| {
        let mut scenario = Discovery::read(text).expect("it is a scenario");
        scenario.settings.through_wire = true;
        scenario.run().trace
    };
    insta::assert_debug_snapshot!([
        run("name: x\npeers: 80\naddresses: 3\nstartS: 5\nwatchedS: 30\n"),
        run(
            "name: x\npeers: 30\naddresses: 8\nmalicious: 0.3\nmaliciousAddresses: 0.8\nnewcomers: 5\nstartS: 5\nwatchedS: 40\n"
        ),
    ]);
}

#[test]
fn bulk_transfers() {
    let catch_up = CatchUp {
        peers: 4,
        gap: 4_000,
        body_bytes: 64,
        delay_ms: 80.0,
        bandwidth_bps: 0,
        live_every: SECOND / 20,
        most: 30 * SECOND,
        through_wire: true,
    };
    let slow_line = SlowLine {
        links: 10,
        bodies: 2,
        body_bytes: 1 << 20,
        bandwidth_bps: 10_000_000,
        delay_ms: 20.0,
        lasts: 10 * SECOND,
        through_wire: true,
    };
    insta::assert_debug_snapshot!([catch_up.run().trace, slow_line.run().trace]);
}

/// Covers the inputs that no random fault generates.
#[test]
fn orders_of_people_and_applications() {
    const PEERS: usize = 30;
    const DOUBLED: usize = 7;
    let mut world = World::new(settings());
    for peer in 0..PEERS {
        world.add((0..3).filter(|address| *address != peer).collect());
    }
    for peer in 0..PEERS {
        world.start(peer, &KnownRecords::default());
    }
    world.run_until(20 * SECOND);
    let ids: Vec<_> = (0..20_u8)
        .filter_map(|number| {
            let token = world.submit(usize::from(number) % PEERS, Bytes::from(vec![number; 500]), "")?;
            world.run_until(world.state.now + SECOND / 10);
            world.state.ledger.submissions[token as usize].reply.clone()?.ok()
        })
        .collect();
    assert_eq!(ids.len(), 20);
    let subject = Subject::Peer(world.state.machines[4].id);
    let ban = Ban {
        subject,
        name: String::new(),
        by: BannedBy::Person,
        reason: "a test".to_owned(),
        since: WallTime::default(),
        until: None,
    };
    let holders = |token, id, wait| Input::AwaitHolders { token, id, wanted: 20, wait };
    let orders = [
        (0, holders(1, ids[0], Duration::from_secs(3))),
        (0, holders(2, ids[1], Duration::ZERO)),
        (1, Input::Damaged { ids: ids[..10].to_vec() }),
        (2, Input::Ban(ban)),
        (3, Input::CertificateChanged),
        (3, Input::TrustChanged),
        (5, Input::Addresses { addresses: vec![Address::new("192.0.2.1:7450")] }),
        (6, Input::Ping { token: 9, peer: world.state.machines[8].id }),
        (8, Input::Drain { leaving: vec![world.state.machines[9].id], leave: true }),
        (10, Input::RetryOutbox { ids: ids.clone() }),
        (10, Input::DiscardOutbox { ids: ids.clone() }),
        (2, Input::Unban(subject)),
        (8, Input::Resume),
    ];
    for (peer, order) in orders {
        world.send_input(peer, order);
        world.run_until(world.state.now + 5 * SECOND);
    }
    let double = world.add_double(DOUBLED, vec![0, 1, 2]);
    world.start(double, &KnownRecords::default());
    world.run_until(world.state.now + 90 * SECOND);
    insta::assert_snapshot!(world.state.trace.digest());
}
