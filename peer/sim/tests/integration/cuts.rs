//! After a cut has ended, every peer knows every other one again, and pushes reach all. Reconciliation would
//! hide it if they did not.

use std::ops::RangeInclusive;

use sorcha_peer_core::KnownRecords;
use sorcha_peer_sim::network::Conditions;
use sorcha_peer_sim::network::geography::Geography;
use sorcha_peer_sim::network::partition::Partition;
use sorcha_peer_sim::peers::Machine;
use sorcha_peer_sim::world::{Settings, World};

const SECOND: u64 = 1_000_000;
/// Links end within 15 s, and members are forgotten 15 s later, so these cuts end before, while and after
/// that happens.
const CUT_SECONDS: [u64; 5] = [18, 22, 26, 34, 120];
/// Enough for pushes between any two of the first six regions, and too little for an announcement and a fetch
/// on top.
const PUSH_TIME_MAX: u64 = 300_000;

fn run_for(world: &mut World, time: u64) {
    world.run_until(world.state.now + time);
}

fn new_world(seed: u64, geography: Geography) -> World {
    // Same as the real transport's connect timeout (`CONNECT_WITHIN`).
    let conditions = Conditions { geography, dial_timeout: 3 * SECOND, ..Conditions::default() };
    World::new(Settings { seed, conditions, ..Settings::default() })
}

fn start_all(mut world: World) -> World {
    for peer in 0..world.state.machines.len() {
        world.start(peer, &KnownRecords::default());
    }
    run_for(&mut world, 90 * SECOND);
    assert_eq!(count_unknown(&world), 0, "before the cut");
    world
}

/// Clusters whose peers have the addresses that an operator gives them. The last one only dials out.
fn clusters(seed: u64, regions: u8, size: usize, exposed: u16) -> World {
    let geography = Geography { regions, exposed, closed: 1, ..Geography::default() };
    let mut world = new_world(seed, geography);
    let peers = usize::from(regions) * size;
    for peer in 0..peers {
        let own_site = (geography.region(peer)..peers).step_by(regions.into()).take(2);
        let partners = (0..peers).filter(|other| geography.is_exposed(*other));
        world.add(own_site.chain(partners).filter(|other| *other != peer).collect());
    }
    start_all(world)
}

/// No sites, and three entry points. Every third of the other peers is behind a NAT.
fn one_grid(seed: u64, peers: usize) -> World {
    let mut world = new_world(seed, Geography::default());
    for peer in 0..peers {
        world.add((0..3).filter(|other| *other != peer).collect());
    }
    (4..peers).step_by(3).for_each(|peer| world.put_behind_nat(peer));
    start_all(world)
}

fn cut_for(world: &mut World, seconds: u64, is_cut_off: impl Fn(usize) -> bool) {
    let sides = (0..world.state.machines.len()).map(|peer| is_cut_off(peer).into());
    world.set_partition(Partition::new(sides.collect(), false));
    run_for(world, seconds * SECOND);
    world.set_partition(Partition::none());
}

/// The pairs of peers of which the first does not know the second.
fn count_unknown(world: &World) -> usize {
    let machines = &world.state.machines;
    let known = |machine: &Machine| machine.core.as_ref().expect("it runs").view().status().peers_known;
    machines.iter().map(|machine| machines.len() - 1 - known(machine)).sum()
}

/// Asserts that all know all in each of these seconds from now.
fn assert_all_known(world: &mut World, seconds: RangeInclusive<u64>, case: &str) {
    let began = world.state.now;
    for second in seconds {
        world.run_until(began + second * SECOND);
        assert_eq!(count_unknown(world), 0, "{second} s after {case}");
    }
}

/// Every peer publishes one transaction.
fn assert_pushes_reach_all(world: &mut World, case: &str) {
    let peers = world.state.machines.len();
    for peer in 0..peers {
        world.submit(peer, peer.to_string().into(), "");
    }
    run_for(world, PUSH_TIME_MAX);
    let held = world.state.machines.iter().map(|machine| machine.disk.store.transactions.len());
    assert_eq!(held.collect::<Vec<_>>(), vec![peers; peers], "after {case}");
}

#[test]
fn three_clusters_push_to_each_other_again() {
    for (site, seconds) in (0..3).flat_map(|site| CUT_SECONDS.map(|seconds| (site, seconds))) {
        let mut world = clusters(seconds, 3, 3, 1);
        let case = format!("site {site} was cut off for {seconds} s");
        cut_for(&mut world, seconds, |peer| peer % 3 == site);
        assert_all_known(&mut world, 30..=40, &case);
        assert_pushes_reach_all(&mut world, &case);
    }
}

#[test]
fn one_cluster_of_many_learns_of_all_others_again() {
    for (site, seconds) in [(0, 26), (0, 120), (5, 22), (5, 120)] {
        let mut world = clusters(seconds, 6, 8, 2);
        let case = format!("site {site} was cut off for {seconds} s");
        cut_for(&mut world, seconds, |peer| peer % 6 == site);
        assert_all_known(&mut world, 30..=40, &case);
        assert_pushes_reach_all(&mut world, &case);
    }
}

#[test]
fn a_small_part_of_one_grid_learns_of_the_rest_again() {
    for seconds in CUT_SECONDS {
        let mut world = one_grid(seconds, 50);
        cut_for(&mut world, seconds, |peer| peer % 7 == 5);
        assert_all_known(&mut world, 30..=40, &format!("a cut of {seconds} s"));
    }
}

#[test]
fn a_short_cut_makes_no_cluster_forget_another() {
    for (seed, seconds) in (1..=3).flat_map(|seed| [15, 17].map(|seconds| (seed, seconds))) {
        let mut world = clusters(seed, 3, 6, 2);
        cut_for(&mut world, seconds, |peer| peer % 3 == 0);
        assert_all_known(&mut world, 0..=30, &format!("a cut of {seconds} s, seed {seed}"));
    }
}
