//! `nat`: detects the NAT between this machine and others, without a running peer.

use std::net::SocketAddr;
use std::time::Duration;

use clap::Args;
use futures::future::OptionFuture;
use serde::Serialize;
use sorcha_cli::runtime::stop_signal;
use sorcha_cli::text::duration;
use sorcha_cli::{Cell, Console, Failure, Format, Tone};
use sorcha_peer_net::nat::interfaces::{self, AddressScope, LocalAddress};
use sorcha_peer_net::nat::mapping::{self, Gateway, PortMapping};
use sorcha_peer_net::nat::stun::{self, NatBehaviour, NatInfo, NatKind, NatReport, ServerResult};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

#[derive(Debug, Clone, Args)]
pub(super) struct NatArgs {
    /// STUN server to ask for this machine's public address. If you give several servers, the majority answer
    /// is used
    #[arg(long = "stun", value_name = "HOST[:PORT]")]
    pub(super) servers: Vec<String>,
    /// Test port forwarding: ask the router to forward this TCP port (by PCP, NAT-PMP or UPnP), and then
    /// remove the forwarding
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    pub(super) map: Option<u16>,
    /// How long to keep the port forwarded, so that you can test it from another machine. Press Ctrl-C to
    /// stop early
    #[arg(long, value_name = "TIME", value_parser = duration, requires = "map")]
    pub(super) hold: Option<Duration>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Report {
    interfaces: Vec<LocalAddress>,
    servers: Vec<ServerResult>,
    outside: Vec<NatInfo>,
    kind: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    port_mapping: Option<MappingJson>,
    meaning: String,
}

#[derive(Debug, Serialize)]
struct MappingJson {
    port: u16,
    #[serde(flatten)]
    mapping: PortMapping,
}

/// A port mapping with its task.
struct MappingTask {
    port: u16,
    mapping: PortMapping,
    stop: CancellationToken,
    task: JoinHandle<()>,
}

pub(super) async fn nat(args: &NatArgs, format: Format, console: &mut Console<'_>) -> Result<(), Failure> {
    if args.servers.len() > stun::SERVERS_MAX {
        let count = args.servers.len();
        let max = stun::SERVERS_MAX;
        return Err(Failure::Usage(format!("--stun was given {count} times, the maximum is {max}")));
    }
    let local = interfaces::local_addresses()
        .map_err(|error| Failure::Failed(format!("cannot read the addresses of this machine: {error}")))?;
    let (nat, mapped) = tokio::join!(
        stun::detect_nat(&args.servers, stun::DETECTION_TIMEOUT),
        OptionFuture::from(args.map.map(map))
    );
    // The signal handler is installed before the port is printed, so that an immediate Ctrl-C releases the
    // port too.
    let hold = args.hold.and_then(|time| Some((time, stop_signal().ok()?)));
    let external = mapped.as_ref().and_then(|mapped| mapped.mapping.external);
    let report = Report {
        interfaces: local,
        servers: nat.servers.clone(),
        outside: nat.nat.clone(),
        kind: nat.kind().as_str(),
        port_mapping: mapped
            .as_ref()
            .map(|task| MappingJson { port: task.port, mapping: task.mapping.clone() }),
        meaning: external.map_or_else(|| nat_summary(&nat).to_owned(), mapping_summary),
    };
    let shown =
        if format == Format::Table { table(&report, console) } else { console.value(format, &report) };
    let shown = shown.and_then(|()| Ok(console.out.flush()?));
    if let Some(mapped) = mapped {
        if let (Ok(()), Some((time, interrupted)), Some(_)) = (&shown, hold, external) {
            let _ended = timeout(time, interrupted).await;
        }
        mapped.stop.cancel();
        mapped.task.await.map_err(Failure::failed)?;
        if let Some(error) = mapped.mapping.error {
            shown?;
            return Err(Failure::Failed(error));
        }
    }
    shown?;
    if !args.servers.is_empty() && nat.servers.iter().all(|answer| answer.mapped.is_none()) {
        return Err(Failure::Unreachable(
            "no STUN server answered: check their names; UDP may be blocked, which links do not need"
                .to_owned(),
        ));
    }
    Ok(())
}

/// Maps a port, and waits for the result.
async fn map(port: u16) -> MappingTask {
    let (changes, mut results) = watch::channel(PortMapping::default());
    let stop = CancellationToken::new();
    let nonce = mapping::nonce::new();
    let task = tokio::spawn(mapping::keep_mapped(Gateway::ipv4, port, nonce, changes, stop.clone()));
    // A result comes before the task ends.
    let _ = results.changed().await;
    let mapping = results.borrow().clone();
    MappingTask { port, mapping, stop, task }
}

/// Maps a port and releases it again, to find out whether the router does so.
pub(super) async fn test_mapping(port: u16) -> PortMapping {
    let mapped = map(port).await;
    mapped.stop.cancel();
    // The mapping ends by itself if its task failed.
    let _ = mapped.task.await;
    mapped.mapping
}

fn mapping_summary(external: SocketAddr) -> String {
    let next = match AddressScope::of(external.ip()) {
        Some(AddressScope::Global) => "unless there is another firewall in front of it",
        _ => "but that address is private too, so there is another NAT in front of it",
    };
    format!("The router forwards {external} to this machine: others can dial a peer there, {next}.")
}

fn nat_summary(nat: &NatReport) -> &'static str {
    match nat.kind() {
        NatKind::Open => "No NAT and no firewall found: others can dial a peer here, if TCP passes like UDP.",
        NatKind::Firewalled => {
            "No NAT, but a firewall that lets only answers in: others can dial a peer here only after its TCP port is opened. Until then it takes part through the links that it dials."
        }
        NatKind::EndpointIndependent
        | NatKind::AddressDependent
        | NatKind::AddressAndPortDependent
        | NatKind::Translated => {
            "Behind a NAT: others can dial a peer here only if its TCP port is forwarded or mapped. Otherwise it takes part through the links that it dials."
        }
        NatKind::Unknown if nat.servers.is_empty() => {
            "No STUN server was asked how this machine looks from outside: give some with --stun."
        }
        NatKind::Unknown if nat.servers.iter().any(|answer| answer.mapped.is_some()) => {
            "The servers contradict one another: add a third one with --stun."
        }
        NatKind::Unknown => "No STUN server answered, so the kind of NAT is unknown.",
    }
}

fn table(report: &Report, console: &mut Console<'_>) -> Result<(), Failure> {
    let row = |LocalAddress { interface, address, scope }: &LocalAddress| {
        vec![Cell::new(interface), Cell::new(address.to_string()), Cell::new(scope.as_str())]
    };
    console.table(&["INTERFACE", "ADDRESS", "REACHED BY"], report.interfaces.iter().map(row))?;
    if !report.servers.is_empty() {
        writeln!(console.out)?;
        console.table(
            &["SERVER", "ADDRESS", "RTT", "SEES THIS MACHINE AS"],
            report.servers.iter().map(server_row),
        )?;
    }
    for outside in &report.outside {
        writeln!(console.out)?;
        let behaviour =
            |known: Option<NatBehaviour>| known.map_or("unknown", NatBehaviour::as_str).to_owned();
        let lines = [
            ("seen as", outside.address.to_string()),
            ("from", outside.local.to_string()),
            ("mapping", behaviour(outside.mapping)),
            ("filtering", behaviour(outside.filtering)),
            ("kind", outside.kind.as_str().to_owned()),
        ];
        console.fields(11, &lines)?;
    }
    if let Some(MappingJson { port, mapping }) = &report.port_mapping {
        let outcome = match (mapping.external, mapping.protocol) {
            (Some(external), Some(protocol)) => format!("at {external}, by {protocol}"),
            _ => "not mapped".to_owned(),
        };
        writeln!(console.out, "\nport {port:<5} {outcome}")?;
    }
    Ok(writeln!(console.out, "\n{}", report.meaning)?)
}

fn server_row(server: &ServerResult) -> Vec<Cell> {
    let seen = match server.mapped {
        Some(mapped) if server.outvoted => Cell::toned(format!("{mapped} (outvoted)"), Tone::Warning),
        Some(mapped) => Cell::new(mapped.to_string()),
        None => Cell::toned(server.error.as_deref().unwrap_or_default(), Tone::Bad),
    };
    let address = server.address.map_or_else(|| "-".to_owned(), |address| address.to_string());
    let rtt = server.rtt_ms.map_or_else(|| "-".to_owned(), |rtt| format!("{rtt} ms"));
    vec![Cell::new(&server.server), Cell::new(address), Cell::new(rtt), seen]
}
