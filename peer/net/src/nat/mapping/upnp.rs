//! Port mappings by UPnP (Internet Gateway Device: WANIPConnection 1 and 2, WANPPPConnection). The router is
//! found by SSDP and called by SOAP.
//!
//! Any machine of the network can claim to be the router. So a description is accepted only from the address
//! that answered the search, and only that address is called.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use http::Uri;
use tokio::net::UdpSocket;
use tokio::time::{Instant, timeout_at};

use super::soap::{self, MappingError, element};
use crate::error_text::io_error_text;
use crate::nat::interfaces::AddressScope;

/// The multicast address of SSDP (UPnP Device Architecture 1.1 § 1.3).
const SSDP: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(239, 255, 255, 250)), 1900);
/// Routers answer within MX, one second.
const SEARCH_TIMEOUT: Duration = Duration::from_millis(1_500);
/// Service types that map ports.
const SERVICE_TYPES: [&str; 3] = [
    "urn:schemas-upnp-org:service:WANIPConnection:2",
    "urn:schemas-upnp-org:service:WANIPConnection:1",
    "urn:schemas-upnp-org:service:WANPPPConnection:1",
];
/// Services of one router that are tried: one for each of its uplinks, most of which are unused. Guess.
const SERVICES_MAX: usize = 8;

/// The service of a router that maps the ports of one uplink.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct UpnpService {
    address: SocketAddr,
    path: String,
    service_type: &'static str,
    /// This machine's address in the router's network, to which ports are mapped.
    own_address: IpAddr,
}

impl UpnpService {
    /// Searches from `own_address`, and prefers `gateway`.
    pub(super) async fn find(own_address: IpAddr, gateway: IpAddr) -> Result<Self, String> {
        let (address, path) = search(own_address, gateway).await?;
        Self::of_router(own_address, address, &path).await
    }

    /// The first service in the description whose uplink has an address: routers with several uplinks, or
    /// with PPPoE, also describe unused ones.
    async fn of_router(own_address: IpAddr, router: SocketAddr, path: &str) -> Result<Self, String> {
        let description = soap::description(router, path).await?;
        let mut error = format!("the router at {router} describes no service that maps ports");
        // UPnP Device Architecture 1.0 § 2.1: relative URLs start from `URLBase`, which may name another
        // port.
        let base = element(&description, "URLBase").and_then(|base| resolve_url(base.trim(), router, path));
        let (base, base_path) = base.unwrap_or_else(|| (router, path.to_owned()));
        for (service_type, url) in control_urls(&description).into_iter().take(SERVICES_MAX) {
            let Some((address, path)) = resolve_url(&url, base, &base_path) else {
                let url = url.escape_debug();
                error = format!(
                    "the router at {router} names the service '{url}', which is not an HTTP URL at its own address"
                );
                continue;
            };
            let service = Self { address, path, service_type, own_address };
            match service.external_address().await {
                Ok(_) => return Ok(service),
                Err(why) => error = why,
            }
        }
        Err(error)
    }

    pub(super) async fn external_address(&self) -> Result<IpAddr, String> {
        let answer = self.call("GetExternalIPAddress", "").await.map_err(|error| error.to_string())?;
        let address = element(&answer, "NewExternalIPAddress").and_then(|text| text.trim().parse().ok());
        let address = address.filter(|address| AddressScope::of(*address).is_some());
        address.ok_or_else(|| "the router's uplink has no external address".to_owned())
    }

    /// Maps an external TCP port to one of this machine.
    pub(super) async fn map(&self, external: u16, port: u16, lifetime: Duration) -> Result<(), MappingError> {
        let own_address = self.own_address;
        let seconds = lifetime.as_secs();
        let arguments = format!(
            "<NewRemoteHost></NewRemoteHost><NewExternalPort>{external}</NewExternalPort><NewProtocol>TCP</NewProtocol>\
             <NewInternalPort>{port}</NewInternalPort><NewInternalClient>{own_address}</NewInternalClient><NewEnabled>1</NewEnabled>\
             <NewPortMappingDescription>sorcha-peer</NewPortMappingDescription><NewLeaseDuration>{seconds}</NewLeaseDuration>"
        );
        self.call("AddPortMapping", &arguments).await.map(drop)
    }

    pub(super) async fn release(&self, external: u16) -> Result<(), MappingError> {
        let arguments = format!(
            "<NewRemoteHost></NewRemoteHost><NewExternalPort>{external}</NewExternalPort><NewProtocol>TCP</NewProtocol>"
        );
        self.call("DeletePortMapping", &arguments).await.map(drop)
    }

    async fn call(&self, action: &str, arguments: &str) -> Result<String, MappingError> {
        soap::call(self.address, &self.path, self.service_type, action, arguments).await
    }
}

/// Address and path of the router's description: of the default gateway, or else of the first router that
/// answers.
async fn search(own_address: IpAddr, gateway: IpAddr) -> Result<(SocketAddr, String), String> {
    let socket = UdpSocket::bind((own_address, 0)).await.map_err(|error| io_error_text(&error))?;
    let deadline = Instant::now() + SEARCH_TIMEOUT;
    for device in ["InternetGatewayDevice:1", "InternetGatewayDevice:2"] {
        let request = format!(
            "M-SEARCH * HTTP/1.1\r\nHOST: {SSDP}\r\nMAN: \"ssdp:discover\"\r\nMX: 1\r\nST: urn:schemas-upnp-org:device:{device}\r\n\r\n"
        );
        // Some networks block multicast, so the gateway is asked directly too.
        send_to_any(&socket, request.as_bytes(), [SSDP, (gateway, SSDP.port()).into()]).await?;
    }
    let mut buffer = [0; 2048];
    let mut other = None;
    while let Ok(received) = timeout_at(deadline, socket.recv_from(&mut buffer)).await {
        let Ok((length, from)) = received else { continue };
        if let Some(found) = location(&String::from_utf8_lossy(&buffer[..length]), from.ip()) {
            if from.ip() == gateway {
                return Ok(found);
            }
            other.get_or_insert(found);
        }
    }
    other.ok_or_else(|| "no router answers".to_owned())
}

/// Sends a request to both addresses. Returns an error only if neither could be sent.
async fn send_to_any(socket: &UdpSocket, request: &[u8], addresses: [SocketAddr; 2]) -> Result<(), String> {
    let first = socket.send_to(request, addresses[0]).await;
    let second = socket.send_to(request, addresses[1]).await;
    first.or(second).map(drop).map_err(|error| io_error_text(&error))
}

/// The LOCATION of an answer to a search, if it is on the machine that sent the answer.
pub(super) fn location(answer: &str, from: IpAddr) -> Option<(SocketAddr, String)> {
    let value = answer.lines().find_map(|line| {
        let (name, value) = line.split_once(':')?;
        name.trim().eq_ignore_ascii_case("location").then(|| value.trim())
    })?;
    parse_url(value).filter(|(address, _)| address.ip() == from)
}

/// Address and path of `http://ADDRESS:PORT/PATH`.
fn parse_url(url: &str) -> Option<(SocketAddr, String)> {
    let url: Uri = url.parse().ok()?;
    let host: IpAddr = url.host()?.trim_matches(['[', ']']).parse().ok()?;
    let is_http = url.scheme_str() == Some("http");
    is_http.then(|| (SocketAddr::new(host, url.port_u16().unwrap_or(80)), path(&url)))
}

fn path(url: &Uri) -> String {
    url.path_and_query().map_or("/", |path| path.as_str()).to_owned()
}

/// Address and path of a URL in the router's description; `None` if it leads to another machine.
pub(super) fn resolve_url(url: &str, router: SocketAddr, base_path: &str) -> Option<(SocketAddr, String)> {
    if url.contains("://") {
        return parse_url(url).filter(|(address, _)| address.ip() == router.ip());
    }
    let absolute = if url.starts_with('/') {
        url.to_owned()
    } else {
        let folder = base_path.rsplit_once('/').map_or("", |(folder, _)| folder);
        format!("{folder}/{url}")
    };
    let url: Uri = absolute.parse().ok()?;
    Some((router, path(&url)))
}

/// Types and control URLs of the services that map ports.
pub(super) fn control_urls(description: &str) -> Vec<(&'static str, String)> {
    let services = description.split("<service>").skip(1);
    let found = services.filter_map(|service| {
        let service = service.split("</service>").next()?;
        let service_type = element(service, "serviceType")?.trim();
        let known = SERVICE_TYPES.into_iter().find(|known| *known == service_type)?;
        Some((known, element(service, "controlURL")?.trim().replace("&amp;", "&")))
    });
    found.collect()
}

#[cfg(test)]
mod tests;
