//! Detects the behaviour of the NAT and firewall between this machine and a STUN server with two addresses
//! (RFC 5780 § 4.3 and § 4.4).

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use serde::Serialize;
use tokio::time::Instant;

use super::message::{AnswerFrom, StunAnswer};
use super::socket::{RequestError, StunSocket};

/// A server, and its answer to the first request.
#[derive(Debug, Clone, Copy)]
pub(super) struct ProbedServer {
    pub(super) address: SocketAddr,
    /// OTHER-ADDRESS: another address and another port of the server.
    pub(super) other_address: SocketAddr,
    /// The address of this machine as the server saw it.
    pub(super) mapped: SocketAddr,
    pub(super) rtt: Duration,
}

/// What the mapping of a port, or the filtering of packets, depends on (RFC 4787 § 4.1 and § 5); the least
/// first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum NatBehaviour {
    /// The same for all remote hosts.
    EndpointIndependent,
    /// The address of the remote host.
    AddressDependent,
    /// Its address and port.
    AddressAndPortDependent,
}

impl NatBehaviour {
    /// Its name in RFC 4787, in lower case with hyphens.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::EndpointIndependent => "endpoint-independent",
            Self::AddressDependent => "address-dependent",
            Self::AddressAndPortDependent => "address-and-port-dependent",
        }
    }
}

/// The shortest pause before a request is repeated. The pause doubles, so three requests fit into seven times
/// the first one.
const RETRY_AFTER_MIN: Duration = Duration::from_millis(100);

/// Returns mapping and filtering, as far as they can be determined. `socket` has already sent a request to
/// the server, and the caller polls its [`StunSocket::receive`] meanwhile. Filtering needs new sockets, since
/// a firewall lets answers in from hosts that a socket has sent to.
pub(super) async fn detect_nat_behaviour(
    socket: &StunSocket,
    local: IpAddr,
    server: ProbedServer,
    deadline: Instant,
) -> (Option<NatBehaviour>, Option<NatBehaviour>) {
    let ProbedServer { address, other_address: other, mapped, rtt } = server;
    let is_usable =
        other.ip() != address.ip() && other.port() != address.port() && other.is_ipv4() == address.is_ipv4();
    if !is_usable {
        return (None, None);
    }
    let retry_after = (rtt * 3).max(RETRY_AFTER_MIN);
    let deadline = deadline.min(Instant::now() + retry_after * 7);
    let mapped_for = async |to: SocketAddr| {
        let from = (AnswerFrom::SameAddress, to);
        match socket.request(to, from, retry_after, deadline).await {
            Ok(StunAnswer::Mapped { mapped, .. }) => Some(mapped),
            _ => None,
        }
    };
    let other_port = SocketAddr::new(address.ip(), other.port());
    let (via_other_ip, via_other, via_other_port, arrives_from_other, arrives_from_other_port) = tokio::join!(
        mapped_for(SocketAddr::new(other.ip(), address.port())),
        mapped_for(other),
        mapped_for(other_port),
        answer_arrives(local, address, (AnswerFrom::OtherAddress, other), retry_after, deadline),
        answer_arrives(local, address, (AnswerFrom::OtherPort, other_port), retry_after, deadline),
    );
    let filtering = match (arrives_from_other, arrives_from_other_port) {
        (Some(true), _) => Some(NatBehaviour::EndpointIndependent),
        // Silence proves filtering only if the server answers at that address when asked there (RFC 5780,
        // erratum 7971).
        (Some(false), Some(true)) if via_other.is_some() => Some(NatBehaviour::AddressDependent),
        (Some(false), Some(false)) if via_other.is_some() && via_other_port.is_some() => {
            Some(NatBehaviour::AddressAndPortDependent)
        }
        _ => None,
    };
    (mapping(mapped, via_other_ip, via_other), filtering)
}

/// Compares the mapped addresses of one socket: towards the server's first address, its other IP address, and
/// the other port there.
fn mapping(
    first: SocketAddr,
    via_other_ip: Option<SocketAddr>,
    via_other: Option<SocketAddr>,
) -> Option<NatBehaviour> {
    if via_other_ip == Some(first) || (via_other_ip.is_none() && via_other == Some(first)) {
        return Some(NatBehaviour::EndpointIndependent);
    }
    Some(if via_other_ip? == via_other? {
        NatBehaviour::AddressDependent
    } else {
        NatBehaviour::AddressAndPortDependent
    })
}

/// Whether an answer arrives from an address that a new socket has not sent to. `None` if the server does not
/// support the test.
async fn answer_arrives(
    local: IpAddr,
    server: SocketAddr,
    from: (AnswerFrom, SocketAddr),
    retry_after: Duration,
    deadline: Instant,
) -> Option<bool> {
    let socket = StunSocket::bind(local).await.ok()?;
    let answer = tokio::select! {
        answer = socket.request(server, from, retry_after, deadline) => answer,
        never = socket.receive() => match never {},
    };
    match answer {
        Ok(StunAnswer::Mapped { .. }) => Some(true),
        Err(RequestError::TimedOut) => Some(false),
        Ok(StunAnswer::Refused(_)) | Err(RequestError::NotSent(_) | RequestError::WrongSource) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mapping_is_determined_by_comparing_addresses() {
        let at = |port: u16| Some(SocketAddr::from(([198, 51, 100, 1], port)));
        let check = |via_other_ip, via_other, expected| {
            let found = mapping(SocketAddr::from(([198, 51, 100, 1], 1)), via_other_ip, via_other);
            assert_eq!(found, expected, "{via_other_ip:?} {via_other:?}");
        };
        check(at(1), at(1), Some(NatBehaviour::EndpointIndependent));
        check(at(1), None, Some(NatBehaviour::EndpointIndependent));
        check(None, at(1), Some(NatBehaviour::EndpointIndependent));
        check(at(2), at(2), Some(NatBehaviour::AddressDependent));
        check(at(2), at(3), Some(NatBehaviour::AddressAndPortDependent));
        check(at(2), None, None);
        check(None, at(2), None);
        check(None, None, None);
    }
}
