//! Lists, moves, deletes and acknowledges cursors for the REST and gRPC handlers.

use prost::Message as _;
use sorcha_peer_cursors::{CursorStatus, LeaseStatus, Reply, Request, WorkerStatus};
use sorcha_peer_store::{CursorFilter, CursorLag};
use sorcha_proto::v1;
use sorcha_proto::v1::subscribe_open::Start;
use sorcha_text::excerpt;

use crate::context::RequestContext;
use crate::cursor_service::reports::name_keeper;
use crate::error::{ApiError, ErrorKind};
use crate::store_reads::read_store;
use crate::subscribe::batches::name_batch;
use crate::subscribe::filter::read_start;
use crate::subscribe::refusals::describe_refused;

/// The filters that one list of cursors describes. Further cursors come without their registers, so that the
/// list stays within the 4 MiB that gRPC clients accept by default.
const LISTED_FILTER_BYTES_MAX: usize = 1024 * 1024;

/// All named cursors; for an application its own.
pub(crate) async fn list(context: &RequestContext) -> Result<v1::Cursors, ApiError> {
    Ok(v1::Cursors { cursors: read(context, None).await? })
}

pub(crate) async fn get(context: &RequestContext, name: &str) -> Result<v1::Cursor, ApiError> {
    let found = read(context, Some(context.access.stored_cursor(name))).await?.pop();
    found.ok_or_else(|| cursor_not_found(context, name))
}

/// Fails unless the caller has a cursor of this name. Returns its stored name.
pub(super) async fn check_exists(context: &RequestContext, name: &str) -> Result<String, ApiError> {
    if context.access.is_on_application_port() {
        context.cursors.check_keeps()?;
    }
    let stored = context.access.stored_cursor(name);
    let found =
        read_store(context.node.store(), move |store| Ok(store.cursor(&stored)?.map(|_| stored))).await?;
    found.ok_or_else(|| cursor_not_found(context, name))
}

async fn read(context: &RequestContext, name: Option<String>) -> Result<Vec<v1::Cursor>, ApiError> {
    if context.access.is_on_application_port() {
        context.cursors.check_keeps()?;
    }
    let found = read_store(context.node.store(), move |store| store.cursor_lags(name.as_deref())).await?;
    let all = CursorFilter::default();
    let mut filter_bytes = 0;
    let cursor = |CursorLag { name, state, behind, has_gap, ahead, parked, server }| {
        // The stored filter is that of the last subscription. If the caller may no longer read all that it
        // selects, the lag is hidden.
        let filter = context.node.store().cursor_filter(&name);
        let may_count = context.access.may_read_all(filter.as_ref().unwrap_or(&all));
        let (behind, gap) = if may_count { (behind, has_gap) } else { (0, false) };
        let status = context.cursors.status(&name);
        let reader = name_reader(&status, server.is_some_and(|server| server != context.node.identity().id));
        let CursorStatus { is_subscribed: subscribed, generation, consumers, .. } = status;
        let served_by = server.map_or_default(|server| name_keeper(&context.node, &server));
        let name = context.access.visible_cursor(&name)?.to_owned();
        let position = state.position;
        filter_bytes += filter.as_ref().map_or(0, CursorFilter::encoded_len);
        let shown = filter.filter(|_| may_count && filter_bytes <= LISTED_FILTER_BYTES_MAX);
        let all_registers = shown.as_ref().is_some_and(CursorFilter::matches_all_registers);
        let CursorFilter { registers, patterns, .. } = shown.unwrap_or_default();
        let workers = consumers.workers.iter().map(|worker| describe_worker(worker, may_count));
        let refused = consumers.refused.iter().map(|consumer| describe_refused(context, consumer, may_count));
        let workers = workers.chain(refused).collect();
        Some(v1::Cursor {
            name,
            position,
            ahead,
            behind,
            subscribed,
            generation,
            gap,
            leases: consumers.leases.iter().map(describe_lease).collect(),
            retrying: consumers.retrying as u32,
            stuck: consumers.stuck.filter(|_| may_count).unwrap_or_default(),
            parked,
            served_by,
            registers,
            register_patterns: patterns,
            all_registers,
            workers,
            reader: reader.to_owned(),
        })
    };
    Ok(found.into_iter().filter_map(cursor).collect())
}

/// Who reads a cursor now, as `Cursor.reader` says it.
fn name_reader(status: &CursorStatus, is_served_elsewhere: bool) -> &'static str {
    // A worker is heard while it works, but an anonymous consumer may be silent until its lease ends.
    let has_anonymous_lease = status.consumers.leases.iter().any(|lease| lease.worker.is_none());
    if status.has_stream {
        "stream"
    } else if status.has_active_consumer || has_anonymous_lease {
        "workers"
    } else if is_served_elsewhere {
        "elsewhere"
    } else {
        "none"
    }
}

fn describe_lease(lease: &LeaseStatus) -> v1::Lease {
    v1::Lease {
        batch: name_batch(lease.batch),
        events: lease.events as u32,
        age_ms: lease.age.as_millis() as u64,
        expires_in_ms: lease.expires_in.as_millis() as u64,
        worker: lease.worker.as_deref().unwrap_or_default().to_owned(),
    }
}

/// `may_read`: the caller may read all registers of the cursor, which a worker's problem may quote.
fn describe_worker(worker: &WorkerStatus, may_read: bool) -> v1::WorkerStatus {
    v1::WorkerStatus {
        name: worker.name.to_string(),
        slots: worker.slots as u32,
        events: worker.events as u32,
        processed: worker.processed,
        silent_ms: worker.silence.as_millis() as u64,
        problem: worker.problem.clone().filter(|_| may_read).unwrap_or_default(),
    }
}

/// Moves a cursor to the start that `open` names.
pub(crate) async fn move_to(
    context: &RequestContext,
    open: &v1::SubscribeOpen,
) -> Result<v1::Cursor, ApiError> {
    let place = match open.start() {
        Start::Earliest => "the earliest transaction".to_owned(),
        Start::Latest => "the latest transaction".to_owned(),
        Start::Time => sorcha_cli::text::time(open.from_unix_ms),
        Start::Unspecified | Start::Position | Start::Last => {
            let message = "a cursor can be moved to earliest, latest, or a time such as 2026-01-31T12:00:00Z";
            return Err(ApiError::invalid("to", message));
        }
    };
    let stored = check_exists(context, &open.cursor).await?;
    ask_serving_peer(context, &stored, Request::Move(read_start(open))).await?;
    tracing::info!(cursor = stored, to = ?read_start(open), "a cursor was moved");
    context.record("cursor.moved", format!("moved cursor {stored} to {place}")).await;
    get(context, &open.cursor).await.map_err(ApiError::after_change)
}

/// Deletes a cursor and ends the subscription that uses it; returns the remaining cursors.
pub(crate) async fn delete(context: &RequestContext, name: &str) -> Result<v1::Cursors, ApiError> {
    let stored = check_exists(context, name).await?;
    context.cursors.ask(&stored, Request::Delete).await?;
    context.record("cursor.deleted", format!("deleted cursor {stored}")).await;
    list(context).await.map_err(ApiError::after_change)
}

/// Acknowledges a delivery of a subscription over REST; returns when that is durable.
pub(crate) async fn acknowledge(
    context: &RequestContext,
    name: &str,
    generation: u64,
    position: u64,
) -> Result<v1::Cursor, ApiError> {
    let stored = context.access.stored_cursor(name);
    context.cursors.ask(&stored, Request::Acknowledge { generation, positions: vec![position] }).await?;
    get(context, name).await
}

/// Ends all leases of a cursor.
pub(crate) async fn release(context: &RequestContext, name: &str) -> Result<v1::Cursor, ApiError> {
    let stored = check_exists(context, name).await?;
    ask_serving_peer(context, &stored, Request::Release).await?;
    get(context, name).await
}

/// Sends a request that only the peer which serves the cursor can answer. The administrator cannot follow a
/// redirect to that peer's port for applications, and gets other advice.
pub(super) async fn ask_serving_peer(
    context: &RequestContext,
    name: &str,
    request: Request,
) -> Result<Reply, ApiError> {
    context.cursors.ask(name, request).await.map_err(|mut error| {
        if error.kind == ErrorKind::Misdirected
            && context.access.is_full()
            && let Some((problem, _)) = error.message.split_once(": ")
        {
            error.message = format!("{problem}: run the command at that peer, or call its local API");
        }
        error
    })
}

fn cursor_not_found(context: &RequestContext, name: &str) -> ApiError {
    let replicas = context.node.store().replicas();
    let has_name = |stored: &str| stored.split_once(['/', ':']).is_some_and(|(_, own)| own == name);
    let similar = replicas.iter().find(|(stored, replica)| {
        context.access.is_full()
            && !replica.identity.is_deleted()
            && (has_name(stored) || **stored == name.replace(':', "/"))
    });
    let advice = similar.map_or_else(
        || "`sorcha-peer cursors list` or GET /v1/cursors lists them".to_owned(),
        |(stored, _)| format!("did you mean '{stored}'?"),
    );
    let message = format!("there is no cursor '{}' here; {advice}", excerpt(name));
    ApiError::new(ErrorKind::NotFound, message)
}
