//! Executes one `soak` run: applies the scheduled faults, ends them all ("healing"), and waits until the
//! peers' stores are equal ("convergence"). Depending on the run's `Mix`, it then lets the workers finish,
//! removes a member from a private register, and lets a peer drain and leave.

use rand::RngExt;
use rand::seq::IndexedRandom;
use sorcha_peer_core::KnownRecords;
use sorcha_peer_core::event::Input;
use sorcha_peer_core::types::TxId;
use sorcha_peer_core::view::{State, SyncPhase};

use super::client::{Client, Draft};
use super::mix::{BOOTSTRAP_PEERS, Mix};
use super::plan::{Act, NOWHERE, STOP_AFTER, hidden, late};
use super::timeline::{CHECK_INTERVAL, Timeline};
use super::{failover, recovery, registers, routers, workers};
use crate::adversary::Adversary;
use crate::check::registers::describe;
use crate::check::{EFFECT_MAX, counts, floor};
use crate::disk::Trouble;
use crate::network::Conditions;
use crate::network::partition::Partition;
use crate::peers::{Machine, address_of};
use crate::property::Property;
use crate::queue::Micros;
use crate::random;
use crate::world::{WorkerPhase, World};

/// All stores must be equal, and all outboxes empty, this long after the last fault or the last new
/// transaction: 18 mean intervals of reconciliation with random peers.
const CONVERGENCE_MAX: Micros = 180_000_000;
/// How much longer a peer may be fetching. If a large body was lost with its origin, peers still pass its
/// first chunks around for up to a minute. Each then keeps them for 180 s, in case a holder returns.
const LOST_BODY_EXTRA: Micros = 60_000_000;
/// Maximum clock offset after healing, ms: any two clocks then stay within the core's five minutes.
const HEALED_CLOCK_OFFSET_MS_MAX: i64 = 120_000;
/// The core holds back a transaction that is dated further than this into the future, ms.
const HELD_BACK_MS: u64 = 300_000;
/// After healing, a drain must finish within this time: two rounds of reconciliation and some requests.
const DRAINED_MAX: Micros = 60_000_000;
/// After healing, all peers must forget a departed peer within this time: record updates are pushed.
const FORGOTTEN_MAX: Micros = 20_000_000;
/// On a healthy network all members know of a removal within this time (docs/guides/private-registers.md).
const REMOVAL_KNOWN_MAX: Micros = 10_000_000;

/// Runs the whole plan. Returns the time of healing and the time of convergence.
pub(super) fn play(world: &mut World, mix: &Mix, seed: u64, plan: &[Act]) -> (Micros, Micros) {
    let mut timeline = Timeline::new(plan);
    begin(world, mix, seed);
    if let Some(workers) = &mix.workers {
        failover::play_faults(world, &mut timeline, workers);
    }
    let client = &mut timeline.finish(world);
    heal(world, client);
    let healed = world.state.now;
    let mut has_converged = await_convergence(world);
    if mix.registers.is_some() {
        let recovered = registers::PRIVATE.map(|register| recovery::recover(world, register));
        if recovered.contains(&true) {
            has_converged = await_convergence(world);
        }
    }
    if !has_converged {
        report_unsettled(world);
    }
    let converged = world.state.now;
    if let Some(mix) = &mix.workers {
        workers::finish(world, mix);
    }
    if mix.registers.is_some() {
        remove_member(world, seed);
    }
    if mix.leave {
        leave(world, client, seed);
    }
    await_sync(world);
    let heads = list_heads(world);
    // An unanswered effect is detected within this time, and a peer notices what it has missed for good.
    world.run_until(world.state.now + EFFECT_MAX);
    // Malicious peers can keep others fetching, and a peer looks for losses only while it fetches nothing.
    if let Some(retention) = world.state.settings.config.retention.age
        && mix.malicious.is_empty()
    {
        await_quiet_logs(world, heads);
        let state = &mut world.state;
        if let Some(checker) = &mut state.checker {
            checker.expect_losses_reported(state.now, &state.machines, retention);
        }
    }
    // A malicious peer that was the only holder of a transaction may have released it just now.
    let until = converge(world) + CONVERGENCE_MAX;
    // Transactions that wait at a subscriber for missing predecessors are delivered eventually.
    while world.state.now < until && world.clients.is_subscriber_waiting(&world.state) {
        converge(world);
    }
    world.finish();
    (healed, converged)
}

fn begin(world: &mut World, mix: &Mix, seed: u64) {
    let failover = mix.workers.as_ref().and_then(|workers| workers.failover.as_ref());
    // Where all peers but the last may be away, each must know the address of that one.
    let bootstrap_peers = if failover.is_some() { mix.peers } else { BOOTSTRAP_PEERS.min(mix.peers) };
    for number in 0..mix.peers {
        world.add((0..bootstrap_peers).filter(|other| *other != number).collect());
    }
    if let Some(workers) = &mix.workers {
        world.set_keepers(workers);
    }
    if let Some(failover) = failover {
        failover::cast(world, failover);
    }
    if let Some(shares) = mix.registers {
        registers::cast(world, shares, BOOTSTRAP_PEERS, seed);
    }
    let first_late = late(mix).start;
    match mix.routers {
        Some(shares) => routers::cast(world, shares, hidden(mix), seed),
        None => hidden(mix).for_each(|number| world.put_behind_nat(number)),
    }
    for (number, malices) in (0..first_late).rev().zip(&mix.malicious) {
        let rng = random::child(seed, "soak adversary", number as u64);
        world.corrupt(number, Adversary::new(malices.clone(), rng));
    }
    if let Some(sites) = mix.sites {
        let rng = &mut random::child(seed, "soak liars", 0);
        for machine in &mut world.state.machines {
            if rng.random_bool(sites.lying) || machine.adversary.is_some() {
                machine.site = sites.geography.label(rng.random_range(0..mix.peers));
            }
        }
    }
    for number in 0..first_late {
        world.start(number, &KnownRecords::default());
    }
}

/// Ends all faults. Malicious peers stay malicious.
fn heal(world: &mut World, client: &mut Client) {
    world.set_conditions(Conditions {
        drop: 0.0,
        stray: 0.0,
        tcp_loss: 0.0,
        ..world.state.network.conditions
    });
    world.set_partition(Partition::none());
    if let Some(workers) = &mut world.clients.workers {
        workers.set_phase(WorkerPhase::Healed);
    }
    for number in 0..world.state.machines.len() {
        world.set_disk_faults(number, Trouble::default());
        world.resume_disk(number);
        let ahead = world.state.machines[number].wall_ahead_ms;
        if ahead.abs() > HEALED_CLOCK_OFFSET_MS_MAX {
            world.set_wall_ahead(number, ahead.signum() * HEALED_CLOCK_OFFSET_MS_MAX);
        }
        world.state.machines[number].trap = None;
        world.resume(number);
        if may_lack_entry(world, number) {
            let addresses = (0..BOOTSTRAP_PEERS).map(address_of).collect();
            world.send_input(number, Input::Bootstrap { addresses });
        }
        client.start_again(world, number);
    }
}

/// Whether a peer may have been given only unreachable bootstrap addresses, and is alone or in a part of the
/// network without peer 0.
fn may_lack_entry(world: &World, number: usize) -> bool {
    let machine = &world.state.machines[number];
    let Some(view) = machine.core.as_ref().map(|core| core.view()) else { return false };
    let peers = view.peers(machine.now(world.state.now));
    let is_replaced = view.status().bootstrap.iter().any(|entry| entry.address.as_str() == NOWHERE);
    peers.is_empty()
        || is_replaced && number != 0 && peers.iter().all(|peer| peer.id != world.state.machines[0].id)
}

/// How much longer the transaction with the latest publication time is held back at some peer.
fn held_back(world: &World) -> Micros {
    let last = |machine: &Machine| {
        machine.disk.store.transactions.values().map(|(held, _)| held.key().published).max()
    };
    let latest = world.state.machines.iter().filter_map(last).max();
    // The clock that is furthest behind releases last.
    let now = world.state.machines.iter().map(|machine| machine.now(world.state.now).wall).min();
    let ahead =
        latest.zip(now).map_or(0, |(latest, now)| latest.as_unix_ms().saturating_sub(now.as_unix_ms()));
    ahead.saturating_sub(HELD_BACK_MS) * 1000
}

/// Runs until all stores are equal, or reports that they are not by the deadline. Returns that time.
fn converge(world: &mut World) -> Micros {
    if !await_convergence(world) {
        report_unsettled(world);
    }
    world.state.now
}

fn report_unsettled(world: &mut World) {
    if let Some(checker) = &mut world.state.checker {
        checker.expect_settled(world.state.now, &world.state.machines);
    }
}

/// Runs until all stores are equal or the deadline passes. Returns whether they are.
fn await_convergence(world: &mut World) -> bool {
    let count = |world: &World| {
        world.state.checker.as_ref().map_or(0, |checker| checker.holdings.transactions_seen())
    };
    let deadline = |world: &World| world.state.now + CONVERGENCE_MAX + held_back(world);
    let mut seen = count(world);
    let mut until = deadline(world);
    while world.state.now < until {
        step(world);
        // Some transactions appear late: only a malicious peer held them, or they are dated ahead of most
        // clocks.
        if count(world) > seen || held_back(world) > 0 {
            seen = count(world);
            until = deadline(world);
        }
        let idle = world.state.ledger.submissions.iter().all(|submission| {
            submission.reply.is_some() || world.state.machines[submission.peer].epoch != submission.epoch
        });
        if idle
            && world
                .state
                .checker
                .as_ref()
                .is_some_and(|checker| checker.has_converged(world.state.now, &world.state.machines))
        {
            return true;
        }
    }
    false
}

fn step(world: &mut World) {
    world.run_until(world.state.now + CHECK_INTERVAL);
    world.watch();
}

/// Runs until each peer has said once that it is in sync, or reports one that does not by the deadline.
fn await_sync(world: &mut World) {
    let machines = &world.state.machines;
    let is_lied_to = machines.iter().any(|machine| machine.adversary.is_some());
    let running = machines.iter().filter(|machine| counts(machine) && machine.runs());
    let mut behind: Vec<usize> = running.map(|machine| machine.number).collect();
    for peer in &behind {
        report_room(world, *peer);
    }
    let until = world.state.now + CONVERGENCE_MAX;
    loop {
        let phase = |peer: usize| {
            world.state.machines[peer]
                .core
                .as_ref()
                .map_or(SyncPhase::Alone, |core| core.view().sync_state().phase)
        };
        // A malicious peer may announce transactions that never come.
        behind.retain(|peer| {
            !(phase(*peer) == SyncPhase::Synced || is_lied_to && phase(*peer) == SyncPhase::Fetching)
        });
        if behind.is_empty() {
            return;
        }
        let deadline =
            |peer: usize| if phase(peer) == SyncPhase::Fetching { until + LOST_BODY_EXTRA } else { until };
        if let Some(&peer) = behind.iter().find(|peer| world.state.now >= deadline(**peer)) {
            let detail = format!("peer {peer} is still {:?}", phase(peer));
            return world.state.violated(Property::SyncCompletes, &[peer], detail);
        }
        step(world);
    }
}

/// The last position of each peer's log.
fn list_heads(world: &World) -> Vec<u64> {
    world.state.machines.iter().map(|machine| machine.disk.store.log.head()).collect()
}

/// Runs until no log has grown for [`EFFECT_MAX`], or the deadline passes. `heads` has the last positions
/// from [`EFFECT_MAX`] ago.
///
/// Convergence ignores expired transactions, but peers that have just started still exchange those that they
/// have not deleted yet. That may open a gap in the sequence numbers, which must last to count as a loss.
fn await_quiet_logs(world: &mut World, mut heads: Vec<u64>) {
    let until = world.state.now + CONVERGENCE_MAX;
    while world.state.now < until && heads != list_heads(world) {
        heads = list_heads(world);
        world.run_until(world.state.now + EFFECT_MAX);
    }
}

/// Tells a peer whose last write has failed that its disk was full and has room again, as the real driver
/// does. The simulated disk does not measure its room.
fn report_room(world: &mut World, peer: usize) {
    let core = world.state.machines[peer].core.as_ref();
    if core.is_some_and(|core| core.view().status().store_fault.is_some()) {
        for body_bytes in [0, u64::MAX] {
            world.send_input(peer, Input::StoreRoom { body_bytes });
        }
    }
}

/// On the healed network an owner removes a member, and all members must learn of it in time.
fn remove_member(world: &mut World, seed: u64) {
    let until = world.state.now + CONVERGENCE_MAX;
    while let Some(peers) = registers::find_unlinked(&world.state.machines) {
        if world.state.now >= until {
            return world.state.violated(
                Property::RemovalSpreads,
                &peers,
                format!("members {peers:?} have no link"),
            );
        }
        step(world);
    }
    let register = registers::PRIVATE[(seed % 3) as usize];
    let Some((id, removed, members)) = register.remove_member(world) else { return };
    world.run_until(world.state.now + REMOVAL_KNOWN_MAX);
    let machines = &world.state.machines;
    if let Some(peer) =
        members.into_iter().find(|peer| machines[*peer].counts_as_member(&machines[removed], &id))
    {
        let detail = {
            let views: Vec<String> = machines.iter().map(|machine| describe(machine, &id)).collect();
            format!(
                "peer {peer} does not know that peer {removed} was removed from {}: {}",
                register.name,
                views.join("; ")
            )
        };
        world.state.violated(Property::RemovalSpreads, &[peer, removed], detail);
    }
    converge(world);
}

/// One peer is cut off, accepts transactions, starts to drain, is reconnected, and leaves.
fn leave(world: &mut World, client: &mut Client, seed: u64) {
    // A peer that was cut off until now must link first, or it would not learn of the departure.
    let is_alone = |machine: &Machine| {
        counts(machine) && machine.core.as_ref().is_some_and(|core| core.view().status().peers_linked == 0)
    };
    let until = world.state.now + CONVERGENCE_MAX;
    while world.state.now < until && world.state.machines.iter().any(is_alone) {
        step(world);
    }
    let mut rng = random::child(seed, "soak leave", 0);
    let staying = world.state.machines.iter().filter(|machine| counts(machine) && machine.runs());
    // A peer cannot drain if one of its private registers has no other member to take its transactions.
    let staying = staying.filter(|machine| registers::can_hand_over(machine, &world.state.machines));
    let staying: Vec<usize> = staying.map(|machine| machine.number).collect();
    let Some(leaver) = staying.choose(&mut rng).copied().filter(|_| staying.len() > 2) else { return };
    // Without a peer that all can dial, the network would fall apart.
    let geography = world.state.network.conditions.geography;
    let can_be_dialled = |it: &&Machine| counts(it) && !it.behind_nat && geography.is_exposed(it.number);
    if geography.has_clusters()
        && world.state.machines.iter().filter(can_be_dialled).all(|it| it.number == leaver)
    {
        return;
    }
    world.cut_off(leaver);
    for number in 0..3 {
        let number = u64::MAX - number;
        let bytes = rng.random_range(1..2_000);
        let has_registers = !world.state.machines[leaver].registers.is_empty();
        let register = if has_registers { registers::choose_register(&mut rng) } else { "sim" };
        client.submit(world, Draft { peer: leaver, number, bytes, keyed: false, register });
    }
    step(world);
    world.send_input(leaver, Input::Drain { leaving: Vec::new(), leave: true });
    for _ in 0..4 {
        step(world);
        is_drained(world, leaver);
    }
    world.set_partition(Partition::none());
    let until = world.state.now + DRAINED_MAX;
    while !is_drained(world, leaver) {
        if world.state.now >= until {
            let detail = format!("peer {leaver} has not drained within {} s", DRAINED_MAX / 1_000_000);
            return world.state.violated(Property::LeaverForgotten, &[leaver], detail);
        }
        step(world);
    }
    world.shut_down(leaver, true);
    world.run_until(world.state.now + STOP_AFTER);
    world.crash(leaver, false);
    world.state.machines[leaver].gone = true;
    await_forgotten(world, leaver);
    converge(world);
}

/// Whether a peer reports that it is drained. If so, checks that another peer holds each of its transactions.
/// A malicious holder counts, because a drain promises only one remaining holder.
fn is_drained(world: &mut World, leaver: usize) -> bool {
    if !world.has_drained(leaver) {
        return false;
    }
    let machines = &world.state.machines;
    let others: Vec<&Machine> =
        machines.iter().filter(|other| !other.gone && other.number != leaver).collect();
    let machine = &machines[leaver];
    let mut kept = machines[leaver].disk.store.index.since(floor(machines)).to_vec();
    for (id, known) in machine.registers.iter().filter(|(id, _)| machine.counts_as_member(machine, id)) {
        let store = &machine.disk.store;
        // A drain does not wait for members that all refuse the erasure of a transaction.
        let is_unshared = |tx: &TxId| !others.iter().any(|other| other.disk.store.erasures.names(*id, tx));
        let held = store.of_register(*id).map(|held| held.key());
        let held = held.filter(|key| !(store.erasures.names(*id, &key.id) && is_unshared(&key.id)));
        kept.extend(held.filter(|key| known.retention.age_ms.is_none() || key.published >= floor(machines)));
    }
    let mut left_behind =
        kept.iter().filter(|key| !others.iter().any(|other| other.disk.store.holds(&key.id)));
    if let Some(key) = left_behind.next().filter(|_| !others.is_empty()) {
        let detail = format!("peer {leaver} says that it is drained, and only it holds {}", key.id);
        world.state.violated(Property::DrainedIsElsewhere, &[leaver], detail);
    }
    true
}

/// Waits until no peer knows the one that left. A peer that still lacks some of its links may miss the news,
/// and gets the time to find out by itself.
fn await_forgotten(world: &mut World, leaver: usize) {
    let began = world.state.now;
    let limit_of = |machine: &Machine| {
        let is_online = machine.core.as_ref().is_some_and(|core| core.view().status().state == State::Online);
        if is_online { FORGOTTEN_MAX } else { CONVERGENCE_MAX }
    };
    let limits: Vec<Micros> = world.state.machines.iter().map(limit_of).collect();
    let id = world.state.machines[leaver].id;
    loop {
        let staying = world.state.machines.iter().filter(|machine| counts(machine));
        let knowing = staying.filter(|machine| {
            let core = machine.core.as_ref();
            core.is_some_and(|core| {
                core.view().peers(machine.now(world.state.now)).iter().any(|peer| peer.id == id)
            })
        });
        let Some(knows) = knowing.map(|machine| machine.number).min_by_key(|peer| limits[*peer]) else {
            return;
        };
        if world.state.now >= began + limits[knows] {
            let seconds = limits[knows] / 1_000_000;
            let detail = format!("peer {knows} still knows peer {leaver}, which left {seconds} s ago");
            return world.state.violated(Property::LeaverForgotten, &[knows, leaver], detail);
        }
        step(world);
    }
}
