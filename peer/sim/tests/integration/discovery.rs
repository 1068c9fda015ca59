//! Peers that start together and know a few addresses each find all others.

use sorcha_peer_core::KnownRecords;
use sorcha_peer_sim::network::Conditions;
use sorcha_peer_sim::network::delay::Delay;
use sorcha_peer_sim::scenario::discovery::Discovery;
use sorcha_peer_sim::world::{Settings, World};

const SECOND: u64 = 1_000_000;

/// How many other peers each peer knows at time `after` past the last start. Each has two bootstrap
/// addresses.
fn known(peers: usize, seed: u64, within: u64, after: u64) -> Vec<usize> {
    let delay = Delay { mean_ms: 20.0, ..Conditions::default().delay };
    let conditions = Conditions { delay, ..Conditions::default() };
    let mut world = World::new(Settings { seed, conditions, ..Settings::default() });
    for peer in 0..peers {
        // The previous peer, so that the graph is connected, and one other.
        let other = (peer * 7 + seed as usize * 13 + 3) % peers;
        let addresses = [peer.saturating_sub(1), other];
        world.add(addresses.into_iter().filter(|address| *address != peer).collect());
    }
    for peer in 0..peers {
        // Start in a shuffled order, so that most peers dial some that are not running yet.
        let turn = (peer * 19 + seed as usize) % peers;
        world.run_until(world.state.now.max(within * peer as u64 / peers as u64));
        world.start(turn, &KnownRecords::default());
    }
    world.run_until(world.state.now + after);
    let status = |core: &sorcha_peer_core::Peer| core.view().status().peers_known;
    world.state.machines.iter().map(|machine| machine.core.as_ref().map_or(0, status)).collect()
}

#[test]
fn peers_that_start_together_know_each_other_soon() {
    for seed in 1..=5 {
        for within in [0, SECOND, 10 * SECOND] {
            let known = known(51, seed, within, 30 * SECOND);
            let strangers: Vec<_> = known.iter().filter(|known| **known < 50).collect();
            assert!(strangers.is_empty(), "seed {seed}, started within {within} us: {strangers:?} of 50");
        }
    }
}

#[test]
fn a_hundred_and_one_know_each_other_within_half_a_minute() {
    let known = known(101, 1, 2 * SECOND, 30 * SECOND);
    assert!(known.iter().all(|known| *known == 100), "{known:?}");
}

#[test]
fn a_network_begins_with_one_address_that_has_room_for_a_part_of_it() {
    const PEERS: usize = 200;
    const LINKS_MAX: usize = 100;
    let mut settings = Settings::default();
    settings.config.limits.links_max = LINKS_MAX;
    let mut world = World::new(settings);
    for peer in 0..PEERS {
        world.add((peer > 0).then_some(0).into_iter().collect());
    }
    for peer in 0..PEERS {
        world.run_until(world.state.now.max(5 * SECOND * peer as u64 / PEERS as u64));
        world.start(peer, &KnownRecords::default());
    }
    let mut seed_links = 0;
    for _ in 0..120 {
        world.run_until(world.state.now + SECOND);
        let status = |peer: usize| world.state.machines[peer].core.as_ref().expect("it runs").view().status();
        seed_links = status(0).peers_linked;
        if (0..PEERS).all(|peer| status(peer).peers_known == PEERS - 1) {
            world.run_until(world.state.now + 30 * SECOND);
            let links =
                |peer: usize| world.state.machines[peer].core.as_ref().unwrap().view().status().peers_linked;
            let mean = (0..PEERS).map(links).sum::<usize>() / PEERS;
            assert!(links(0) < mean * 3 / 2, "the address keeps {} links, the mean is {mean}", links(0));
            return;
        }
    }
    let known = |peer: usize| world.state.machines[peer].core.as_ref().unwrap().view().status().peers_known;
    let known: Vec<_> = (0..PEERS).map(known).collect();
    panic!("not all know all after two minutes, {seed_links} links at the address: {known:?}");
}

#[test]
fn only_dead_peers_are_forgotten_and_within_a_minute() {
    const PEERS: usize = 120;
    const STAY: usize = 80;
    for (silent, hidden) in [(false, 0), (true, 0), (false, 2), (true, 2)] {
        // Same as the real transport's connect timeout (`CONNECT_WITHIN`).
        let conditions = Conditions { dial_timeout: 3 * SECOND, ..Conditions::default() };
        let mut world = World::new(Settings { conditions, ..Settings::default() });
        for peer in 0..PEERS {
            world.add((0..3).filter(|address| *address != peer).collect());
        }
        for peer in (3..PEERS).filter(|peer| peer % 3 < hidden) {
            world.put_behind_nat(peer);
        }
        for peer in 0..PEERS {
            world.start(peer, &KnownRecords::default());
        }
        world.run_until(world.state.now + 40 * SECOND);
        for peer in STAY..PEERS {
            world.crash(peer, silent);
        }
        world.run_until(world.state.now + 60 * SECOND);
        let known = |peer: usize| {
            world.state.machines[peer].core.as_ref().expect("it runs").view().status().peers_known
        };
        let others: Vec<usize> = (0..STAY).map(known).filter(|known| *known != STAY - 1).collect();
        assert!(
            others.is_empty(),
            "silent: {silent}, {hidden} of 3 behind NAT: {others:?} instead of {}",
            STAY - 1
        );
    }
}

#[test]
fn under_churn_only_departed_peers_are_forgotten() {
    for nat in [0.0, 0.5] {
        let text = format!("name: x\npeers: 60\nchurnPerMinute: 0.3\nwatchedS: 120\nnat: {nat}\n");
        let report = Discovery::read(&text).expect("it is a scenario").run();
        assert!(report.replaced >= 35, "{report:?}");
        assert_eq!((report.forgotten, report.missing, report.refused), (0, 0, 0), "{report:?}");
        assert!(report.remembered_s.max < 60.0 && report.joined_s.max < 30.0, "{report:?}");
        assert_eq!(report.fullest.iter().find(|size| size.len > size.max), None);
    }
}

#[test]
fn a_small_network_reports_the_number_of_known_peers_that_was_measured() {
    let scenario = Discovery::read("name: small\npeers: 15\nwatchedS: 30\n").expect("the scenario is valid");
    assert_eq!(scenario.run().first_known, 14);
}
