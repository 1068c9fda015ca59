//! Explains why a consumer is refused when its cursor is in use for other registers. The explanation names
//! only registers that the caller may read.

use prost::Message as _;
use sorcha_peer_cursors::{Filter, RefusedConsumer};
use sorcha_peer_store::CursorFilter;
use sorcha_proto::v1;

use crate::context::RequestContext;
use crate::error::{ApiError, ErrorKind};

/// Shows a refused consumer as a worker without slots. `may_read`: the caller may read all registers of the
/// cursor.
pub(super) fn describe_refused(
    context: &RequestContext,
    consumer: &RefusedConsumer,
    may_read: bool,
) -> v1::WorkerStatus {
    let difference = if may_read && may_read_filter(context, &consumer.filter) {
        consumer.difference.as_str()
    } else {
        "asks for other registers, origins or bodies"
    };
    v1::WorkerStatus {
        name: consumer.name.as_deref().unwrap_or("(anonymous)").to_owned(),
        silent_ms: consumer.silence.as_millis() as u64,
        problem: format!("refused: {difference}"),
        ..v1::WorkerStatus::default()
    }
}

/// Whether the caller may read all that a filter in the store's encoding selects.
fn may_read_filter(context: &RequestContext, encoded: &[u8]) -> bool {
    CursorFilter::decode(encoded).is_ok_and(|filter| context.access.may_read_all(&filter))
}

/// If a consumer is refused for its filter, adds how the filters differ and which worker holds the cursor.
/// The libraries of 0.4.0 recognise the refusal by the beginning of its message.
pub(super) fn explain_other_filter(
    context: &RequestContext,
    stored: &str,
    filter: &Filter,
    mut error: ApiError,
) -> ApiError {
    if error.kind != ErrorKind::Conflict || error.field != Some("cursor") {
        return error;
    }
    let served = context.cursors.inspect(|service| service.consumer_filter(stored));
    let readable = served.filter(|served| may_read_filter(context, &served.encoded));
    let difference = readable.map(|served| format!("this consumer {}", filter.describe_difference(&served)));
    let workers = context.cursors.status(stored).consumers.workers;
    let last_heard = workers.iter().min_by_key(|worker| worker.silence);
    let holder = last_heard.map(|worker| format!("worker {} holds the cursor", worker.name));
    let details: Vec<String> = difference.into_iter().chain(holder).collect();
    if !details.is_empty() {
        error.message = format!("{} ({})", error.message, details.join("; "));
    }
    error
}
