//! Requests the status of several peers concurrently, and prints a table with one line per peer.

use futures::StreamExt as _;
use serde::Serialize;
use sorcha_cli::{Cell, Console, Failure, Tone, progress, text};
use sorcha_proto::v1::{GetStatusRequest, Status};

use crate::client::PeerConnector;
use crate::status::{state_word, tone};

/// Concurrent requests; each has a connection.
const REQUESTS_MAX: usize = 8;

/// The status of a peer, or why it is unknown.
#[derive(Debug, Serialize)]
pub struct Asked {
    pub peer: String,
    /// Whether its pod is ready; `None` if it has no pod.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ready: Option<bool>,
    /// `None` if the peer has not answered.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub status: Option<Status>,
    /// Why there is no status.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub error: String,
}

/// Requests the status of all peers, each given with its name, whether its pod is ready, and access to it.
pub async fn ask_all(peers: Vec<(String, Option<bool>, impl PeerConnector)>) -> Vec<Asked> {
    let asking = futures::stream::iter(peers)
        .map(|(peer, ready, way)| async move {
            let asked = async {
                let client = way.connect().await?;
                client.answer_within(client.timeout(), client.node().get_status(GetStatusRequest {})).await
            };
            let (status, error) = match asked.await {
                Ok(answer) => (Some(answer.into_inner()), String::new()),
                Err(failure) => (None, failure.to_string()),
            };
            Asked { peer, ready, status, error }
        })
        .buffered(REQUESTS_MAX)
        .collect();
    progress::shown("asking all peers", asking).await
}

/// Prints a line for each peer.
pub fn table(console: &mut Console<'_>, peers: &[Asked]) -> Result<(), Failure> {
    let head = ["PEER", "STATE", "LINKED", "TRANSACTIONS", "OUTBOX", "CERTIFICATE UNTIL", "VERSION", ""];
    console.table(&head, peers.iter().map(row))
}

fn row(asked: &Asked) -> Vec<Cell> {
    let Some(status) = &asked.status else {
        let state = match asked.ready {
            Some(true) => "ready",
            Some(false) => "not ready",
            None => "silent",
        };
        let mut cells = vec![Cell::new(&asked.peer), Cell::toned(state, Tone::Warning)];
        cells.extend(std::iter::repeat_n(Cell::new("-"), 5));
        cells.push(Cell::new(&asked.error));
        return cells;
    };
    let state = state_word(status);
    vec![
        Cell::new(&asked.peer),
        Cell::toned(&state, tone(status)),
        Cell::new(format!("{} of {}", status.peers_linked, status.peers_known)),
        Cell::new(status.transactions.to_string()),
        Cell::new(status.outbox.to_string()),
        Cell::new(text::second(status.certificate_not_after_unix_ms)),
        Cell::new(&status.version),
        Cell::new(&status.store_fault),
    ]
}
