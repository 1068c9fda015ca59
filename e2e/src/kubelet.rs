//! Simulates a kubelet's port forwarding. The API server routes `pods/portforward` here, and this module
//! connects to the pod's process (`node.rs`).
//!
//! Speaks the WebSocket protocol `v4.channel.k8s.io` for one port: data on channel 0, errors on channel 1.
//! Each channel starts with the port number.

use std::sync::Arc;

use anyhow::Context as _;
use futures::{SinkExt as _, StreamExt as _};
use rcgen::{CertificateParams, KeyPair};
use rustls::pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_tungstenite::tungstenite::handshake::server::{Request, Response};
use tokio_tungstenite::tungstenite::http::HeaderValue;
use tokio_tungstenite::tungstenite::{Bytes, Message};

use crate::node::address_of;
use crate::rest::{Rest, path, runtime};

/// Size of the buffer for reads from the peer.
const PART_BYTES: usize = 64 * 1024;

/// Starts listening and registers the Node of all pods with this endpoint. Runs until the test program exits.
/// Tests that share a server may each call this: every endpoint serves all pods, and the last one is used.
pub fn start(rest: &Rest) -> anyhow::Result<()> {
    let (listener, acceptor) = runtime().block_on(async {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        anyhow::Ok((listener, acceptor()?))
    })?;
    let port = listener.local_addr()?.port();
    let node = json!({ "apiVersion": "v1", "kind": "Node", "metadata": { "name": "node" } });
    rest.apply(&path("nodes", "", "node"), &node)?.ok()?;
    let status = json!({ "status": {
        "addresses": [{ "type": "InternalIP", "address": "127.0.0.1" }],
        "daemonEndpoints": { "kubeletEndpoint": { "Port": port } },
    }});
    rest.merge(&path("nodes", "", "node/status"), &status)?.ok()?;
    runtime().spawn(async move {
        while let Ok((tcp, _)) = listener.accept().await {
            let acceptor = acceptor.clone();
            // A client that disconnects does not fail the test.
            tokio::spawn(async move { drop(serve(acceptor, tcp).await) });
        }
    });
    Ok(())
}

/// Uses a self-signed certificate: an API server without a kubelet CA accepts any certificate.
fn acceptor() -> anyhow::Result<TlsAcceptor> {
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    let certificate = CertificateParams::new(vec!["127.0.0.1".to_owned()])?.self_signed(&key)?;
    let key = PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(key.serialize_der()));
    let config = rustls::ServerConfig::builder_with_provider(Arc::new(crate::rest::crypto_provider()))
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(vec![certificate.der().clone()], key)?;
    Ok(TlsAcceptor::from(Arc::new(config)))
}

async fn serve(acceptor: TlsAcceptor, tcp: TcpStream) -> anyhow::Result<()> {
    let tls = acceptor.accept(tcp).await?;
    let mut asked = String::new();
    let handshake = |request: &Request, mut response: Response| {
        asked = request.uri().to_string();
        let protocol = HeaderValue::from_static("v4.channel.k8s.io");
        response.headers_mut().insert("sec-websocket-protocol", protocol);
        Ok(response)
    };
    let socket = tokio_tungstenite::accept_hdr_async(tls, handshake).await?;
    // /portForward/NAMESPACE/POD?port=PORT
    let (at, query) = asked.split_once('?').context("a port is asked for")?;
    let mut parts = at.trim_start_matches('/').split('/').skip(1);
    let namespace = parts.next().unwrap_or_default();
    let pod = parts.next().unwrap_or_default();
    let port = query.split('&').find_map(|pair| pair.strip_prefix("port=")).context("a port")?;
    let port: u16 = port.parse()?;

    let (mut out, mut incoming) = socket.split();
    let [low, high] = port.to_le_bytes();
    for channel in [0, 1] {
        out.send(Message::Binary(Bytes::copy_from_slice(&[channel, low, high]))).await?;
    }
    let peer = match TcpStream::connect((address_of(namespace, pod), port)).await {
        Ok(peer) => peer,
        Err(error) => {
            let message = format!("\u{1}nobody listens at port {port} of {namespace}/{pod}: {error}");
            out.send(Message::Binary(message.into())).await?;
            return Ok(out.close().await?);
        }
    };
    let (mut read, mut write) = peer.into_split();
    let to_client = async {
        let mut part = vec![0; PART_BYTES];
        loop {
            let length = read.read(&mut part[1..]).await?;
            if length == 0 {
                return anyhow::Ok(out.close().await?);
            }
            part[0] = 0;
            out.send(Message::Binary(Bytes::copy_from_slice(&part[..=length]))).await?;
        }
    };
    let to_peer = async {
        while let Some(Ok(message)) = incoming.next().await {
            if let Message::Binary(data) = message
                && let Some((0, data)) = data.split_first()
            {
                write.write_all(data).await?;
            }
        }
        anyhow::Ok(())
    };
    tokio::select! {
        ended = to_client => ended,
        ended = to_peer => ended,
    }
}
