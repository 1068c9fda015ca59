//! Continues the wait for the holders of submitted transactions by their ids, so that a caller need not send
//! the bodies again.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::StreamExt as _;
use sorcha_peer_core::envelope::Header;
use sorcha_peer_core::types::TxId;
use tokio::time::Instant;

use crate::auth::quota::Resource;
use crate::context::RequestContext;
use crate::error::{ApiError, ErrorKind};
use crate::publish::ack_level::{AckLevel, HolderWaits};
use crate::publish::submit::is_dated_ahead;
use crate::store_reads::{read_store, transaction_not_found};

/// Transactions of one request that wait at a time, so that new submissions still get permits to wait. Guess.
const WINDOW_MAX: usize = 256;

/// How the wait of one transaction has ended.
#[derive(Debug)]
pub(crate) struct WaitOutcome {
    pub(crate) holders: u32,
    pub(crate) is_pending: bool,
    /// It is pending and dated in the future, so a longer wait at this peer cannot succeed.
    pub(crate) is_stranded: bool,
}

/// Returns when all transactions have reached the level, or its wait is over. The caller needs the right to
/// write them.
pub(crate) async fn await_holders(
    context: &RequestContext,
    holder_waits: &HolderWaits,
    ids: Vec<TxId>,
    level: AckLevel,
) -> Result<Vec<WaitOutcome>, ApiError> {
    let RequestContext { node, access, .. } = context;
    let headers = read_headers(context, ids).await?;
    let acquire =
        || Some((access.reserve(Resource::HolderWaits, 1).ok()?, holder_waits.try_acquire(access).ok()?));
    let permits: Vec<_> = std::iter::from_fn(acquire).take(headers.len().clamp(1, WINDOW_MAX)).collect();
    if permits.is_empty() {
        return Err(ApiError::new(
            ErrorKind::Busy,
            "too many requests are waiting for replication: try again in a moment",
        ));
    }
    let confined = &find_confined_registers(context, &headers, level).await;
    let until = Instant::now() + level.wait;
    let waits = futures::stream::iter(headers).map(move |(id, header)| async move {
        let left = until.saturating_duration_since(Instant::now());
        let wait = if confined.contains(&header.register) { Duration::ZERO } else { left };
        let holders = AckLevel { wait, ..level }.count_holders(node, id).await;
        let is_pending = holders < level.holders;
        WaitOutcome {
            holders,
            is_pending,
            is_stranded: is_pending && is_dated_ahead(header.published.as_unix_ms()),
        }
    });
    Ok(waits.buffered(permits.len()).boxed().collect().await)
}

/// A transaction that the caller may not write counts as missing, so that the caller learns nothing about it.
async fn read_headers(context: &RequestContext, ids: Vec<TxId>) -> Result<Vec<(TxId, Header)>, ApiError> {
    let reading = read_store(context.node.store(), move |store| {
        let mut found = Vec::new();
        for id in ids {
            found.push((id, store.transaction(&id)?.map(|stored| stored.envelope.header().clone())));
        }
        Ok(found)
    });
    let checked = reading.await?.into_iter().map(|(id, header)| match header {
        Some(header) if context.access.may_write(&header.register) => Ok((id, header)),
        _ => Err(ApiError { field: Some("ids"), ..transaction_not_found(&id) }),
    });
    checked.collect()
}

/// The private registers that have no member outside the failure domain of the level.
async fn find_confined_registers(
    context: &RequestContext,
    headers: &[(TxId, Header)],
    level: AckLevel,
) -> BTreeSet<String> {
    let mut confined = BTreeSet::new();
    let Some(domain) = level.outside else { return confined };
    let private: BTreeSet<String> = headers
        .iter()
        .filter(|(_, header)| header.private.is_some())
        .map(|(_, header)| header.register.clone())
        .collect();
    for register in private {
        if context.node.registers().is_confined(register.clone(), domain).await.unwrap_or(false) {
            confined.insert(register);
        }
    }
    confined
}
