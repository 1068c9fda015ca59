//! The end of a `soak` run with workers: once the faults are over and the stores have converged, the workers
//! must finish their cursors, and all *keepers* (the peers that store those cursors) must agree.

use std::collections::BTreeSet;

use bytes::Bytes;
use sorcha_peer_cursors::fails_over;

use super::timeline::CHECK_INTERVAL;
use crate::check::registers::Finding;
use crate::peers::Machine;
use crate::property::Property;
use crate::queue::{Micros, SECOND};
use crate::register_set::REGISTERS;
use crate::worker_mix::WorkerMix;
use crate::world::World;

/// How long each step of a recovery may take: more than a subscription waits for a missing number during
/// reconciliation.
pub(super) const RECOVERY_MAX: Micros = 180 * SECOND;
/// The keepers are quiet when they have sent no update for so long: longer than a late message takes, or a
/// worker's lease.
const QUIET: Micros = 5 * SECOND;

/// Whether a peer runs, and its cursor service does not serve yet.
pub(super) fn is_starting(machine: &Machine) -> bool {
    machine.cursors.as_ref().is_some_and(|host| !host.service.has_started())
}

/// Runs the final checks of the workers' cursors, and stops the workers.
pub(super) fn finish(world: &mut World, mix: &WorkerMix) {
    let finding =
        await_processed(world).or_else(|| await_quiet(world, mix)).or_else(|| find_disagreement(world, mix));
    world.state.check_cursors(|_, _| finding);
    world.clients.workers = None;
}

/// Whether each running keeper is linked with all other running keepers.
fn are_linked(keepers: &[Machine], now: Micros) -> bool {
    let running = || keepers.iter().filter_map(|keeper| Some((keeper, keeper.core.as_ref()?)));
    running().all(|(keeper, core)| {
        let peers = core.view().peers(keeper.now(now));
        let is_linked = |other: &Machine| peers.iter().any(|peer| peer.id == other.id && peer.link.is_some());
        running().all(|(other, _)| other.id == keeper.id || is_linked(other))
    })
}

fn find_unfinished(world: &World) -> Option<Finding> {
    if let Some(machine) = world.state.machines.iter().find(|machine| is_starting(machine)) {
        let keeper = machine.number;
        return Some((Property::OneServer, vec![keeper], format!("keeper {keeper} does not begin to serve")));
    }
    world.state.cursor_checker()?.find_unfinished(&world.state.machines)
}

/// Waits until the cursors owe their workers nothing more. Returns what is unfinished at the deadline.
fn await_processed(world: &mut World) -> Option<Finding> {
    let count_seen = |world: &World| {
        world.state.checker.as_ref().map_or(0, |checker| checker.holdings.transactions_seen())
    };
    let mut expected = count_seen(world);
    let mut until = world.state.now + RECOVERY_MAX;
    loop {
        let unfinished = find_unfinished(world)?;
        // A malicious peer may release a transaction at any time, which then waits for its predecessors.
        if count_seen(world) > expected {
            expected = count_seen(world);
            until = world.state.now + RECOVERY_MAX;
        }
        if world.state.now >= until {
            return Some(unfinished);
        }
        // A failing transaction is parked only if others succeed.
        world.submit_to(0, REGISTERS[0], Bytes::copy_from_slice(&world.state.now.to_le_bytes()), "");
        expected += 1;
        world.run_until(world.state.now + 2 * SECOND);
        world.watch();
    }
}

/// Waits until the keepers have sent no update for a while. Returns what is wrong at the deadline.
fn await_quiet(world: &mut World, mix: &WorkerMix) -> Option<Finding> {
    let began = world.state.now;
    let mut linked_since = began;
    loop {
        // A dial may come long after the healing, and keepers that do not hear each other cannot agree.
        let may_wait = world.state.now + 2 * QUIET < began + RECOVERY_MAX;
        if may_wait && !are_linked(&world.state.machines[..mix.keepers], world.state.now) {
            linked_since = world.state.now;
        }
        let is_quiet = world.state.now >= world.state.cursor_checker()?.last_update.max(linked_since) + QUIET;
        // A malicious peer may release a transaction at any time.
        let unfinished = is_quiet.then(|| find_unfinished(world));
        if unfinished == Some(None) {
            return None;
        }
        if world.state.now > began + RECOVERY_MAX {
            let not_quiet =
                (Property::ExchangeGoesQuiet, Vec::new(), "keepers still send updates".to_owned());
            return unfinished.unwrap_or(Some(not_quiet));
        }
        world.run_until(world.state.now + CHECK_INTERVAL);
        world.watch();
    }
}

/// Finds a cursor whose replicas differ, or whose workers and keepers name different servers.
fn find_disagreement(world: &mut World, mix: &WorkerMix) -> Option<Finding> {
    mix.cursors.iter().map(|cursor| &cursor.name).filter(|name| fails_over(name)).find_map(|name| {
        if let Some(finding) = world.state.cursor_checker()?.find_other_replica(name, &world.state.machines) {
            return Some(finding);
        }
        let mut servers: BTreeSet<Option<usize>> = world.clients.workers.as_ref()?.servers_of(name).collect();
        servers.extend(
            (0..mix.keepers).map(|keeper| world.clients.ask_for_server(&mut world.state, keeper, name)),
        );
        let detail = format!("workers and keepers look for {name} at {servers:?}");
        (servers.len() != 1 || servers.contains(&None)).then(|| (Property::OneServer, Vec::new(), detail))
    })
}
