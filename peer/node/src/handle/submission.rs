//! What a caller passes to `TransactionHandle::submit_for`, and the work on its body that is done before the
//! driver gets it.

use std::sync::Arc;

use bytes::Bytes;
use sorcha_peer_core::event::{Accepted, Privacy, Submit, SubmitRefused};
use sorcha_peer_core::headers::Headers;
use sorcha_peer_core::tree::Body;
use sorcha_peer_core::types::bounds::PUSH_BODY_BYTES_MAX;
use tokio::sync::oneshot;

use super::command::Command;
use super::serving::SubmissionKey;
use super::settings::SubmitSettings;
use super::submission_series::SubmissionSeries;

/// Bodies up to this size are hashed on the calling task, which takes about 0.25 ms (guess at what does not
/// delay other tasks).
const HASH_INLINE_BYTES_MAX: usize = 256 * 1024;

/// A transaction to submit, with the caller's conditions.
#[derive(Debug)]
pub struct NewSubmission {
    pub register: String,
    pub body: Bytes,
    pub headers: Headers,
    pub key: SubmissionKey,
    /// Other peers that the caller will wait for. A private register with fewer other members refuses the
    /// submission.
    pub holders_wanted: u32,
    pub privacy: Privacy,
    /// Set if the caller has several submissions in flight whose order matters.
    pub series: Option<SubmissionSeries>,
}

impl NewSubmission {
    /// The command that has the driver store this transaction and answer to `reply`.
    pub(super) async fn into_command(
        self,
        settings: SubmitSettings,
        reply: oneshot::Sender<Result<Accepted, SubmitRefused>>,
    ) -> Result<Command, SubmitRefused> {
        let Self { register, body, headers, key, holders_wanted, privacy, series } = self;
        let body = Arc::new(prepare_body(body, settings).await?);
        let (idempotency_key, shared_key) = match key {
            SubmissionKey::Local(key) => (key, None),
            SubmissionKey::Shared(key) => (key.stored_key(), Some(key)),
        };
        let is_ordered = series.is_some();
        let submit = Submit {
            token: 0,
            register,
            body,
            idempotency_key,
            shared_key,
            headers,
            is_ordered,
            holders_wanted,
        };
        Ok(Command::Submit { submit, privacy, series, reply })
    }
}

/// Checks the size of a body, and hashes it. A body that is pushed with its header is compressed here, once
/// for all peers. The chunks of a larger one are compressed when they are read.
async fn prepare_body(body: Bytes, settings: SubmitSettings) -> Result<Body, SubmitRefused> {
    let bytes = body.len() as u64;
    let max = settings.limits.body_bytes_max;
    if bytes > max {
        Err(SubmitRefused::BodyTooLarge { bytes, max })
    } else if settings.compresses && body.len() <= PUSH_BODY_BYTES_MAX {
        Ok(Body::of(sorcha_peer_wire::pack(body)))
    } else if body.len() <= HASH_INLINE_BYTES_MAX {
        Ok(Body::new(body))
    } else {
        tokio::task::spawn_blocking(move || Body::new(body)).await.map_err(|_| SubmitRefused::Draining)
    }
}
