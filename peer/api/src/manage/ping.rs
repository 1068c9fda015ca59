//! Measures the round-trip time to another peer over the existing link, or says why there is none.

use std::time::Duration;

use sorcha_peer_core::ban::Subject;
use sorcha_peer_core::types::PeerId;
use sorcha_peer_core::view::PeerView;
use sorcha_peer_node::handle::NodeHandle;
use sorcha_proto::v1;
use sorcha_text::excerpt;

use crate::error::{ApiError, ErrorKind};
use crate::manage::bans;
use crate::view;

/// The default wait for a pong. Guess: longer than a working link takes.
pub(crate) const PONG_MS_DEFAULT: u64 = 5_000;
/// The longest wait for a pong. A link that is silent for longer has ended.
pub(crate) const PONG_MS_MAX: u64 = 60_000;

/// A round trip to a peer, or why there is none.
pub(crate) async fn ping(node: &NodeHandle, who: &str, wait_ms: u64) -> Result<v1::PingResponse, ApiError> {
    let Subject::Peer(id) = bans::parse_target(node, who)?.0 else {
        return Err(ApiError::invalid("who", "that is a network: name a peer"));
    };
    if wait_ms > PONG_MS_MAX {
        let message = format!("wait {wait_ms} is too long: at most {PONG_MS_MAX} ms");
        return Err(ApiError::invalid("wait", message));
    }
    let wait_ms = if wait_ms == 0 { PONG_MS_DEFAULT } else { wait_ms };
    let peer = node.network().peers().await?.into_iter().find(|known| known.peer.id == id);
    let Some(peer) = peer else { return Err(unknown_peer(node, id, who)) };
    let v1::PeerInfo { uri, linked, transport, address, .. } = view::peer(node, &peer);
    let (rtt_us, reason) = if linked {
        match tokio::time::timeout(Duration::from_millis(wait_ms), node.network().ping(id)).await {
            Ok(Ok(Some(rtt))) => ((rtt.as_micros() as u64).max(1), String::new()),
            Ok(Ok(None)) => (0, "the link ended before the answer came".to_owned()),
            Ok(Err(stopped)) => return Err(stopped.into()),
            Err(_) => (0, format!("there is a link, but no answer came within {wait_ms} ms")),
        }
    } else {
        (0, describe_missing_link(&peer.peer))
    };
    Ok(v1::PingResponse { uri, linked, rtt_us, transport, address, reason })
}

fn unknown_peer(node: &NodeHandle, id: PeerId, who: &str) -> ApiError {
    if id == node.identity().id {
        return ApiError::invalid("who", "that is this peer itself");
    }
    let message = format!("no peer {} is known here: check the name with `sorcha-peer peers`", excerpt(who));
    ApiError::new(ErrorKind::NotFound, message)
}

fn describe_missing_link(peer: &PeerView) -> String {
    match (&peer.last_error, peer.is_banned) {
        (_, true) => "it is banned here".to_owned(),
        (Some(error), _) => format!("there is no link, and the last dial failed: {error}"),
        (None, _) if peer.addresses.is_empty() => {
            "there is no link: it has no address to dial, and has not dialled this peer".to_owned()
        }
        (None, _) => {
            "there is no link, and none is needed: transactions reach it through other peers".to_owned()
        }
    }
}
