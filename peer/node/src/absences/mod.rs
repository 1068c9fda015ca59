//! Finds transactions that retention removed before this peer got them, whatever kept them away. It follows the store's log: a sequence
//! number is missed if it stays absent while the peer has nothing to fetch, and the numbers before it are older than the retention.

mod arrivals;

use std::time::Duration;

use sorcha_peer_core::view::StatusView;
use sorcha_peer_system::clock::wall_now;
use tokio::task::spawn_blocking;

use self::arrivals::{Ages, Arrivals};
use crate::handle::NodeHandle;

const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// Samples between two reads of the retention of all private registers. Guess.
const SAMPLES_PER_AGES: u32 = 10;

/// Runs until the peer stops. `start` is the store's last position before this run. `open_age` is the age from which retention may remove
/// open transactions; `None` leaves them out.
pub async fn track_absences(node: NodeHandle, mut start: u64, open_age: Option<Duration>) {
    // A new peer has missed nothing.
    if start == 0 {
        node.wait_until_caught_up().await;
        start = *node.store().head().borrow();
    }
    let (store, own) = (node.store().clone(), node.identity().id);
    let Ok(mut arrivals) = spawn_blocking(move || Arrivals::read(&store, start, own)).await else { return };
    let mut is_starting = true;
    while let Some(ages) = read_ages(&node, open_age).await {
        arrivals.set_ages(ages);
        for _ in 0..SAMPLES_PER_AGES {
            let Ok(status) = node.status().await else { return };
            let store = node.store().clone();
            let Ok((read, followed)) = spawn_blocking(move || (arrivals.follow(&store), arrivals)).await
            else {
                return;
            };
            arrivals = followed;
            if let Err(error) = read {
                tracing::debug!(%error, "cannot look for missed transactions");
            } else if status.caught_up && std::mem::take(&mut is_starting) {
                // The first catch-up has just shown that other peers hold nothing more.
                arrivals.give_up_open();
            } else if has_nothing_to_fetch(&status) {
                arrivals.sample(wall_now());
            }
            node.removed_while_away().set(arrivals.missed());
            tokio::time::sleep(SAMPLE_INTERVAL).await;
        }
    }
}

/// Whether the peer can receive transactions, and knows of none that it has yet to store.
fn has_nothing_to_fetch(status: &StatusView) -> bool {
    status.caught_up
        && status.peers_linked > 0
        && status.store_fault.is_none()
        && status.unfetched_body_bytes.is_none()
        && status.fetches_pending + status.quarantined + status.held_back + status.registers.catching_up == 0
}

/// `None` if the peer has stopped.
async fn read_ages(node: &NodeHandle, open_age: Option<Duration>) -> Option<Ages> {
    let names = node.register_names().await.ok()?;
    let registers = node.registers(&names).await.ok()?;
    let private = registers.iter().filter(|register| register.is_member).filter_map(|register| {
        Some((Some(register.id), Duration::from_millis(register.declaration.retention.age_ms?)))
    });
    Some(private.chain(open_age.map(|age| (None, age))).collect())
}
