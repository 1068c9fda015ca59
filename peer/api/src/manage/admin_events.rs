//! Lists the log of administrative actions for the REST and gRPC handlers.

use sorcha_peer_node::admin_log::Entry;
use sorcha_peer_node::handle::NodeHandle;
use sorcha_proto::v1;

use crate::error::ApiError;

/// Entries in a list, unless the caller asks for another number.
pub(crate) const LISTED_DEFAULT: u32 = 100;
/// Kinds in one request.
pub(crate) const KINDS_MAX: usize = 64;

/// The latest entries of the wanted kinds, oldest first. The size of the log bounds the answer.
pub(crate) async fn list(
    node: &NodeHandle,
    request: v1::ListAdminEventsRequest,
) -> Result<v1::AdminEvents, ApiError> {
    let v1::ListAdminEventsRequest { recent, kinds } = request;
    if kinds.len() > KINDS_MAX {
        let message = format!("{} kinds are too many: name at most {KINDS_MAX}", kinds.len());
        return Err(ApiError::invalid("kinds", message));
    }
    let log = node.admin_log().clone();
    let (mut entries, warning) =
        tokio::task::spawn_blocking(move || log.read()).await.map_err(|_| ApiError::draining())?;
    entries
        .retain(|entry| kinds.is_empty() || kinds.iter().any(|kind| entry.kind.starts_with(kind.as_str())));
    let earlier = entries.len().saturating_sub(recent.unwrap_or(LISTED_DEFAULT) as usize);
    let events = entries.into_iter().skip(earlier).map(|Entry { at_unix_ms, kind, actor, message }| {
        v1::AdminEvent { at_unix_ms, kind, actor: actor.verified, stated_user: actor.stated_user, message }
    });
    Ok(v1::AdminEvents {
        events: events.collect(),
        earlier: earlier as u32,
        warning: warning.unwrap_or_default(),
    })
}
