//! Which peers exist, as far as this peer knows.

use std::collections::BTreeSet;

use super::shut_out::ShutOut;
use crate::handle::{NodeHandle, Stopped};

/// Registers whose declarations the driver decodes at a time. Guess: a few milliseconds.
pub const DECODED_MAX: usize = 64;

/// The URIs of the other peers that are online or in the roster of the network, without excluded ones.
pub(super) async fn known_peers(node: &NodeHandle) -> Result<BTreeSet<String>, Stopped> {
    let mut uris: BTreeSet<String> =
        node.network().peer_views().await?.into_iter().map(|peer| peer.uri).collect();
    uris.extend(node.network().members().members.iter().map(|member| member.uri.clone()));
    let shut_out = ShutOut::at(node);
    uris.retain(|uri| *uri != node.identity().uri && !shut_out.excludes(uri));
    Ok(uris)
}

/// Whether the history of any private register of this peer lists the peer with this URI.
pub(super) async fn is_in_any_register(node: &NodeHandle, uri: &str) -> Result<bool, Stopped> {
    for part in node.registers().names().await?.chunks(DECODED_MAX) {
        let views = node.registers().find_all(part).await?;
        if views.iter().any(|view| view.declaration.peers().any(|peer| peer == uri)) {
            return Ok(true);
        }
    }
    Ok(false)
}
