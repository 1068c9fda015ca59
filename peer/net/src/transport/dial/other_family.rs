//! Finds out this peer's public address over IPv4 while its link to a peer uses IPv6, or the reverse. It
//! connects to that peer once more, and asks `GET /v1/identity` from where the connection comes. The core
//! then uses the same local port for hole punching.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Empty, Limited};
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use sorcha_peer_core::Input;
use sorcha_peer_core::path::{FamilyProbe, LinkPath, ObservedSource};
use sorcha_peer_core::types::Address;
use tokio::time::timeout;

use super::dialer::Dialer;
use super::handshake::{ExpectedPeer, identify};
use crate::dns::Resolver;
use crate::transport::connection::socket;
use crate::transport::tcp::bind_reusable;

/// For one address: DNS, TCP, TLS and the request. Guess.
const ADDRESS_TIMEOUT: Duration = Duration::from_secs(8);
/// The answer has two URIs, an id and an address.
const ANSWER_BYTES_MAX: usize = 4096;

type ProbeError = Box<dyn std::error::Error + Send + Sync>;

/// Tries the addresses in turn, and tells the driver the first result.
pub(crate) async fn observe_other_family(dialer: Arc<Dialer>, probe: FamilyProbe) {
    for address in &probe.addresses {
        if address.is_service() || dialer.proxy_for(address).is_some() {
            continue;
        }
        match timeout(ADDRESS_TIMEOUT, ask_for_source(&dialer, &probe, address)).await {
            // Sending fails only after the driver has ended.
            Ok(Ok(source)) => {
                return drop(dialer.context.inputs.send(Input::OtherFamilyObserved(source)).await);
            }
            Ok(Err(error)) => tracing::debug!(%address, %error, "the other address family does not work"),
            Err(_) => tracing::debug!(%address, "no answer in the other address family"),
        }
    }
}

async fn ask_for_source(
    dialer: &Dialer,
    probe: &FamilyProbe,
    address: &Address,
) -> Result<ObservedSource, ProbeError> {
    let resolved = Resolver::shared().addresses(address.as_str()).await?;
    let remote = resolved.into_iter().find(|remote| remote.is_ipv4() == probe.is_ipv4);
    let remote = remote.ok_or("the name has no address of this family")?;
    let any: IpAddr = if probe.is_ipv4 { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let tcp = bind_reusable(SocketAddr::new(any, 0))?.connect(remote).await?;
    let local = tcp.local_addr()?;
    let expected = ExpectedPeer::WithId(probe.peer);
    let connection = (socket::from_tcp(tcp), remote);
    let (stream, _) = identify(&dialer.context, address, expected, LinkPath::Direct, connection).await?;
    let (mut sender, connection) = http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await?;
    // Closes the connection when this function ends or is cancelled.
    let _serving = scopeguard::guard(tokio::spawn(connection), |task| task.abort());
    let request = http::Request::get("https://peer/v1/identity").body(Empty::<Bytes>::new())?;
    let body = sender.send_request(request).await?.into_body();
    let answer: serde_json::Value =
        serde_json::from_slice(&Limited::new(body, ANSWER_BYTES_MAX).collect().await?.to_bytes())?;
    let seen: SocketAddr = answer["address"].as_str().ok_or("the answer has no address")?.parse()?;
    Ok(ObservedSource { local, public: SocketAddr::new(seen.ip().to_canonical(), seen.port()) })
}
