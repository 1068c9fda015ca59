//! `status`: lists the networks of a namespace, or shows one with each of its peers.

use kube::ResourceExt as _;
use serde::Serialize;
use sorcha_cli::{Cell, Console, Failure, Format, Tone, escape};
use sorcha_client::several::{self, Asked};
use sorcha_crds::{RegisterStatus, SorchaPeerNetworkStatus};

use super::cluster::{self, Cluster, Peer, status_of};

#[derive(Debug, Serialize)]
struct Network<'a> {
    name: String,
    namespace: &'a str,
    status: SorchaPeerNetworkStatus,
    #[serde(skip_serializing_if = "Option::is_none")]
    peers: Option<Vec<Asked>>,
}

pub(super) async fn status(
    cluster: &Cluster,
    name: Option<&str>,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let all = cluster.list_networks().await?;
    let name = name.or(cluster.global.network.as_deref());
    if name.is_some() || all.len() == 1 {
        return one(cluster, &cluster.pick(name, all)?, console).await;
    }
    if cluster.global.output != Format::Table {
        let namespace = &cluster.namespace;
        let listed = |it| Network { status: status_of(it), name: it.name_any(), namespace, peers: None };
        let networks: Vec<_> = all.iter().map(listed).collect();
        return console.value(cluster.global.output, &networks);
    }
    if all.is_empty() {
        let namespace = escape::text(&cluster.namespace);
        return Ok(writeln!(
            console.out,
            "the namespace {namespace} has no network; `kubectl get spn -A` lists those of all"
        )?);
    }
    let row = |network: &cluster::Network| {
        let status = status_of(network);
        let (state, tone, message) = ready(&status);
        vec![
            Cell::new(network.name_any()),
            Cell::toned(state, tone),
            Cell::new(format!("{}/{}", status.peers_ready, status.peers)),
            Cell::new(message),
        ]
    };
    console.table(&["NETWORK", "READY", "PEERS", "MESSAGE"], all.iter().map(row))
}

fn ready(status: &SorchaPeerNetworkStatus) -> (String, Tone, String) {
    match status.condition("Ready") {
        Some(ready) if ready.status == "True" => ("yes".to_owned(), Tone::Good, ready.message.clone()),
        Some(ready) => ("no".to_owned(), Tone::Bad, format!("{}: {}", ready.reason, ready.message)),
        None => {
            let message = "not reconciled yet: check that an operator is running and watches this namespace";
            ("unknown".to_owned(), Tone::Warning, message.to_owned())
        }
    }
}

async fn one(
    cluster: &Cluster,
    network: &cluster::Network,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let name = network.name_any();
    let peers = ask_all(cluster, cluster.peers(&name).await?).await;
    let status = status_of(network);
    if cluster.global.output != Format::Table {
        let network = Network { name, namespace: &cluster.namespace, status, peers: Some(peers) };
        return console.value(cluster.global.output, &network);
    }
    let (state, tone, message) = ready(&status);
    let state = console.tone(tone, &state);
    writeln!(console.out, "{:<13} {}", "network", escape::text(&name))?;
    writeln!(console.out, "{:<13} {state}: {}", "ready", escape::text(&message))?;
    writeln!(console.out, "{:<13} {} of {} ready", "peers", status.peers_ready, status.peers)?;
    for (kind, label, usual) in [
        ("Progressing", "changing", "False"),
        ("Degraded", "degraded", "False"),
        ("CertificatesReady", "certificates", "True"),
        ("Linked", "links", "True"),
        ("PartnersLinked", "partners", "True"),
        ("Warnings", "warnings", "False"),
    ] {
        if let Some(condition) = status.condition(kind).filter(|condition| condition.status != usual) {
            let message = console.tone(Tone::Warning, &escape::text(&condition.message));
            writeln!(console.out, "{label:<13} {message}")?;
        }
    }
    if let Some(declared) = status.condition("RegistersDeclared") {
        let tone = if declared.reason == "AllDeclared" { Tone::Good } else { Tone::Warning };
        let message = console.tone(tone, &escape::text(&declared.message));
        writeln!(console.out, "{:<13} {message}", "registers")?;
    }
    for (kind, label, usual) in
        [("BackedUp", "backup", "Current"), ("Restored", "restore", "RestoreComplete")]
    {
        if let Some(condition) = status.condition(kind) {
            let tone = if condition.reason == usual { Tone::Good } else { Tone::Warning };
            let message = console.tone(tone, &escape::text(&condition.message));
            writeln!(console.out, "{label:<13} {message}")?;
        }
    }
    if !status.registers.is_empty() {
        let row = |it: &RegisterStatus| {
            let (members, writers, number) =
                (it.members.to_string(), it.writers.to_string(), it.number.to_string());
            Vec::from([it.name.clone(), members, writers, number].map(Cell::new))
        };
        writeln!(console.out)?;
        console
            .table(&["REGISTER", "MEMBERS", "WRITERS", "DECLARATION"], status.registers.iter().map(row))?;
    }
    if !status.partners.is_empty() {
        writeln!(console.out)?;
        super::partner::table(console, &status.partners)?;
    }
    if peers.is_empty() {
        return Ok(());
    }
    writeln!(console.out)?;
    several::table(console, &peers)
}

/// Reads the status of each peer, in the given order.
pub(super) async fn ask_all(cluster: &Cluster, peers: Vec<Peer>) -> Vec<Asked> {
    let connection = |peer: Peer| {
        let connection = cluster.peer_connection(&peer.name);
        (peer.name, Some(peer.is_ready), connection)
    };
    several::ask_all(peers.into_iter().map(connection).collect()).await
}
