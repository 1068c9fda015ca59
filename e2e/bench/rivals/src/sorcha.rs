//! Sorcha, as it ships: mutual TLS, signed transactions, stored at every peer before they count as delivered.
//!
//! Several peers in one process, each with certificate, store and ports of its own; everything that is not in
//! [`config`] is the default. A payload counts as delivered when it has been read back from the store, as a
//! subscription reads it.

use anyhow::{Result, ensure};
use jiff::{SignedDuration, Timestamp};
use sorcha_peer::embedded::{Embedded, embed};
use sorcha_peer_core::event::Event;
use sorcha_peer_core::view::State;
use sorcha_peer_node::handle::NodeHandle;
use sorcha_pki::{Authority, IssueRequest, SpiffeId, files};
use tokio::sync::broadcast::error::RecvError;

use crate::node::{Log, Rival};
use crate::plan::Plan;

/// Number of bootstrap peers.
const BOOTSTRAP: usize = 3;
/// Trust domain of the comparison.
const DOMAIN: &str = "rivals.example";

/// One peer; `state.durable` as given.
#[derive(Debug)]
pub struct Sorcha<const DURABLE: bool> {
    peer: Embedded,
    others: usize,
}

/// Issues certificates for all peers into the plan's directory.
pub fn prepare(plan: &Plan) -> Result<()> {
    let now = Timestamp::now();
    let authority = Authority::generate(DOMAIN, now, SignedDuration::from_hours(24))?;
    for node in 0..plan.nodes {
        let uri = SpiffeId::new(DOMAIN, "rivals", &name(node))?;
        let issued = authority.issue(&IssueRequest::new(uri, now))?;
        files::write_identity(
            &plan.directory.join(name(node)).join("tls"),
            &issued,
            authority.certificate_pem(),
        )?;
    }
    Ok(())
}

fn name(node: usize) -> String {
    format!("peer-{node}")
}

/// A peer's whole configuration.
pub fn config(plan: &Plan, node: usize, durable: bool) -> serde_json::Value {
    let directory = plan.directory.join(name(node));
    serde_json::json!({
        "configVersion": 1, "networkId": "rivals", "trustDomain": DOMAIN, "name": name(node),
        "listen": { "peer": plan.address(node), "api": "127.0.0.1:0", "admin": "127.0.0.1:0", "tokenFile": "none" },
        "tls": { "directory": directory.join("tls") },
        "state": { "directory": directory.join("state"), "durable": durable },
        "bootstrap": { "addresses": (0..BOOTSTRAP).map(|peer| plan.address(peer)).collect::<Vec<_>>() },
    })
}

impl<const DURABLE: bool> Rival for Sorcha<DURABLE> {
    async fn start(plan: &Plan, node: usize, log: Log) -> Result<Self> {
        let peer = embed(&config(plan, node, DURABLE).to_string()).await?;
        tokio::spawn(follow(peer.node.clone(), node, log));
        Ok(Self { peer, others: plan.nodes - 1 })
    }

    async fn lacks(&self) -> Option<String> {
        let Ok(status) = self.peer.node.status().await else { return Some("it has ended".to_owned()) };
        let ready = status.peers_known == self.others && status.caught_up && status.state == State::Online;
        (!ready).then(|| {
            format!(
                "it is {}, knows {} of {} others, is linked to {}, and {} caught up",
                status.state.as_str(),
                status.peers_known,
                self.others,
                status.peers_linked,
                if status.caught_up { "has" } else { "has not" }
            )
        })
    }

    async fn links(&self) -> usize {
        self.peer.node.status().await.map_or(0, |status| status.peers_linked)
    }

    async fn send(&self, payload: Vec<u8>) -> Result<()> {
        let accepted =
            self.peer.node.transactions().submit("rivals".to_owned(), payload.into(), String::new()).await?;
        ensure!(!accepted.duplicate, "the transaction was known");
        Ok(())
    }
}

async fn follow(peer: NodeHandle, node: usize, log: Log) {
    let mut events = peer.history().subscribe();
    loop {
        match events.recv().await {
            Ok(event) => {
                if let Event::Received { id, .. } = &event.event {
                    let id = *id;
                    let store = peer.store().clone();
                    match tokio::task::spawn_blocking(move || store.body(&id)).await {
                        Ok(Ok(Some(body))) => log.got(&body, node),
                        other => eprintln!("transaction {id} is not read at node {node}: {other:?}"),
                    }
                }
            }
            Err(RecvError::Lagged(missed)) => eprintln!("{missed} events of node {node} are missed"),
            Err(RecvError::Closed) => return,
        }
    }
}
