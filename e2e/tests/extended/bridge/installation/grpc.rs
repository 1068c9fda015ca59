//! The gRPC calls of Sorcha's services, encoded by hand.

use std::time::Duration;

use anyhow::Context as _;
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;

/// One call over HTTP/2 without TLS; returns the status and the answer's message.
pub(crate) fn call(address: &str, method: &str, message: &[u8]) -> anyhow::Result<(String, Bytes)> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let client = Client::builder(TokioExecutor::new()).http2_only(true).build_http::<Full<Bytes>>();
    // Not compressed, then the length (gRPC over HTTP/2, "Length-Prefixed-Message").
    let frame = [&[0], &(message.len() as u32).to_be_bytes()[..], message].concat();
    let request = http::Request::post(format!("http://{address}/{method}"))
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .body(Full::new(frame.into()))?;
    runtime.block_on(async {
        let answer = tokio::time::timeout(Duration::from_secs(10), client.request(request)).await??;
        let in_head = answer.headers().get("grpc-status").cloned();
        let body = answer.into_body().collect().await?;
        let status =
            in_head.or_else(|| body.trailers()?.get("grpc-status").cloned()).context("there is no status")?;
        let bytes = body.to_bytes();
        Ok((status.to_str()?.to_owned(), bytes.slice(bytes.len().min(5)..)))
    })
}

/// Tells the Peer Service of a proposed docket.
pub(crate) fn send_message(address: &str, payload: &[u8]) -> anyhow::Result<(String, Bytes)> {
    // Field 3 is the kind, field 4 the payload.
    let message = [&[0x18, 1, 0x22][..], &encode_varint(payload.len()), payload].concat();
    call(address, "sorcha.peer.communication.PeerCommunication/SendMessage", &message)
}

/// Asks the Peer Service for up to 100 peers.
pub(crate) fn get_peer_list(address: &str) -> anyhow::Result<(String, Bytes)> {
    call(address, "sorcha.peer.discovery.PeerDiscovery/GetPeerList", &[0x10, 100])
}

fn encode_varint(mut value: usize) -> Vec<u8> {
    let mut bytes = Vec::new();
    while value >= 0x80 {
        bytes.push(value as u8 | 0x80);
        value >>= 7;
    }
    bytes.push(value as u8);
    bytes
}
