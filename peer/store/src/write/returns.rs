//! Stores a transaction that the disk has lost when it *returns*: another peer has sent it again, or it was
//! recovered from a copy of a damaged segment in `damaged/`. Three words describe its old position:
//!
//! - *Missing* (`losses.missing`): until the transaction returns, or an administrator accepts the loss.
//! - *Lost* (`positions.lost`): until the transaction returns. This mark outlasts an accepted loss, so that
//!   `store repair` can still recover the transaction. A set-aside transaction never gets this mark.
//! - *Reserved*: the position is missing, and no reader can have been told of a gap there. Only then does the
//!   transaction return to it. Otherwise it gets a new position, so that readers past the gap still get it.

use roaring::RoaringTreemap;
use sorcha_peer_core::register::TransactionNumber;
use sorcha_peer_core::types::TxId;

use super::group::Group;
use crate::error::StoreError;
use crate::index::lookup::Search;
use crate::log::change::LossRecord;
use crate::log::record::{Placement, StoredBody, Transaction};
use crate::shared::Shared;

/// The position that a transaction had, if it is missing.
pub(super) fn find_lost_position(shared: &Shared, id: &TxId) -> Result<Option<u64>, StoreError> {
    let contents = shared.contents.lock();
    let known = contents.state.losses.position_of(id);
    if known.is_some() || contents.state.losses.missing.is_empty() {
        return Ok(known);
    }
    drop(contents);
    // The list of losses may lack the id, as when a segment was lost together with its table. The lookup
    // may still have the id.
    let hint = shared.lookup().position_of(id, Search::All)?;
    Ok(hint.filter(|position| shared.contents.lock().state.losses.missing.contains(*position)))
}

/// Chooses the position for a transaction that the store lacks. `lost_at` is its old position, if the disk
/// has lost it. Returns the position, and the old position if the transaction moves.
pub(super) fn choose_position(shared: &Shared, group: &Group, lost_at: Option<u64>) -> (u64, Option<u64>) {
    match lost_at {
        Some(position) if shared.damage.claim(position) => (position, None),
        _ => (group.head + 1, lost_at),
    }
}

/// Adds a transaction from a file in `damaged/` to the group, with the erasures and register changes since
/// its loss applied. Returns false instead if the transaction is already stored, is no longer wanted, or
/// belongs to a private register that this peer has left or does not know.
pub(super) fn take_back(shared: &Shared, group: &mut Group, found: &Transaction) -> Result<bool, StoreError> {
    let id = found.envelope.id();
    let header = found.envelope.header();
    let lost_at = found.position;
    let is_stored = shared.find(&id, Search::All)?.is_some();
    let stored_key =
        found.key.map(|digest| shared.lookup().find_key(&digest, Search::All)).transpose()?.flatten();
    let state = &shared.contents.lock().state;
    let is_missing = state.losses.missing.contains(lost_at);
    if is_stored {
        if is_missing {
            // Another peer has already sent the transaction. Its old position still counts as missing,
            // because the store did not know which id it had lost there.
            let settled = (&RoaringTreemap::from_iter([lost_at])).into();
            group.add_change(LossRecord { settled, ..LossRecord::default() }.into());
        }
        return Ok(false);
    }
    let enters_outbox = found.placement.enters_outbox || state.losses.from_outbox.contains(lost_at);
    let has_expired =
        header.private.is_none() && found.envelope.key().published < state.floor && !enters_outbox;
    // A missing transaction is always wanted. After an accepted loss, it is wanted only if its position is
    // still marked as lost, and it has not expired.
    if !is_missing && (has_expired || !state.positions.lost.contains(lost_at)) {
        return Ok(false);
    }
    let mut body = found.body.clone();
    let mut is_set_aside = false;
    if let Some(register) = header.private {
        if state.registers.is_left(register) {
            return Ok(false);
        }
        let Some(update) = state.registers.last_update(register) else { return Ok(false) };
        let number = TransactionNumber { incarnation: header.incarnation, sequence: header.sequence };
        is_set_aside = !update.allows(&header.origin, number);
        if state.erasures.find(register, &id).is_some() {
            body = StoredBody::Erased;
        }
    }
    let (position, moved_from) = choose_position(shared, group, Some(lost_at));
    let placement = Placement { enters_outbox, is_set_aside, moved_from };
    // Drop the idempotency key if a client's retry has submitted another transaction under it meanwhile.
    let key = found.key.filter(|_| stored_key.is_none_or(|stored| stored.id == id));
    group.add_transaction(Transaction { position, body, placement, key, ..found.clone() }, None);
    Ok(true)
}
