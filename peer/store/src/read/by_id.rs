//! Reads transactions by id, and finds idempotency keys.
//!
//! A removal does not update the lookup, so the lookup gives only a *hint*: the position at which a
//! transaction probably is. Each hint is checked against the id there.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use sorcha_peer_core::envelope::Envelope;
use sorcha_peer_core::register::StoredAs;
use sorcha_peer_core::types::TxId;
use sorcha_peer_core::types::bounds::CHUNK_BYTES;

use crate::error::StoreError;
use crate::index::lookup::Search;
use crate::log::record::{Transaction, digest_key};
use crate::shared::Shared;
use crate::types::{StoredChunk, StoredTransaction};

/// Reads a transaction, unless it is set aside.
fn read_held(shared: &Shared, id: &TxId) -> Result<Option<Transaction>, StoreError> {
    let Some(found) = shared.find_held(id)? else { return Ok(None) };
    found.read()
}

/// Like [`read_held`], but fails if the disk has lost the transaction and it has not returned yet.
pub(crate) fn read_transaction(shared: &Shared, id: &TxId) -> Result<Option<Transaction>, StoreError> {
    let found = read_held(shared, id)?;
    let lost_at = found.is_none().then(|| shared.contents.lock().state.losses.position_of(id)).flatten();
    lost_at.map_or(Ok(found), |position| Err(shared.damage.describe_missing(id, position)))
}

/// Reads the transactions that another peer has requested, in the order of `ids`. A body is included if it
/// has at most `body_bytes_max` bytes. The first hints are the positions that were remembered when
/// reconciliation listed the ids. The lookup is asked only for the ids that these hints do not find.
pub(crate) fn read_for_peer(
    shared: &Shared,
    ids: &[TxId],
    body_bytes_max: u64,
) -> Result<Vec<Option<StoredTransaction>>, StoreError> {
    let mut found = read_at_hints(shared, ids, shared.listed.positions_of(ids), body_bytes_max)?;
    let lookup = shared.lookup();
    let hints = ids.iter().zip(&found).map(|(id, found)| match found {
        Some(_) => Ok(None),
        None => lookup.position_of(id, Search::All),
    });
    let looked_up = read_at_hints(shared, ids, hints.collect::<Result<_, _>>()?, body_bytes_max)?;
    for (found, looked_up) in found.iter_mut().zip(looked_up).filter(|(found, _)| found.is_none()) {
        *found = looked_up;
    }
    Ok(found)
}

/// Reads the transaction for each id at the position that its hint gives. The result is `None` for an id
/// without a hint, or with a wrong one.
fn read_at_hints(
    shared: &Shared,
    ids: &[TxId],
    hints: Vec<Option<u64>>,
    body_bytes_max: u64,
) -> Result<Vec<Option<StoredTransaction>>, StoreError> {
    // Other peers usually ask for adjacent transactions. Reading them in the order of position needs fewer
    // calls to the disk.
    let view = shared.view();
    let sorted = hints.iter().flatten().copied().collect::<BTreeSet<u64>>();
    let is_held = |position: &u64| view.part_at(*position).is_some_and(|part| part.held.contains(*position));
    let hinted = view.read(&sorted.into_iter().filter(is_held).collect::<Vec<_>>())?;
    let select = |(id, hint): (&TxId, Option<u64>)| {
        let index =
            hint.and_then(|position| hinted.binary_search_by_key(&position, |stored| stored.position).ok());
        let has_id = |stored: &&Transaction| stored.envelope.id() == *id;
        let Some(transaction) = index.map(|index| &hinted[index]).filter(has_id) else { return Ok(None) };
        let length = transaction.envelope.header().body_bytes;
        let body = if length <= body_bytes_max { transaction.read_body(0, length)? } else { None };
        Ok(Some(StoredTransaction { body, ..transaction.clone().into() }))
    };
    ids.iter().zip(hints).map(select).collect()
}

/// Reads chunk number `index` of a body, with its Merkle proof. `None`: the transaction is not held, has no
/// such chunk, or is erased.
pub(crate) fn read_chunk(shared: &Shared, id: &TxId, index: u32) -> Result<Option<StoredChunk>, StoreError> {
    let Some(transaction) =
        read_held(shared, id)?.filter(|found| index < found.envelope.header().chunk_count())
    else {
        return Ok(None);
    };
    let index = u64::from(index);
    let chunk_bytes = CHUNK_BYTES as u64;
    let Some(data) = transaction.read_body(index * chunk_bytes, chunk_bytes)? else { return Ok(None) };
    Ok(Some((data, transaction.read_proof(index)?, transaction.envelope.header().private)))
}

/// Whether a transaction is held, and in which private register. Reads only the indices.
pub(crate) fn read_presence(shared: &Shared, id: &TxId) -> Result<StoredAs, StoreError> {
    let held = shared.find_held(id)?;
    Ok(held.map_or(StoredAs::Absent, |found| StoredAs::of(found.entry.private_register())))
}

/// Reads a transaction of this peer that was set aside and so has returned to the outbox, with its whole
/// body.
pub(crate) fn read_returned(
    shared: &Shared,
    id: &TxId,
) -> Result<Option<(Arc<Envelope>, Bytes)>, StoreError> {
    let Some(found) = shared.find(id, Search::All)?.filter(|found| found.is_set_aside) else {
        return Ok(None);
    };
    let is_in_outbox = shared.contents.lock().state.outbox.contains(found.position());
    let Some(transaction) = found.read()?.filter(|_| is_in_outbox) else {
        return Ok(None);
    };
    Ok(transaction.read_body(0, u64::MAX)?.map(|body| (transaction.envelope, body)))
}

/// Finds at most two held transactions whose ids begin with `prefix`. Two are enough to show that the prefix
/// is ambiguous.
pub(crate) fn find_ids_with_prefix(shared: &Shared, prefix: &[u8]) -> Result<Vec<TxId>, StoreError> {
    let view = shared.view();
    let mut found = BTreeSet::new();
    shared.lookup().visit_prefix(prefix, |position| {
        if let Some(part) = view.part_at(position).filter(|part| part.held.contains(position)) {
            found.extend(Some(part.row(position)?.key.id).filter(|id| id.as_bytes().starts_with(prefix)));
        }
        Ok(found.len() < 2)
    })?;
    Ok(found.into_iter().collect())
}

/// The transaction that was accepted under an idempotency key, unless the key has expired.
pub(crate) fn find_idempotency_key(shared: &Shared, key: &str) -> Result<Option<TxId>, StoreError> {
    let found = shared.lookup().find_key(&digest_key(key), Search::All)?;
    let Some(key) = found.filter(|key| key.accepted >= shared.keys_from()) else { return Ok(None) };
    // If the disk has lost the transaction and it is not back, ignore the key: a retry then submits it again.
    let was_lost = shared.contents.lock().state.positions.lost.contains(key.position);
    let is_still_lost = was_lost && shared.find(&key.id, Search::All)?.is_none();
    Ok((!is_still_lost).then_some(key.id))
}
