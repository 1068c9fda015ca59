//! One port mapping on one router, made by the first protocol that the router speaks, and renewed and
//! released by the same.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::ops::RangeInclusive;
use std::time::Duration;

use backon::{BackoffBuilder as _, ExponentialBuilder};
use tokio::net::UdpSocket;
use tokio::time::{Instant, timeout_at};

use super::gateway::Gateway;
use super::soap::MappingError;
use super::upnp::UpnpService;
use super::{nat_pmp, pcp};
use crate::error_text::io_error_text;
use crate::nat::interfaces::AddressScope;

/// The port of PCP and NAT-PMP (RFC 6887 § 19.4).
const ROUTER_PORT: u16 = 5351;
/// Much shorter than the two hours of RFC 6886 § 3.3, since a router that restarts forgets the mapping until
/// the next renewal.
const LIFETIME: Duration = Duration::from_secs(20 * 60);
/// The wait for an answer to each attempt of a request (RFC 6886 § 3.1). Three take 1.75 s if the router does
/// not speak the protocol.
const ANSWER_TIMEOUTS: ExponentialBuilder =
    ExponentialBuilder::new().with_min_delay(Duration::from_millis(250)).with_max_times(3);
/// External ports that are tried by UPnP, where the client has to choose.
const PORT_ATTEMPTS_MAX: usize = 4;
/// For when the peer's own port is taken (RFC 6335 § 6).
const DYNAMIC_PORTS: RangeInclusive<u16> = 49_152..=65_535;

/// A protocol with what it needs for a renewal.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Method {
    /// RFC 6887.
    Pcp(pcp::Nonce),
    /// RFC 6886.
    NatPmp,
    /// Internet Gateway Device. The service is searched for when it is needed first.
    Upnp(Option<UpnpService>),
}

#[derive(Debug)]
pub(super) struct Lease {
    gateway: Gateway,
    port: u16,
    method: Method,
    /// Where the port is reached from outside.
    pub(super) external: SocketAddr,
    pub(super) lifetime: Duration,
    pub(super) expires: Instant,
}

impl Lease {
    /// Maps a TCP port by the first protocol that works; the error lists why each failed. Only PCP can open a
    /// firewall for IPv6.
    pub(super) async fn obtain(gateway: Gateway, port: u16, nonce: pcp::Nonce) -> Result<Self, String> {
        let methods = [Method::Pcp(nonce), Method::NatPmp, Method::Upnp(None)];
        let count = if gateway.own_address.is_ipv4() { methods.len() } else { 1 };
        let mut errors = Vec::new();
        for method in methods.into_iter().take(count) {
            let external = SocketAddr::new(unspecified(gateway), port);
            let expires = Instant::now();
            let mut lease = Self { gateway, port, method, external, lifetime: LIFETIME, expires };
            match lease.renew().await {
                Ok(()) => return Ok(lease),
                Err(error) => errors.push(format!("{}: {error}", lease.protocol())),
            }
        }
        Err(format!("the router {} maps no port: {}", gateway.ip(), errors.join("; ")))
    }

    /// The name of the protocol.
    pub(super) const fn protocol(&self) -> &'static str {
        match self.method {
            Method::Pcp(_) => "PCP",
            Method::NatPmp => "NAT-PMP",
            Method::Upnp(_) => "UPnP",
        }
    }

    /// Requests the mapping, for the first time or again. The router may grant another external address than
    /// before.
    pub(super) async fn renew(&mut self) -> Result<(), String> {
        let port = self.port;
        let (external, lifetime) = match &mut self.method {
            Method::Pcp(nonce) => {
                let nonce = *nonce;
                self.request_by_pcp(nonce, self.external, LIFETIME).await?
            }
            Method::NatPmp => {
                let socket = connect(self.gateway).await?;
                let request = nat_pmp::map_request(port, self.external.port(), LIFETIME);
                let (external, lifetime) =
                    send(&socket, &request, |bytes| nat_pmp::parse_mapping(bytes, port)).await?;
                let address = send(&socket, &nat_pmp::ADDRESS_REQUEST, nat_pmp::parse_address).await?;
                (SocketAddr::new(address.into(), external), lifetime)
            }
            Method::Upnp(service) => {
                let service = match service {
                    Some(service) => service,
                    None => {
                        service.insert(UpnpService::find(self.gateway.own_address, self.gateway.ip()).await?)
                    }
                };
                (map_by_upnp(service, port, self.external.port()).await?, LIFETIME)
            }
        };
        if external.port() == 0 || AddressScope::of(external.ip()).is_none() {
            return Err(format!("it mapped the port to {external}, which cannot be reached"));
        }
        self.external = external;
        self.lifetime = lifetime;
        self.expires = Instant::now() + lifetime;
        Ok(())
    }

    pub(super) async fn release(&self) -> Result<(), String> {
        match &self.method {
            Method::Pcp(nonce) => {
                let none = SocketAddr::new(unspecified(self.gateway), 0);
                self.request_by_pcp(*nonce, none, Duration::ZERO).await.map(drop)
            }
            Method::NatPmp => {
                // RFC 6886 § 3.4: with the external port 0.
                let request = nat_pmp::map_request(self.port, 0, Duration::ZERO);
                let parse = |bytes: &[u8]| nat_pmp::parse_mapping(bytes, self.port);
                send(&connect(self.gateway).await?, &request, parse).await.map(drop)
            }
            Method::Upnp(Some(service)) => {
                service.release(self.external.port()).await.map_err(|it| it.to_string())
            }
            Method::Upnp(None) => Ok(()),
        }
    }

    async fn request_by_pcp(
        &self,
        nonce: pcp::Nonce,
        external: SocketAddr,
        lifetime: Duration,
    ) -> Result<(SocketAddr, Duration), String> {
        let socket = connect(self.gateway).await?;
        let request = pcp::request(nonce, self.gateway.own_address, self.port, external, lifetime);
        send(&socket, &request, |bytes| pcp::parse(bytes, nonce, self.port)).await
    }
}

async fn map_by_upnp(service: &UpnpService, port: u16, preferred: u16) -> Result<SocketAddr, String> {
    let address = service.external_address().await?;
    let mut external = preferred;
    for _ in 0..PORT_ATTEMPTS_MAX {
        match service.map(external, port, LIFETIME).await {
            Ok(()) => return Ok(SocketAddr::new(address, external)),
            Err(MappingError::PortTaken) => {
                let count = u64::from(DYNAMIC_PORTS.end() - DYNAMIC_PORTS.start());
                external = DYNAMIC_PORTS.start() + (sorcha_peer_system::random::number() % count) as u16;
            }
            Err(error) => return Err(error.to_string()),
        }
    }
    Err(MappingError::PortTaken.to_string())
}

fn unspecified(gateway: Gateway) -> IpAddr {
    if gateway.own_address.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() }
}

/// Binds to the address that is to be mapped: the router refuses requests for other machines.
async fn connect(gateway: Gateway) -> Result<UdpSocket, String> {
    let connecting = async {
        let socket = UdpSocket::bind((gateway.own_address, 0)).await?;
        socket.connect(gateway.address_with_port(ROUTER_PORT)).await?;
        Ok(socket)
    };
    connecting.await.map_err(|error| io_error_text(&error))
}

/// Sends a request until `parse` accepts an answer.
async fn send<T>(
    socket: &UdpSocket,
    request: &[u8],
    parse: impl Fn(&[u8]) -> Option<Result<T, String>>,
) -> Result<T, String> {
    // The maximum length of a message (RFC 6887 § 7).
    let mut buffer = [0; 1_100];
    for wait in ANSWER_TIMEOUTS.build() {
        socket.send(request).await.map_err(|error| io_error_text(&error))?;
        let until = Instant::now() + wait;
        while let Ok(received) = timeout_at(until, socket.recv(&mut buffer)).await {
            // `recv` fails if the router's port is closed.
            let length = received.map_err(|error| io_error_text(&error))?;
            if let Some(answer) = parse(&buffer[..length]) {
                return answer;
            }
        }
    }
    Err("no answer".to_owned())
}
