//! Makes the transactions of a private register follow its declarations: sets aside those that are not valid, and restores those that are
//! valid again.

use sorcha_peer_core::register::RegisterUpdate;
use sorcha_peer_core::types::PeerId;

use super::error::DbError;
use super::private_index::{self, NumberKey};
use super::transaction_tables::TransactionTables;

/// Sets aside what an update does not allow. Transactions of `own` return to the outbox.
pub(super) fn set_aside_invalid(
    tables: &mut TransactionTables<'_>,
    update: &RegisterUpdate,
    own: Option<PeerId>,
) -> Result<(), DbError> {
    // From each origin's highest number down to its first valid one.
    let mut end = NumberKey::end_of(update.id);
    while let Some(key) = private_index::last_before(&tables.private.numbers, &end)? {
        if update.allows(&key.origin(), key.number()) {
            end = key.start_of_origin();
            continue;
        }
        end = key;
        if tables.set_aside(&key)? && own == Some(key.origin()) {
            tables.outbox.insert(&key.time_key(), ())?;
        }
    }
    Ok(())
}

/// Restores what an update allows, at new positions.
pub(super) fn restore_valid(
    tables: &mut TransactionTables<'_>,
    update: &RegisterUpdate,
) -> Result<(), DbError> {
    for id in tables.aside.allowed_by(update)? {
        let position = tables.state.head + 1;
        tables.restore(&id, position)?;
    }
    Ok(())
}
