//! Stops, crashes, replaces and partitions keepers at random.

use std::collections::BTreeSet;
use std::rc::Rc;

use sorcha_peer_cursors::Input;

use super::cluster::Cluster;
use super::executor::{MS, SECOND};
use super::mix::Faults;
use super::process::Process;
use crate::queue::Micros;

const FAULTS_DURATION: Micros = 15 * SECOND;

pub(super) async fn inject_faults(cluster: &Rc<Cluster>) {
    let environment = &cluster.environment;
    let until = environment.now() + FAULTS_DURATION;
    while environment.now() < until {
        environment.pause(100 * MS..2 * SECOND).await;
        if environment.mix.faults == Faults::All {
            environment.executor.spawn(inject_any_fault(Rc::clone(cluster)));
        } else {
            inject_single_fault(cluster).await;
        }
    }
}

/// A running keeper: usually one that has claimed a cursor.
fn choose_victim(cluster: &Cluster) -> Option<usize> {
    let environment = &cluster.environment;
    let mut keepers = cluster.running();
    let serves = |keeper: &Rc<Process>| environment.mix.names().any(|name| keeper.has_claimed(name));
    if keepers.iter().any(serves) && environment.chance(0.7) {
        keepers.retain(serves);
    }
    (!keepers.is_empty()).then(|| keepers[environment.pick(keepers.len())].index)
}

/// Stops or crashes a keeper, and starts it again later.
async fn restart(cluster: &Cluster, victim: usize, may_crash: bool) {
    let environment = &cluster.environment;
    if may_crash && environment.chance(0.7) {
        environment.checker().note_crash(environment.now());
        environment.count("crashes");
        cluster.kill(victim);
        if environment.chance(0.3) {
            environment.count("lost disks");
            cluster.wipe(victim);
        }
    } else {
        environment.count("orderly stops");
        cluster.stop(victim).await;
    }
    environment.pause(200 * MS..6 * SECOND).await;
    cluster.start(victim);
}

/// Removes a keeper with its disk, unless fewer than two members of the private register would stay, or adds
/// one.
async fn scale(cluster: &Cluster, victim: usize) {
    let environment = &cluster.environment;
    let stays = |keeper: &&Rc<Process>| keeper.index != victim && environment.mix.is_member(keeper.index);
    if let Some(absent) = (0..environment.mix.keepers).find(|keeper| cluster.process(*keeper).is_none())
        && environment.chance(0.6)
    {
        environment.count("scaled up");
        cluster.start(absent);
    } else if cluster.running().iter().filter(stays).count() >= 2 {
        environment.count("scaled down");
        cluster.stop(victim).await;
        cluster.wipe(victim);
    }
}

async fn inject_single_fault(cluster: &Cluster) {
    let environment = &cluster.environment;
    let victim = choose_victim(cluster).expect("two keepers stay");
    if environment.chance(0.3) {
        scale(cluster, victim).await;
    } else {
        restart(cluster, victim, environment.mix.faults == Faults::Crashes).await;
    }
    cluster.await_serving().await;
}

async fn inject_any_fault(cluster: Rc<Cluster>) {
    let (environment, Some(victim)) = (&cluster.environment, choose_victim(&cluster)) else { return };
    match environment.draw(0..11) {
        0..4 => restart(&cluster, victim, true).await,
        4 => scale(&cluster, victim).await,
        6 => {
            if let Some(process) = cluster.hand_over(victim).await {
                environment.count("cancelled drains");
                process.handle(Input::Resume);
            }
        }
        5 => {
            environment.count("keepers cut off from workers");
            environment.unreachable.borrow_mut().insert(victim);
            environment.pause(SECOND..12 * SECOND).await;
            environment.unreachable.borrow_mut().remove(&victim);
        }
        _ => {
            let (side, rest): (Vec<usize>, Vec<usize>) = (0..environment.mix.keepers)
                .partition(|keeper| *keeper == victim || environment.chance(0.25));
            let (outward, inward) =
                [(true, true), (true, true), (true, false), (false, true)][environment.pick(4)];
            environment.count(if outward == inward { "two-way partitions" } else { "one-way partitions" });
            let pairs = side.iter().flat_map(|inner| rest.iter().map(move |outer| (*inner, *outer)));
            let directions = pairs.flat_map(|(inner, outer)| {
                [outward.then_some((inner, outer)), inward.then_some((outer, inner))]
            });
            let cuts: BTreeSet<_> = directions.flatten().collect();
            environment.cuts.borrow_mut().extend(&cuts);
            environment.pause(SECOND..12 * SECOND).await;
            environment.cuts.borrow_mut().retain(|cut| !cuts.contains(cut));
        }
    }
}
