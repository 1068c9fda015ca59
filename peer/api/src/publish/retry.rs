//! Tells a retry from the reuse of an idempotency key for another transaction.
//!
//! A retry has the register and the body of the key's first transaction. Its headers may differ, because a
//! trace context changes with each attempt. Any other submission is refused, as in the IETF draft of the
//! header `Idempotency-Key`. So is one whose first transaction is deleted: the store then has only the key,
//! and a success could hide that new content was dropped.

use bytes::Bytes;
use sorcha_peer_core::envelope::Header;
use sorcha_peer_core::event::StoreFault;
use sorcha_peer_core::tree::Body;
use sorcha_peer_core::types::TxId;
use sorcha_peer_store::Store;
use sorcha_text::excerpt;

use crate::context::RequestContext;
use crate::error::{ApiError, ErrorKind};
use crate::store_reads::read_store;

/// How a submission relates to the first transaction of its idempotency key.
#[derive(Debug)]
pub(super) enum Comparison {
    /// The submission repeats the transaction with this header.
    Retry(Box<Header>),
    Reuse(KeyReuse),
}

/// A submission that is not known to repeat the first transaction of its idempotency key.
#[derive(Debug)]
pub(super) struct KeyReuse {
    first: TxId,
    difference: Difference,
}

#[derive(Debug)]
enum Difference {
    /// The first transaction is in this other register.
    Register(String),
    Body,
    /// The peer has deleted the first transaction.
    Unknown,
}

impl KeyReuse {
    /// The refusal. `key` says in words which key was reused.
    pub(super) fn refuse(self, key: &str, advice: &str) -> ApiError {
        let Self { first, difference } = self;
        let difference = match difference {
            Difference::Register(register) => format!(" in the register '{}':", excerpt(&register)),
            Difference::Body => ", which has another body:".to_owned(),
            Difference::Unknown => {
                ", which this peer has deleted since and cannot compare. If this is a retry, the first attempt has succeeded. Otherwise"
                    .to_owned()
            }
        };
        let message = format!("{key} belongs to transaction {first}{difference} {advice}");
        ApiError {
            field: Some("idempotencyKey"),
            first_transaction: Some(Box::new(first)),
            ..ApiError::new(ErrorKind::KeyReused, message)
        }
    }
}

/// Whether this peer holds the transaction `first` in this register, with this body.
pub(crate) async fn is_repeated(
    context: &RequestContext,
    first: TxId,
    register: String,
    body: Bytes,
) -> Result<bool, ApiError> {
    let comparison = read_store(context.node.store(), move |store| compare(store, first, &register, body));
    Ok(matches!(comparison.await?, Comparison::Retry(_)))
}

/// Compares a submission with the transaction `first`, whose body may be erased. Blocks the thread.
pub(super) fn compare(
    store: &Store,
    first: TxId,
    register: &str,
    body: Bytes,
) -> Result<Comparison, StoreFault> {
    let reuse = |difference| Comparison::Reuse(KeyReuse { first, difference });
    let Some(stored) = store.transaction(&first)? else { return Ok(reuse(Difference::Unknown)) };
    let header = stored.envelope.header();
    Ok(if header.register != register {
        reuse(Difference::Register(header.register.clone()))
    } else if header.body_bytes != body.len() as u64 || header.body_root != Body::new(body).root() {
        reuse(Difference::Body)
    } else {
        Comparison::Retry(Box::new(header.clone()))
    })
}
