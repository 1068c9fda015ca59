//! `status`: lists the networks of a namespace, or shows one with its problems and each of its peers.

use clap::Args;
use kube::ResourceExt as _;
use serde::Serialize;
use sorcha_cli::{Cell, Console, Failure, Format, Tone, escape};
use sorcha_client::problems::MuteVerb;
use sorcha_client::several::{self, Asked};
use sorcha_crds::{RegisterStatus, SorchaPeerNetworkStatus};
use sorcha_operator_plan::problems::NetworkProblems;
use sorcha_proto::v1;

use super::cluster::{self, Cluster, Peer, status_of};
use super::mute;
use super::problems::{self, ProblemReader};

#[derive(Debug, Args)]
pub(super) struct StatusArgs {
    /// Name of the network. If you omit it and the namespace has several networks, the command lists them all
    name: Option<String>,
    /// Exit with code 1 if there is a problem that is not muted, or if the problems cannot be known
    #[arg(long)]
    check: bool,
    #[command(subcommand)]
    mute: Option<MuteVerb>,
}

#[derive(Debug, Serialize)]
struct Network {
    name: String,
    namespace: String,
    health: &'static str,
    problems: Vec<v1::Problem>,
    status: SorchaPeerNetworkStatus,
    #[serde(skip_serializing_if = "Option::is_none")]
    peers: Option<Vec<Asked>>,
}

impl Network {
    fn new(network: &cluster::Network, list: &NetworkProblems, peers: Option<Vec<Asked>>) -> Self {
        Self {
            name: network.name_any(),
            namespace: network.namespace().unwrap_or_default(),
            health: list.health(),
            problems: list.problems.iter().cloned().map(v1::Problem::from).collect(),
            status: status_of(network),
            peers,
        }
    }
}

pub(super) async fn status(
    cluster: &Cluster,
    args: &StatusArgs,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let all = cluster.list_networks().await?;
    let name = args.name.as_deref().or(cluster.global.network.as_deref());
    if let Some(verb) = &args.mute {
        return mute::change_at_all_peers(cluster, &cluster.pick(name, all)?.name_any(), verb, console).await;
    }
    let mut reader = ProblemReader::new(cluster);
    let mut lists = Vec::new();
    // A check of a namespace without networks fails in `pick`.
    let printed = if name.is_some() || all.len() == 1 || args.check && all.is_empty() {
        let network = cluster.pick(name, all)?;
        let peers = ask_all(cluster, cluster.peers(&network.name_any()).await?).await;
        lists.push(reader.read(&network, Some(peers.as_slice()), console).await);
        print_one(cluster, &network, &lists[0], peers, console)
    } else {
        for network in &all {
            lists.push(reader.read(network, None, console).await);
        }
        print_all(cluster, &all, &lists, console)
    };
    if args.check {
        lists.iter().try_for_each(problems::check)?;
    }
    printed
}

fn print_all(
    cluster: &Cluster,
    all: &[cluster::Network],
    lists: &[NetworkProblems],
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    if cluster.global.output != Format::Table {
        let networks: Vec<_> =
            all.iter().zip(lists).map(|(network, list)| Network::new(network, list, None)).collect();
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
    console.table(&["NETWORK", "READY", "PEERS", "MESSAGE"], all.iter().map(row))?;
    for (network, list) in all.iter().zip(lists) {
        if !list.problems.is_empty() || list.unknown_because.is_some() {
            writeln!(console.out)?;
            problems::print(console, &network.name_any(), list)?;
        }
    }
    Ok(())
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

fn print_one(
    cluster: &Cluster,
    network: &cluster::Network,
    list: &NetworkProblems,
    peers: Vec<Asked>,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    if cluster.global.output != Format::Table {
        return console.value(cluster.global.output, &Network::new(network, list, Some(peers)));
    }
    let name = network.name_any();
    let status = status_of(network);
    problems::print(console, &name, list)?;
    writeln!(console.out)?;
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

    for (kind, label, usual) in [
        ("RegistersDeclared", "registers", "AllDeclared"),
        ("BackedUp", "backup", "Current"),
        ("Restored", "restore", "RestoreComplete"),
    ] {
        if let Some(condition) = status.condition(kind) {
            let tone = if condition.reason == usual { Tone::Good } else { Tone::Warning };
            let message = console.tone(tone, &escape::text(&condition.message));
            writeln!(console.out, "{label:<13} {message}")?;
        }
    }
    if !status.registers.is_empty() {
        let row = |it: &RegisterStatus| {
            let members = it.members.to_string();
            let writers = it.writers.to_string();
            let number = it.number.to_string();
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
