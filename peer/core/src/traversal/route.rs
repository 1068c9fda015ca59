//! `Route`: the two addresses of one punch, and the rules for which addresses of other machines this peer
//! connects to.

use core::net::SocketAddr;

use super::attempt_log::Attempt;
use crate::context::Context;
use crate::links::Session;
use crate::network::address::AddressScope;
use crate::network::path::LocalAddress;
use crate::types::PeerId;

/// From where to where this peer connects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Route {
    pub(super) from: SocketAddr,
    pub(super) to: SocketAddr,
    /// The remote peer has named `to` itself. Otherwise the introducer sees the remote peer there.
    pub(super) is_self_reported: bool,
}

impl Route {
    /// The entries for the log of attempts. An address that `peer` has named counts against the introducer
    /// too, because the introducer could have forged it.
    pub(super) fn list_attempts(self, introducer: PeerId, peer: PeerId) -> impl Iterator<Item = Attempt> {
        let sources = std::iter::once(introducer).chain(self.is_self_reported.then_some(peer));
        sources.map(move |source| Attempt { source: Some(source), target: self.to.ip() })
    }

    /// Whether `to` is plausible as the address of another NAT. A private address is plausible only if the
    /// introducer has seen the remote peer there, and has a private address itself. An address on this peer's
    /// own LAN is ruled out.
    pub(super) fn is_plausible(self, introducer: &Session, ctx: &Context) -> bool {
        let Self { from, to, is_self_reported } = self;
        let introducer_scope = introducer.ends.and_then(|ends| AddressScope::of(ends.remote.ip()));
        let is_visible = AddressScope::of(to.ip()).is_some_and(|scope| {
            scope == AddressScope::Global || !is_self_reported && introducer_scope == Some(scope)
        });
        // This peer might not listen on the subnet that it connects from. The size of that subnet is then
        // unknown, so the usual size is assumed.
        let source = LocalAddress { address: from, prefix: if from.is_ipv4() { 24 } else { 64 } };
        let is_own_lan = ctx.local_addresses.iter().chain([&source]).any(|own| own.is_on_link(to.ip()));
        is_visible && !is_own_lan && to.port() != 0 && to.is_ipv4() == from.is_ipv4()
    }
}
