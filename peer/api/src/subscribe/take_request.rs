//! What a consumer of a shared cursor asks for, and the limits of that.

use std::time::Duration;

use sorcha_peer_cursors::failover::REASON_CHARS_MAX;
use sorcha_peer_cursors::{BatchResults, EventResult, LEASE_MAX, RetryPolicy, Take, WorkerReport};
use sorcha_peer_net::transport::printable;
use sorcha_proto::v1;

use crate::error::ApiError;
use crate::publish::ack_level::WAIT_MS_MAX;

/// Transactions in a batch.
pub(crate) const BATCH_MAX: usize = 1_000;
/// The longest time that a consumer may work on a batch.
pub(crate) const LEASE_MS_MAX: u64 = LEASE_MAX.as_secs() * 1000;
/// The default lease, as in similar queues.
pub(crate) const LEASE_MS_DEFAULT: u64 = 60_000;
/// Attempts before a transaction is parked: most of a day at the longest default backoff.
pub(crate) const PARK_AFTER_MAX: u64 = 1_000;
pub(crate) const BACKOFF_MS_DEFAULT: u64 = 1_000;
pub(crate) const BACKOFF_MS_MAX: u64 = 3_600_000;
/// Room for a host name and a number that tells its workers apart.
pub(crate) const WORKER_NAME_CHARS_MAX: usize = 100;
/// The most transactions that one worker may claim to run at once. Guess: far more than a cursor leases.
pub(crate) const SLOTS_MAX: u64 = 100_000;

/// What a consumer asks for.
#[derive(Debug)]
pub(crate) struct TakeRequest {
    pub(crate) open: v1::SubscribeOpen,
    /// With a `max` of 0, the consumer only acknowledges.
    pub(crate) take: Take,
    pub(crate) done: BatchResult,
}

/// What a consumer says about its last batch.
#[derive(Debug)]
pub(crate) struct BatchResult {
    /// Empty if there is none.
    pub(crate) batch: String,
    pub(crate) results: BatchResults,
    pub(crate) reason: String,
}

/// Reads `results`, which has one character for each event. If it is empty, the counts apply.
pub(crate) fn read_results(results: &str, processed: usize, failed: usize) -> Result<BatchResults, ApiError> {
    if results.is_empty() {
        return Ok(BatchResults::Counts { processed, failed });
    }
    let each = results.chars().take(BATCH_MAX).map(|result| match result {
        'a' => Ok(EventResult::Processed),
        'f' => Ok(EventResult::Failed),
        '-' => Ok(EventResult::Open),
        other => Err(ApiError::invalid(
            "results",
            format!("results has {other:?}: write a, f or - for each event"),
        )),
    });
    each.collect::<Result<_, _>>().map(BatchResults::Each)
}

fn check_limit(field: &'static str, value: u32, max: u64) -> Result<u64, ApiError> {
    if u64::from(value) > max {
        return Err(ApiError::invalid(field, format!("{field} {value} is out of range: use 0 to {max}")));
    }
    Ok(value.into())
}

/// Checks what a consumer says about itself. `None` if it gives no name.
pub(crate) fn read_worker(worker: &v1::Worker) -> Result<Option<WorkerReport>, ApiError> {
    if worker.name.is_empty() {
        return Ok(None);
    }
    if worker.name.chars().count() > WORKER_NAME_CHARS_MAX {
        let message =
            format!("the worker's name is too long: use at most {WORKER_NAME_CHARS_MAX} characters");
        return Err(ApiError::invalid("worker", message));
    }
    let slots = check_limit("slots", worker.slots, SLOTS_MAX)?.max(1) as usize;
    let free = check_limit("free", worker.free, SLOTS_MAX)? as usize;
    let problem: String = printable(&worker.problem).chars().take(REASON_CHARS_MAX).collect();
    Ok(Some(WorkerReport {
        name: printable(&worker.name).into(),
        slots,
        free: if free == 0 { slots } else { free.min(slots) },
        held: worker.held as usize,
        problem: (!problem.is_empty()).then_some(problem),
    }))
}

/// Over gRPC, 0 stands for the default.
fn read_millis(field: &'static str, value: u32, max: u64, default: u64) -> Result<Duration, ApiError> {
    check_limit(field, value, max).map(|ms| Duration::from_millis(if ms == 0 { default } else { ms }))
}

/// The lease that a gRPC request names.
pub(crate) fn read_lease(lease_ms: u32) -> Result<Duration, ApiError> {
    read_millis("lease_ms", lease_ms, LEASE_MS_MAX, LEASE_MS_DEFAULT)
}

impl TryFrom<v1::TakeRequest> for TakeRequest {
    type Error = ApiError;

    fn try_from(from: v1::TakeRequest) -> Result<Self, ApiError> {
        let count = |events: Option<u32>| events.map_or(usize::MAX, |events| events as usize);
        Ok(Self {
            open: from.open.unwrap_or_default(),
            take: Take {
                is_ordered: from.ordered,
                worker: read_worker(&from.worker.unwrap_or_default())?,
                max: check_limit("max", from.max, BATCH_MAX as u64)? as usize,
                wait: read_millis("wait_ms", from.wait_ms, WAIT_MS_MAX, 0)?,
                lease: read_lease(from.lease_ms)?,
                policy: RetryPolicy {
                    park_after: check_limit("park_after", from.park_after, PARK_AFTER_MAX)? as u32,
                    backoff: read_millis("backoff_ms", from.backoff_ms, BACKOFF_MS_MAX, BACKOFF_MS_DEFAULT)?,
                },
            },
            done: BatchResult {
                batch: from.done,
                results: read_results(&from.results, count(from.processed), count(from.failed))?,
                reason: from.reason,
            },
        })
    }
}
