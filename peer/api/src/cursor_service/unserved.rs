//! Tells the cursor service of the cursors whose server lacks a private register in which this peer has
//! transactions for them. Only cursors with a requested pattern count: a subscriber that names its registers
//! is redirected to a member.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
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

/// The filters of the last report, by their encoding. `None` stands for a filter without a requested pattern.
type DecodedFilters = BTreeMap<Bytes, Option<Arc<CursorFilter>>>;

/// Runs until the peer stops.
pub(super) async fn report_unserved(driver: &Arc<CursorDriver>) -> Result<(), Stopped> {
    let node = &driver.node;
    let mut filters = DecodedFilters::new();
    loop {
        tokio::time::sleep(REPORT_INTERVAL).await;
        if driver.inspect(CursorService::other_keepers).is_empty() {
            continue;
        }
        let mut unserved = Vec::new();
        let mut earlier = std::mem::take(&mut filters);
        let private_names = node.store().private_names().list();
        // Without a private register, this peer has nothing that another peer could lack.
        let replicas = if private_names.is_empty() { BTreeMap::new() } else { node.store().replicas() };
        for (name, replica) in replicas {
            let Some(server) = replica.claim.map(|claim| claim.server) else { continue };
            let Some(shared) = replica.filter.as_ref().filter(|_| server != node.identity().id) else {
                continue;
            };
            let filter = filters
                .entry(shared.encoded.clone())
                .or_insert_with_key(|encoded| {
                    earlier.remove(encoded).unwrap_or_else(|| decode_patterns(encoded))
                })
                .clone();
            if let Some(filter) = filter
                && has_unserved(node, &name, server, &filter, &private_names).await?
            {
                unserved.push((Arc::<str>::from(name), server));
            }
        }
        driver.handle(Input::Unserved(unserved));
    }
}

/// Decodes a filter. `None` unless its subscriber has asked for a pattern.
fn decode_patterns(encoded: &Bytes) -> Option<Arc<CursorFilter>> {
    CursorFilter::decode(encoded.clone()).ok().filter(|filter| filter.has_requested_patterns).map(Arc::new)
}

/// Whether transactions wait for the cursor in a matching register of this peer that the server lacks.
async fn has_unserved(
    node: &NodeHandle,
    cursor: &str,
    server: PeerId,
    filter: &CursorFilter,
    private_names: &[String],
) -> Result<bool, Stopped> {
    let store = node.store();
    let names = private_names.iter().filter(|name| matches_any(&filter.patterns, name));
    let matching: BTreeMap<RegisterId, String> =
        names.filter_map(|name| Some((store.private_id(name)?, name.clone()))).collect();
    if matching.is_empty() {
        return Ok(false);
    }
    let ids = matching.keys().copied().collect();
    let shared = node.registers().disclosable(vec![node.identity().id, server], ids).await?;
    let [own, of_server] = &shared[..] else { return Ok(false) };
    let registers: Vec<String> = own.difference(of_server).map(|id| matching[id].clone()).collect();
    if registers.is_empty() {
        return Ok(false);
    }
    let lacking = CursorFilter { registers, origins: filter.origins.clone(), ..CursorFilter::default() };
    let cursor = cursor.to_owned();
    // A peer that cannot read its store must not take a cursor over.
    let waiting = read_store(store, move |store| store.count_unacknowledged(&cursor, &lacking)).await;
    Ok(waiting.is_ok_and(|count| count > 0))
}
