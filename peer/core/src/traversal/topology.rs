//! `Topology`: the state that NAT traversal borrows from other subsystems while it handles one input, and the
//! rules that its parts share.

use core::net::SocketAddr;
use std::time::Duration;

use crate::context::timers::Timer;
use crate::context::{Context, Phase};
use crate::event::SendPriority;
use crate::links::{Links, Session};
use crate::membership::Membership;
use crate::message::{GoodbyeReason, Message};
use crate::network::path::{LinkPath, TraversalMessage};
use crate::trust::Trust;
use crate::types::{Address, LinkId, PeerId, TransportKind};

/// How often each part looks for work. Timeouts and backoffs end at the next check.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long after its start a peer may still learn that it can be dialled. That takes about two seconds.
const ADDRESS_WAIT: Duration = Duration::from_secs(3);
/// A shortcut is not closed as unneeded before it has this age, so that a starting network does not open it
/// again and again. Guess.
const SHORTCUT_AGE_MIN: Duration = Duration::from_secs(30);

pub(crate) struct Topology<'a> {
    pub(crate) membership: &'a Membership,
    pub(crate) trust: &'a Trust,
    pub(crate) links: &'a mut Links,
    pub(crate) ctx: &'a mut Context,
}

impl Topology<'_> {
    pub(super) fn send(&mut self, link: LinkId, message: TraversalMessage) {
        self.links.send(link, SendPriority::Control, Message::Traversal(message), self.ctx);
    }

    /// Sets a timer to the next multiple of the interval, so that all parts share one wake-up.
    pub(super) fn schedule_check(&mut self, timer: Timer) {
        self.ctx.wake_at(timer, self.ctx.now.time.rounded_down(CHECK_INTERVAL) + CHECK_INTERVAL);
    }

    /// Whether this peer has had time to find an address at which it can be dialled.
    pub(super) fn is_settled(&self) -> bool {
        self.ctx.now.time >= self.ctx.began.time + ADDRESS_WAIT
    }

    pub(super) fn is_member(&self, peer: &PeerId) -> bool {
        self.membership.directory.uri_of(peer).is_some()
    }

    /// Whether this peer has an ordinary link to a *public peer*: a peer that all members can dial, and that
    /// can therefore introduce them.
    pub(super) fn has_public_peer(&self) -> bool {
        let directory = &self.membership.directory;
        self.links.active().any(|session| {
            session.is_ordinary()
                && session.reachable
                && directory
                    .record_of(&session.peer.id)
                    .is_none_or(|signed| !signed.record.is_partly_reachable)
        })
    }

    /// Whether there is a link to the peer that needs no relay.
    pub(super) fn is_linked_directly(&self, peer: &PeerId) -> bool {
        self.links.active_link_to(peer).is_some_and(|session| session.transport != TransportKind::Relayed)
    }

    /// Whether a shortcut to the peer may be opened: this peer is running and has room for a link, and the
    /// remote peer is not banned, revoked or removed, and has not just declined a link.
    pub(super) fn may_connect_to(&self, peer: &PeerId) -> bool {
        self.ctx.lifecycle.phase == Phase::Running
            && self.links.len() < self.ctx.config.limits.links_max
            && self.membership.connector.allows_shortcut(peer, &self.membership.directory, self.ctx)
    }

    pub(super) fn is_banned(&self, peer: &PeerId, address: SocketAddr) -> bool {
        self.trust.refusal(peer, &Address::new(address.to_string()), self.ctx.now.wall).is_some()
    }

    /// Closes the shortcuts of one kind that this peer has opened and no longer needs. A peer that is cut off
    /// keeps all of them.
    pub(super) fn close_surplus(&mut self, path: LinkPath, wanted: &[PeerId]) {
        if !self.links.is_cut_off() {
            self.close_unneeded(SHORTCUT_AGE_MIN, |session| {
                session.path == path && !wanted.contains(&session.peer.id)
            });
        }
    }

    /// Closes the matching links that this peer has opened at least `age_min` ago, unless a private register
    /// or the like needs them.
    pub(super) fn close_unneeded(&mut self, age_min: Duration, matches: impl Fn(&Session) -> bool) {
        let unneeded = self.links.active().filter(|session| {
            session.dialled
                && matches(session)
                && self.ctx.now.time.since(session.since.time) >= age_min
                && !self.membership.connector.needs_link(&session.peer.id)
        });
        for (peer, link) in unneeded.map(|session| (session.peer.id, session.link)).collect::<Vec<_>>() {
            // Say goodbye, and stop using the link as the active link to that peer at once.
            self.links.retire(link, GoodbyeReason::Unused, self.ctx);
            self.links.release(&peer, link);
        }
    }
}
