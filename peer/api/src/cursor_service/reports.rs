//! Turns the errors and notices of the cursor service into responses, log lines and metrics.

use std::time::Duration;

use sorcha_peer_core::types::PeerId;
use sorcha_peer_cursors::{CursorError, Notice};
use sorcha_peer_node::handle::NodeHandle;
use sorcha_peer_node::telemetry::metrics::Metrics;

use crate::error::{ApiError, ErrorKind};

/// When a client should ask again during a hand-over.
const RETRY_AFTER: Duration = Duration::from_millis(50);
/// Users name these targets in their log filters.
pub(super) const FAILOVER_TARGET: &str = "sorcha_peer_api::failover::task";
const SUBSCRIPTION_TARGET: &str = "sorcha_peer_api::subscribe::subscription";
const PARKING_TARGET: &str = "sorcha_peer_api::subscribe::parking";

/// The name of a keeper, or its id.
pub(crate) fn name_keeper(node: &NodeHandle, keeper: &PeerId) -> String {
    let failover = node.serving().failover.borrow();
    let uri = &node.identity().uri;
    match failover.peers().and_then(|peers| peers.describe(keeper)) {
        Some((name, _)) => name.to_owned(),
        None if *keeper == PeerId::of_uri(uri) => uri.rsplit('/').next().unwrap_or_default().to_owned(),
        None => keeper.to_string(),
    }
}

pub(crate) fn to_api_error(node: &NodeHandle, error: CursorError) -> ApiError {
    use CursorError as E;
    let message = error.to_string();
    match error {
        E::ServedElsewhere { keeper, is_in_use } => {
            redirect(node, &keeper, is_in_use).unwrap_or_else(|| to_api_error(node, E::NotServed))
        }
        E::NotServed | E::ClaimEnded(_) | E::Moved(_) => {
            ApiError { retry_after: Some(RETRY_AFTER), ..ApiError::new(ErrorKind::Unavailable, message) }
        }
        E::Deleted(_) | E::TakenOver(_) | E::GenerationEnded { .. } | E::GenerationUnknown { .. } => {
            ApiError::new(ErrorKind::Fenced, message)
        }
        E::NotFound(_) => ApiError::new(ErrorKind::NotFound, message),
        E::NotDelivered { .. } => ApiError::invalid("position", message),
        E::PositionAsStart => ApiError::invalid("from", message),
        E::TooManyUnacknowledged | E::TooManyInUse(_) => ApiError::new(ErrorKind::Busy, message),
        E::OtherFilter(_) => ApiError::new(ErrorKind::Conflict, message).with_field("cursor"),
        E::TooManyApplicationCursors { .. } | E::TooManyCursors { .. } => {
            ApiError::new(ErrorKind::Conflict, message)
        }
        E::ReadByProgram(_) => ApiError::new(ErrorKind::Forbidden, message),
        E::Store(fault) => fault.into(),
        E::KeeperStore(fault) => ApiError { kind: ErrorKind::Unavailable, ..fault.into() },
    }
}

fn redirect(node: &NodeHandle, keeper: &PeerId, is_in_use: bool) -> Option<ApiError> {
    let failover = node.serving().failover.borrow();
    let (name, address) = failover.peers()?.describe(keeper)?;
    let message = format!(
        "peer {name} serves this cursor: ask at {address}, or with takeOver=true if that cannot be reached"
    );
    Some(ApiError { peer: Some(address.into()), is_in_use, ..ApiError::new(ErrorKind::Misdirected, message) })
}

pub(super) fn log_notice(notice: Notice, metrics: Option<&Metrics>) {
    match notice {
        Notice::TookOver(cursor) => {
            tracing::info!(target: SUBSCRIPTION_TARGET, cursor = &*cursor, "serving a cursor that another peer has served");
            metrics.inspect(|metrics| metrics.count_takeover());
        }
        Notice::TookOverForGap(cursor) => tracing::info!(
            target: SUBSCRIPTION_TARGET,
            cursor = &*cursor,
            "taking a cursor over from a peer with a new disk, which does not know the cursor's gap"
        ),
        Notice::CreatedTwice(cursor) => tracing::warn!(
            target: SUBSCRIPTION_TARGET,
            cursor = &*cursor,
            "another peer has created this cursor too, and the clocks have chosen its start: if they differed by more than five minutes, \
             it may have skipped transactions, so move it back with `sorcha-peer cursors move`"
        ),
        Notice::Parked(cursor, id, entry) => {
            // A reason may quote the body, and no erasure reaches a log.
            let reason = if entry.private.is_some() {
                "`sorcha-peer cursors parked` gives the reason"
            } else {
                &entry.reason
            };
            let cursor = &*cursor;
            let attempts = entry.attempts;
            tracing::warn!(target: PARKING_TARGET, cursor, %id, attempts, "a transaction keeps failing and is parked: {reason}");
        }
        Notice::LeaseExpired { cursor, worker, events, unlogged } => tracing::warn!(
            target: SUBSCRIPTION_TARGET,
            cursor = &*cursor,
            worker = &*worker,
            events,
            unlogged_expiries = unlogged,
            "a worker has let its lease expire: check whether it has crashed or hangs"
        ),
        Notice::SteppedBack => {
            tracing::warn!(target: FAILOVER_TARGET, "the store fails: other peers serve the cursors of applications meanwhile");
        }
        Notice::ReplicationFailed(fault) => {
            let error = ApiError::from(fault);
            tracing::warn!(target: FAILOVER_TARGET, "the progress of a cursor cannot be shared with the other serving peers: {error}");
        }
    }
}
