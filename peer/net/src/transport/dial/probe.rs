//! Connects to an address without starting a peer, and reports which peer answers there and how far its clock
//! is off. The preflight checks of `sorcha-peer` use it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::HeaderValue;
use http::header::DATE;
use http_body_util::Empty;
use jiff::Timestamp;
use jiff::fmt::rfc2822;
use rustls::ClientConfig;
use sorcha_config::proxy::Proxy;
use sorcha_peer_core::types::Address;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::handshake::{handshake, server_name};
use crate::dns::resolve_service;
use crate::http_client::send_http2_request;
use crate::transport::connection::{PeerStream, socket};
use crate::transport::tcp::connect;

/// TLS, and one request. Guess: for a busy peer across the world.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// The peer that has answered a probe.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProbedPeer {
    /// SPIFFE URI.
    pub uri: String,
    /// How far this machine's clock is ahead of the remote one, if the answer has a date.
    pub clock_ahead_s: Option<i64>,
}

/// Probes an address, or the peers of a service until one answers.
pub async fn probe(
    client: &Arc<ClientConfig>,
    proxy: Option<&Proxy>,
    address: &str,
) -> Result<ProbedPeer, String> {
    let address = Address::new(address);
    let targets = if address.is_service() { resolve_service(address.as_str()).await? } else { vec![address] };
    let mut errors = Vec::new();
    for target in targets {
        match probe_address(client, proxy, &target).await {
            Ok(peer) => return Ok(peer),
            Err(error) => errors.push(error),
        }
    }
    Err(errors.join("; "))
}

async fn probe_address(
    client: &Arc<ClientConfig>,
    proxy: Option<&Proxy>,
    address: &Address,
) -> Result<ProbedPeer, String> {
    let (tcp, remote) = connect(proxy, address.as_str()).await?;
    let answering = async {
        let name = server_name(address.as_str(), remote);
        let connection = (socket::from_tcp(tcp), remote);
        let connected = handshake(client, name, connection, CancellationToken::new()).await;
        let (stream, info) = connected.map_err(|error| error.to_string())?;
        // In TLS 1.3 the remote peer refuses this certificate only after the handshake, so a request has to
        // follow.
        let date = remote_date(stream).await.map_err(|error| match info.connection.error.get() {
            Some(error) => error.to_string(),
            None => {
                format!(
                    "it closed the connection, as it does when it refuses this peer's certificate: {error}"
                )
            }
        })?;
        let clock_ahead_s = date.map(|date| Timestamp::now().as_second() - date.as_second());
        Ok(ProbedPeer { uri: info.peer.uri, clock_ahead_s })
    };
    timeout(ANSWER_TIMEOUT, answering)
        .await
        .unwrap_or_else(|_| Err(format!("no answer within {} s", ANSWER_TIMEOUT.as_secs())))
        .map_err(|error| format!("{address}: {error}"))
}

/// The date of an answer (RFC 9110 § 6.6.1).
async fn remote_date(stream: PeerStream) -> hyper::Result<Option<Timestamp>> {
    let request = http::Request::get("https://peer/").body(Empty::<Bytes>::new()).expect("a fixed request");
    let head = send_http2_request(stream, request).await?;
    let parse = |date: &HeaderValue| Some(rfc2822::parse(date.to_str().ok()?).ok()?.timestamp());
    Ok(head.headers.get(DATE).and_then(parse))
}
