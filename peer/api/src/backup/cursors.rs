//! Backs up and restores the progress of cursors. Positions belong to one store, so a backup has the
//! acknowledged sequence numbers, as keepers do.

use std::collections::BTreeMap;

use sorcha_peer_core::event::StoreFault;
use sorcha_peer_cursors::failover::{AcknowledgedNumbers, CursorReplica, ParkedSet, TrackId, TrackNumbers};
use sorcha_peer_node::handle::NodeHandle;
use sorcha_peer_store::{CursorChange, CursorState, ReplicatedCursor, Run, Store};
use sorcha_peer_wire::{decode_replica, encode_replica};

use crate::error::ApiError;
use crate::store_reads::read_store;

/// Transactions whose numbers are read at a time.
const STEP: usize = 16_384;

/// The numbers of all transactions up to some positions, so that a backup reads only what cursors have
/// acknowledged since the last one. It has one entry for each track of a cursor at most.
#[derive(Debug, Default)]
pub(crate) struct NumbersCache(BTreeMap<u64, AcknowledgedNumbers>);

fn add_numbers(
    node: &NodeHandle,
    (mut from, to): Run,
    numbers: &mut AcknowledgedNumbers,
) -> Result<(), StoreFault> {
    while from <= to {
        let step = node.store().numbers_in(&[(from, to)], STEP, node.registers().is_partial())?;
        from = step.get(STEP - 1).map_or(to, |last| last.position) + 1;
        numbers.merge(&step.into_iter().collect());
    }
    Ok(())
}

impl NumbersCache {
    /// All cursors, each as an encoded replica. Blocks.
    pub(crate) fn export(&mut self, node: &NodeHandle) -> Result<Vec<(String, Vec<u8>)>, StoreFault> {
        let store = node.store();
        let mut tracks = Vec::new();
        for (name, _) in store.cursor_states()? {
            let Some(positions) = store.cursor_positions(&name)? else { continue };
            tracks.extend(positions.tracks().map(|track| (name.clone(), track, positions.get(track))));
        }
        tracks.sort_by_key(|(_, _, state)| state.position);
        let mut replicas: BTreeMap<&str, CursorReplica> = BTreeMap::new();
        for (name, track, state) in &tracks {
            let numbers = self.read_numbers(node, state)?;
            // Without the claim, which says where the cursor is served now.
            let replica = replicas.entry(name).or_insert_with(|| CursorReplica {
                claim: None,
                filter: None,
                ..CursorReplica::clone(&store.replica(name).unwrap_or_default())
            });
            replica.add_numbers(*track, &numbers.into());
        }
        // A cursor that was deleted and created again meanwhile must not get the progress of the earlier one.
        for (name, track, state) in &tracks {
            if store.cursor_positions(name)?.is_none_or(|now| now.get(*track).position < state.position) {
                replicas.remove(name.as_str());
            }
        }
        self.0.retain(|position, _| {
            tracks.binary_search_by_key(position, |(_, _, state)| state.position).is_ok()
        });
        Ok(replicas
            .iter()
            .map(|(name, replica)| ((*name).to_owned(), encode_replica(name, replica)))
            .collect())
    }

    /// The numbers of the transactions that a track has acknowledged. Blocks.
    fn read_numbers(
        &mut self,
        node: &NodeHandle,
        state: &CursorState,
    ) -> Result<AcknowledgedNumbers, StoreFault> {
        let known = self.0.range(..=state.position).next_back();
        let (after, mut numbers) = known.map_or_default(|(position, numbers)| (*position, numbers.clone()));
        add_numbers(node, (after + 1, state.position), &mut numbers)?;
        self.0.insert(state.position, numbers.clone());
        for run in state.ahead.iter() {
            add_numbers(node, *run, &mut numbers)?;
        }
        Ok(numbers)
    }
}

/// Merges the progress in an encoded replica into its cursor. A subscription then skips what it has
/// acknowledged. The inner error is a sentence.
pub(super) async fn restore(node: &NodeHandle, encoded: &[u8]) -> Result<Result<(), String>, ApiError> {
    let (name, replica) = match decode_replica(encoded) {
        Ok(decoded) => decoded,
        Err(error) => return Ok(Err(format!("a cursor cannot be decoded: {error}"))),
    };
    let store = node.store();
    let start = read_store(store, Store::position_before_first).await?;
    let parked = remove_foreign_reasons(node, &replica.parked).await?;
    let update = CursorReplica { claim: None, filter: None, parked, ..replica };
    match store.change_cursor(&name, CursorChange { start, ..update.into() }).await {
        Ok(_) => Ok(Ok(())),
        Err(StoreFault::Refused(reason)) => Ok(Err(reason)),
        Err(fault) => Err(fault.into()),
    }
}

/// Removes the reasons in the private registers of which this peer is not a member, because a reason may
/// quote the body. Such an entry loses against the complete one, so the members keep their reason.
async fn remove_foreign_reasons(node: &NodeHandle, parked: &ParkedSet) -> Result<ParkedSet, ApiError> {
    let registers = parked.with_private_reason().map(|(register, _)| register).collect();
    let own =
        node.registers().disclosable(vec![node.identity().id], registers).await?.pop().unwrap_or_default();
    let entries = parked.iter().map(|(id, entry)| {
        let mut entry = entry.clone();
        if entry.private.is_some_and(|register| !own.contains(&register)) {
            entry.reason.clear();
        }
        (*id, entry)
    });
    Ok(entries.collect())
}

/// Acknowledges the positions whose numbers the replicas of the cursors have, so that they no longer count as
/// behind.
pub(crate) async fn skip_acknowledged(node: &NodeHandle) -> Result<(), ApiError> {
    for (name, replica) in node.store().replicas() {
        for track in replica.history.tracks() {
            skip_acknowledged_in(node, &name, track).await?;
        }
    }
    Ok(())
}

async fn skip_acknowledged_in(node: &NodeHandle, name: &str, track: TrackId) -> Result<(), ApiError> {
    let store = node.store();
    let is_partial = node.registers().is_partial();
    let head = *store.head().borrow();
    let Some(ReplicatedCursor { replica, positions, .. }) = store.replicated_cursor(name) else {
        return Ok(());
    };
    let Some(TrackNumbers { acknowledged, .. }) = replica.numbers(track) else { return Ok(()) };
    let state = positions.get(track);
    let mut after = state.position;
    while !acknowledged.is_empty() && after < head {
        let runs = state.lacks((after + 1, head));
        let numbers = read_store(store, move |store| store.numbers_in(&runs, STEP, is_partial)).await?;
        let ahead = acknowledged.find_positions(after, &numbers);
        // Beyond a whole step without a match, the subscription skips the few that may follow.
        let Some(last) = numbers.last().filter(|_| !ahead.is_empty()) else { break };
        after = last.position;
        let positions = CursorState { position: 0, ahead };
        let change = CursorChange { track, positions, ..CursorReplica::empty(replica.identity).into() };
        store.change_cursor(name, change).await?;
    }
    Ok(())
}
