//! Decides what the dashboard says about the health of the network: its problems and mutes, and which peers
//! may have further problems.

use std::collections::{BTreeMap, BTreeSet};

use axum::Json;
use axum::extract::State;
use serde::Serialize;
use sorcha_peer_core::presence::name_of;
use sorcha_peer_system::clock::wall_now;
use sorcha_problems::{Code, Problem};
use sorcha_proto::v1;

use super::local_mode::EndpointsFile;
use crate::error::{ApiError, JsonResult};
use crate::mutes::{Mute, is_mute_shared};
use crate::problems::{NetworkList, read_own};
use crate::state::LocalApi;

/// `ProblemReport` in `problems.js`.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct HealthReport {
    /// `working`, `failing` or `unknown`; empty if this peer does not know its own problems.
    health: &'static str,
    problems: Vec<ShownProblem>,
    mutes: Vec<ShownMute>,
    /// The names of the peers that should have sent a list of problems, and have not.
    unknown_peers: Vec<String>,
    /// The peers of a large network that were not asked, because this peer needs no link to them.
    unlinked_peer_count: usize,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct ShownProblem {
    #[serde(flatten)]
    problem: v1::Problem,
    /// A mute at this peer would have no effect on the problem.
    must_mute_elsewhere: bool,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct ShownMute {
    #[serde(flatten)]
    mute: Mute,
    /// The name of the peer that has the mute.
    peer: String,
    is_own: bool,
}

pub(super) async fn report_health(State(api): State<LocalApi>) -> JsonResult<HealthReport> {
    let Some(mut problems) = read_own(&api).await else { return Ok(Json(HealthReport::default())) };
    let own_name = &api.node.identity().name;
    let node = api.node.clone();
    let reading = tokio::task::spawn_blocking(move || EndpointsFile::find(node.state_directory()));
    let endpoints = reading.await.ok().flatten().filter(|file| file.lists(own_name));
    problems.extend(endpoints.iter().flat_map(|file| &file.problems).cloned().map(Problem::from));
    let NetworkList { mut problems, mutes_of_others, unknown } = NetworkList::collect(&api, problems).await?;
    apply_own_away_times(&mut problems, &api.away.borrow());

    let unlinked = list_unlinked(&api, &unknown).await?;
    let unknown_peers: Vec<String> =
        unknown.difference(&unlinked).map(|uri| name_of(uri).to_owned()).collect();
    // A problem about a silent peer says what is known of it.
    let subjects: BTreeSet<&String> = problems.iter().map(|problem| &problem.subject).collect();
    let health = match sorcha_problems::health(&problems) {
        "working" if unknown_peers.iter().any(|peer| !subjects.contains(peer)) => "unknown",
        health => health,
    };

    let own_mutes = api.mutes.list_in_force(wall_now().as_unix_ms());
    let mutes = own_mutes.into_iter().map(|mute| (own_name.clone(), mute)).chain(mutes_of_others);
    let show_problem = |problem: Problem| ShownProblem {
        must_mute_elsewhere: !is_mute_shared(&problem.code, &problem.subject)
            && !problem.seen_by.contains(own_name),
        problem: direct_command(problem, &api, endpoints.as_ref()).into(),
    };
    Ok(Json(HealthReport {
        health,
        problems: problems.into_iter().map(show_problem).collect(),
        mutes: mutes.map(|(peer, mute)| ShownMute { is_own: peer == *own_name, mute, peer }).collect(),
        unknown_peers,
        unlinked_peer_count: unlinked.len(),
    }))
}

/// Each peer has last heard an absent one at another time. The page shows only the time of this peer, which
/// the list of members and the problem's sentence have too.
fn apply_own_away_times(problems: &mut [Problem], away: &BTreeMap<String, u64>) {
    for problem in problems.iter_mut().filter(|problem| problem.is(Code::PeerAway)) {
        let own = away.iter().find(|(uri, since)| name_of(uri) == problem.subject && **since > 0);
        problem.since_unix_ms = own.map_or(problem.since_unix_ms, |(_, since)| *since);
    }
}

/// Those of the `unknown` peers that count as connected in a large network, but only through other peers.
async fn list_unlinked(api: &LocalApi, unknown: &BTreeSet<String>) -> Result<BTreeSet<String>, ApiError> {
    let Some(reports) = api.reports.as_ref().filter(|_| !unknown.is_empty()) else {
        return Ok(BTreeSet::new());
    };
    let (peers, rules) = reports.peers().await?;
    let away = api.away.borrow();
    let unlinked = peers.into_iter().filter(|peer| {
        !rules.is_full_mesh
            && peer.link.is_none()
            && rules.is_reachable(peer)
            && !away.contains_key(&peer.uri)
    });
    Ok(unlinked.map(|peer| peer.uri).filter(|uri| unknown.contains(uri)).collect())
}

/// Makes the command select its peer, or the step say on which machine to run it. A bare `sorcha-peer` would
/// act on whichever peer has the default address.
fn direct_command(mut problem: Problem, api: &LocalApi, endpoints: Option<&EndpointsFile>) -> Problem {
    let Some(peer) = problem.command_peer().map(str::to_owned) else { return problem };
    if let Some(file) = endpoints.filter(|file| file.lists(&peer)) {
        problem.select_peer(&[("--endpoints", file.path.display().to_string()), ("--peer", peer)]);
    } else if peer != api.node.identity().name {
        problem.name_machine();
    } else if let Some(address) = &api.custom_address {
        problem.select_peer(&[("--api", address)]);
    }
    problem
}
