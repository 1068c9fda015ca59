//! Adds to the schedule of a `soak` run what concerns its workers: the administrator's requests, changes of
//! filters, and further faults of the *keepers*, the peers that store the workers' cursors.

use rand::RngExt;
use rand::seq::IndexedRandom;
use sorcha_peer_core::register::Declaration;
use sorcha_registers::{Edit, Roles};

use super::client::Draft;
use super::erasures;
use super::mix::Mix;
use super::plan::{Plan, stop};
use super::registers::OF_OPERATOR;
use crate::queue::{MS, Micros, SECOND};
use crate::random;
use crate::register_set::REGISTERS;
use crate::worker_mix::{FailoverMix, FilterChanges, KeeperFaults, WorkerMix};
use crate::world::{WorkerPhase, World};

/// When the private register of a run that concentrates on failover is created.
const FOUNDED_AT: Micros = 200 * MS;
/// In such a run, the faults end this long after the last one has begun.
const FAULTS_OUTLAST: Micros = 3 * SECOND;
/// How far the clocks jump: more than a day.
const SKIPPED_MS: u64 = 25 * 3_600_000;
/// After a jump, a peer trusts its clock again once it has run steadily for ten minutes.
const REST: Micros = 630 * SECOND;
/// Transactions of alternating registers. A filter splits them into hundreds of runs of positions.
const BURST: u64 = 1_800;
/// The transactions of the burst are numbered from here, far above all other submissions.
const FIRST_BURST_NUMBER: u64 = 1 << 33;

/// Adds the actions.
pub(super) fn add_acts(plan: &mut Plan, mix: &Mix, workers: &WorkerMix) {
    plan.peers = workers.keepers;
    plan.each("soak administer", 0.5, |plan, _, at, _| {
        plan.act(at, None, |world, _| world.clients.administer(&mut world.state));
    });
    if workers.filter_changes != FilterChanges::Never {
        add_filter_changes(plan);
    }
    if workers.faults() == KeeperFaults::Any {
        // A run that concentrates on failover is short, and has more faults in that time.
        add_keeper_faults(plan, if workers.failover.is_some() { 10.0 } else { 40.0 });
    }
    if let Some(failover) = &workers.failover {
        complete_failover(plan, mix, workers, failover);
    }
}

fn add_filter_changes(plan: &mut Plan) {
    let rng = &mut random::child(plan.seed, "soak filters", 0);
    let mut at = rng.random_range(SECOND..6 * SECOND);
    while at < plan.length {
        plan.act(at, None, |world, _| {
            if let Some(workers) = &mut world.clients.workers {
                workers.change_filter(&mut world.state);
            }
        });
        at += rng.random_range(SECOND..9 * SECOND);
    }
}

/// Each kind of fault happens with this mean interval.
fn add_keeper_faults(plan: &mut Plan, every_seconds: f64) {
    plan.each("soak unreachable", every_seconds, |plan, rng, at, keeper| {
        plan.act(at, Some("keepers cut off from workers"), move |world, _| {
            world.clients.workers.iter_mut().for_each(|workers| workers.cut_off(keeper));
        });
        plan.act(at + rng.random_range(SECOND..12 * SECOND), None, move |world, _| {
            world.clients.workers.iter_mut().for_each(|workers| workers.reconnect(keeper));
        });
    });
    plan.each("soak flaky", every_seconds, |plan, rng, at, keeper| {
        plan.set_disk(at, Some("flaky disks"), keeper, |disk| disk.is_flaky = true);
        plan.set_disk(at + rng.random_range(SECOND..15 * SECOND), None, keeper, |disk| disk.is_flaky = false);
    });
    plan.each("soak stall", 2.0 * every_seconds, |plan, rng, at, keeper| {
        plan.act(at, Some("stalled disks"), move |world, _| {
            world.state.machines[keeper].disk.is_stalled = true;
        });
        plan.act(at + rng.random_range(0..6 * SECOND), None, move |world, _| world.resume_disk(keeper));
    });
    plan.each("soak scale", 2.0 * every_seconds, |plan, rng, at, keeper| {
        plan.act(at, Some("keepers scaled down"), move |world, _| {
            stop(world, keeper);
            world.replace_disk(keeper, false);
        });
        plan.start_again(at + rng.random_range(3 * SECOND..20 * SECOND), keeper);
    });
}

/// Moves the faults behind the calm beginning of a run that concentrates on failover, and adds its private
/// register and its transactions.
fn complete_failover(plan: &mut Plan, mix: &Mix, workers: &WorkerMix, failover: &FailoverMix) {
    if failover.has_erasures {
        plan.each("soak erase", 2.5, |plan, rng, at, _| {
            let draw = rng.random();
            plan.act(at, Some("erasures"), move |world, _| erasures::erase(world, OF_OPERATOR, draw));
        });
    }
    let middle = plan.length / 2;
    if workers.filter_changes == FilterChanges::WithBurst {
        add_burst(plan, middle, workers.keepers);
    }
    let end = plan.length + FAULTS_OUTLAST;
    plan.acts.retain(|act| act.at < end);
    let calm = (mix.retention_seconds + 1) * SECOND;
    postpone(plan, 0, calm);
    plan.length += calm;
    add_submissions(plan, mix);
    plan.act(calm + end, None, |_, _| {});
    if workers.filter_changes == FilterChanges::ForDays {
        add_long_rest(plan, calm + middle);
    }
    let outsider = failover.outsider;
    plan.act(FOUNDED_AT, None, move |world, _| found_register(world, outsider));
}

/// Delays all actions from a time on.
fn postpone(plan: &mut Plan, from: Micros, delay: Micros) {
    for act in plan.acts.iter_mut().filter(|act| act.at >= from) {
        act.at += delay;
    }
}

/// Small transactions at all peers, in the registers that workers can name.
fn add_submissions(plan: &mut Plan, mix: &Mix) {
    let mut number = 0;
    plan.each("soak submit", mix.submit_every_seconds, |plan, rng, at, _| {
        number += 1;
        let register = *REGISTERS.choose(rng).expect("there are some");
        let draft = Draft { peer: rng.random_range(0..mix.peers), number, bytes: 16, keyed: false, register };
        plan.act(at, None, move |world, client| client.submit(world, draft));
    });
}

fn add_burst(plan: &mut Plan, at: Micros, peer: usize) {
    plan.act(at, Some("bursts under another filter"), |_, _| {});
    for (offset, register) in (0..BURST).zip(REGISTERS.into_iter().cycle()) {
        let draft = Draft { peer, number: FIRST_BURST_NUMBER + offset, bytes: 16, keyed: false, register };
        plan.act(at + offset * MS, None, move |world, client| client.submit(world, draft));
    }
}

/// Lets more than a day pass: all clocks jump, and nothing happens until the peers trust them again.
fn add_long_rest(plan: &mut Plan, at: Micros) {
    let set_phase = |world: &mut World, phase| {
        world.clients.workers.iter_mut().for_each(|workers| workers.set_phase(phase));
    };
    postpone(plan, at, REST);
    plan.act(at, Some("days skipped"), move |world, _| {
        set_phase(world, WorkerPhase::Resting);
        for peer in 0..world.state.machines.len() {
            world.state.machines[peer].skipped_ms += SKIPPED_MS;
            // Other faults may last through the rest, but no disk answers so late.
            world.resume_disk(peer);
        }
    });
    plan.act(at + REST, None, move |world, _| set_phase(world, WorkerPhase::Faulty));
}

/// The operator creates the private register through the last peer. All peers but the outsider may write to
/// it.
fn found_register(world: &mut World, outsider: Option<usize>) {
    let machines = &world.state.machines;
    let config = &world.state.settings.config;
    let retention_age_ms = config.retention.age.map(|age| age.as_millis() as u64);
    let mut edit = Edit { retention_age_ms, ..Edit::default() };
    for machine in machines.iter().filter(|machine| Some(machine.number) != outsider) {
        edit.members.insert(machine.identity.uri.clone(), Roles { is_writer: true, is_owner: false });
    }
    let last = machines.len() - 1;
    let signer = OF_OPERATOR.signer(&machines[last], world);
    let empty = Declaration::founded(&config.network, OF_OPERATOR.name, &signer, [0; 16]);
    OF_OPERATOR.sign(world, last, &empty, edit);
}
