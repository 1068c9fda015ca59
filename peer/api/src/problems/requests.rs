//! Lists the problems of the peer or its network, and sets and ends mutes, for the REST and gRPC handlers.

use std::collections::BTreeSet;
use std::sync::Arc;

use sorcha_peer_core::presence::name_of;
use sorcha_peer_core::types::PeerId;
use sorcha_peer_node::handle::{NodeHandle, ProblemBoard};
use sorcha_peer_system::clock::wall_now;
use sorcha_problems::wording::span;
use sorcha_problems::{Code, Problem, merge, sort};
use sorcha_proto::v1;
use sorcha_registers::trust_domain_of;
use sorcha_text::excerpt;

use super::tracker::PROBLEMS_MAX;
use crate::context::RequestContext;
use crate::error::{ApiError, ErrorKind};
use crate::mutes::{DURATION_MS_MAX, Mute, SUBJECT_CHARS_MAX, mark_muted};
use crate::state::LocalApi;
use crate::view;

/// Names in `unknown_peers` (`problem.proto`).
const UNKNOWN_PEERS_MAX: usize = 100;

/// The problems of this peer. With `all`, they are merged with those that the other peers of its trust domain
/// report.
pub(crate) async fn list(api: &LocalApi, all: bool) -> Result<v1::Problems, ApiError> {
    api.node.problems().refresh(ProblemBoard::REQUEST_WAIT).await;
    let mutes = api.mutes.list_in_force(wall_now().as_unix_ms());
    let list = match api.node.problems().latest() {
        Some(own) if all => merge_with_other_peers(api, own.to_vec(), mutes.clone()).await?,
        Some(own) => view::problems::for_administrator(&own),
        None => v1::Problems::default(),
    };
    Ok(v1::Problems { mutes: mutes.into_iter().map(v1::Mute::from).collect(), ..list })
}

/// Asks the other peers, and adds their problems and mutes to those of this peer.
async fn merge_with_other_peers(
    api: &LocalApi,
    mut problems: Vec<Problem>,
    mut mutes: Vec<Mute>,
) -> Result<v1::Problems, ApiError> {
    let mut unknown = list_other_peers(&api.node).await?;
    if let Some(reports) = &api.reports {
        for (uri, report) in &reports.collect().await?.others {
            if !report.health.is_empty() && unknown.remove(uri) {
                problems.extend(report.problems.iter().cloned().map(Problem::from));
                mutes.extend(report.mutes.iter().cloned().map(Mute::from));
            }
        }
    }
    let mut problems = merge([problems]);
    mark_muted(&mut problems, &mutes);
    sort(&mut problems);
    problems.truncate(PROBLEMS_MAX);
    Ok(v1::Problems {
        unknown_peers: unknown.iter().take(UNKNOWN_PEERS_MAX).map(|uri| name_of(uri).to_owned()).collect(),
        unknown_peer_count: unknown.len() as u32,
        ..view::problems::for_administrator(&problems)
    })
}

/// The URIs of the other peers of this trust domain, except those that the network has shut out.
async fn list_other_peers(node: &NodeHandle) -> Result<BTreeSet<String>, ApiError> {
    let mut uris: BTreeSet<String> =
        node.network().peers().await?.into_iter().map(|known| known.peer.uri).collect();
    uris.extend(node.network().members().members.iter().map(|member| member.uri.clone()));
    let excluded = node.registers().settings().tls.current().excluded_peers();
    let own = &node.identity().uri;
    uris.retain(|uri| {
        uri != own && trust_domain_of(uri) == trust_domain_of(own) && !excluded.contains(&PeerId::of_uri(uri))
    });
    Ok(uris)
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
