//! Runs many peers in one process, built from the production code.
//!
//! Reads commands line by line: `status` returns link counts and the number of failed dials; `log` returns
//! the transactions received since the last `log`, as `[id prefix, peer of this process, Unix time in us]`.
//! Exits when standard input closes.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use anyhow::{Context as _, Result};
use futures::{StreamExt as _, TryStreamExt as _};
use serde_json::json;
use sorcha_peer::embedded::{Embedded, embed};
use sorcha_peer_core::event::Event;
use sorcha_peer_node::handle::NodeHandle;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::sync::broadcast::error::RecvError;

use crate::crowd::config_of;
use crate::figures::now_us;

/// Peers that start at the same time: a start waits for its disk more than for a processor.
const STARTS_AT_ONCE: usize = 8;

type Received = Arc<Mutex<Vec<(u64, usize, u64)>>>;

/// Number of failed dials of all peers.
static DIALS_FAILED: AtomicU64 = AtomicU64::new(0);

pub(crate) async fn run(directories: &[PathBuf]) -> Result<()> {
    let received = Received::default();
    let peers = futures::stream::iter(directories.iter().enumerate())
        .map(|(number, directory)| start(number, directory, &received))
        .buffered(STARTS_AT_ONCE)
        .try_collect::<Vec<_>>()
        .await?;
    let mut lines = BufReader::new(tokio::io::stdin()).lines();
    let mut out = tokio::io::stdout();
    while let Some(line) = lines.next_line().await? {
        let answer = match line.trim() {
            "status" => status(&peers).await?,
            "log" => json!(std::mem::take(&mut *received.lock().expect("no holder panics"))),
            other => json!({ "unknown": other }),
        };
        out.write_all(format!("{answer}\n").as_bytes()).await?;
        out.flush().await?;
    }
    Ok(())
}

async fn follow(node: NodeHandle, number: usize, received: Received) {
    let mut events = node.history().subscribe();
    loop {
        match events.recv().await {
            Ok(event) => {
                if let Event::Received { id, .. } = &event.event {
                    received.lock().expect("no holder panics").push((id.prefix(), number, now_us()));
                }
                if let Event::DialFailed { .. } = &event.event {
                    DIALS_FAILED.fetch_add(1, Ordering::Relaxed);
                }
            }
            Err(RecvError::Lagged(missed)) => tracing::error!("{missed} events of a peer are missed"),
            Err(RecvError::Closed) => return,
        }
    }
}

async fn start(number: usize, directory: &Path, received: &Received) -> Result<Embedded> {
    let text = std::fs::read_to_string(config_of(directory))?;
    let peer = embed(&text).await.with_context(|| format!("the peer in {}", directory.display()))?;
    tokio::spawn(follow(peer.node.clone(), number, Arc::clone(received)));
    Ok(peer)
}

async fn status(peers: &[Embedded]) -> Result<serde_json::Value> {
    let mut known = Vec::new();
    let mut linked = Vec::new();
    let mut online = 0;
    for status in futures::future::try_join_all(peers.iter().map(|peer| peer.node.status())).await? {
        known.push(status.peers_known);
        linked.push(status.peers_linked);
        online += usize::from(status.state == sorcha_peer_core::view::State::Online);
    }
    Ok(json!({
        "peers": peers.len(), "online": online, "knownMin": known.iter().min(), "linkedMin": linked.iter().min(),
        "linkedMax": linked.iter().max(), "linked": linked.iter().sum::<usize>(),
        "knownMax": known.iter().max(), "dialsFailed": DIALS_FAILED.load(Ordering::Relaxed),
    }))
}
