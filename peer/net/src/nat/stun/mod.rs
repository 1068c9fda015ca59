//! Finds out by STUN which address remote hosts see (RFC 8489), and which kind of NAT is on the way (RFC
//! 5780).
//!
//! Servers may be slow, silent or wrong, so all are asked at once and each has one vote. The result holds for
//! UDP; for TCP it shows only what is likely.

#[cfg(feature = "fuzzing")]
pub mod fuzzing;
mod majority;
mod message;
mod nat_behaviour;
pub mod server;
mod socket;

#[cfg(test)]
mod tests;

use std::convert::Infallible;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::future::join_all;
use serde::Serialize;
use tokio::time::{Instant, timeout};

use majority::Observation;
pub use majority::{NatInfo, NatKind};
use message::{AnswerFrom, StunAnswer};
pub use nat_behaviour::NatBehaviour;
use nat_behaviour::{ProbedServer, detect_nat_behaviour};
use socket::{RETRY_AFTER, RequestError, StunSocket};

use crate::dns::Resolver;
use crate::error_text::io_error_text;

/// Enough for three requests to each server, at 0, 0.5 and 1.5 s, and half a second for the last answer.
pub const DETECTION_TIMEOUT: Duration = Duration::from_secs(2);
/// The port of servers that are given without one (RFC 8489 § 18.6).
const PORT_DEFAULT: u16 = 3478;
/// More votes make no better majority.
pub const SERVERS_MAX: usize = 16;
/// The system's resolver asks the next DNS server after 5 s (resolv.conf(5)).
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(12);
/// Addresses of one server that are asked, of IPv4 and of IPv6 each.
const ADDRESSES_MAX: usize = 4;
/// Servers with two addresses that take part in the tests of the NAT, over IPv4 and IPv6 each: enough for a
/// majority.
const TEST_SERVERS_MAX: usize = 3;

/// The result at one address of a server.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ServerResult {
    /// The server as it was given.
    pub server: String,
    /// `None` if its name has no address.
    pub address: Option<SocketAddr>,
    /// The address of this machine as the server sees it.
    pub mapped: Option<SocketAddr>,
    /// Why there is no answer.
    pub error: Option<String>,
    /// From the first request to the answer, with one decimal.
    pub rtt_ms: Option<f64>,
    /// Most other servers see another address.
    pub outvoted: bool,
}

/// The combined result of all servers.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct NatReport {
    /// In the order in which the servers were given.
    pub servers: Vec<ServerResult>,
    /// Over IPv4 and over IPv6, where there is a majority.
    pub nat: Vec<NatInfo>,
}

impl NatReport {
    /// The least restrictive kind over IPv4 or IPv6.
    pub fn kind(&self) -> NatKind {
        self.nat.iter().map(|nat| nat.kind).min().unwrap_or(NatKind::Unknown)
    }
}

/// Asks all servers (`host:port` or `host`) at once, and ends within `time` after their names are resolved.
pub async fn detect_nat(servers: &[String], time: Duration) -> NatReport {
    // Resolved first, so that a dead DNS server takes no time from the STUN servers.
    let addresses = join_all(servers.iter().take(SERVERS_MAX).map(|server| resolve_server(server))).await;
    let deadline = Instant::now() + time;
    let client = async |local: IpAddr| {
        Some(Client { local, socket: StunSocket::bind(local).await.ok()?, tests: AtomicUsize::new(0) })
    };
    let ipv4 = client(Ipv4Addr::UNSPECIFIED.into()).await;
    let ipv6 = client(Ipv6Addr::UNSPECIFIED.into()).await;
    let failed = |server: &String, address, error| ServerResult {
        server: server.clone(),
        address,
        error: Some(error),
        ..ServerResult::default()
    };
    let asking =
        join_all(servers.iter().zip(addresses).enumerate().map(async |(index, (server, addresses))| {
            let addresses = match addresses {
                Ok(addresses) => addresses,
                Err(error) => return vec![(failed(server, None, error), None)],
            };
            join_all(addresses.into_iter().map(async |address| {
                let (client, family) = if address.is_ipv4() { (&ipv4, "IPv4") } else { (&ipv6, "IPv6") };
                let observed = match client {
                    Some(client) => client.query(index, address, deadline).await,
                    None => Err(format!("this machine has no {family} address")),
                };
                match observed {
                    Ok((seen, rtt)) => {
                        let rtt_ms = Some((rtt.as_secs_f64() * 10_000.0).round() / 10.0);
                        let server = server.clone();
                        let address = Some(address);
                        let mapped = Some(seen.mapped);
                        let result =
                            ServerResult { server, address, mapped, rtt_ms, ..ServerResult::default() };
                        (result, Some(seen))
                    }
                    Err(error) => (failed(server, Some(address), error), None),
                }
            }))
            .await
        }));
    let results = tokio::select! {
        results = asking => results.concat(),
        never = receive(ipv4.as_ref()) => match never {},
        never = receive(ipv6.as_ref()) => match never {},
    };
    summarize(&results)
}

fn summarize(results: &[(ServerResult, Option<Observation>)]) -> NatReport {
    let of_family = |is_ipv4| {
        let all = results.iter().filter_map(|(_, observation)| *observation);
        majority::nat_info(&all.filter(|it| it.mapped.is_ipv4() == is_ipv4).collect::<Vec<_>>())
    };
    let nat: Vec<NatInfo> = [true, false].into_iter().filter_map(of_family).collect();
    let is_outvoted = |mapped: SocketAddr| {
        let same_family = nat.iter().find(|nat| nat.address.is_ipv4() == mapped.is_ipv4());
        same_family.is_some_and(|nat| nat.address != mapped.ip())
    };
    let servers = results.iter().map(|(result, _)| {
        let outvoted = result.mapped.is_some_and(is_outvoted);
        ServerResult { outvoted, ..result.clone() }
    });
    NatReport { servers: servers.collect(), nat }
}

async fn receive(client: Option<&Client>) -> Infallible {
    match client {
        Some(client) => client.socket.receive().await,
        None => std::future::pending().await,
    }
}

/// The first addresses of a server.
async fn resolve_server(server: &str) -> Result<Vec<SocketAddr>, String> {
    let has_port = server.parse::<SocketAddr>().is_ok()
        || server
            .rsplit_once(':')
            .is_some_and(|(host, port)| !host.contains(':') && port.parse::<u16>().is_ok());
    let name = match server.parse::<IpAddr>() {
        Ok(address) => SocketAddr::new(address, PORT_DEFAULT).to_string(),
        Err(_) if has_port => server.to_owned(),
        Err(_) => format!("{server}:{PORT_DEFAULT}"),
    };
    let addresses = timeout(RESOLVE_TIMEOUT, Resolver::shared().addresses(&name)).await;
    let addresses = addresses.unwrap_or_else(|_| Err("no DNS server answered in time".to_owned()));
    let mut addresses = addresses.map_err(|error| format!("cannot resolve its name: {error}"))?;
    if addresses.is_empty() {
        return Err("its name has no address".to_owned());
    }
    addresses.sort_unstable();
    addresses.dedup();
    let (mut ipv4, mut ipv6): (Vec<_>, Vec<_>) = addresses.into_iter().partition(SocketAddr::is_ipv4);
    ipv4.truncate(ADDRESSES_MAX);
    ipv6.truncate(ADDRESSES_MAX);
    Ok([ipv4, ipv6].concat())
}

/// The STUN client of one address family. All servers are asked from one socket, so that their answers can be
/// compared.
struct Client {
    local: IpAddr,
    socket: StunSocket,
    /// How many servers have offered the tests of the NAT's behaviour; only the first `TEST_SERVERS_MAX` are
    /// used.
    tests: AtomicUsize,
}

impl Client {
    async fn query(
        &self,
        server: usize,
        address: SocketAddr,
        deadline: Instant,
    ) -> Result<(Observation, Duration), String> {
        let local = self.socket.local_address_towards(address).map_err(|error| io_error_text(&error))?;
        let start = Instant::now();
        let from = (AnswerFrom::SameAddress, address);
        let answer = self.socket.request(address, from, RETRY_AFTER, deadline).await;
        let rtt = start.elapsed();
        let (mapped, other_address) = match answer {
            Ok(StunAnswer::Mapped { mapped, other }) => (mapped, other),
            Ok(StunAnswer::Refused(code)) => return Err(format!("it refuses (code {code})")),
            Err(RequestError::NotSent(error)) => return Err(io_error_text(&error)),
            Err(_) => return Err(format!("no answer within {:.1} s", rtt.as_secs_f32())),
        };
        if !is_possible(mapped, address) {
            return Err(format!(
                "it answered with {mapped}, which is not a possible address of this machine"
            ));
        }
        let mut mapping = None;
        let mut filtering = None;
        if let Some(other_address) = other_address
            && self.tests.fetch_add(1, Ordering::Relaxed) < TEST_SERVERS_MAX
        {
            let server = ProbedServer { address, other_address, mapped, rtt };
            (mapping, filtering) = detect_nat_behaviour(&self.socket, self.local, server, deadline).await;
        }
        Ok((Observation { server, server_address: address, local, mapped, mapping, filtering }, rtt))
    }
}

/// Whether a request to `server` can have come from `mapped`.
fn is_possible(mapped: SocketAddr, server: SocketAddr) -> bool {
    let host = mapped.ip();
    mapped.port() != 0
        && mapped.is_ipv4() == server.is_ipv4()
        && !host.is_unspecified()
        && !host.is_multicast()
        && (!host.is_loopback() || server.ip().is_loopback())
}
