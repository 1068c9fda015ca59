//! Opens a link to a peer through a relay.
//!
//! The transport never replaces such a link: when it ends, the core dials again, directly or through the
//! relay of its choice.

use std::sync::Arc;

use sorcha_peer_core::event::{DialError, LinkOrigin};
use sorcha_peer_core::path::LinkPath;
use sorcha_peer_core::types::{Address, LinkId, OpId, PeerId};
use tokio::time::timeout;
use tokio_util::either::Either;

use super::attempt::{Dial, DialledLink};
use super::dialer::Dialer;
use super::handshake::{ExpectedPeer, unfinished};
use crate::transport::relay::connect_through;

/// Opens a link to `peer` through the remote peer of the link `relay`.
pub(super) async fn open_link(
    dialer: &Arc<Dialer>,
    op: OpId,
    relay: LinkId,
    peer: PeerId,
) -> Result<DialledLink, DialError> {
    let _permit = dialer.permits.acquire().await;
    let Some(relay) = dialer.context.links.get(relay) else {
        return Err(DialError::Unreachable("connect through a relay: the link to it has ended".into()));
    };
    let address = Address::new(format!("the peer {}", relay.relay.via));
    let dial = Dial {
        dialer,
        opened: LinkOrigin::Dialled(op),
        address: &address,
        expected: ExpectedPeer::WithId(peer),
        path: LinkPath::Direct,
    };
    dial.check_own_certificate()?;
    let (stream, buffer) = connect_through(&relay.relay, peer)
        .map_err(|reason| DialError::unreachable(format!("connect to {address}: {reason}")))?;
    let within = dialer.context.config.timeouts.handshake;
    let opened = timeout(within, dial.open_on(Either::Right(stream), relay.info.connection.remote)).await;
    match opened.unwrap_or_else(|_| Err(unfinished(&address, format!("no answer within {within:?}")))) {
        // Not a byte came from the peer.
        Err(DialError::Unfinished(reason)) if buffer.received() == 0 => Err(DialError::Unreachable(reason)),
        result => result,
    }
}
