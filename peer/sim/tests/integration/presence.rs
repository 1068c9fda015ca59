//! Which members a peer shows as connected, while other members crash, are cut off, or cannot be dialled.

use std::collections::BTreeSet;

use sorcha_peer_core::KnownRecords;
use sorcha_peer_core::presence::{LinksOfOthers, MemberStates, PresenceRules, name_of};
use sorcha_peer_core::view::PeerView;
use sorcha_peer_sim::network::partition::Partition;
use sorcha_peer_sim::world::{Settings, World};

const SECOND: u64 = 1_000_000;
const PEERS: usize = 6;
/// These two are behind NATs, so they have no link to each other.
const BEHIND_NAT: [usize; 2] = [4, 5];

fn network() -> World {
    let mut world = World::new(Settings::default());
    for peer in 0..PEERS {
        world.add(Vec::from_iter((peer > 0).then_some(0)));
    }
    for peer in BEHIND_NAT {
        world.put_behind_nat(peer);
    }
    for peer in 0..PEERS {
        world.start(peer, &KnownRecords::default());
    }
    world.run_until(60 * SECOND);
    world
}

/// `None` if the peer does not run.
fn observe(world: &World, peer: usize) -> Option<(PresenceRules, Vec<PeerView>)> {
    let machine = &world.state.machines[peer];
    let view = machine.core.as_ref()?.view();
    let now = machine.now(world.state.now);
    let heartbeat = world.state.settings.config.discovery.heartbeat_interval;
    Some((PresenceRules::new(&view.status(), heartbeat, now.wall), view.peers(now)))
}

/// The peers that `at` shows as away.
fn find_away(world: &World, at: usize) -> BTreeSet<usize> {
    let name = |peer: usize| name_of(&world.state.machines[peer].identity.uri).to_owned();
    let announce = |peer| {
        let (rules, peers) = observe(world, peer)?;
        Some((name(peer), rules.list_announced_links(&peers).into_iter().collect()))
    };
    let announced: LinksOfOthers = (0..PEERS).filter_map(announce).collect();
    let (rules, peers) = observe(world, at).expect("it runs");
    let states = rules.decide(&peers, &announced, &MemberStates::default());
    (0..PEERS).filter(|peer| *peer != at && !states.connected.contains_key(&name(*peer))).collect()
}

/// Waits for one heartbeat, and for the answer to the ping that follows it.
fn wait_for_pings(world: &mut World) {
    let heartbeat = world.state.settings.config.discovery.heartbeat_interval.as_micros() as u64;
    world.run_until(world.state.now + heartbeat + 2 * SECOND);
}

#[test]
fn no_member_of_an_idle_network_is_ever_shown_as_away() {
    let mut world = network();
    for _ in 0..1200 {
        world.run_until(world.state.now + SECOND / 10);
        for at in 0..PEERS {
            assert_eq!(find_away(&world, at), BTreeSet::new(), "at peer {at} after {} us", world.state.now);
        }
    }
}

#[test]
fn a_silent_crash_shows_everywhere_after_one_heartbeat_and_ends_with_the_restart() {
    let mut world = network();
    world.crash(5, true);
    wait_for_pings(&mut world);
    for at in 0..5 {
        assert_eq!(find_away(&world, at), BTreeSet::from([5]), "at peer {at}");
    }
    world.start(5, &KnownRecords::default());
    wait_for_pings(&mut world);
    for at in 0..5 {
        assert_eq!(find_away(&world, at), BTreeSet::new(), "at peer {at}");
    }
}

#[test]
fn each_side_of_a_partition_shows_the_other_as_away() {
    let mut world = network();
    let sides = [0, 0, 1, 1, 0, 1];
    world.set_partition(Partition::new(sides.to_vec(), false));
    wait_for_pings(&mut world);
    for at in 0..PEERS {
        let other_side = (0..PEERS).filter(|peer| sides[*peer] != sides[at]).collect();
        assert_eq!(find_away(&world, at), other_side, "at peer {at}");
    }
}
