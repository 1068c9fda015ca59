//! Answers where a transaction came from, which other peers hold it, and which cursors have passed it.

use std::time::Duration;

use sorcha_peer_node::handle::history::ArrivalPath;
use sorcha_proto::v1;
use sorcha_settings::HOLDERS_MAX;

use crate::context::RequestContext;
use crate::error::ApiError;
use crate::publish::ack_level::parse_wait;
use crate::publish::holders::take_wait_permit;
use crate::transactions::cursor_progress;
use crate::transactions::lookup::{IdPrefix, find_transaction};
use crate::view;

/// How many other peers hold a transaction. Returns when `wanted` do (0: as many as are counted), or after
/// the wait.
pub(crate) async fn holders(
    context: &RequestContext,
    id: &IdPrefix,
    wanted: u64,
    wait_ms: u64,
) -> Result<v1::Holders, ApiError> {
    let id = find_transaction(context, id).await?.envelope.id();
    if wanted > HOLDERS_MAX.into() {
        let message = format!("wanted {wanted} is too high: use at most {HOLDERS_MAX}");
        return Err(ApiError::invalid("wanted", message));
    }
    let wanted = if wanted == 0 { HOLDERS_MAX } else { wanted as u32 };
    let wait = if wait_ms == 0 { Duration::ZERO } else { parse_wait(wait_ms)? };
    let _permit = take_wait_permit(context)?;
    let holders = context.node.transactions().holders(id, wanted, wait).await?;
    Ok(v1::Holders { id: id.as_bytes().to_vec().into(), holders })
}

/// How a transaction arrived. With `wait_ms` linked peers are asked first whether they hold it.
pub(crate) async fn trace(
    context: &RequestContext,
    prefix: &IdPrefix,
    wait_ms: u64,
) -> Result<v1::Trace, ApiError> {
    let node = &context.node;
    let stored = find_transaction(context, prefix).await?;
    let id = stored.envelope.id();
    if wait_ms > 0 {
        let linked = node.status().await?.peers_linked as u64;
        if linked > 0 {
            holders(context, prefix, linked.min(HOLDERS_MAX.into()), wait_ms).await?;
        }
    }
    let way = node.history().arrival_path(&id);
    let (word, brought_by, hops) = match way {
        Some(ArrivalPath::Submitted) => ("accepted", None, 0),
        Some(ArrivalPath::Pushed(from, hops)) => ("pushed", Some(from), hops),
        Some(ArrivalPath::Repaired(from)) => ("repaired", Some(from), 0),
        None if stored.envelope.header().origin == node.identity().id => ("accepted", None, 0),
        None => ("unknown", None, 0),
    };
    let (from, holders) = node.transactions().locate(id, brought_by).await?;
    let cursors = cursor_progress::list(context, &stored).await?;
    Ok(v1::Trace {
        transaction: Some(view::transaction(&stored)),
        way: word.to_owned(),
        from: from.unwrap_or_default(),
        hops,
        holders,
        position: stored.position,
        cursors,
    })
}
