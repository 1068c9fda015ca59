//! Lists, retries and discards entries of the outbox for the REST and gRPC handlers. An entry is *returned*
//! if it is back in the outbox because this peer was removed as a writer of its private register. It is
//! *undeliverable* if the core names a reason why it does not spread; one that only waits for a link is not.

use sorcha_peer_core::types::TxId;
use sorcha_peer_core::types::bounds::IDS_PER_FRAME_MAX;
use sorcha_peer_core::view::OutboxView;
use sorcha_peer_node::handle::NodeHandle;
use sorcha_proto::v1;
use tokio::sync::oneshot;

use crate::context::RequestContext;
use crate::error::{ApiError, ErrorKind};
use crate::view;

/// Entries listed at most.
pub(crate) const LISTED_MAX: u64 = 1_000;
/// Entries in a list of ids: 9 MB. The store writes nothing while it makes the list.
pub(crate) const LISTED_IDS_MAX: usize = 250_000;
/// Ids in one request.
pub(crate) const IDS_MAX: usize = IDS_PER_FRAME_MAX;
/// Default number of listed entries.
pub(crate) const LISTED_DEFAULT: u64 = 100;

/// The oldest entries. With a limit of 0 the default applies.
pub(crate) async fn list(node: &NodeHandle, limit: u64) -> Result<v1::Outbox, ApiError> {
    if limit > LISTED_MAX {
        let message = format!("limit {limit} is out of range: use 1 to {LISTED_MAX}");
        return Err(ApiError::invalid("limit", message));
    }
    let limit = if limit == 0 { LISTED_DEFAULT } else { limit };
    let views = node.transactions().outbox(limit as usize).await?;
    let transactions = node.status().await?.outbox;
    Ok(view::outbox(transactions, &views))
}

/// The ids of the oldest entries, including those that wait in the store because the core tracks only a part
/// of the outbox.
pub(crate) async fn list_ids(node: &NodeHandle, limit: usize) -> Result<v1::Outbox, ApiError> {
    let (reply, listed) = oneshot::channel();
    node.store().list_outbox(limit, Box::new(move |list| drop(reply.send(list))));
    let list = listed.await.map_err(|_| ApiError::draining())??;
    let entries = list.oldest.iter().map(|item| v1::OutboxEntry {
        id: item.key.id.as_bytes().to_vec().into(),
        ..v1::OutboxEntry::default()
    });
    Ok(v1::Outbox { transactions: list.len, entries: entries.collect() })
}

/// Parses an id in this field of a gRPC request.
pub(crate) fn parse_id(field: &'static str, id: &[u8]) -> Result<TxId, ApiError> {
    let message = || format!("an id has 32 bytes, not {}", id.len());
    TxId::from_slice(id).ok_or_else(|| ApiError::invalid(field, message()))
}

/// Sends these transactions to linked peers now, and returns the outbox. Without ids it sends up to `IDS_MAX`
/// undeliverable ones, also returned ones.
pub(crate) async fn retry(node: &NodeHandle, ids: Vec<TxId>) -> Result<v1::Outbox, ApiError> {
    let ids = select(node, ids, |_| true).await?;
    node.transactions().retry_outbox(ids).await?;
    list(node, LISTED_DEFAULT).await
}

/// Removes these transactions from the outbox, and returns the outbox. Without ids it removes up to `IDS_MAX`
/// undeliverable ones, but no returned one: discarding a returned transaction also deletes it from the store.
pub(crate) async fn discard(context: &RequestContext, ids: Vec<TxId>) -> Result<v1::Outbox, ApiError> {
    let node = &context.node;
    let ids = select(node, ids, |view| !view.is_returned).await?;
    node.transactions().discard_outbox(ids.clone()).await?;
    if !ids.is_empty() {
        context
            .record("outbox.discarded", format!("discarded {} from the outbox", view::describe_ids(&ids)))
            .await;
    }
    // The store answers in order, so the removal is durable when this list comes.
    list_ids(node, 0).await?;
    list(node, LISTED_DEFAULT).await
}

/// Returns `ids`, or an error if one is not in the outbox. Without ids, returns the undeliverable entries
/// that `is_included_by_default` accepts.
async fn select(
    node: &NodeHandle,
    ids: Vec<TxId>,
    is_included_by_default: fn(&OutboxView) -> bool,
) -> Result<Vec<TxId>, ApiError> {
    if ids.len() > IDS_MAX {
        let message = format!("a request has at most {IDS_MAX} ids, not {}", ids.len());
        return Err(ApiError::invalid("id", message));
    }
    // The core bounds the entries that it tracks in memory. Further ones wait in the store, and are not found
    // here.
    let listed = node.transactions().outbox(usize::MAX).await?;
    if ids.is_empty() {
        let undeliverable = listed
            .iter()
            .filter(|view| !view.undeliverable.is_empty() && is_included_by_default(view))
            .map(|view| view.id);
        return Ok(undeliverable.take(IDS_MAX).collect());
    }
    if let Some(other) = ids.iter().find(|id| !listed.iter().any(|view| view.id == **id)) {
        let message = format!(
            "transaction {other} is not in the outbox: another peer is known to hold it, or it was not submitted here in this run"
        );
        return Err(ApiError::new(ErrorKind::NotFound, message));
    }
    Ok(ids)
}
