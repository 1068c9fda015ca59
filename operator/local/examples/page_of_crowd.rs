//! Serves the dashboard for peers that another program runs: `bench thousand --hold | page_of_crowd`.
//!
//! Reads the peers and their ports from a line of JSON, prints the address of the dashboard, and exits when
//! standard input closes. This shows the dashboard with more peers than local mode could run with one process
//! each.

use std::io::{BufRead as _, Write as _};
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use serde::Deserialize;
use sorcha_operator_local::dashboard::{LocalNetwork, RunningNetwork, local_member};
use sorcha_operator_plan::problems::CommandStyle;
use sorcha_operator_services::dashboard;
use tokio::net::TcpListener;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Crowd {
    trust_domain: String,
    network_id: String,
    authority: PathBuf,
    peers: Vec<Peer>,
}

#[derive(Deserialize)]
struct Peer {
    name: String,
    port: u16,
}

fn main() -> Result<()> {
    let mut lines = std::io::stdin().lock().lines();
    let crowd: Crowd = serde_json::from_str(&lines.next().context("a line is wanted")??)?;
    let uri = |name: &str| format!("spiffe://{}/{}/{name}", crowd.trust_domain, crowd.network_id);
    let network = LocalNetwork::default();
    network.update(RunningNetwork {
        network: crowd.network_id.clone(),
        peers: crowd
            .peers
            .iter()
            .map(|peer| local_member("crowd", &peer.name, &uri(&peer.name), Some(peer.port)))
            .collect(),
        trust_domain: crowd.trust_domain.clone(),
        network_id: crowd.network_id.clone(),
        authority: crowd.authority.clone(),
        commands: CommandStyle::Local { program: "sorcha-peer".to_owned(), directory: ".".to_owned() },
    });
    let runtime = tokio::runtime::Runtime::new()?;
    let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0"))?;
    writeln!(std::io::stdout(), "{}", listener.local_addr()?)?;
    runtime.spawn(dashboard::serve(listener, network));
    lines.for_each(drop);
    Ok(())
}
