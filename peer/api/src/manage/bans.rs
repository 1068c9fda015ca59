//! Lists, sets and lifts bans for the REST and gRPC handlers. A ban keeps a peer or an IP network from
//! connecting to this peer. This module checks the request; the core holds the bans.

use sorcha_cli::text::second;
use sorcha_peer_core::Input;
use sorcha_peer_core::ban::{Ban, BannedBy, Subject};
use sorcha_peer_core::types::WallTime;
use sorcha_peer_core::types::bounds::BANS_MAX;
use sorcha_peer_node::bans::parse_subject;
use sorcha_peer_node::handle::NodeHandle;
use sorcha_peer_system::clock::wall_now;
use sorcha_proto::v1;
use sorcha_text::{banned_name_refusal, excerpt, peer_name};

use crate::context::{RequestContext, own_identity};
use crate::error::{ApiError, ErrorKind};

/// Characters of a reason.
pub(crate) const REASON_CHARS_MAX: usize = 200;

/// Parses the target of a ban, and returns it with its name.
pub(super) fn parse_target(node: &NodeHandle, who: &str) -> Result<(Subject, String), ApiError> {
    parse_subject(who, &own_identity(node)?).map_err(|wrong| ApiError::invalid("who", wrong))
}

pub(crate) async fn list(node: &NodeHandle) -> Result<v1::Bans, ApiError> {
    Ok(to_response(&node.network().bans(None).await?))
}

fn to_response(bans: &[Ban]) -> v1::Bans {
    let entry = |ban: &Ban| v1::BanEntry {
        who: ban.name.clone(),
        by: ban.by.as_str().to_owned(),
        reason: ban.reason.clone(),
        since_unix_ms: ban.since.as_unix_ms(),
        until_unix_ms: ban.until.map_or(0, WallTime::as_unix_ms),
    };
    v1::Bans { bans: bans.iter().map(entry).collect(), warning: String::new() }
}

/// Bans a peer or network; with a `duration_ms` of 0 until it is lifted. Returns all bans.
pub(crate) async fn ban(
    context: &RequestContext,
    who: &str,
    reason: &str,
    duration_ms: u64,
) -> Result<v1::Bans, ApiError> {
    let node = &context.node;
    if let Some(doubt) = banned_name_refusal(who) {
        return Err(ApiError::invalid("who", doubt));
    }
    let (subject, name) = parse_target(node, who)?;
    if subject == Subject::Peer(node.identity().id) {
        return Err(ApiError::invalid("who", "a peer cannot ban itself"));
    }
    if reason.chars().count() > REASON_CHARS_MAX || reason.chars().any(char::is_control) {
        let message = format!("a reason has at most {REASON_CHARS_MAX} characters, on one line");
        return Err(ApiError::invalid("reason", message));
    }
    let now = wall_now();
    let until = now.as_unix_ms().saturating_add(duration_ms);
    let end = if duration_ms > 0 { format!("until {}", second(until)) } else { "permanently".to_owned() };
    let colon = if reason.is_empty() { "" } else { ": " };
    let action = format!("banned {} {end}{colon}{reason}", name_target(node, who, &name));
    let ban = Ban {
        subject,
        name,
        by: BannedBy::Person,
        reason: reason.to_owned(),
        since: now,
        until: (duration_ms > 0).then(|| WallTime::from_unix_ms(until)),
    };
    let bans = node.network().bans(Some(Input::Ban(ban))).await?;
    if !bans.iter().any(|ban| ban.subject == subject && ban.by == BannedBy::Person) {
        let message =
            format!("there are {BANS_MAX} bans already: lift some, or ban a whole IP range instead");
        return Err(ApiError::new(ErrorKind::Busy, message));
    }
    context.record("ban.set", action).await;
    save(node).await?;
    Ok(to_response(&bans))
}

/// The target of a ban for people. A peer that is given by its id has no `name`.
fn name_target<'a>(node: &NodeHandle, who: &'a str, name: &'a str) -> &'a str {
    if name.is_empty() { who } else { peer_name(name, &node.identity().uri) }
}

/// Waits until a change is on disk.
async fn save(node: &NodeHandle) -> Result<(), ApiError> {
    node.network().save_bans().await.map_err(|error| {
        let message = format!("the change is in force, but would not survive a restart yet, because {error}: repair that, and the peer saves it");
        ApiError::new(ErrorKind::Unavailable, message)
    })
}

/// Lifts a ban, and returns the remaining ones.
pub(crate) async fn unban(context: &RequestContext, who: &str) -> Result<v1::Bans, ApiError> {
    let node = &context.node;
    let (subject, name) = parse_target(node, who)?;
    let count_matching = |bans: &[Ban]| bans.iter().filter(|ban| ban.subject == subject).count();
    let count_before = count_matching(&node.network().bans(None).await?);
    if count_before == 0 {
        return Err(ApiError::new(ErrorKind::NotFound, format!("{} is not banned here", excerpt(who))));
    }
    let bans = node.network().bans(Some(Input::Unban(subject))).await?;
    if count_matching(&bans) < count_before {
        context.record("ban.lifted", format!("lifted the ban of {}", name_target(node, who, &name))).await;
    }
    save(node).await?;
    if count_matching(&bans) > 0 {
        let message = "the network's configuration bans it: take it out of spec.bans of the manifest, or out of the file `denied`";
        return Err(ApiError::new(ErrorKind::Conflict, message));
    }
    Ok(to_response(&bans))
}
