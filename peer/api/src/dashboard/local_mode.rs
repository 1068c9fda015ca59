//! Reads what `sorcha-operator local` tells other programs about its network, in `endpoints.json`.

use std::path::{Path, PathBuf};

use serde::Deserialize;
use sorcha_problems::{Command, Problem, Severity};

/// The `endpoints.json` of a network.
#[derive(Deserialize)]
pub(super) struct EndpointsFile {
    #[serde(skip)]
    pub(super) path: PathBuf,
    peers: Vec<ListedPeer>,
    #[serde(default)]
    pub(super) problems: Vec<OperatorProblem>,
}

#[derive(Deserialize)]
struct ListedPeer {
    name: String,
}

impl EndpointsFile {
    /// Local mode keeps a peer's state in `NETWORK/PEER/state`, and the file in `NETWORK`.
    pub(super) fn find(state_directory: &Path) -> Option<Self> {
        let path = state_directory.parent()?.with_file_name("endpoints.json");
        let file: Self = serde_json::from_str(&sorcha_text::read_text_file(&path).ok()?).ok()?;
        Some(Self { path, ..file })
    }

    pub(super) fn lists(&self, name: &str) -> bool {
        self.peers.iter().any(|peer| peer.name == name)
    }
}

/// A problem that only the operator knows, in the form of an entry of `status.problems`.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct OperatorProblem {
    code: String,
    severity: String,
    subject: String,
    since: String,
    message: String,
    next_step: String,
    command: String,
}

impl From<OperatorProblem> for Problem {
    fn from(entry: OperatorProblem) -> Self {
        Self {
            code: entry.code,
            severity: Severity::parse(&entry.severity).unwrap_or_default(),
            subject: entry.subject,
            since_unix_ms: sorcha_text::parse_time(&entry.since).map_or(0, |since| since as u64),
            message: entry.message,
            next_step: entry.next_step,
            command: Command::parse(&entry.command),
            ..Self::default()
        }
    }
}
