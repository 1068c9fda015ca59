//! Tells a retry from the reuse of an idempotency key for another transaction.
//!
//! A retry has the register and the body of the key's first transaction. Its headers may differ, because a
//! trace context changes with each attempt. Any other submission is refused, as in the IETF draft of the
//! header `Idempotency-Key`.

use bytes::Bytes;
use sorcha_peer_core::envelope::Header;
use sorcha_peer_core::event::StoreFault;
use sorcha_peer_core::tree::Body;
use sorcha_peer_core::types::TxId;
use sorcha_peer_store::Store;
use sorcha_text::excerpt;

use crate::error::{ApiError, ErrorKind};

/// How a submission relates to the first transaction of its idempotency key.
#[derive(Debug)]
pub(super) enum Comparison {
    /// The submission repeats the transaction with this header.
    Retry(Box<Header>),
    /// Retention has removed the transaction, so the submission counts as a retry.
    Expired,
    Reuse(KeyReuse),
}

/// A submission that differs from the first transaction of its idempotency key.
#[derive(Debug)]
pub(super) struct KeyReuse {
    first: TxId,
    /// The register of the first transaction; `None` if only the body differs.
    other_register: Option<String>,
}

impl KeyReuse {
    /// The refusal. `key` says in words which key was reused.
    pub(super) fn refuse(self, key: &str, advice: &str) -> ApiError {
        let Self { first, other_register } = self;
        let difference = match other_register {
            Some(register) => format!(" in the register '{}'", excerpt(&register)),
            None => ", which has another body".to_owned(),
        };
        let message = format!("{key} belongs to transaction {first}{difference}: {advice}");
        ApiError {
            field: Some("idempotencyKey"),
            first_transaction: Some(Box::new(first)),
            ..ApiError::new(ErrorKind::KeyReused, message)
        }
    }
}

/// Compares a submission with the transaction `first`, whose body may be erased. Blocks the thread.
pub(super) fn compare(
    store: &Store,
    first: TxId,
    register: &str,
    body: Bytes,
) -> Result<Comparison, StoreFault> {
    let Some(stored) = store.transaction(&first)? else { return Ok(Comparison::Expired) };
    let header = stored.envelope.header();
    let other_register = (header.register != register).then(|| header.register.clone());
    let is_retry = other_register.is_none()
        && header.body_bytes == body.len() as u64
        && header.body_root == Body::new(body).root();
    Ok(if is_retry {
        Comparison::Retry(Box::new(header.clone()))
    } else {
        Comparison::Reuse(KeyReuse { first, other_register })
    })
}
