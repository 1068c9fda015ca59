//! Reads what a backup holds: transactions by position, declarations, erasures and roots.

use bytes::Bytes;
use prost::Message as _;
use sorcha_peer_core::event::StoreFault;
use sorcha_peer_core::participation::Participation;
use sorcha_peer_core::register::{Basis, RegisterUpdate, Role};
use sorcha_peer_core::types::TxId;
use sorcha_peer_core::types::bounds::CLOCK_OFFSET_MS_MAX;
use sorcha_peer_node::handle::NodeHandle;
use sorcha_peer_store::{LogItem, Store, StoredTransaction};
use sorcha_peer_wire::{BATCH_TRANSACTIONS_MAX, add_to_batch};
use sorcha_pki::Denied;
use sorcha_proto::{declaration, erasure, v1};
use sorcha_registers::{Declarations, trust_domain_of};

use crate::error::ApiError;
use crate::store_reads::{
    check_not_erased, is_erased, position_before_time, read_store, transaction_not_found,
};

/// A batch or a page ends once it has so many bytes.
const PAGE_BYTES: usize = 4 * 1024 * 1024;
/// Transactions, registers or erasures that are read from the store at a time.
const READ_MAX: usize = 256;

pub(crate) async fn describe(
    node: &NodeHandle,
    request: v1::DescribeSourceRequest,
) -> Result<v1::BackupSource, ApiError> {
    let store = node.store();
    // Before the head is read, so that the head includes all that the peer had when it was caught up.
    let lag = node.sync().measure_lag().await?;
    // The head first: a position up to it that `held` lacks has been removed.
    let head = *store.head().borrow();
    let held = if request.with_held { read_store(store, Store::held_positions).await? } else { Vec::new() };
    let credentials = node.registers().settings().tls.current();
    let roots = credentials.all_roots.roots().map(|root| Bytes::copy_from_slice(root.der()));
    let own_domain = trust_domain_of(&node.identity().uri);
    let current_roots = credentials.bundle.roots().filter(|root| root.trust_domain() == own_domain);
    let revoked = credentials.deny_list.denied.revoked.clone();
    let kept = node.registers().settings().tls.kept_roots();
    let lost = kept.iter().filter(|root| root.lost_at_position.is_some());
    let lost_roots = lost.map(|root| Bytes::copy_from_slice(&root.der)).collect();
    let clock_offset_ms = node.status().await?.clock.offset_ms;
    let time = node.time_bounds().await?;
    Ok(v1::BackupSource {
        uri: node.identity().uri.clone(),
        head,
        knows_position: store.has_assigned(request.position),
        roots: roots.collect(),
        revocations: Denied { revoked, ..Denied::default() }.to_text(),
        held: held.into(),
        roster: Bytes::new(),
        behind_for_ms: Some(lag.map_or(0, |lag| lag.duration_ms.unwrap_or(u64::MAX))),
        behind_reason: lag.map_or_default(|lag| lag.cause.to_string()),
        current_roots: current_roots.map(|root| Bytes::copy_from_slice(root.der())).collect(),
        earliest_unix_ms: Some(time.earliest.as_unix_ms()),
        latest_unix_ms: Some(time.latest.as_unix_ms()),
        clock_confirmed: clock_offset_ms.is_some_and(|ms| ms.unsigned_abs() <= CLOCK_OFFSET_MS_MAX),
        kept_roots: kept.into_iter().map(|root| root.der.into()).collect(),
        lost_roots,
        rollbacks: Vec::new(),
    })
}

/// Adds a transaction with its whole body. Returns the bytes that it takes; `None` if it has just left the
/// store.
fn add_transaction(
    store: &Store,
    stored: &StoredTransaction,
    batch: &mut v1::TransactionBatch,
) -> Result<Option<usize>, StoreFault> {
    let envelope = &stored.envelope;
    let body = match &stored.body {
        _ if is_erased(store, stored) => None,
        Some(body) => Some(body.clone()),
        None => match store.body(&envelope.id())? {
            None if !is_erased(store, stored) => return Ok(None),
            body => body,
        },
    };
    Ok(Some(add_with_body(stored, body, batch)))
}

/// Returns the bytes that the transaction takes in the batch.
fn add_with_body(stored: &StoredTransaction, body: Option<Bytes>, batch: &mut v1::TransactionBatch) -> usize {
    let envelope = &stored.envelope;
    let bytes = envelope.signed().len() + envelope.signature().len() + body.as_ref().map_or(0, Bytes::len);
    let certificates = batch.certificates.len();
    add_to_batch(batch, stored.position, envelope, body);
    bytes + (batch.certificates.len() - certificates) * envelope.certificate().len()
}

/// The next batch after a position. It ends before `until` if it is full.
pub(crate) fn read_transactions(
    store: &Store,
    request: v1::ReadTransactionsRequest,
) -> Result<v1::TransactionBatch, StoreFault> {
    let v1::ReadTransactionsRequest { mut after, until, headers_only, stored_since_unix_ms } = request;
    if stored_since_unix_ms > 0 {
        after = after.max(position_before_time(store, stored_since_unix_ms, until)?);
    }
    let mut batch = v1::TransactionBatch { after, until: after, ..v1::TransactionBatch::default() };
    let mut bytes = 0;
    while batch.until < until {
        let items = store.log_after(batch.until, READ_MAX)?;
        if items.is_empty() {
            batch.until = until;
        }
        for item in items {
            let (first, last) = match &item {
                LogItem::Transaction(stored) => (stored.position, stored.position),
                LogItem::Removed { from, to } | LogItem::Unassigned { from, to } => (*from, until.min(*to)),
            };
            if first > until {
                return Ok(v1::TransactionBatch { until, ..batch });
            }
            let added = match &item {
                LogItem::Transaction(stored) if headers_only => Some(add_with_body(stored, None, &mut batch)),
                LogItem::Transaction(stored) => add_transaction(store, stored, &mut batch)?,
                LogItem::Removed { .. } => None,
                LogItem::Unassigned { .. } => Some(0),
            };
            batch.removed.extend(added.is_none().then_some(v1::PositionRun { first, last }));
            batch.until = last;
            bytes += added.unwrap_or(16);
            if bytes >= PAGE_BYTES || batch.transactions.len() == BATCH_TRANSACTIONS_MAX {
                return Ok(batch);
            }
        }
    }
    Ok(batch)
}

pub(crate) async fn export_transaction(store: &Store, id: TxId) -> Result<v1::TransactionBatch, ApiError> {
    let stored = read_store(store, move |store| store.transaction(&id))
        .await?
        .ok_or_else(|| transaction_not_found(&id))?;
    check_not_erased(store, &stored)?;
    let exported = read_store(store, move |store| {
        let mut batch = v1::TransactionBatch::default();
        Ok(add_transaction(store, &stored, &mut batch)?.map(|_| batch))
    });
    exported.await?.ok_or_else(|| transaction_not_found(&id))
}

/// The registers whose names sort after `page`. `own` is this peer's URI.
pub(crate) fn read_registers(store: &Store, own: &str, page: &str) -> Result<v1::BackupRecords, StoreFault> {
    let mut records = v1::BackupRecords::default();
    let mut bytes = 0;
    for RegisterUpdate { participation, declarations, bases, .. } in store.registers_after(page, READ_MAX)? {
        let Some(all) = Declarations::load(declarations, &bases, own) else { continue };
        let register = v1::BackedUpRegister {
            name: all.merged().name.clone(),
            declarations: all.kept().iter().map(|kept| declaration::to_proto(&kept.signed)).collect(),
            witnessed: all.kept().iter().map(|kept| kept.basis == Basis::Witnessed).collect(),
            member: all.merged().has(own, Role::Member) && !participation.is_withdrawn(),
            left_by: if participation == Participation::Left { own.to_owned() } else { String::new() },
        };
        bytes += register.encoded_len();
        records.next.clone_from(&register.name);
        records.registers.push(register);
        if bytes >= PAGE_BYTES {
            break;
        }
    }
    Ok(records)
}

/// The erasures after the first `skip`.
pub(crate) fn read_erasures(store: &Store, skip: usize) -> v1::BackupRecords {
    let erasures: Vec<_> =
        store.erasures_after(skip, READ_MAX).iter().map(|stored| erasure::to_proto(&stored.signed)).collect();
    let next = if erasures.is_empty() { String::new() } else { (skip + erasures.len()).to_string() };
    v1::BackupRecords { erasures, next, ..v1::BackupRecords::default() }
}
