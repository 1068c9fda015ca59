//! Tests the order of deliveries at one peer, with orders of arrival that a network seldom produces.

use std::sync::Arc;

use bytes::Bytes;
use rand::RngExt;
use rand::seq::SliceRandom;
use sorcha_peer_core::KnownRecords;
use sorcha_peer_core::config::INCARNATION_SPREAD_MS;
use sorcha_peer_core::envelope::{Envelope, Header};
use sorcha_peer_core::event::RetentionLimits;
use sorcha_peer_core::headers::Headers;
use sorcha_peer_core::types::{Hash, PeerId, WallTime};
use sorcha_peer_cursors::delivery::PREDECESSOR_WAIT;
use sorcha_peer_sim::check::Violation;
use sorcha_peer_sim::injected_fault::InjectedFault;
use sorcha_peer_sim::peers::WALL_START_MS;
use sorcha_peer_sim::queue::{Micros, SECOND};
use sorcha_peer_sim::random;
use sorcha_peer_sim::world::{Settings, World};

/// A transaction with its publication time by its origin's clock.
fn sign(origin: u8, incarnation: u64, sequence: u64, published: WallTime) -> Arc<Envelope> {
    let header = Header {
        network: "sim".into(),
        origin: PeerId::from_bytes([origin; 32]),
        incarnation,
        sequence,
        register: String::new(),
        private: None,
        register_sequence: 0,
        shared_key: None,
        headers: Headers::default(),
        published,
        body_bytes: 0,
        body_root: Hash::from_bytes([0; 32]),
    };
    let signed = Bytes::from(format!("{origin} {incarnation} {sequence}"));
    Arc::new(Envelope::new(header, signed, Bytes::new(), Bytes::new()))
}

/// Generates the arrivals of several origins over several incarnations, each with a random delay; a
/// random share never arrives.
fn arrivals_of(rng: &mut impl RngExt, apart: Micros) -> Vec<(Micros, Arc<Envelope>)> {
    let mut arrivals = Vec::new();
    let lost = rng.random_range(0.0..0.1);
    let stray = rng.random_range(0..3_000_000);
    for origin in 0..rng.random_range(1..5) {
        let mut at = rng.random_range(0..30 * apart);
        let clock_ahead_ms = rng.random_range(0..10_000);
        for _ in 0..rng.random_range(1..4) {
            // After a wiped disk and a clock that was set back, a later start has a lower number.
            let set_back_ms = if rng.random_bool(0.2) { rng.random_range(0..60_000) } else { 0 };
            let spread_ms = rng.random_range(0..INCARNATION_SPREAD_MS);
            let incarnation = WALL_START_MS + at / 1000 + spread_ms - set_back_ms;
            for sequence in 1..=rng.random_range(1..40) {
                at += rng.random_range(0..apart);
                let long = if rng.random_bool(0.05) { 20_000_000 } else { 0 };
                let late = rng.random_range(0..=stray) + rng.random_range(0..=long);
                if !rng.random_bool(lost) {
                    let at_ms = WallTime::from_unix_ms(WALL_START_MS + at / 1000 + clock_ahead_ms);
                    arrivals.push((at + late, sign(origin, incarnation, sequence, at_ms)));
                }
            }
        }
    }
    arrivals.shuffle(rng);
    arrivals.sort_by_key(|(at, _)| *at);
    arrivals
}

/// Lets random transactions arrive at a single peer, which crashes and whose clock jumps. Returns the
/// violations, and whether the peer's log has each transaction once.
fn play(seed: u64, injected: Option<InjectedFault>, with_retention: bool) -> (Vec<Violation>, bool) {
    let rng = &mut random::child(seed, "subscriber", 0);
    let mut world = World::new(Settings { seed, injected, checked: true, ..Settings::default() });
    let peer = world.add(Vec::new());
    let restart = |world: &mut World| {
        world.crash(peer, false);
        world.start(peer, &KnownRecords::default());
    };
    restart(&mut world);
    // Transactions younger than a minute are always kept, so a run with retention must be longer.
    let arrivals = arrivals_of(rng, if with_retention { 5_000_000 } else { 1_000_000 });
    let crashes = rng.random_range(0.0..0.1);
    let jumps = rng.random_range(0.0..0.05);
    let mut left = arrivals.as_slice();
    while let Some((at, _)) = left.first() {
        // Transactions that arrive close together are committed as one group.
        let until = at + rng.random_range(0..500_000);
        let (group, later) = left.split_at(left.partition_point(|(at, _)| *at <= until));
        left = later;
        world.run_until(until);
        world.place(peer, &group.iter().map(|(_, envelope)| envelope.clone()).collect::<Vec<_>>());
        if rng.random_bool(jumps) {
            // With larger clock jumps, retention would remove nothing.
            let stray_ms = if with_retention { 10_000 } else { 600_000 };
            world.set_wall_ahead(peer, rng.random_range(-stray_ms..stray_ms));
        }
        if with_retention && rng.random_bool(0.05) {
            let machine = &mut world.state.machines[peer];
            let ago = rng.random_range(60_000..90_000);
            let before = WallTime::from_unix_ms(machine.now(until).wall.as_unix_ms() - ago);
            machine.disk.expire(&RetentionLimits { before, ..RetentionLimits::default() }, &[]);
        }
        if rng.random_bool(crashes) {
            restart(&mut world);
        }
    }
    // Let all remaining waits expire, then restart once more.
    world.run_until(world.state.now + 6 * PREDECESSOR_WAIT.as_micros() as Micros);
    assert!(!world.clients.is_subscriber_waiting(&world.state), "seed {seed}");
    restart(&mut world);
    world.run_until(world.state.now + SECOND);
    let has_all = world.state.machines[peer].disk.store.log.entries().len() == arrivals.len();
    (world.state.checker.expect("the world is checked").violations, has_all)
}

/// Seeds of each test: a few seconds in a debug build.
const SEEDS: u64 = 200;

#[test]
fn the_delivery_guarantees_hold_for_any_order_of_arrival() {
    for seed in 0..SEEDS {
        assert_eq!(play(seed, None, false), (Vec::new(), true), "seed {seed}");
    }
}

#[test]
fn retention_removes_nothing_from_a_subscriber_without_a_gap() {
    for seed in 0..SEEDS {
        assert_eq!(play(seed, None, true).0, [], "seed {seed}");
    }
}

#[test]
fn injected_faults_of_a_subscription_are_caught() {
    for injected in [InjectedFault::OrderIgnored, InjectedFault::HeldBackPassed, InjectedFault::NotWaited] {
        let caught = (0..SEEDS).any(|seed| {
            let (violations, _) = play(seed, Some(injected), false);
            violations.iter().any(|violation| injected.properties().contains(&violation.property))
        });
        assert!(caught, "{injected:?}");
    }
}
