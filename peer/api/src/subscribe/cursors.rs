//! Lists, deletes and acknowledges cursors for the REST and gRPC handlers. A cursor is a subscriber's durable place in this peer's log of
//! transactions, stored under a name.

use std::collections::HashMap;

use sorcha_peer_store::{CursorFilter, CursorLag, Store};
use sorcha_proto::v1;
use sorcha_text::excerpt;

use crate::context::RequestContext;
use crate::error::{ApiError, ErrorKind};
use crate::store_reads::read_store;
use crate::subscribe::registry::SubscriptionRegistry;

/// All named cursors; for an application its own.
pub(crate) async fn list(
    context: &RequestContext,
    registry: &SubscriptionRegistry,
) -> Result<v1::Cursors, ApiError> {
    Ok(v1::Cursors { cursors: read(context, registry, None).await? })
}

/// The cursor of this name.
pub(crate) async fn get(
    context: &RequestContext,
    registry: &SubscriptionRegistry,
    name: &str,
) -> Result<v1::Cursor, ApiError> {
    read(context, registry, Some(context.access.stored_cursor(name)))
        .await?
        .pop()
        .ok_or_else(|| cursor_not_found(name))
}

async fn read(
    context: &RequestContext,
    registry: &SubscriptionRegistry,
    name: Option<String>,
) -> Result<Vec<v1::Cursor>, ApiError> {
    let found = read_store(context.node.store(), move |store| store.cursor_lags(name.as_deref())).await?;
    let mut filters: HashMap<String, CursorFilter> = HashMap::new();
    if context.access.readable().is_some() {
        filters.extend(read_store(context.node.store(), Store::cursor_filters).await?);
    }
    let all = CursorFilter::default();
    let cursor = |CursorLag { name, state, behind, has_gap }| {
        // The stored filter is that of the last subscription. If the caller may no longer read all that it selects, the lag is hidden.
        let may_count = context.access.may_read_all(filters.get(&name).unwrap_or(&all));
        let (behind, has_gap) = if may_count { (behind, has_gap) } else { (0, false) };
        let (subscribed, generation) = registry.reader(&name);
        let name = context.access.visible_cursor(&name)?.to_owned();
        let (position, ahead) = (state.position, state.ahead_len());
        Some(v1::Cursor { name, position, ahead, behind, subscribed, generation, gap: has_gap })
    };
    Ok(found.into_iter().filter_map(cursor).collect())
}

/// Deletes a cursor and ends the subscription that uses it; returns the remaining cursors.
pub(crate) async fn delete(
    context: &RequestContext,
    registry: &SubscriptionRegistry,
    name: &str,
) -> Result<v1::Cursors, ApiError> {
    let stored = context.access.stored_cursor(name);
    registry.remove(&stored);
    if !context.node.store().delete_cursor(&stored).await? {
        return Err(cursor_not_found(name));
    }
    list(context, registry).await
}

/// Acknowledges a delivery of a subscription over REST; returns when that is durable.
pub(crate) async fn acknowledge(
    context: &RequestContext,
    registry: &SubscriptionRegistry,
    name: &str,
    generation: u64,
    position: u64,
) -> Result<v1::Cursor, ApiError> {
    let stored = context.access.stored_cursor(name);
    let state = registry.acknowledge(&stored, generation, position)?;
    context.node.store().advance_cursor(&stored, state).await?;
    get(context, registry, name).await
}

fn cursor_not_found(name: &str) -> ApiError {
    let message = format!("there is no cursor '{}' here; GET /v1/cursors lists them", excerpt(name));
    ApiError::new(ErrorKind::NotFound, message)
}
