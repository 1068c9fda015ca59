//! Two processes run with one certificate: the later one stays, the earlier one is notified, and neither
//! causes a flood of dials.

use sorcha_peer_core::KnownRecords;
use sorcha_peer_sim::network::partition::Partition;
use sorcha_peer_sim::world::{Settings, World};

const SECOND: u64 = 1_000_000;
const PEERS: usize = 30;
/// The peer whose certificate is copied.
const ORIGINAL: usize = 7;

fn status(world: &World, peer: usize) -> sorcha_peer_core::view::StatusView {
    world.state.machines[peer].core.as_ref().expect("it runs").view().status()
}

/// A network in which, after a minute, a second process starts with the certificate of one peer.
fn doubled() -> (World, usize) {
    let mut world = World::new(Settings::default());
    for peer in 0..PEERS {
        world.add((0..3).filter(|address| *address != peer).collect());
    }
    for peer in 0..PEERS {
        world.start(peer, &KnownRecords::default());
    }
    world.run_until(60 * SECOND);
    let double = world.add_double(ORIGINAL, vec![0, 1, 2]);
    world.start(double, &KnownRecords::default());
    (world, double)
}

#[test]
fn the_later_of_two_processes_with_one_certificate_stays_and_peers_report_it() {
    let (mut world, double) = doubled();
    world.run_until(180 * SECOND);
    let reporters: Vec<usize> = world.state.ledger.doubles.iter().map(|(_, peer, _)| *peer).collect();
    for peer in [ORIGINAL, double] {
        let count = reporters.iter().filter(|notified| **notified == peer).count();
        assert_eq!(count, 1, "{peer}: {:?}", world.state.ledger.doubles);
        let detail = status(&world, peer).duplicate.expect("its status says so").to_string();
        for named in [&world.state.machines[ORIGINAL].address, &world.state.machines[double].address] {
            assert!(detail.contains(named.as_str()), "{detail}");
        }
        assert!(detail.contains("/peer-00007") && detail.contains("Stop"), "{detail}");
    }
    assert!(reporters.len() > 2, "third peers are told too");
    assert!(reporters.len() <= PEERS + 1, "each once");
    let links = status(&world, double).peers_linked;
    assert!(links >= 8, "the later one takes part, with {links} links");
}

#[test]
fn two_processes_with_one_certificate_keep_no_peer_busy() {
    let (mut world, _) = doubled();
    world.run_until(120 * SECOND);
    world.state.ledger.begin_stretch();
    let links = world.state.network.links_made();
    world.run_until(720 * SECOND);
    let dials = world.state.ledger.dials;
    // Ten minutes: the earlier process dials each peer only every few minutes.
    assert!(dials < 6 * PEERS as u64, "{dials} dials");
    assert!(world.state.network.links_made() - links < 6 * PEERS);
}

#[test]
fn a_network_that_runs_twice_is_noticed_whichever_processes_started_later() {
    for seed in 0..60 {
        let mut world = World::new(Settings { seed, ..Settings::default() });
        world.add(vec![2]);
        world.add(vec![0, 2]);
        world.add_double(0, vec![0]);
        world.add_double(1, vec![0, 2]);
        world.set_partition(Partition::new(vec![0, 0, 1, 1], false));
        for peer in 0..4 {
            // On a machine that was just switched on, chance decides which start counts as the later one.
            world.switch_on(peer, 0);
            world.start(peer, &KnownRecords::default());
        }
        world.run_until((20 + seed) * SECOND);
        world.set_partition(Partition::none());
        world.run_until((120 + seed) * SECOND);
        let mut warnings = (0..4).filter_map(|peer| status(&world, peer).duplicate);
        assert!(
            warnings.any(|warning| warning.is_displaced && warning.fact.contains("that started later")),
            "seed {seed}"
        );
    }
}

#[test]
fn a_restart_is_no_second_process() {
    let mut world = World::new(Settings::default());
    for peer in 0..10 {
        world.add((0..3).filter(|address| *address != peer).collect());
        world.start(peer, &KnownRecords::default());
    }
    for round in 1..20 {
        world.run_until(round * 20 * SECOND);
        world.crash(5, round % 2 == 0);
        world.run_until(round * 20 * SECOND + round * SECOND / 2);
        world.start(5, &KnownRecords::default());
    }
    assert_eq!(world.state.ledger.doubles, []);
    assert_eq!(status(&world, 5).duplicate, None);
}
