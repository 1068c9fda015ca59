//! Cuts keepers off from all other peers while workers can still reach them, and checks that the workers go
//! on.

use std::rc::Rc;

use sorcha_peer_cursors::fails_over;

use super::cluster::Cluster;
use super::environment::Environment;
use super::executor::{MS, SECOND};
use super::origins::{Origin, REGISTERS};
use super::worker::Worker;
use crate::queue::Micros;

/// The promised time from the cut until workers get new transactions again.
const INTERRUPTION_MAX: Micros = 10 * SECOND;
/// An origin that publishes nothing else, so that its transactions wait for no others.
const PROBE_ORIGIN: usize = 11;

pub(super) async fn isolate_keepers(cluster: &Cluster, workers: &[Rc<Worker>]) {
    let environment = &cluster.environment;
    let mut origin = Origin::start(PROBE_ORIGIN, environment.wall().as_unix_ms());
    environment.pause(3 * SECOND..5 * SECOND).await;
    let Some(victim) = cluster.server(environment.mix.cursors[0].name).map(|server| server.index) else {
        return environment.violate("oneServer", "no keeper serves the cursor although nothing has failed");
    };
    cut_off(environment, victim);
    environment.isolated.set(Some(victim));
    let has_left = |worker: &Rc<Worker>| {
        !fails_over(worker.cursor.name) || worker.server.get().is_some_and(|it| it != victim)
    };
    if !is_processed_in_time(environment, &mut origin, || workers.iter().all(has_left)).await {
        environment.violate(
            "workersLeaveLoneKeeper",
            &format!("workers have not gone on since keeper {victim} was cut off"),
        );
    }
    // Transactions arrive everywhere again, and stand for those that applications submit at each lone keeper.
    environment.isolated.set(None);
    (0..environment.mix.keepers).for_each(|keeper| cut_off(environment, keeper));
    environment.pause(4 * SECOND..7 * SECOND).await;
    if !is_processed_in_time(environment, &mut origin, || true).await {
        environment.violate("loneKeepersServe", "workers get nothing while every keeper is alone");
    }
}

fn cut_off(environment: &Environment, keeper: usize) {
    let directions = (0..environment.mix.keepers).flat_map(|other| [(keeper, other), (other, keeper)]);
    environment.cuts.borrow_mut().extend(directions);
}

/// Publishes a transaction, and waits until each cursor that fails over has processed it and the condition
/// holds.
async fn is_processed_in_time(
    environment: &Environment,
    origin: &mut Origin,
    condition: impl Fn() -> bool,
) -> bool {
    let index = environment.checker().published.len();
    let until = environment.now() + INTERRUPTION_MAX;
    environment.publish(origin, REGISTERS[0], 0.0);
    let has_processed =
        |name| environment.checker().account(name).identities.values().any(|it| it.settled.contains(&index));
    while environment.now() <= until {
        if condition() && environment.mix.names().filter(|name| fails_over(name)).all(has_processed) {
            return true;
        }
        environment.executor.sleep(100 * MS).await;
    }
    false
}
