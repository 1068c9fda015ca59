//! Lists the network's problems for the dashboard. Each command selects its peer, or the step says on which
//! machine to run it: a bare `sorcha-peer` would act on whichever peer has the default address.

use std::path::{Path, PathBuf};

use axum::Json;
use serde::Deserialize;
use sorcha_problems::Problem;
use sorcha_proto::v1;

use crate::error::JsonResult;
use crate::problems;
use crate::state::LocalApi;

/// The `endpoints.json` of a network that `sorcha-operator local` runs.
#[derive(Deserialize)]
struct EndpointsFile {
    #[serde(skip)]
    path: PathBuf,
    peers: Vec<ListedPeer>,
}

#[derive(Deserialize)]
struct ListedPeer {
    name: String,
}

impl EndpointsFile {
    /// Local mode keeps a peer's state in `NETWORK/PEER/state`, and the file in `NETWORK`.
    fn find(state_directory: &Path) -> Option<Self> {
        let path = state_directory.parent()?.with_file_name("endpoints.json");
        let file: Self = serde_json::from_str(&sorcha_text::read_text_file(&path).ok()?).ok()?;
        Some(Self { path, ..file })
    }

    fn lists(&self, name: &str) -> bool {
        self.peers.iter().any(|peer| peer.name == name)
    }
}

pub(super) async fn list_problems(api: LocalApi) -> JsonResult<v1::Problems> {
    let mut list = problems::list(&api, true).await?;
    if list.problems.is_empty() {
        return Ok(Json(list));
    }
    let node = api.node.clone();
    let reading = tokio::task::spawn_blocking(move || EndpointsFile::find(node.state_directory()));
    let endpoints = reading.await.ok().flatten().filter(|file| file.lists(&api.node.identity().name));
    for entry in &mut list.problems {
        *entry = direct_command(std::mem::take(entry).into(), &api, endpoints.as_ref()).into();
    }
    Ok(Json(list))
}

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
