//! Estimates, for display, how long this peer still needs to send a backlog to a linked peer.

use std::time::Duration;

use super::outbox::Outbox;
use crate::context::Context;
use crate::links::Session;
use crate::types::bounds::CHUNK_BYTES;
use crate::view::BacklogView;

/// A shorter transfer is not worth reporting, unless the line is slow.
const TIME_LEFT_MIN: Duration = Duration::from_secs(2);

/// A transfer counts as stalled after this time without an acknowledgement. Guess: several chunks on the
/// slowest line.
const STALLED_AFTER: Duration = Duration::from_secs(20);

/// The progress of the backlog that is being sent on a link; `None` if there is none, or it is too short to
/// report.
pub(crate) fn view_backlog(session: &Session, outbox: &Outbox, ctx: &Context) -> Option<BacklogView> {
    if !session.is_sending_backlog(ctx.now.time) {
        return None;
    }
    let under_way = session.contents_under_way();
    let mut ids: Vec<_> = under_way.iter().map(|(id, _)| id).collect();
    ids.dedup();
    // Both counts can be too low, so the larger is used. The link knows only the large bodies whose chunks
    // are requested now, and the outbox lists only this peer's own undelivered transactions.
    let transactions =
        (session.bulk.backlog.remaining() + ids.len() as u64).max(outbox.count_for(&session.peer.id, ctx));
    let chunks = under_way.iter().filter(|(_, chunk)| chunk.is_some()).count();
    let bytes =
        transactions.saturating_mul(session.bulk.transaction_bytes).max((chunks * CHUNK_BYTES) as u64);
    let time_left =
        session.line.time_for(bytes).filter(|left| *left >= TIME_LEFT_MIN || session.line.is_slow())?;
    Some(BacklogView {
        link: session.link,
        uri: session.peer.uri.clone(),
        transactions,
        time_left,
        is_moving: session.bulk.confirmed_at.is_some_and(|at| ctx.now.time.since(at) < STALLED_AFTER),
        // The core does not know the rate on the wire. The driver fills it in.
        bytes_per_second: 0,
    })
}
