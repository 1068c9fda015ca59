//! Limits the memory of submitted bodies, of each and of all together, and the wait for their parts.
//!
//! A submit handler grows its share of the budget as a body arrives. It never waits for room: without room
//! the request is refused as busy, and only a gRPC stream tries again.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use sorcha_peer_core::event::SubmitRefused;
use tokio::time::Instant;

use crate::auth::access::Access;
use crate::error::{ApiError, ErrorKind};
use crate::shares::{HeldShare, Resource, Shares};

/// A body counts as a multiple of this.
const UNIT_BYTES: u64 = 1024;
/// Bytes of a request with many submissions: as much as one gRPC message.
const BATCH_BYTES_MAX: u64 = 4 * 1024 * 1024;
/// Longest wait between two parts of a body. Guess.
pub(crate) const PART_TIMEOUT: Duration = Duration::from_secs(30);
/// The most that a slow upload gets in addition. Measured: behind a router buffer of 16 s, TCP needs over 30
/// s to repair a loss.
const REPAIR_TIME_MAX: Duration = Duration::from_secs(60);

/// The memory budget of submitted bodies.
#[derive(Debug, Clone)]
pub(crate) struct BodyBudget {
    shares: Shares,
    body_bytes_max: u64,
    bytes_max: u64,
    /// Whether `BATCH_BYTES_MAX` applies instead of `body_bytes_max`.
    is_for_batch: bool,
}

impl BodyBudget {
    /// `body_bytes_max` limits one body, `bytes_max` all bodies together.
    pub(crate) fn new(body_bytes_max: u64, bytes_max: u64) -> Self {
        let bytes_max = bytes_max.max(body_bytes_max).next_multiple_of(UNIT_BYTES);
        let shares = Shares::new(Resource::BodyBytes, bytes_max as usize);
        Self { shares, body_bytes_max, bytes_max, is_for_batch: false }
    }

    /// The same budget, for a request that contains many submissions.
    pub(crate) fn for_batch(&self) -> Self {
        Self { is_for_batch: true, ..self.clone() }
    }

    pub(crate) fn count_free_bytes(&self) -> usize {
        self.shares.count_free()
    }

    /// Starts a body. Refuses it at once if its `declared` length is too large.
    pub(crate) fn start(&self, access: &Access, declared: Option<u64>) -> Result<IncomingBody, ApiError> {
        let declared = declared.unwrap_or(0);
        let mut share = self.shares.start(access.share_owner());
        self.charge(&mut share, declared)?;
        let bytes = BytesMut::with_capacity(declared as usize);
        Ok(IncomingBody { budget: self.clone(), bytes, share, began: Instant::now() })
    }

    /// Adds a body that is already complete.
    pub(crate) fn reserve(&self, access: &Access, bytes: Bytes) -> Result<BufferedBody, ApiError> {
        let mut share = self.shares.start(access.share_owner());
        self.charge(&mut share, bytes.len() as u64)?;
        Ok(BufferedBody { bytes, _share: Some(share) })
    }

    /// Grows the share of a body to `total` bytes.
    fn charge(&self, share: &mut HeldShare, total: u64) -> Result<(), ApiError> {
        let max = self.body_bytes_max;
        if self.is_for_batch && total > BATCH_BYTES_MAX {
            let message = format!(
                "the request has more than {BATCH_BYTES_MAX} bytes: split it, and send large bodies to /v1/transactions"
            );
            return Err(ApiError::new(ErrorKind::TooLarge, message).with_field("body"));
        }
        if !self.is_for_batch && total > max {
            return Err(SubmitRefused::BodyTooLarge { bytes: total, max }.into());
        }
        // A batch that is larger than a very small budget takes all of that budget. Otherwise it would be
        // refused as busy for ever.
        share.grow_to(total.min(self.bytes_max).next_multiple_of(UNIT_BYTES) as usize)
    }
}

/// A body that is being received.
#[derive(Debug)]
pub(crate) struct IncomingBody {
    budget: BodyBudget,
    bytes: BytesMut,
    share: HeldShare,
    began: Instant,
}

/// A complete body. Its share of the budget is free when this is dropped.
#[derive(Debug)]
pub(crate) struct BufferedBody {
    pub(crate) bytes: Bytes,
    _share: Option<HeldShare>,
}

impl BufferedBody {
    /// One body of a batch. The caller keeps the batch's share of the budget until this body is durable.
    pub(crate) fn within_batch(bytes: Bytes) -> Self {
        Self { bytes, _share: None }
    }
}

impl IncomingBody {
    /// Waits for the next part. No part arrives while TCP repairs a loss, which takes longer the more the
    /// upload has filled the buffers of its line.
    pub(crate) async fn await_part<T>(&self, part: impl Future<Output = T>) -> Result<T, ApiError> {
        let timeout = PART_TIMEOUT + self.began.elapsed().min(REPAIR_TIME_MAX);
        tokio::time::timeout(timeout, part).await.map_err(|_| part_timed_out())
    }

    pub(crate) fn push(&mut self, part: &[u8]) -> Result<(), ApiError> {
        self.budget.charge(&mut self.share, (self.bytes.len() + part.len()) as u64)?;
        self.bytes.extend_from_slice(part);
        Ok(())
    }

    pub(crate) fn finish(self) -> BufferedBody {
        BufferedBody { bytes: self.bytes.freeze(), _share: Some(self.share) }
    }
}

/// The error after [`PART_TIMEOUT`].
pub(crate) fn part_timed_out() -> ApiError {
    let message = format!("no part of the body came for {} s", PART_TIMEOUT.as_secs());
    ApiError::new(ErrorKind::TimedOut, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    const BODIES_BYTES_MAX: u64 = 1024 * 1024;

    #[test]
    fn a_body_is_refused_when_declared_or_grown_beyond_the_bound() {
        let body_budget = BodyBudget::new(10, BODIES_BYTES_MAX);
        assert_eq!(
            body_budget.start(&Access::Full, Some(11)).expect_err("too long").kind,
            ErrorKind::TooLarge
        );
        let mut body = body_budget.start(&Access::Full, None).expect("unknown length");
        body.push(b"0123456789").expect("fits");
        assert_eq!(body.push(b"x").expect_err("too long").kind, ErrorKind::TooLarge);
        assert_eq!(&body.finish().bytes[..], b"0123456789");
    }

    #[test]
    fn a_batch_has_its_own_bound_and_takes_at_most_the_whole_budget() {
        let body_budget = BodyBudget::new(10, BODIES_BYTES_MAX);
        let start = |bytes| body_budget.for_batch().start(&Access::Full, Some(bytes));
        assert_eq!(start(BATCH_BYTES_MAX + 1).expect_err("too long").kind, ErrorKind::TooLarge);
        let _largest = start(BATCH_BYTES_MAX).expect("the budget is free");
        assert_eq!(start(1).expect_err("nothing left").kind, ErrorKind::Busy);
    }

    #[test]
    fn a_dropped_body_frees_its_share_of_the_budget() {
        let body_budget = BodyBudget::new(BODIES_BYTES_MAX, BODIES_BYTES_MAX);
        let most = body_budget.start(&Access::Full, Some(BODIES_BYTES_MAX - UNIT_BYTES)).expect("free");
        let mut other = body_budget.start(&Access::Full, Some(1)).expect("the last unit");
        assert_eq!(other.push(&[0; 2048]).expect_err("nothing left").kind, ErrorKind::Busy);
        assert_eq!(
            body_budget
                .reserve(&Access::Full, Bytes::from_static(&[0; 2048]))
                .expect_err("nothing left")
                .kind,
            ErrorKind::Busy
        );
        drop(most.finish());
        other.push(&[0; 2048]).expect("given back");
    }
}
