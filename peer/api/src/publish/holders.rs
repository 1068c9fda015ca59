//! Continues the wait for the holders of submitted transactions by their ids, so that a caller need not send
//! the bodies again.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::StreamExt as _;
use schemars::JsonSchema;
use serde::Serialize;
use sorcha_peer_core::envelope::Header;
use sorcha_peer_core::types::TxId;
use tokio::time::Instant;

use crate::context::RequestContext;
use crate::error::{ApiError, ErrorKind};
use crate::publish::ack_level::AckLevel;
use crate::publish::submit::is_dated_ahead;
use crate::shares::HeldShare;
use crate::store_reads::{read_store, transaction_not_found};

/// Transactions of one request that wait at a time, so that new submissions still get permits to wait. Guess.
const WINDOW_MAX: usize = 256;

/// The holders of one transaction.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct HolderCount {
    /// Other peers that are known to hold it durably.
    holders: u32,
    /// Fewer peers than requested held it after `wait`.
    pending: bool,
    /// It is pending and dated in the future, so a longer wait at this peer cannot succeed.
    #[serde(skip)]
    pub(crate) is_stranded: bool,
}

/// Takes a permit to wait for the holders of a transaction that is stored already.
pub(crate) fn take_wait_permit(context: &RequestContext) -> Result<HeldShare, ApiError> {
    context.holder_waits.take(context.access.share_owner()).map_err(|_| {
        ApiError::new(ErrorKind::Busy, "too many requests are waiting for replication: try again in a moment")
    })
}

/// Returns when all transactions have reached the level, or its wait is over. The caller needs the right to
/// write them.
pub(crate) async fn await_holders(
    context: &RequestContext,
    ids: Vec<TxId>,
    level: AckLevel,
) -> Result<Vec<HolderCount>, ApiError> {
    let headers = read_headers(context, ids).await?;
    let mut permits = vec![take_wait_permit(context)?];
    permits.extend((1..headers.len().min(WINDOW_MAX)).map_while(|_| take_wait_permit(context).ok()));
    let confined = &find_confined_registers(context, &headers, level).await;
    let until = Instant::now() + level.wait;
    let waits = futures::stream::iter(headers).map(move |(id, header)| async move {
        let left = until.saturating_duration_since(Instant::now());
        let wait = if confined.contains(&header.register) { Duration::ZERO } else { left };
        let holders = AckLevel { wait, ..level }.count_holders(&context.node, id).await;
        let pending = holders < level.holders;
        HolderCount {
            holders,
            pending,
            is_stranded: pending && is_dated_ahead(header.published.as_unix_ms()),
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
        _ => Err(transaction_not_found(&id).with_field("ids")),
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
