//! Restarts of one peer after its disk was lost or restored from a backup, with its clock set back.

use std::collections::BTreeSet;

use bytes::Bytes;
use sorcha_peer_core::KnownRecords;
use sorcha_peer_core::event::{Input, Verdict, Verifiable};
use sorcha_peer_sim::peers::WALL_START_MS;
use sorcha_peer_sim::property::Property;
use sorcha_peer_sim::scenario::soak::mix::Mix;
use sorcha_peer_sim::scenario::soak::{Cursors, Soak};
use sorcha_peer_sim::world::{Settings, World};
use sorcha_test_size::{sample, scale};

const SECOND: u64 = 1_000_000;
const PEERS: usize = 6;
/// The peer whose disk and clock fail.
const UNLUCKY: usize = 4;

fn network() -> World {
    let mut world = World::new(Settings { checked: true, ..Settings::default() });
    for peer in 0..PEERS {
        world.add((0..3).filter(|address| *address != peer).collect());
        world.start(peer, &KnownRecords::default());
    }
    world.run_until(10 * SECOND);
    world
}

fn run_for(world: &mut World, seconds: u64) {
    let until = world.state.now + seconds * SECOND;
    world.run_until(until);
}

/// The peer starts with another disk, and its clock shows the same time as at the start before.
fn start_again_at(world: &mut World, shown_s: i64, by_backup: bool) {
    world.replace_disk(UNLUCKY, by_backup);
    let now_ms = (world.state.now / 1000) as i64;
    world.switch_on(UNLUCKY, shown_s * 1000 - now_ms);
    world.start(UNLUCKY, &KnownRecords::default());
}

#[test]
fn starts_by_a_clock_that_begins_at_the_same_time_again_number_no_two_transactions_alike() {
    for by_backup in [false, true] {
        let mut world = network();
        world.back_up(UNLUCKY);
        for start in 0..10_u8 {
            start_again_at(&mut world, -5, by_backup);
            for number in 0..3 {
                world.submit(UNLUCKY, Bytes::from(vec![start, number]), "");
            }
            run_for(&mut world, 7);
        }
        let violations = &world.state.checker.as_ref().expect("one watches").violations;
        let doubled = violations.iter().filter(|found| found.property == Property::OneSequenceOneId);
        assert_eq!(doubled.count(), 0, "{violations:#?}");
    }
}

/// The peers that still know `UNLUCKY`.
fn knows(world: &World) -> BTreeSet<usize> {
    let id = world.state.machines[UNLUCKY].id;
    let others = world.state.machines.iter().filter(|machine| machine.number != UNLUCKY);
    let knows = others.filter(|machine| {
        let core = machine.core.as_ref().expect("it runs");
        core.view().peers(machine.now(world.state.now)).iter().any(|peer| peer.id == id)
    });
    knows.map(|machine| machine.number).collect()
}

#[test]
fn a_peer_that_others_know_from_a_later_start_is_believed_when_it_leaves() {
    for stays_s in [3, 40] {
        let mut world = network();
        start_again_at(&mut world, -600, false);
        run_for(&mut world, stays_s);
        assert_eq!(knows(&world).len(), PEERS - 1);
        world.send_input(UNLUCKY, Input::Drain { leaving: Vec::new(), leave: true });
        run_for(&mut world, 20);
        assert_eq!(knows(&world), BTreeSet::new(), "after {stays_s} s");
        let doubles = &world.state.ledger.doubles;
        assert!(doubles.is_empty(), "only one process runs: {doubles:?}");
    }
}

#[test]
fn a_peer_that_is_known_from_a_later_start_can_spread_its_new_address() {
    let mut world = network();
    start_again_at(&mut world, -600, false);
    let address = sorcha_peer_core::types::Address::new("10.0.0.99:7450");
    world.send_input(UNLUCKY, Input::Addresses { addresses: vec![address.clone()] });
    run_for(&mut world, 60);
    let id = world.state.machines[UNLUCKY].id;
    for machine in world.state.machines.iter().filter(|machine| machine.number != UNLUCKY) {
        let peers = machine.core.as_ref().expect("it runs").view().peers(machine.now(world.state.now));
        let known = peers.iter().find(|peer| peer.id == id).expect("it is a member");
        assert_eq!(known.addresses, std::slice::from_ref(&address), "peer {}", machine.number);
    }
}

#[test]
fn a_peer_whose_later_start_has_left_or_was_forgotten_becomes_a_member_again() {
    for has_left in [true, false] {
        let mut world = network();
        if has_left {
            world.send_input(UNLUCKY, Input::Drain { leaving: Vec::new(), leave: true });
            run_for(&mut world, 20);
        }
        world.crash(UNLUCKY, false);
        run_for(&mut world, 1_800);
        assert_eq!(knows(&world), BTreeSet::new());
        start_again_at(&mut world, -600, false);
        run_for(&mut world, 60);
        assert_eq!(knows(&world).len(), PEERS - 1, "has left: {has_left}");
        let doubles = &world.state.ledger.doubles;
        assert!(doubles.is_empty(), "only one process runs: {doubles:?}");
    }
}

#[test]
fn it_becomes_a_member_again_even_if_the_certificate_of_its_later_start_is_revoked() {
    let mut world = network();
    world.crash(UNLUCKY, false);
    run_for(&mut world, 1_800);
    assert_eq!(knows(&world), BTreeSet::new());
    world.state.probe.verdict = Some(|item| match item {
        Verifiable::Record(signed)
            if signed.record.uri.ends_with(&UNLUCKY.to_string())
                && signed.record.incarnation >= WALL_START_MS - 300_000 =>
        {
            Verdict::untrusted("revoked")
        }
        _ => Verdict::Valid,
    });
    start_again_at(&mut world, -600, false);
    run_for(&mut world, 60);
    assert_eq!(knows(&world).len(), PEERS - 1);
}

/// Regression seeds: each once found a bug in `sorcha-peer-sim soak`. They run with the program's defaults.
#[test]
fn seeds_that_found_a_fault_hold() {
    let seeds = [2_026_122_391, 2_026_122_479, 31_417_036, 31_416_674, 31_416_756, 45_600_094];
    for seed in sample(seeds.into_iter().chain([
        12_595_596_117,
        12_595_596_543,
        12_605_600_325,
        12_605_601_153,
        13_000_003_213,
        13_000_006_114,
        15_100_003_166,
        15_100_007_140,
    ])) {
        let soak = Soak {
            seed,
            seeds: 1,
            peers: None,
            seconds: 60,
            malicious: None,
            routers: Some(0.0),
            cursors: Some(Cursors::Local),
            sites: false,
            erasures: false,
            registers: false,
            mix: None,
            injected: None,
            trace: None,
            settings: Settings::default(),
        };
        let report = soak.run().expect("no file is written");
        assert!(!report.failed(), "{report:#?}");
    }
}

#[test]
fn restored_disks_and_clocks_that_jump_break_nothing() {
    let mix = Mix {
        peers: 8,
        seconds: 60,
        restore_every_seconds: 2.0,
        wipe_every_seconds: 8.0,
        clock_every_seconds: 1.0,
        leave: true,
        ..Mix::calm()
    };
    let soak = Soak {
        seed: 1,
        seeds: scale(4),
        peers: None,
        seconds: 60,
        malicious: None,
        routers: Some(0.0),
        cursors: Some(Cursors::Local),
        sites: false,
        erasures: false,
        registers: false,
        mix: Some(("mix.yaml".into(), mix)),
        injected: None,
        trace: None,
        settings: Settings::default(),
    };
    let report = soak.run().expect("no file is written");
    assert!(!report.failed(), "{report:#?}");
}
