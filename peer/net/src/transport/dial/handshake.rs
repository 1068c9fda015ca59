//! The TLS handshake of a dial, and the check that the expected peer has answered.

use std::net::SocketAddr;
use std::sync::Arc;

use rustls::ClientConfig;
use rustls_pki_types::ServerName;
use sorcha_peer_core::event::{DialError, DialFailure, RemoteRefusal};
use sorcha_peer_core::path::LinkPath;
use sorcha_peer_core::types::{Address, PeerId};
use tokio_rustls::{TlsConnector, TlsStream};
use tokio_util::sync::CancellationToken;

use crate::transport::connection::socket::{self, Socket};
use crate::transport::connection::{ConnectionError, PeerInfo, PeerStream, RemoteSide};
use crate::transport::context::TransportContext;
use crate::transport::settings::LOCAL_SERVER_NAME;
use crate::transport::tcp::connect_directly;

/// The peer that has to answer; another one is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ExpectedPeer {
    Any,
    /// Any peer but this one, which may itself be among the targets of a service.
    AnyOther,
    WithId(PeerId),
}

/// The error of a dial that has a connection and no link. Another transport may succeed.
pub(super) fn unfinished(address: &Address, error: impl std::fmt::Display) -> DialError {
    DialError::Unfinished(format!("connect to {address}: {error}").into())
}

pub(super) fn connection_failed(address: &Address, error: &ConnectionError) -> DialError {
    match error {
        ConnectionError::Untrusted { why, uri, is_web_server, .. } => DialError::Untrusted(DialFailure {
            reason: format!("{address}: {why}"),
            fallbacks: Vec::new(),
            untrusted_uri: uri.clone(),
            is_web_server: *is_web_server,
            refusal: error.is_refusal_by_remote().then_some(RemoteRefusal::Certificate),
        }),
        ConnectionError::Failed(why) => unfinished(address, why),
    }
}

/// The server name (SNI) for a dial of `host:port`. Peers ignore it, but a gateway chooses the peer by it.
pub fn server_name(address: &str, remote: SocketAddr) -> ServerName<'static> {
    let host = address.rsplit_once(':').map_or("", |(host, _)| host).trim_matches(['[', ']']);
    ServerName::try_from(host.to_owned()).unwrap_or(ServerName::IpAddress(remote.ip().into()))
}

/// The TLS handshake with a peer, which is identified by its certificate.
pub(super) async fn handshake(
    client: &Arc<ClientConfig>,
    name: ServerName<'static>,
    (socket, remote): (Socket, SocketAddr),
    close: CancellationToken,
) -> Result<(PeerStream, PeerInfo), ConnectionError> {
    let connector = TlsConnector::from(Arc::clone(client));
    let tls = connector.connect(name, socket).await;
    let tls = TlsStream::Client(tls.map_err(|error| ConnectionError::of(&error))?);
    let stream = PeerStream::new(tls, remote, close, None)?;
    match stream.remote().clone() {
        RemoteSide::Peer(info) => Ok((stream, info)),
        RemoteSide::Anonymous(_) => Err(ConnectionError::no_certificate()),
    }
}

/// Does the handshake, and refuses a peer other than the expected one.
pub(super) async fn identify(
    context: &TransportContext,
    address: &Address,
    expected: ExpectedPeer,
    path: LinkPath,
    (socket, remote): (Socket, SocketAddr),
) -> Result<(PeerStream, PeerInfo), DialError> {
    let own = context.tls.current();
    let name = if path == LinkPath::Local {
        ServerName::try_from(LOCAL_SERVER_NAME).expect("a valid DNS name")
    } else {
        server_name(address.as_str(), remote)
    };
    let connected = handshake(&own.client, name, (socket, remote), context.connections.child_token()).await;
    let (mut stream, info) = connected.map_err(|error| match error {
        // No peer has published such an address, so any machine may have it.
        ConnectionError::Untrusted { .. } if path != LinkPath::Direct => {
            DialError::OtherPeer { address: address.to_string(), found: "a stranger".to_owned() }
        }
        error => connection_failed(address, &error),
    })?;
    stream.set_path(path);
    stream.limit_bandwidth(&context.bandwidth);
    match expected {
        ExpectedPeer::WithId(expected) if expected != info.peer.id => {
            Err(DialError::OtherPeer { address: address.to_string(), found: info.peer.uri })
        }
        ExpectedPeer::AnyOther if info.peer.uri == own.uri.as_str() => {
            Err(DialError::unreachable(format!("{address} is this peer itself")))
        }
        _ => Ok((stream, PeerInfo { path, ..info })),
    }
}

/// Checks that `peer` answers at an address, and closes the connection.
pub(crate) async fn check_peer_at(
    context: &TransportContext,
    at: SocketAddr,
    peer: PeerId,
) -> Result<(), DialError> {
    let address = Address::new(at.to_string());
    let connected = connect_directly(address.as_str()).await;
    let (tcp, remote) = connected.map_err(DialError::unreachable)?;
    identify(context, &address, ExpectedPeer::WithId(peer), LinkPath::Direct, (socket::from_tcp(tcp), remote))
        .await
        .map(|_| ())
}
