//! Enforces bans. When a ban is added, `BanEnforcer` closes the links to the banned peer and stops dialling
//! it. When the ban is lifted, the peer may be dialled again. The list of bans itself is in `Trust`.

use super::Peer;
use crate::context::{Context, Signal};
use crate::event::Event;
use crate::links::{Links, handshake};
use crate::membership::Membership;
use crate::network::ban::{Ban, Subject};
use crate::trust::Trust;

pub(super) struct BanEnforcer<'a> {
    trust: &'a mut Trust,
    links: &'a mut Links,
    membership: &'a mut Membership,
    ctx: &'a mut Context,
}

impl<'a> BanEnforcer<'a> {
    pub(super) fn of(peer: &'a mut Peer) -> Self {
        let Peer { trust, links, membership, context: ctx, .. } = peer;
        Self { trust, links, membership, ctx }
    }

    /// Adds a ban. A peer that is banned by its id is named by its URI, if that is known.
    pub(super) fn ban(&mut self, mut ban: Ban) {
        if let Subject::Peer(peer) = &ban.subject
            && ban.name.is_empty()
        {
            let session = self.links.iter().find(|session| session.peer.id == *peer);
            let name = session
                .map(|session| session.peer.uri.as_str())
                .or_else(|| self.membership.directory.uri_of(peer));
            ban.name = name.map_or_else(|| peer.to_string(), str::to_owned);
        }
        if self.trust.ban(ban, self.ctx) {
            self.enforce();
        }
    }

    pub(super) fn unban(&mut self, subject: Subject) {
        let lifted = self.trust.unban(subject, self.ctx);
        self.lift(lifted);
    }

    /// Replaces the bans of the network's configuration.
    pub(super) fn configure(&mut self, configured: Vec<Ban>) {
        let (new, gone) = self.trust.bans.configure(configured);
        if !new.is_empty() {
            for ban in new {
                self.ctx.event(Event::Banned(ban));
            }
            self.enforce();
        }
        self.lift(gone);
    }

    /// Lifts the bans whose time is over.
    pub(super) fn expire(&mut self) {
        let ended = self.trust.bans.ended(self.ctx.clock.presumed_time());
        self.lift(ended);
        self.trust.plan_end_of_bans(self.ctx);
    }

    fn lift(&mut self, lifted: Vec<Ban>) {
        if lifted.is_empty() {
            return;
        }
        for ban in lifted {
            if let Subject::Peer(peer) = &ban.subject {
                self.membership.connector.readmit(peer, self.ctx);
            }
            self.ctx.event(Event::Unbanned(ban));
        }
        self.enforce();
    }

    /// Applies the current list of bans: closes the links to banned peers, saves the list, and updates which
    /// peers may be dialled.
    fn enforce(&mut self) {
        let Self { ctx, links, membership, trust } = self;
        let now = ctx.now.wall;
        handshake::close_banned(links, |peer, address| trust.refusal(peer, address, now), ctx);
        trust.save_bans(ctx);
        membership.connector.dial_scheduler.set_banned(trust.bans.peers(), ctx);
        ctx.signal(Signal::ShutOut);
    }
}
