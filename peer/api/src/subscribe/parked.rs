//! Lists, retries and drops the transactions that a cursor has parked, for the REST and gRPC handlers. For a
//! cursor that fails over, any keeper can do that. Only the keeper that serves it can park or drop the
//! transactions that are still being retried.

use std::sync::Arc;

use sorcha_peer_core::register::StoredAs;
use sorcha_peer_core::types::TxId;
use sorcha_peer_cursors::failover::{CursorReplica, ParkedEntry, ParkedSet, ParkedState};
use sorcha_peer_cursors::{Reply, Request, SetAside};
use sorcha_peer_store::Store;
use sorcha_peer_system::clock::wall_now;
use sorcha_proto::v1;

use crate::context::RequestContext;
use crate::error::{ApiError, ErrorKind};
use crate::store_reads::read_store;
use crate::subscribe::batches::may_read_batches;
use crate::subscribe::cursors::{ask_serving_peer, check_exists};
use crate::transactions::cursor_progress::DROPPED_ATTEMPTS;
use crate::transactions::lookup::IdPrefix;
use crate::view::describe_ids;

/// The cursor with the parked transactions that the caller may read. It can neither list nor change the
/// others.
async fn find(context: &RequestContext, cursor: &str) -> Result<(String, Arc<CursorReplica>), ApiError> {
    let name = check_exists(context, cursor).await?;
    let mut replica = context.node.store().replica(&name).unwrap_or_default();
    if context.access.readable().is_some() {
        let parked = select_readable(context, &name, &replica.parked).await?;
        Arc::make_mut(&mut replica).parked = parked;
    }
    Ok((name, replica))
}

async fn select_readable(
    context: &RequestContext,
    name: &str,
    parked: &ParkedSet,
) -> Result<ParkedSet, ApiError> {
    let store = context.node.store();
    let access = &context.access;
    let ids: Vec<TxId> = parked.present().map(|(id, _)| *id).collect();
    let held = read_store(store, move |store| store.transactions(&ids, 0)).await?;
    let filters = read_store(store, Store::cursor_filters).await?;
    let may_read_cursor = filters.iter().any(|(other, filter)| other == name && access.may_read_all(filter));
    let names = store.private_names().list();
    let private: Vec<_> = names.iter().filter_map(|name| Some((store.private_id(name)?, name))).collect();
    let readable = parked.present().zip(held).filter(|((_, entry), held)| {
        let register = match held {
            Some(held) => Some(&held.envelope.header().register),
            None => private.iter().find(|(id, _)| Some(*id) == entry.private).map(|(_, name)| *name),
        };
        // The label of an open transaction is gone with it, so the cursor's filter stands in.
        register.map_or(may_read_cursor, |register| access.may_read(register))
    });
    Ok(readable.map(|((id, entry), _)| (*id, entry.clone())).collect())
}

/// The parked transactions of a cursor, the earliest first.
pub(crate) async fn list(context: &RequestContext, cursor: &str) -> Result<v1::ParkedTransactions, ApiError> {
    let (_, replica) = find(context, cursor).await?;
    let ids: Vec<TxId> = replica.parked.present().map(|(id, _)| *id).collect();
    let stored = read_store(context.node.store(), move |store| store.transactions(&ids, 0)).await?;
    let described = replica.parked.present().zip(stored).map(|((id, entry), stored)| {
        let register = stored.as_ref().map(|stored| &stored.envelope.header().register);
        v1::ParkedTransaction {
            id: id.as_bytes().to_vec().into(),
            register: register
                .filter(|register| context.access.may_know(register))
                .cloned()
                .unwrap_or_default(),
            attempts: entry.attempts,
            since_unix_ms: entry.changed.as_unix_ms(),
            reason: match entry.private {
                Some(register) if context.node.store().is_erased(register, id) => {
                    "its body is erased".to_owned()
                }
                _ => entry.reason.clone(),
            },
            retrying: entry.state == ParkedState::Retrying,
            held: stored.is_some(),
        }
    });
    let mut parked: Vec<_> = described.collect();
    parked.sort_by_key(|parked| parked.since_unix_ms);
    Ok(v1::ParkedTransactions { parked })
}

/// Fails unless each prefix matches exactly one of the `candidates`, which are in this `state`.
fn check_unambiguous(
    prefixes: &[IdPrefix],
    candidates: &[TxId],
    state: &str,
    cursor: &str,
    advice: &str,
) -> Result<(), ApiError> {
    for wanted in prefixes {
        let (kind, problem) = match candidates.iter().filter(|id| wanted.matches(id)).count() {
            1 => continue,
            0 => (ErrorKind::NotFound, format!("no {state} transaction")),
            _ => (ErrorKind::Conflict, format!("several {state} transactions")),
        };
        let message = format!("{wanted} names {problem} of cursor '{cursor}': {advice}");
        return Err(ApiError::new(kind, message).with_field("id"));
    }
    Ok(())
}

/// The entries of these transactions; all if none is named.
fn select(
    replica: &CursorReplica,
    cursor: &str,
    ids: &[IdPrefix],
) -> Result<Vec<(TxId, ParkedEntry)>, ApiError> {
    let parked: Vec<TxId> = replica.parked.present().map(|(id, _)| *id).collect();
    check_unambiguous(ids, &parked, "parked", cursor, "use an id from its list of parked transactions")?;
    let selected =
        replica.parked.present().filter(|(id, _)| ids.is_empty() || ids.iter().any(|it| it.matches(id)));
    Ok(selected.map(|(id, entry)| (*id, ParkedEntry { changed: wall_now(), ..entry.clone() })).collect())
}

/// Has transactions delivered again; without ids, all that this peer holds. Returns the list.
pub(crate) async fn retry(
    context: &RequestContext,
    cursor: &str,
    ids: &[IdPrefix],
) -> Result<v1::ParkedTransactions, ApiError> {
    let (stored, replica) = find(context, cursor).await?;
    let selected = select(&replica, cursor, ids)?;
    let selected_ids: Vec<TxId> = selected.iter().map(|(id, _)| *id).collect();
    let presence = read_store(context.node.store(), move |store| store.presence(&selected_ids)).await?;
    let mut entries = Vec::new();
    for ((id, entry), stored_as) in selected.into_iter().zip(presence) {
        if stored_as != StoredAs::Absent {
            entries.push((id, ParkedEntry { state: ParkedState::Retrying, ..entry }));
        } else if !ids.is_empty() {
            let message = format!(
                "transaction {id} is not held here, so it cannot be retried: drop it if retention has removed it"
            );
            return Err(ApiError::new(ErrorKind::Conflict, message));
        }
    }
    context.cursors.ask(&stored, Request::SetParked(entries)).await?;
    list(context, cursor).await.map_err(ApiError::after_change)
}

/// Takes transactions off the list; without ids, all. Returns the list.
pub(crate) async fn discard(
    context: &RequestContext,
    cursor: &str,
    ids: &[IdPrefix],
) -> Result<v1::ParkedTransactions, ApiError> {
    let (stored, replica) = find(context, cursor).await?;
    let gone = |(id, entry)| {
        (
            id,
            ParkedEntry {
                state: ParkedState::Gone,
                attempts: DROPPED_ATTEMPTS,
                reason: String::new(),
                ..entry
            },
        )
    };
    let selected = select(&replica, cursor, ids)?;
    let dropped: Vec<TxId> = selected.iter().map(|(id, _)| *id).collect();
    context.cursors.ask(&stored, Request::SetParked(selected.into_iter().map(gone).collect())).await?;
    if !dropped.is_empty() {
        let action = format!("dropped {}, which cursor {stored} had parked", describe_ids(&dropped));
        context.record("cursor.dropped", action).await;
    }
    list(context, cursor).await.map_err(ApiError::after_change)
}

/// Parks or drops transactions that are being retried; without ids, all.
pub(crate) async fn set_aside(
    context: &RequestContext,
    cursor: &str,
    action: SetAside,
    ids: &[IdPrefix],
) -> Result<v1::SetAside, ApiError> {
    let name = check_exists(context, cursor).await?;
    let mut failing = context.cursors.inspect(|service| service.failing_transactions(&name));
    let may_read = may_read_batches(context, &name);
    failing.retain(|id| may_read && (ids.is_empty() || ids.iter().any(|wanted| wanted.matches(id))));
    let advice = "use the whole id of a transaction that is being retried";
    let checked = check_unambiguous(ids, &failing, "failing", cursor, advice);
    // The service is asked in any case, because it may name another peer as the one that serves the cursor.
    let chosen = failing.into_iter().filter(|_| checked.is_ok()).collect();
    let Reply::SetAside { count, remaining } =
        ask_serving_peer(context, &name, Request::SetAside(action, chosen)).await?
    else {
        unreachable!("transactions were set aside");
    };
    checked?;
    if action == SetAside::Drop && count > 0 {
        tracing::warn!(cursor = name, count, "failing transactions were dropped on request");
        context
            .record("cursor.dropped", format!("dropped {count} of the failing transactions of cursor {name}"))
            .await;
    }
    Ok(v1::SetAside { count: count as u32, remaining: remaining as u32 })
}
