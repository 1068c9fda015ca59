//! What people do to cursors while the faults last. They handle failing and parked transactions, move and
//! delete cursors, erase transactions, and change what the workers read.

use std::collections::BTreeSet;
use std::rc::Rc;

use sorcha_peer_core::failover::{ParkedEntry, ParkedState};
use sorcha_peer_core::types::WallTime;
use sorcha_peer_cursors::{Request, SetAside, Start, StoreView};

use super::cluster::Cluster;
use super::environment::Environment;
use super::executor::SECOND;
use super::filters::RegisterSet;
use super::log::LogEntry;
use super::mix::FilterChanges;
use super::origins::{Origin, REGISTERS};
use super::process::Process;
use super::worker::Worker;

/// More than the time for which a cursor holds transactions back.
const LONG_TIME_MS: u64 = 25 * 3_600_000;
/// Transactions of alternating registers. In any order of arrival, they make more runs than a cursor holds
/// back.
const BURST: usize = 2_700;
const BURST_ORIGIN: usize = 10;

pub(super) async fn administer(cluster: Rc<Cluster>) {
    let environment = &cluster.environment;
    let mix = &cluster.environment.mix;
    while !environment.is_healed.get() {
        let name = mix.cursors[environment.pick(mix.cursors.len())].name;
        if let Some(process) = cluster.process(environment.pick(mix.keepers))
            && let Some((what, request)) = choose_request(&process, name)
            && let Some(Ok(_)) = process.ask(name, request).await
        {
            environment.count(what);
        }
        if mix.has_erasures && !environment.is_healed.get() && environment.chance(0.2) {
            environment.checker().erase_latest_private();
        }
        environment.pause(0..SECOND).await;
    }
}

/// Returns a request, and the count to which its success adds.
fn choose_request(process: &Process, name: &str) -> Option<(&'static str, Request)> {
    let environment = &process.environment;
    match environment.draw(0..100) {
        0..4 if environment.mix.has_deletions => Some(("deletions", Request::Delete)),
        4..12 if environment.mix.has_moves => {
            let time = WallTime::from_unix_ms(process.now().wall.as_unix_ms() - environment.draw(0..5_000));
            Some((
                "moves",
                Request::Move([Start::Earliest, Start::Latest, Start::Time(time)][environment.pick(3)]),
            ))
        }
        12..15 => Some(("releases", Request::Release)),
        15..30 => {
            set_aside(process, name).map(|request| ("requests to set failing transactions aside", request))
        }
        _ => retry_or_drop(process, name).map(|request| ("changes of a parked list", request)),
    }
}

fn set_aside(process: &Process, name: &str) -> Option<Request> {
    let id = process.service.borrow().failing_transactions(name).pop()?;
    let action = [SetAside::Park, SetAside::Drop][process.environment.pick(2)];
    if action == SetAside::Drop {
        process.environment.checker().note_dropped(name, &id);
    }
    Some(Request::SetAside(action, BTreeSet::from([id])))
}

fn retry_or_drop(process: &Process, name: &str) -> Option<Request> {
    let environment = &process.environment;
    let disk = process.disk.borrow();
    let replica = disk.replica(name)?;
    let mut entries = Vec::new();
    for (id, entry) in replica.parked.present().filter(|_| environment.chance(0.4)) {
        let state = if environment.chance(0.25) {
            environment.checker().note_dropped(name, id);
            ParkedState::Gone
        } else if let Some(LogEntry { transaction, removed_at: None, .. }) = disk.log.find(id) {
            environment.count("retried");
            environment.checker().account(name).retried.insert(transaction.index);
            transaction.is_poison.set(transaction.is_poison.get() && environment.chance(0.6));
            ParkedState::Retrying
        } else {
            continue;
        };
        entries.push((*id, ParkedEntry { changed: process.now().wall, state, ..entry.clone() }));
    }
    (!entries.is_empty()).then_some(Request::SetParked(entries))
}

/// Changes the registers that some or all workers of one cursor name, or their rights at some or all keepers.
pub(super) async fn change_filters(environment: Rc<Environment>, workers: Vec<Rc<Worker>>) {
    let cursor = workers[0].cursor;
    for round in 0_u32.. {
        environment.pause(SECOND..7 * SECOND).await;
        if environment.is_healed.get() {
            return;
        }
        match environment.mix.filter_changes {
            FilterChanges::ForDays if round > 0 => environment.skip_time(LONG_TIME_MS),
            FilterChanges::WithBurst if round == 1 => publish_burst(&environment),
            _ => {}
        }
        environment.pause(0..2 * SECOND).await;
        if environment.is_healed.get() {
            return;
        }
        environment.count(if cursor.names_registers { "changes of registers" } else { "changes of rights" });
        let other = RegisterSet(1 + environment.pick(RegisterSet::ALL.0.into()) as u8);
        let registers = if round % 2 == 1 && environment.chance(0.6) { cursor.registers } else { other };
        let share = if environment.chance(0.7) { 1.0 } else { 0.5 };
        let keepers: Vec<usize> = (0..environment.mix.keepers)
            .filter(|_| cursor.names_registers || environment.chance(share))
            .collect();
        for worker in workers.iter().filter(|_| !cursor.names_registers || environment.chance(share)) {
            for keeper in &keepers {
                worker.registers.borrow_mut()[*keeper] = registers;
            }
        }
    }
}

fn publish_burst(environment: &Environment) {
    environment.count("bursts under another filter");
    let mut origin = Origin::start(BURST_ORIGIN, environment.wall().as_unix_ms());
    for register in REGISTERS.into_iter().cycle().take(BURST) {
        environment.publish(&mut origin, register, 0.0);
    }
}
