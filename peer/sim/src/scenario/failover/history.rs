//! Executes one run of the failover simulation, called a *history*. It applies load and faults, then ends all
//! faults, and finally checks the resulting state.

use std::collections::BTreeSet;
use std::rc::Rc;

use sorcha_peer_core::failover::CursorReplica;
use sorcha_peer_cursors::{CursorError, Request, StoreView, fails_over};

use super::administrator::{administer, change_filters};
use super::batches::consume;
use super::cluster::{Cluster, RECOVERY_MAX};
use super::environment::Environment;
use super::executor::{MS, SECOND};
use super::faults::inject_faults;
use super::filters::RegisterSet;
use super::isolation::isolate_keepers;
use super::mix::{Backlog, CursorMix, Faults, FilterChanges, Style};
use super::origins::{Origin, REGISTERS};
use super::stream::subscribe;
use super::worker::Worker;
use crate::queue::Micros;

/// The exchange is quiet when it has sent no update for so long: longer than a late message takes, or a
/// worker's lease.
const QUIET: Micros = 5 * SECOND;
const ORIGINS: usize = 2;

pub(super) async fn play(environment: Rc<Environment>) {
    let cluster = Rc::new(Cluster::new(Rc::clone(&environment)));
    let mix = &environment.mix;
    let executor = &environment.executor;
    publish_backlog(&environment);
    executor.spawn(publish(Rc::clone(&environment)));
    (0..mix.keepers).for_each(|keeper| cluster.start(keeper));
    if mix.faults != Faults::All {
        cluster.await_serving().await;
    }
    let by_cursor: Vec<_> = mix.cursors.iter().map(|cursor| start_workers(&cluster, *cursor)).collect();
    if mix.filter_changes != FilterChanges::Never {
        executor.spawn(change_filters(Rc::clone(&environment), by_cursor[0].clone()));
        executor.spawn(observe_agreements(Rc::clone(&cluster)));
    }
    executor.spawn(administer(Rc::clone(&cluster)));
    let workers = by_cursor.concat();
    if mix.faults == Faults::Isolation {
        isolate_keepers(&cluster, &workers).await;
    } else {
        inject_faults(&cluster).await;
    }
    heal(&cluster, &workers).await;
    await_processed(&cluster).await;
    await_quiet(&environment).await;
    for name in mix.names() {
        if let Some((property, detail)) = find_unfinished(&cluster, name) {
            environment.violate(property, &detail);
        }
        if fails_over(name) {
            check_replicas(&cluster, name);
            check_routes(&cluster, name, &workers).await;
        }
    }
}

fn start_workers(cluster: &Rc<Cluster>, cursor: CursorMix) -> Vec<Rc<Worker>> {
    let environment = &cluster.environment;
    let is_stream = cursor.style == Style::Stream;
    environment.count(if fails_over(cursor.name) { "cursors that fail over" } else { "local cursors" });
    let start = |_| {
        let worker = Rc::new(Worker::new(Rc::clone(cluster), cursor));
        if is_stream {
            environment.executor.spawn(subscribe(Rc::clone(&worker)));
        } else {
            environment.executor.spawn(consume(Rc::clone(&worker)));
        }
        worker
    };
    (0..if is_stream { 1 } else { environment.draw(2..5) }).map(start).collect()
}

/// Lets the checker know from when on no keeper serves the first cursor under an earlier filter.
async fn observe_agreements(cluster: Rc<Cluster>) {
    loop {
        cluster.find_agreed_server(cluster.environment.mix.cursors[0].name);
        cluster.environment.executor.sleep(100 * MS).await;
    }
}

fn publish_backlog(environment: &Environment) {
    let (streams, length) = match environment.mix.backlog {
        Backlog::Small => (2, 10),
        Backlog::SeveralMessages => (environment.draw(650..1_200), 1),
        Backlog::TooManyStreams => (8_400, 1),
        Backlog::TooManyRanges => (1, 1_300),
    };
    for stream in 0..streams {
        let mut origin = Origin::start(ORIGINS, environment.wall().as_unix_ms() - 100_000 + stream);
        for _ in 0..length {
            environment.publish(&mut origin, REGISTERS[0], 0.002);
            if environment.mix.backlog == Backlog::TooManyRanges {
                origin.next_header(REGISTERS[0], environment.wall());
            }
        }
    }
}

/// Publishes until the faults end. Origins start again, and some of their transactions reach no peer.
async fn publish(environment: Rc<Environment>) {
    let start = |number| Origin::start(number, environment.wall().as_unix_ms());
    let mut origins: Vec<Origin> = (0..ORIGINS).map(start).collect();
    loop {
        environment.pause(MS..250 * MS).await;
        if environment.is_healed.get() {
            return;
        }
        let number = environment.pick(ORIGINS);
        let register = REGISTERS[environment.pick(REGISTERS.len())];
        match environment.draw(0..200) {
            0..4 => origins[number] = start(number),
            4 => drop(origins[number].next_header(register, environment.wall())),
            _ => environment.publish(&mut origins[number], register, 0.03),
        }
    }
}

async fn heal(cluster: &Cluster, workers: &[Rc<Worker>]) {
    let environment = &cluster.environment;
    if environment.mix.faults == Faults::All {
        // Stops that have begun come to their end.
        environment.executor.sleep(3 * SECOND).await;
    }
    environment.is_healed.set(true);
    for worker in workers {
        worker.registers.borrow_mut().fill(RegisterSet::ALL);
    }
    environment.cuts.borrow_mut().clear();
    environment.unreachable.borrow_mut().clear();
    (0..environment.mix.keepers).for_each(|keeper| cluster.start(keeper));
    cluster.await_serving().await;
}

/// The property that would be violated if the history ended now, and how.
fn find_unfinished(cluster: &Cluster, name: &str) -> Option<(&'static str, String)> {
    match cluster.find_agreed_server(name) {
        Some(server)
            if server
                .service
                .borrow()
                .consumer_filter(name)
                .is_some_and(|it| RegisterSet::decode(&it.encoded) != RegisterSet::ALL) =>
        {
            Some(("oneServer", format!("the workers of {name} cannot change its filter")))
        }
        Some(server) => cluster.environment.checker().find_outstanding(&server.disk.borrow(), name),
        None => Some(("oneServer", format!("the keepers do not agree on the server of {name}"))),
    }
}

/// Waits until the cursors owe their subscribers nothing more.
async fn await_processed(cluster: &Cluster) {
    let environment = &cluster.environment;
    let mut origin = Origin::start(0, environment.wall().as_unix_ms());
    let until = environment.now() + RECOVERY_MAX;
    while let Some((property, detail)) =
        environment.mix.names().find_map(|name| find_unfinished(cluster, name))
    {
        if environment.now() >= until {
            return environment.violate(property, &detail);
        }
        // Nothing is parked while nothing else succeeds.
        environment.publish(&mut origin, REGISTERS[0], 0.0);
        environment.executor.sleep(SECOND).await;
    }
}

async fn await_quiet(environment: &Environment) {
    let until = environment.now() + RECOVERY_MAX;
    let began = environment.now();
    while environment.now() < environment.checker().last_update.max(began) + QUIET {
        if environment.now() > until {
            return environment.violate("exchangeGoesQuiet", "keepers still send updates");
        }
        environment.executor.sleep(500 * MS).await;
    }
}

/// What a keeper that is no member may know of a replica.
fn open_part(replica: &CursorReplica) -> CursorReplica {
    let parked = replica.parked.iter().filter(|(_, entry)| entry.private.is_none());
    let parked = parked.map(|(id, entry)| (*id, entry.clone())).collect();
    let mut open = CursorReplica { claim: replica.claim, parked, ..CursorReplica::empty(replica.identity) };
    for (stream, ranges) in replica.acknowledged.iter().filter(|(stream, _)| stream.private().is_none()) {
        open.acknowledged.add(*stream, ranges);
    }
    for (stream, ranges) in replica.missed.iter().filter(|(stream, _)| stream.private().is_none()) {
        open.missed.add(*stream, ranges);
    }
    open
}

fn check_replicas(cluster: &Cluster, name: &str) {
    let (environment, Some(server)) = (&cluster.environment, cluster.server(name)) else { return };
    let replica = server.disk.borrow().replica(name).unwrap_or_default();
    for process in cluster.running() {
        let own = process.disk.borrow().replica(name).unwrap_or_default();
        let is_equal = if environment.mix.is_member(process.index) {
            own == replica
        } else {
            open_part(&own) == open_part(&replica)
        };
        if !is_equal {
            environment.violate(
                "replicasConverge",
                &format!("keeper {} has another replica of {name}", process.index),
            );
        }
    }
}

async fn check_routes(cluster: &Cluster, name: &'static str, workers: &[Rc<Worker>]) {
    let environment = &cluster.environment;
    let mut servers: BTreeSet<_> =
        workers.iter().filter(|it| it.cursor.name == name).map(|it| it.server.get()).collect();
    for process in cluster.running() {
        servers.insert(match process.ask(name, Request::Release).await {
            Some(Ok(_)) => Some(process.index),
            Some(Err(CursorError::ServedElsewhere { keeper, .. })) => Some(environment.index_of(keeper)),
            _ => None,
        });
    }
    if servers.len() != 1 || servers.contains(&None) {
        environment.violate("oneServer", &format!("workers and keepers look for {name} at {servers:?}"));
    }
}
