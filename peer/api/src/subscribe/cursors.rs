//! Lists, deletes and acknowledges cursors for the REST and gRPC handlers. A cursor is a subscriber's durable place in this peer's log of
//! transactions, stored under a name.

use std::collections::HashMap;

use sorcha_peer_store::{CursorFilter, CursorLag, Store};
use sorcha_proto::v1;
use sorcha_text::excerpt;

use crate::context::RequestContext;
use crate::error::{ApiError, ErrorKind};
use crate::failover::keeper::fails_over;
use crate::store_reads::read_store;
use crate::subscribe::shared_cursors::SharedCursors;
use crate::subscribe::stored_cursor::StoredCursor;

/// All named cursors; for an application its own.
pub(crate) async fn list(context: &RequestContext, shared: &SharedCursors) -> Result<v1::Cursors, ApiError> {
    Ok(v1::Cursors { cursors: read(context, shared, None).await? })
}

/// The cursor of this name.
pub(crate) async fn get(
    context: &RequestContext,
    shared: &SharedCursors,
    name: &str,
) -> Result<v1::Cursor, ApiError> {
    let found = read(context, shared, Some(context.access.stored_cursor(name))).await?.pop();
    found.ok_or_else(|| cursor_not_found(context, name))
}

/// Fails unless the caller has a cursor of this name. Returns its stored name.
pub(super) async fn check_exists(context: &RequestContext, name: &str) -> Result<String, ApiError> {
    if context.access.is_on_application_port() {
        context.keeper.check_keeps()?;
    }
    let stored = context.access.stored_cursor(name);
    let found =
        read_store(context.node.store(), move |store| Ok(store.cursor(&stored)?.map(|_| stored))).await?;
    found.ok_or_else(|| cursor_not_found(context, name))
}

async fn read(
    context: &RequestContext,
    shared: &SharedCursors,
    name: Option<String>,
) -> Result<Vec<v1::Cursor>, ApiError> {
    if context.access.is_on_application_port() {
        context.keeper.check_keeps()?;
    }
    let found = read_store(context.node.store(), move |store| store.cursor_lags(name.as_deref())).await?;
    let mut filters: HashMap<String, CursorFilter> = HashMap::new();
    if context.access.readable().is_some() {
        filters.extend(read_store(context.node.store(), Store::cursor_filters).await?);
    }
    let all = CursorFilter::default();
    let cursor = |CursorLag { name, state, behind, has_gap, ahead, parked, server }| {
        // The stored filter is that of the last subscription. If the caller may no longer read all that it selects, the lag is hidden.
        let may_count = context.access.may_read_all(filters.get(&name).unwrap_or(&all));
        let (behind, gap) = if may_count { (behind, has_gap) } else { (0, false) };
        let (subscribed, generation) = shared.registry.reader(&name);
        let (leases, retrying) =
            shared.get(&name).filter(|_| subscribed).map(|it| it.describe()).unwrap_or_default();
        let served_by = server.map(|server| context.keeper.name_of(&server)).unwrap_or_default();
        let (name, position) = (context.access.visible_cursor(&name)?.to_owned(), state.position);
        Some(v1::Cursor {
            name,
            position,
            ahead,
            behind,
            subscribed,
            generation,
            gap,
            leases,
            retrying,
            parked,
            served_by,
        })
    };
    Ok(found.into_iter().filter_map(cursor).collect())
}

/// Deletes a cursor and ends the subscription that uses it; returns the remaining cursors.
pub(crate) async fn delete(
    context: &RequestContext,
    shared: &SharedCursors,
    name: &str,
) -> Result<v1::Cursors, ApiError> {
    let stored = context.access.stored_cursor(name);
    shared.registry.remove(&stored);
    let existed =
        if fails_over(&stored) && (context.access.is_full() || context.access.is_on_application_port()) {
            context.keeper.delete(&stored).await?
        } else {
            context.node.store().delete_cursor(&stored).await?
        };
    if !existed {
        return Err(cursor_not_found(context, name));
    }
    list(context, shared).await
}

/// Acknowledges a delivery of a subscription over REST; returns when that is durable.
pub(crate) async fn acknowledge(
    context: &RequestContext,
    shared: &SharedCursors,
    name: &str,
    generation: u64,
    position: u64,
) -> Result<v1::Cursor, ApiError> {
    let stored = context.access.stored_cursor(name);
    let acknowledged = shared.registry.acknowledge(&stored, generation, position);
    if acknowledged.is_err() && context.access.is_on_application_port() {
        context.keeper.check_serves(&stored)?;
    }
    let (state, tenure) = acknowledged?;
    StoredCursor { name: stored, tenure }.advance(context, state).await?;
    get(context, shared, name).await
}

/// Ends all leases of a cursor.
pub(crate) async fn release(
    context: &RequestContext,
    shared: &SharedCursors,
    name: &str,
) -> Result<v1::Cursor, ApiError> {
    let stored = check_exists(context, name).await?;
    if fails_over(&stored) {
        context.keeper.check_serves(&stored)?;
    }
    if let Some(cursor) = shared.get(&stored) {
        cursor.release();
    }
    get(context, shared, name).await
}

fn cursor_not_found(context: &RequestContext, name: &str) -> ApiError {
    let (replicas, suffix) = (context.node.store().replicas(), format!("/{name}"));
    let similar = replicas.iter().find(|(stored, replica)| {
        context.access.is_full()
            && !replica.identity.is_deleted()
            && (stored.ends_with(&suffix) || **stored == name.replace(':', "/"))
    });
    let advice = similar.map_or_else(
        || "GET /v1/cursors lists them".to_owned(),
        |(stored, _)| format!("did you mean '{stored}'?"),
    );
    let message = format!("there is no cursor '{}' here; {advice}", excerpt(name));
    ApiError::new(ErrorKind::NotFound, message)
}
