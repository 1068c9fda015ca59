//! Lists the problems of the peer or its network, and sets and ends mutes, for the REST and gRPC handlers.

use std::sync::Arc;

use sorcha_peer_node::handle::ProblemBoard;
use sorcha_peer_system::clock::wall_now;
use sorcha_problems::wording::span;
use sorcha_problems::{Code, Problem};
use sorcha_proto::v1;
use sorcha_text::excerpt;

use super::network_list::NetworkList;
use crate::context::RequestContext;
use crate::error::{ApiError, ErrorKind};
use crate::mutes::{DURATION_MS_MAX, Mute, SUBJECT_CHARS_MAX};
use crate::state::LocalApi;
use crate::view;

/// The problems of this peer. With `all`, they are merged with those that the other peers of its trust domain
/// report.
pub(crate) async fn list(api: &LocalApi, all: bool) -> Result<v1::Problems, ApiError> {
    let list = match read_own(api).await {
        Some(own) if all => NetworkList::collect(api, own).await?.to_proto(),
        Some(own) => view::problems::for_administrator(&own),
        None => v1::Problems::default(),
    };
    let mutes = api.mutes.list_in_force(wall_now().as_unix_ms());
    Ok(v1::Problems { mutes: mutes.into_iter().map(v1::Mute::from).collect(), ..list })
}

/// Checks this peer for problems. `None` if they are unknown.
pub(crate) async fn read_own(api: &LocalApi) -> Option<Vec<Problem>> {
    api.node.problems().refresh(ProblemBoard::REQUEST_WAIT).await;
    api.node.problems().latest().map(|own| own.to_vec())
}

/// Mutes the problems of a code and a subject; with an empty subject, all of the code. Returns the problems
/// of this peer.
pub(crate) async fn mute(
    context: &RequestContext,
    code: &str,
    subject: &str,
    duration_ms: u64,
) -> Result<v1::Problems, ApiError> {
    let code = parse_code(code)?;
    if subject.chars().count() > SUBJECT_CHARS_MAX || subject.chars().any(char::is_control) {
        let message = format!("a subject has at most {SUBJECT_CHARS_MAX} characters, on one line");
        return Err(ApiError::invalid("subject", message));
    }
    if !(1..=DURATION_MS_MAX).contains(&duration_ms) {
        let message =
            format!("a mute cannot last {duration_ms} ms: choose a time above 0 and up to 365 days");
        return Err(ApiError::invalid("duration", message));
    }
    let now_unix_ms = wall_now().as_unix_ms();
    let target = describe_target(code, subject);
    let mute = Mute {
        code: code.to_string(),
        subject: normalize_subject(code, subject),
        until_unix_ms: now_unix_ms + duration_ms,
    };
    context.mutes.add(mute.clone(), now_unix_ms)?;
    context.record("problem.muted", format!("muted {target} for {}", span(duration_ms))).await;
    let mut answer = save_and_list(context).await?;
    if answer.warning.is_empty() && !answer.problems.iter().any(|it| mute.covers(&it.code, &it.subject)) {
        answer.warning = format!("this peer does not report {target} now; the mute is in force all the same");
    }
    Ok(answer)
}

/// Ends a mute; with an empty subject, all mutes of the code. Returns the problems of this peer.
pub(crate) async fn unmute(
    context: &RequestContext,
    code: &str,
    subject: &str,
) -> Result<v1::Problems, ApiError> {
    let code = parse_code(code)?;
    let target = describe_target(code, subject);
    if !context.mutes.remove(code.as_str(), &normalize_subject(code, subject), wall_now().as_unix_ms()) {
        let message = format!(
            "this peer has no mute for {target}: end a mute on the peer where it was set, with the same subject or none"
        );
        return Err(ApiError::new(ErrorKind::NotFound, message));
    }
    context.record("problem.unmuted", format!("ended the mute of {target}")).await;
    save_and_list(context).await
}

/// A failed write is only a warning, because a full disk is one of the problems that an administrator may
/// mute.
async fn save_and_list(api: &LocalApi) -> Result<v1::Problems, ApiError> {
    let mutes = Arc::clone(&api.mutes);
    let saved = tokio::task::spawn_blocking(move || mutes.save()).await;
    let saved =
        saved.map_err(|_| ApiError::new(ErrorKind::Unavailable, "the mutes were not saved: try again"))?;
    let warning =
        saved.err().map(|error| format!("the change lasts only until the peer restarts, because {error}"));
    Ok(v1::Problems { warning: warning.unwrap_or_default(), ..list(api, false).await? })
}

fn parse_code(name: &str) -> Result<Code, ApiError> {
    Code::parse(name).ok_or_else(|| {
        let message = format!(
            "'{}' is not the code of a problem: use one that `sorcha-peer status` shows, such as PeerAway",
            excerpt(name)
        );
        ApiError::invalid("code", message)
    })
}

/// The names of peers, networks and trust domains are in lower case. In other subjects, such as cursors and
/// paths, the case matters.
fn normalize_subject(code: Code, subject: &str) -> String {
    let keeps_case = ["Cursor", "Register", "Backup"].iter().any(|prefix| code.as_str().starts_with(prefix))
        || matches!(code, Code::NetworkDegraded | Code::ChangeStuck)
        || subject.starts_with("spec.")
        || subject.contains('/');
    if keeps_case { subject.to_owned() } else { subject.to_ascii_lowercase() }
}

fn describe_target(code: Code, subject: &str) -> String {
    if subject.is_empty() { code.to_string() } else { format!("{code} of {}", excerpt(subject)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mute_ignores_the_case_of_a_peer_but_not_of_a_cursor_or_a_path() {
        assert_eq!(normalize_subject(Code::PeerAway, "Tromso"), "tromso");
        assert_eq!(normalize_subject(Code::CursorParked, "Billing"), "Billing");
        assert_eq!(normalize_subject(Code::ConfigFaulty, "/mnt/NAS"), "/mnt/NAS");
    }
}
