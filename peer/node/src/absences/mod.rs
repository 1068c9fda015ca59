//! Finds transactions that retention removed before this peer got them, whatever kept them away. It follows
//! the store's log: a sequence number is missed if it stays absent while the peer has nothing to fetch, and
//! the numbers before it are older than the retention. `expired` finds the losses that leave no such gap.

mod arrivals;
mod expired;

use std::collections::BTreeMap;
use std::time::Duration;

use sorcha_peer_core::view::StatusView;
use sorcha_peer_system::clock::wall_now;
use tokio::task::spawn_blocking;

use self::arrivals::{Ages, Arrivals};
pub use self::expired::compare_expired;
use crate::handle::{Command, NodeHandle, Stopped};

/// The shortest time between two reads of the log.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// Runs until it is aborted, and is idle while no register has a retention. `start` is the store's last
/// position before this run. `open_age` is the age from which retention may remove open transactions; `None`
/// leaves them out.
pub async fn track_absences(node: NodeHandle, mut start: u64, open_age: Option<Duration>) {
    while follow_log(&node, start, open_age).await.is_ok() {
        node.removed_while_away().set(BTreeMap::new());
        node.wait_for_register_change().await;
        start = *node.store().head().borrow();
    }
}

/// Looks for missed transactions after the position `start`, for as long as some register has a retention.
async fn follow_log(node: &NodeHandle, mut start: u64, open_age: Option<Duration>) -> Result<(), Stopped> {
    if read_ages(node, open_age).await?.is_none() {
        return Ok(());
    }
    let mut head = node.store().head();
    // A new peer has missed nothing.
    if start == 0 {
        node.wait_until_caught_up().await;
        start = *head.borrow();
    }
    let store = node.store().clone();
    let own = node.identity().id;
    let mut arrivals =
        spawn_blocking(move || Arrivals::read(&store, start, own)).await.map_err(|_| Stopped)?;
    while let Some(ages) = read_ages(node, open_age).await? {
        arrivals.set_ages(ages);
        let held_back = node.ask(Command::HeldBackNumbers).await?;
        let status = node.status().await?;
        let quarantined = node.ask(Command::QuarantinedOrigins).await?;
        let store = node.store().clone();
        let (read, followed) =
            spawn_blocking(move || (arrivals.follow(&store), arrivals)).await.map_err(|_| Stopped)?;
        arrivals = followed;
        if let Err(error) = &read {
            tracing::debug!(%error, "cannot look for missed transactions");
        } else if let Some(held_back) = held_back.filter(|_| has_nothing_to_fetch(&status)) {
            arrivals.add_held_back(&held_back);
            arrivals.sample(wall_now(), &quarantined);
        }
        node.removed_while_away().set(arrivals.missed());
        tokio::time::sleep(SAMPLE_INTERVAL).await;
        if read.is_ok() && arrivals.is_settled() {
            tokio::select! {
                changed = head.changed() => changed.map_err(|_| Stopped)?,
                () = node.wait_for_register_change() => {}
            }
        }
    }
    Ok(())
}

/// Whether the peer can receive transactions, and knows of none that it has yet to store, except those in
/// quarantine or dated ahead.
fn has_nothing_to_fetch(status: &StatusView) -> bool {
    status.caught_up
        && status.peers_linked > 0
        && status.store_fault.is_none()
        && status.unfetched_body_bytes.is_none()
        && status.fetches_pending + status.registers.catching_up == 0
}

/// `None` if no register has a retention.
async fn read_ages(node: &NodeHandle, open_age: Option<Duration>) -> Result<Option<Ages>, Stopped> {
    let private = node.retention_ages().await?.into_iter().map(|(id, age, _)| (Some(id), age));
    let ages: Ages = private.chain(open_age.map(|age| (None, age))).collect();
    Ok((!ages.is_empty()).then_some(ages))
}
