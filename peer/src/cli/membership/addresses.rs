//! Finds the addresses at which other machines can reach this peer: `init` prints them, and `invite` puts
//! them into an invitation.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use sorcha_cli::{Console, Failure, progress};
use sorcha_client::Client;
use sorcha_client::client::TIMEOUT_DEFAULT;
use sorcha_config::Config;
use sorcha_peer_net::nat::interfaces::{self, AddressScope};
use sorcha_proto::v1::{ListPeersRequest, PeerInfo};
use sorcha_settings::ListenSection;

use crate::cli::config_file::{is_undialable, readable_token_file};
use crate::cli::nat;

/// Addresses in an invitation.
const ADDRESSES_MAX: usize = 8;
/// How many of those addresses may be of linked peers, which forward a new member's request to this peer.
const PEERS_MAX: usize = 3;
/// How long a command waits for DNS to confirm a name (guess).
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(3);

/// Where new peers listen, whose configuration does not set `listen.peer`.
pub(super) fn default_listen() -> SocketAddr {
    ListenSection::default().peer
}

/// The port of new peers.
pub(super) fn default_port() -> u16 {
    default_listen().port()
}

/// Reads an address that a person has typed, with or without the port.
pub(super) fn parse(text: &str) -> Result<String, sorcha_text::ValueError> {
    sorcha_text::parse_host_port(text, Some(default_port())).map(|address| address.to_string())
}

/// The addresses that name a machine. Warns of the others.
pub(super) fn without_undialable(
    addresses: &[String],
    console: &mut Console<'_>,
) -> Result<Vec<String>, Failure> {
    let (ignored, kept): (Vec<String>, Vec<String>) =
        addresses.iter().cloned().partition(|address| is_undialable(address));
    for address in ignored {
        writeln!(
            console.err,
            "{address} is ignored, because no other machine can dial it: give this machine's name or its address in the network."
        )?;
    }
    Ok(kept)
}

fn is_loopback(address: &str) -> bool {
    let socket = address.parse::<SocketAddr>();
    socket.is_ok_and(|socket| socket.ip().to_canonical().is_loopback()) || address.starts_with("localhost:")
}

/// Resolves the host names, and warns of each that leads to no other machine. It is no error, because DNS may
/// be set up later.
pub(super) async fn warn_of_unknown_names(addresses: &[String], console: &mut Console<'_>) {
    for address in addresses.iter().filter(|address| !is_loopback(address)) {
        let found: Vec<IpAddr> =
            match tokio::time::timeout(LOOKUP_TIMEOUT, tokio::net::lookup_host(address.as_str())).await {
                Ok(Ok(found)) => found.map(|socket| socket.ip()).collect(),
                _ => Vec::new(),
            };
        if let Some(doubt) = judge_lookup(&found) {
            console.warn(&format!("the name in {address} {doubt}"));
        }
    }
}

/// What is wrong with a name that has these addresses.
fn judge_lookup(found: &[IpAddr]) -> Option<&'static str> {
    if found.is_empty() {
        Some(
            "cannot be resolved, so other machines may not find this one: check its spelling and its DNS record",
        )
    } else if found.iter().all(IpAddr::is_loopback) {
        Some("resolves only to a loopback address here: check that other machines resolve it to this machine")
    } else {
        None
    }
}

/// Tells a person whether others can reach this machine, and what to do if not.
pub(super) async fn report_reach(
    advertise: &[String],
    port: u16,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    if !advertise.is_empty() {
        let outside: Vec<&str> = advertise.iter().map(String::as_str).filter(|it| !is_loopback(it)).collect();
        if outside.is_empty() {
            let advertise = advertise.join(", ");
            return Ok(writeln!(console.out, "Only peers on this machine reach this one at {advertise}.")?);
        }
        warn_of_unknown_names(advertise, console).await;
        return Ok(writeln!(
            console.out,
            "Other machines will dial this one at {}.\nNo connection was tested: let them through your firewall and router. To correct an address, edit `advertise` in the configuration.",
            outside.join(", ")
        )?);
    }
    let local = interfaces::local_addresses()?;
    let of_scope =
        |scope| local.iter().filter(move |it| it.scope == scope).map(|it| SocketAddr::new(it.address, port));
    if let Some(global) = of_scope(AddressScope::Global).find(SocketAddr::is_ipv4) {
        return Ok(writeln!(
            console.out,
            "Other machines reach this one at {global}, unless a firewall blocks it. Allow incoming connections to TCP port {port}."
        )?);
    }
    let Some(within) = of_scope(AddressScope::Private).next() else {
        return Ok(writeln!(
            console.out,
            "This machine has no network address yet, so no other machine reaches it."
        )?);
    };
    let mapping = progress::shown("asking the router for a port", nat::test_mapping(port)).await;
    match (mapping.external, mapping.error) {
        (Some(external), _) if AddressScope::of(external.ip()) == Some(AddressScope::Global) => {
            writeln!(
                console.out,
                "Other machines reach this one at {external}: the router forwards that port."
            )?;
        }
        (_, error) => {
            let error = error.unwrap_or_else(|| "it is behind another router".to_owned());
            writeln!(
                console.out,
                "Only machines in this building reach this one, at {within}: the router forwards no port ({error}).\nFor others, forward TCP port {port} of the router to {within}, and add its public address to the configuration: `advertise: [HOST:{port}]`."
            )?;
        }
    }
    Ok(())
}

/// Addresses for an invitation, the best first. Asks the running peer.
pub(super) async fn of_peer(config: &Config) -> Result<Vec<String>, Failure> {
    let api = config.listen.api.to_string().parse().map_err(Failure::usage)?;
    let client = Client::connect(&api, readable_token_file(config).as_deref(), TIMEOUT_DEFAULT).await?;
    let status = client.status().await?;
    let peers = client.answer(client.node().list_peers(ListPeersRequest {})).await?.peers;

    let port = config.listen.peer.port();
    // A peer that listens on one address refuses connections to the machine's other addresses.
    let listens_everywhere = config.listen.peer.ip().is_unspecified();
    let local = if listens_everywhere { interfaces::local_addresses()? } else { Vec::new() };
    let local = local.into_iter().map(|it| SocketAddr::new(it.address, port).to_string());
    let mapped = status.reach.map(|reach| reach.mapped).filter(|mapped| !mapped.is_empty());
    let others = peers.into_iter().filter(can_newcomer_dial).map(|peer| peer.address).take(PEERS_MAX);
    let configured = config.advertise.iter().cloned();
    let listening = (!listens_everywhere).then(|| config.listen.peer.to_string());
    let all = configured.chain(status.addresses).chain(mapped).chain(listening).chain(others).chain(local);
    let mut known = BTreeSet::new();
    let is_useful = |address: &String| {
        let ip = address.parse::<SocketAddr>().map(|address| address.ip());
        !ip.is_ok_and(|ip: IpAddr| ip.is_loopback() && config.listen.peer.ip() != ip)
    };
    let mut useful: Vec<String> =
        all.filter(|address| is_useful(address) && known.insert(address.clone())).collect();
    // Last, not dropped: on this machine itself 0.0.0.0 does reach the peer.
    useful.sort_by_key(|address| is_undialable(address));
    useful.truncate(ADDRESSES_MAX);
    Ok(useful)
}

/// Whether the address of the link to this peer works for other machines too. That of a link over the LAN or
/// through NATs does not, and a relayed link has only a label, such as `via office`.
fn can_newcomer_dial(peer: &PeerInfo) -> bool {
    peer.linked && peer.dialled && peer.path == "direct"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invitation_names_only_peers_that_were_dialled_directly() {
        let is_named = |path: &str, address: &str| {
            let path = path.to_owned();
            let address = address.to_owned();
            can_newcomer_dial(&PeerInfo { linked: true, dialled: true, path, address, ..PeerInfo::default() })
        };
        assert!(is_named("direct", "depot.example:7450"));
        assert!(!is_named("relayed", "via shop"));
        assert!(!is_named("nat", "198.51.100.4:40123"));
        assert!(!is_named("local", "192.168.1.12:7450"));
    }

    #[tokio::test]
    async fn a_name_that_leads_nowhere_gets_a_warning() {
        let mut out = Vec::new();
        let mut err = Vec::new();
        // The resolver refuses an empty label without asking a server.
        let advertise = ["ofice..invalid:7450".to_owned(), "192.0.2.7:7450".to_owned()];
        report_reach(&advertise, 7450, &mut Console::plain("sorcha-peer", &mut out, &mut err)).await.unwrap();
        let out = String::from_utf8(out).unwrap();
        let err = String::from_utf8(err).unwrap();
        assert!(out.contains("No connection was tested"), "{out}");
        assert!(err.contains("invalid:7450 cannot be resolved") && err.lines().count() == 1, "{err}");
        assert!(judge_lookup(&[IpAddr::from([127, 0, 1, 1])]).unwrap().contains("loopback"));
    }
}
