//! Finds a transaction by its id, or by a prefix of it.
//!
//! Ordinary reads of the store skip a *returned* transaction (see `manage/outbox.rs`). A client can still
//! fetch its body here, and submit it at another peer.

use std::str::FromStr;

use bytes::Bytes;
use sorcha_peer_core::envelope::Header;
use sorcha_peer_core::types::TxId;
use sorcha_peer_store::StoredTransaction;
use sorcha_text::excerpt;

use crate::context::RequestContext;
use crate::error::{ApiError, ErrorKind};
use crate::store_reads::{read_store, transaction_not_found};

/// Hexadecimal digits of the shortest prefix: `tail` shows as many.
const DIGITS_MIN: usize = 8;
/// Hexadecimal digits of an id.
const DIGITS_MAX: usize = 64;
/// Entries of the outbox that are searched for a prefix.
const SEARCHED_MAX: usize = 65_536;

/// A transaction id or the start of one, in hexadecimal digits.
#[derive(Debug, Clone)]
pub(crate) struct IdPrefix(String);

impl IdPrefix {
    /// From gRPC.
    pub(crate) fn from_bytes(id: &[u8]) -> Result<Self, ApiError> {
        if (DIGITS_MIN / 2..=DIGITS_MAX / 2).contains(&id.len()) {
            return Ok(Self(hex::encode(id)));
        }
        let min = DIGITS_MIN / 2;
        let max = DIGITS_MAX / 2;
        let message = format!("an id has {max} bytes, or at least its first {min}, not {}", id.len());
        Err(ApiError::invalid("id", message))
    }

    /// The id, if all its digits are given.
    fn complete(&self) -> Option<TxId> {
        TxId::from_slice(&hex::decode(&self.0).ok()?)
    }

    pub(crate) fn matches(&self, id: &TxId) -> bool {
        hex::encode(id.as_bytes()).starts_with(&self.0)
    }

    /// The prefix as bytes. An odd number of digits gives 16 prefixes, one for each value of the missing
    /// digit.
    fn byte_prefixes(&self) -> Vec<Vec<u8>> {
        let whole = |digits: &str| hex::decode(digits).expect("an even number of digits");
        if self.0.len().is_multiple_of(2) {
            return vec![whole(&self.0)];
        }
        (0..16).map(|digit| whole(&format!("{}{digit:x}", self.0))).collect()
    }
}

impl std::fmt::Display for IdPrefix {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str(&self.0)
    }
}

impl FromStr for IdPrefix {
    type Err = ApiError;

    fn from_str(text: &str) -> Result<Self, ApiError> {
        let is_hex = text.bytes().all(|byte| byte.is_ascii_hexdigit());
        if is_hex && (DIGITS_MIN..=DIGITS_MAX).contains(&text.len()) {
            return Ok(Self(text.to_ascii_lowercase()));
        }
        let shown = excerpt(text);
        let message = format!(
            "'{shown}' is not an id: write its {DIGITS_MAX} hexadecimal digits, or the first {DIGITS_MIN} or more"
        );
        Err(ApiError::invalid("id", message))
    }
}

/// The only transaction whose id starts with this prefix, if the caller may read it.
pub(super) async fn find_transaction(
    context: &RequestContext,
    id: &IdPrefix,
) -> Result<StoredTransaction, ApiError> {
    let prefixes = id.byte_prefixes();
    let reading = read_store(context.node.store(), move |store| {
        let mut ids = Vec::new();
        for prefix in &prefixes {
            ids.extend(store.ids_with_prefix(prefix)?);
        }
        let stored = if let [id] = ids.as_slice() { store.transaction(id)? } else { None };
        Ok((ids, stored))
    });
    let (ids, stored) = reading.await?;
    if let [first, second, ..] = ids.as_slice() {
        let ids = if context.access.is_full() { format!(": {first}, {second}") } else { String::new() };
        let message = format!("more than one id starts with these digits{ids}; write more digits");
        return Err(ApiError::invalid("id", message));
    }
    let stored = stored.ok_or_else(|| transaction_not_found(&id.0))?;
    check_readable(context, stored.envelope.header())?;
    Ok(stored)
}

/// Fails without naming the register if the caller may not read the transaction.
fn check_readable(context: &RequestContext, header: &Header) -> Result<(), ApiError> {
    if context.access.may_read(&header.register) {
        return Ok(());
    }
    Err(context
        .access
        .refuse("read this transaction: its register is not under `read` in listen.applicationsFile"))
}

/// A stored transaction, or a returned one with its whole body and position 0.
pub(crate) async fn find_stored_or_returned(
    context: &RequestContext,
    prefix: &IdPrefix,
) -> Result<(StoredTransaction, Option<Bytes>), ApiError> {
    let not_found = match find_transaction(context, prefix).await {
        Ok(stored) => return Ok((stored, None)),
        Err(error) if error.kind == ErrorKind::NotFound => error,
        Err(error) => return Err(error),
    };
    let mut id = prefix.complete();
    if id.is_none() {
        let outbox = context.node.transactions().outbox(SEARCHED_MAX).await?;
        id = outbox.iter().map(|view| view.id).find(|id| prefix.matches(id));
    }
    let Some(id) = id else { return Err(not_found) };
    let returned = read_store(context.node.store(), move |store| store.returned_transaction(&id)).await?;
    let (envelope, body) = returned.ok_or(not_found)?;
    check_readable(context, envelope.header())?;
    let received = envelope.header().published;
    Ok((StoredTransaction { position: 0, envelope, received, body: None, is_erased: false }, Some(body)))
}
