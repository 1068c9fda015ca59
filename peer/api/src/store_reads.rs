//! Reads from the store for the APIs, on threads for blocking work and in bounded chunks.

use std::fmt::Display;

use bytes::Bytes;
use futures::Stream;
use sorcha_peer_core::event::StoreFault;
use sorcha_peer_core::types::TxId;
use sorcha_peer_store::{Store, StoredTransaction};

use crate::error::{ApiError, ErrorKind};

/// Bytes of a body that are read at a time, for a delivery or a REST connection.
pub(crate) const BODY_CHUNK_BYTES_MAX: usize = 256 * 1024;

/// Runs a read on a thread for blocking work.
pub(crate) async fn read_store<T, F>(store: &Store, work: F) -> Result<T, ApiError>
where
    T: Send + 'static,
    F: FnOnce(&Store) -> Result<T, StoreFault> + Send + 'static,
{
    let store = store.clone();
    match tokio::task::spawn_blocking(move || work(&store)).await {
        Ok(result) => result.map_err(ApiError::from),
        Err(_) => Err(ApiError::new(ErrorKind::Unavailable, "a read of the store ended early: try again")),
    }
}

/// The error for a transaction that is not in the store. `id` may be a prefix.
pub(crate) fn transaction_not_found(id: &impl Display) -> ApiError {
    let message = format!("transaction {id} is not held here: it may not have arrived yet");
    ApiError::new(ErrorKind::NotFound, message)
}

/// Whether an erasure names a transaction, also one that has come since the transaction was read.
pub(crate) fn is_erased(store: &Store, stored: &StoredTransaction) -> bool {
    let private = stored.envelope.header().private;
    stored.is_erased || private.is_some_and(|register| store.is_erased(register, &stored.envelope.id()))
}

/// Fails if the body of a transaction is erased.
pub(crate) fn check_not_erased(store: &Store, stored: &StoredTransaction) -> Result<(), ApiError> {
    if !is_erased(store, stored) {
        return Ok(());
    }
    let id = stored.envelope.id();
    let register = &stored.envelope.header().register;
    let message = format!(
        "the body of transaction {id} is erased: `sorcha-peer register show {register} --erasures` says why"
    );
    Err(ApiError::new(ErrorKind::Erased, message))
}

/// Reads the body of a transaction in chunks.
#[derive(Debug)]
pub(crate) struct BodyReader {
    store: Store,
    id: TxId,
    read_bytes: u64,
    body_bytes: u64,
}

impl BodyReader {
    pub(crate) fn new(store: Store, stored: &StoredTransaction) -> Self {
        let id = stored.envelope.id();
        let body_bytes = stored.envelope.header().body_bytes;
        Self { store, id, read_bytes: 0, body_bytes }
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.read_bytes >= self.body_bytes
    }

    /// The next chunk, at most `BODY_CHUNK_BYTES_MAX`; `None` at the end.
    pub(crate) async fn next_chunk(&mut self) -> Result<Option<Bytes>, ApiError> {
        if self.is_complete() {
            return Ok(None);
        }
        let id = self.id;
        let from = self.read_bytes;
        let found =
            read_store(&self.store, move |store| store.body_part(&id, from, BODY_CHUNK_BYTES_MAX)).await?;
        let chunk = found.filter(|chunk| !chunk.is_empty()).ok_or_else(|| transaction_not_found(&id))?;
        self.read_bytes += chunk.len() as u64;
        Ok(Some(chunk))
    }

    /// A stream that ends after the first error.
    pub(crate) fn into_stream(self) -> impl Stream<Item = Result<Bytes, ApiError>> {
        futures::stream::try_unfold(self, |mut reader| async move {
            Ok(reader.next_chunk().await?.map(|chunk| (chunk, reader)))
        })
    }
}

/// The last position before transactions that were received at this time or later. Positions are in the order
/// of time, except where the clock was set back.
pub(crate) fn position_before_time(store: &Store, from_unix_ms: u64, head: u64) -> Result<u64, StoreFault> {
    // Positions up to `low` are earlier than the time; those after `high` are not.
    let mut low = 0;
    let mut high = head;
    while low < high {
        let middle = low + (high - low) / 2;
        match store.transactions_after(middle, 1)?.first() {
            Some(stored) if stored.received.as_unix_ms() < from_unix_ms => low = stored.position.min(high),
            _ => high = middle,
        }
    }
    Ok(low)
}
