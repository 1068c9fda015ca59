//! Limits the memory of submitted bodies, of each and of all together, and the wait for their parts.
//!
//! A submit handler takes semaphore permits, one per KiB, as a body arrives. It never waits for them: without
//! free permits the request is refused as busy. An application also needs room in its own share.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use sorcha_peer_core::event::SubmitRefused;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use crate::auth::access::Access;
use crate::auth::quota::{Reservation, Resource};
use crate::error::{ApiError, ErrorKind};
use crate::shares::{HeldShare, Shares};

/// Bytes of one permit.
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
    units: Arc<Semaphore>,
    /// The permits of each caller.
    shares: Shares,
    body_bytes_max: u64,
    bytes_max: u64,
    /// Whether `BATCH_BYTES_MAX` applies instead of `body_bytes_max`.
    is_for_batch: bool,
}

impl BodyBudget {
    /// `body_bytes_max` limits one body, `bytes_max` all bodies together.
    pub(crate) fn new(body_bytes_max: u64, bytes_max: u64) -> Self {
        let units = bytes_max.max(body_bytes_max).div_ceil(UNIT_BYTES) as usize;
        Self {
            units: Arc::new(Semaphore::new(units)),
            shares: Shares::new(units),
            body_bytes_max,
            bytes_max,
            is_for_batch: false,
        }
    }

    /// Starts a body. Refuses it at once if its `declared` length is too large.
    pub(crate) fn start(&self, access: &Access, declared: Option<u64>) -> Result<IncomingBody, ApiError> {
        let declared = declared.unwrap_or(0);
        let mut counted = self.shares.start(access.share_owner());
        let held = self.hold(&mut counted, declared, 0)?;
        let share = access.reserve(Resource::BodyBytes, self.charged_bytes(declared))?;
        let bytes = BytesMut::with_capacity(declared as usize);
        Ok(IncomingBody { body_budget: self.clone(), bytes, held, counted, share, began: Instant::now() })
    }

    /// As [`Self::start`], for a request that contains many submissions.
    pub(crate) fn start_batch(
        &self,
        access: &Access,
        declared: Option<u64>,
    ) -> Result<IncomingBody, ApiError> {
        Self { is_for_batch: true, ..self.clone() }.start(access, declared)
    }

    /// A batch that is larger than a very small budget takes all of that budget. Otherwise it would be
    /// refused as busy for ever.
    fn charged_bytes(&self, bytes: u64) -> u64 {
        bytes.min(self.bytes_max.max(self.body_bytes_max))
    }

    /// Adds a body that is already complete.
    pub(crate) fn reserve(&self, access: &Access, bytes: Bytes) -> Result<BufferedBody, ApiError> {
        let mut counted = self.shares.start(access.share_owner());
        let held = self.hold(&mut counted, bytes.len() as u64, 0)?;
        let share = access.reserve(Resource::BodyBytes, bytes.len() as u64)?;
        Ok(BufferedBody { bytes, _budget: Some((held, counted, share)) })
    }

    /// Takes the permits for a body of `total` bytes that has `held` permits already.
    fn hold(
        &self,
        counted: &mut HeldShare,
        total: u64,
        held: usize,
    ) -> Result<OwnedSemaphorePermit, ApiError> {
        let max = self.body_bytes_max;
        if self.is_for_batch && total > BATCH_BYTES_MAX {
            let message = format!(
                "the request has more than {BATCH_BYTES_MAX} bytes: split it, and send large bodies to /v1/transactions"
            );
            return Err(ApiError { field: Some("body"), ..ApiError::new(ErrorKind::TooLarge, message) });
        }
        if !self.is_for_batch && total > max {
            return Err(SubmitRefused::BodyTooLarge { bytes: total, max }.into());
        }
        let total = self.charged_bytes(total);
        counted.grow_to(total.div_ceil(UNIT_BYTES) as usize)?;
        let more = total.div_ceil(UNIT_BYTES).saturating_sub(held as u64);
        Arc::clone(&self.units).try_acquire_many_owned(more as u32).map_err(|_| {
            counted.note_refusal();
            let message = format!(
                "bodies of {} MiB are being submitted, as much as this peer allows at once: try again in a moment, or raise limits.submitBytesMax",
                self.bytes_max >> 20
            );
            ApiError::new(ErrorKind::Busy, message)
        })
    }
}

/// A body that is being received.
#[derive(Debug)]
pub(crate) struct IncomingBody {
    body_budget: BodyBudget,
    bytes: BytesMut,
    held: OwnedSemaphorePermit,
    counted: HeldShare,
    share: Option<Reservation>,
    began: Instant,
}

/// A complete body. Its share of the budget is free when this is dropped.
#[derive(Debug)]
pub(crate) struct BufferedBody {
    pub(crate) bytes: Bytes,
    _budget: Option<(OwnedSemaphorePermit, HeldShare, Option<Reservation>)>,
}

impl BufferedBody {
    /// One body of a batch. The caller keeps the batch's share of the budget until this body is durable.
    pub(crate) fn within_batch(bytes: Bytes) -> Self {
        Self { bytes, _budget: None }
    }
}

impl IncomingBody {
    /// How long to wait for the next part. No part arrives while TCP repairs a loss, which takes longer the
    /// more the upload has filled the buffers of its line.
    pub(crate) fn part_timeout(&self) -> Duration {
        PART_TIMEOUT + self.began.elapsed().min(REPAIR_TIME_MAX)
    }

    /// Adds a part.
    pub(crate) fn push(&mut self, part: &[u8]) -> Result<(), ApiError> {
        let total = self.received() + part.len() as u64;
        self.held.merge(self.body_budget.hold(&mut self.counted, total, self.held.num_permits())?);
        if let Some(share) = &mut self.share {
            share.grow_to(self.body_budget.charged_bytes(total))?;
        }
        self.bytes.extend_from_slice(part);
        Ok(())
    }

    /// Bytes received so far.
    pub(crate) fn received(&self) -> u64 {
        self.bytes.len() as u64
    }

    /// Ends the body.
    pub(crate) fn finish(self) -> BufferedBody {
        BufferedBody { bytes: self.bytes.freeze(), _budget: Some((self.held, self.counted, self.share)) }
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
        let start = |bytes| body_budget.start_batch(&Access::Full, Some(bytes));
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
