//! Brings the cursor service the messages of the other keepers, and the health of this peer and its clock.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use sorcha_peer_core::types::PeerId;
use sorcha_peer_cursors::failover::SILENCE_MAX;
use sorcha_peer_cursors::{CursorService, Input, PeerHealth};
use sorcha_peer_net::transport::{KeeperMessage, Transport};
use sorcha_peer_node::handle::{NodeHandle, Stopped, describe_difference};
use sorcha_peer_node::registers::ShutOut;
use sorcha_peer_wire::exchange_from_proto;
use tokio::sync::mpsc;

use super::driver::CursorDriver;
use super::reports::name_keeper;
use super::unserved::report_unserved;

/// How often the service learns of the peer's health, and how often while it waits for the peer to catch up.
const HEALTH_INTERVAL: Duration = Duration::from_secs(1);
const STARTING_HEALTH_INTERVAL: Duration = Duration::from_millis(200);
/// Messages that wait for the service. Each keeper has one with updates under way, and sends two heartbeats a
/// second.
const MESSAGES_MAX: usize = 256;

/// Runs until the peer stops.
pub(crate) async fn connect(driver: &Arc<CursorDriver>, transport: Transport) {
    let transport = driver.transport.get_or_init(|| transport);
    let (inbox, messages) = mpsc::channel(MESSAGES_MAX);
    tokio::select! {
        _ = report_health(driver, transport, inbox) => {}
        _ = Box::pin(report_unserved(driver)) => {}
        () = receive(driver, messages) => {}
    }
}

async fn report_health(
    driver: &Arc<CursorDriver>,
    transport: &Transport,
    inbox: mpsc::Sender<KeeperMessage>,
) -> Result<(), Stopped> {
    let node = &driver.node;
    let mut failover = node.serving().failover.subscribe();
    let mut keepers = Vec::new();
    loop {
        let is_shared = failover.borrow_and_update().peers().is_some();
        let current = driver.inspect(CursorService::other_keepers);
        if keepers != current {
            transport.set_cursor_keepers(current.clone(), inbox.clone()).await;
            keepers = current;
        }
        let is_starting = !driver.inspect(CursorService::has_started);
        if is_shared {
            let (sync, store_fault) =
                node.inspect(|peer| (peer.view.sync_state(), peer.view.status().store_fault)).await?;
            let knows_keeper = is_starting
                && node.network().peers().await?.iter().any(|known| keepers.contains(&known.peer.id));
            driver.handle(Input::Health(PeerHealth {
                is_caught_up: sync.is_caught_up,
                knows_keeper,
                has_links: sync.has_links(),
                has_store_fault: store_fault.is_some(),
            }));
        }
        let keeps_clients = !keepers.is_empty() && {
            let hears_any_peer = node.inspect(|peer| peer.view.hears_any_peer(SILENCE_MAX, peer.now)).await?;
            let shut_out = ShutOut::at(node);
            !shut_out.excludes(&node.identity().uri)
                && is_best_keeper(&keepers, |peer| shut_out.excludes_id(peer), hears_any_peer)
        };
        driver.keeps_clients_alone.store(keeps_clients, Ordering::Relaxed);
        let interval = if is_starting { STARTING_HEALTH_INTERVAL } else { HEALTH_INTERVAL };
        let _unchanged = tokio::time::timeout(interval, failover.changed()).await;
    }
}

/// Whether a keeper that hears none of the `others` is still the best one for its clients.
fn is_best_keeper(others: &[PeerId], is_shut_out: impl Fn(&PeerId) -> bool, hears_any_peer: bool) -> bool {
    match others.iter().filter(|peer| !is_shut_out(peer)).count() {
        0 => true,
        // Two keepers always lose each other together, so only their other links tell which of them is cut
        // off.
        1 => hears_any_peer,
        _ => false,
    }
}

async fn receive(driver: &Arc<CursorDriver>, mut messages: mpsc::Receiver<KeeperMessage>) {
    let mut last_invalid = None;
    while let Some((from, message)) = messages.recv().await {
        compare_settings(&driver.node, &from, message.settings);
        match exchange_from_proto(message) {
            Ok(message) => driver.handle(Input::Message(from, message)),
            Err(error) if last_invalid.replace(from) != Some(from) => tracing::warn!(
                "the progress of a cursor cannot be shared with the other serving peers: peer {from} sent an invalid message: {error}"
            ),
            Err(_) => {}
        }
    }
}

fn compare_settings(node: &NodeHandle, remote: &PeerId, theirs: u64) {
    let name = name_keeper(node, remote);
    node.serving().port.send_modify(|port| {
        if theirs == 0 || theirs == port.settings_hash {
            port.differing.remove(&name);
        } else if port.differing.insert(name.clone()) {
            tracing::warn!("{}", describe_difference(&name));
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_removed_keeper_is_no_alternative_for_clients() {
        let [removed, silent] = ["spiffe://acme/acme/depot", "spiffe://acme/acme/shop"].map(PeerId::of_uri);
        let is_removed = |peer: &PeerId| *peer == removed;
        assert!(is_best_keeper(&[removed], is_removed, false));
        assert!(is_best_keeper(&[removed, silent], is_removed, true));
        assert!(!is_best_keeper(&[removed, silent], is_removed, false));
        assert!(!is_best_keeper(&[removed, silent], |_| false, true));
    }
}
