//! Tells the cursor service of the cursors whose server lacks a private register in which this peer has
//! transactions for them. Only cursors with a requested pattern count: a subscriber that names its registers
//! is redirected to a member.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use prost::Message as _;
use sorcha_peer_core::failover::CursorReplica;
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::types::PeerId;
use sorcha_peer_cursors::{CursorService, Input};
use sorcha_peer_node::handle::{NodeHandle, Stopped};
use sorcha_peer_store::CursorFilter;
use sorcha_registers::wildcard::matches_any;

use super::driver::CursorDriver;
use crate::store_reads::read_store;

/// Guess: short in comparison with the time after which the service claims such a cursor.
const REPORT_INTERVAL: Duration = Duration::from_secs(2);

/// Runs until the peer stops.
pub(super) async fn report_unserved(driver: &Arc<CursorDriver>) -> Result<(), Stopped> {
    let node = &driver.node;
    loop {
        tokio::time::sleep(REPORT_INTERVAL).await;
        if driver.inspect(CursorService::other_keepers).is_empty() {
            continue;
        }
        let mut unserved = Vec::new();
        for (name, replica) in node.store().replicas() {
            if let Some((server, filter)) = read_pattern_claim(&replica)
                && server != node.identity().id
                && has_unserved(node, &name, server, filter).await?
            {
                unserved.push((Arc::<str>::from(name), server));
            }
        }
        driver.handle(Input::Unserved(unserved));
    }
}

/// The server and the filter of a cursor whose subscriber has asked for a pattern.
fn read_pattern_claim(replica: &CursorReplica) -> Option<(PeerId, CursorFilter)> {
    let server = replica.claim?.server;
    let filter = CursorFilter::decode(replica.filter.as_ref()?.encoded.clone()).ok()?;
    filter.has_requested_patterns.then_some((server, filter))
}

/// Whether transactions wait for the cursor in a matching register of this peer that the server lacks.
async fn has_unserved(
    node: &NodeHandle,
    cursor: &str,
    server: PeerId,
    filter: CursorFilter,
) -> Result<bool, Stopped> {
    let store = node.store();
    let mut names = store.private_names().list();
    names.retain(|name| matches_any(&filter.patterns, name));
    let matching: BTreeMap<RegisterId, String> =
        names.into_iter().filter_map(|name| Some((store.private_id(&name)?, name))).collect();
    let ids = matching.keys().copied().collect();
    let shared = node.registers().disclosable(vec![node.identity().id, server], ids).await?;
    let [own, of_server] = &shared[..] else { return Ok(false) };
    let registers: Vec<String> = own.difference(of_server).map(|id| matching[id].clone()).collect();
    if registers.is_empty() {
        return Ok(false);
    }
    let lacking = CursorFilter { registers, origins: filter.origins, ..CursorFilter::default() };
    let cursor = cursor.to_owned();
    // A peer that cannot read its store must not take a cursor over.
    let waiting = read_store(store, move |store| store.count_unacknowledged(&cursor, &lacking)).await;
    Ok(waiting.is_ok_and(|count| count > 0))
}
