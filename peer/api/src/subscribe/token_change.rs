//! Keeps a worker that gets its own token from losing the progress that it made with the administrator's.
//!
//! Each application has its own cursors, so the worker would process its history again, or skip its backlog.
//! The peer cannot tell that worker from another program with the same name for its cursor, so it refuses.

use sorcha_proto::v1::SubscribeOpen;
use sorcha_proto::v1::subscribe_open::Start;

use crate::context::RequestContext;
use crate::error::{ApiError, ErrorKind};
use crate::store_reads::read_store;

/// Fails if an application would create a cursor beside the administrator's cursor of that name, unless it
/// names a position. A cursor on the port for applications cannot start at a position, and is not checked.
pub(super) async fn check_keeps_progress(
    context: &RequestContext,
    open: &SubscribeOpen,
) -> Result<(), ApiError> {
    let access = &context.access;
    let name = &open.cursor;
    let own = access.stored_cursor(name);
    if own == *name || access.is_on_application_port() || open.start() == Start::Position {
        return Ok(());
    }
    // The refusal must not reveal a cursor that reads only the registers of other applications.
    let may_be_same_worker = context.node.store().cursor_filter(name).is_some_and(|filter| {
        filter.matches_all_registers()
            || filter.registers.iter().any(|register| access.may_read(register))
            || filter.patterns.iter().any(|pattern| access.may_read_some(pattern))
    });
    if !may_be_same_worker {
        return Ok(());
    }
    let earlier = name.clone();
    let read = read_store(context.node.store(), move |store| {
        if store.cursor(&own)?.is_some() { Ok(None) } else { store.cursor(&earlier) }
    });
    let Some(position) = read.await? else { return Ok(()) };
    let message = format!(
        "cursor '{name}' would ignore the progress that was made under that name with the administrator's token: to continue there, open \
         /v1/subscribe?cursor={name}&from={position} once with the application's token. For a new start, choose another name"
    );
    Err(ApiError::new(ErrorKind::Conflict, message).with_field("cursor"))
}
