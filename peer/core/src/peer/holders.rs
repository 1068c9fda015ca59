//! `HolderTracker`: keeps the facts that decide which peers are destinations, whose copy takes a transaction
//! out of this peer's outbox. The main facts are how long a peer keeps transactions, whether it is on this
//! peer's LAN, and on which node (machine) it runs. They come from links and from records.
//!
//! Each link has these facts in `Session::holder`. The `HolderTable` (`ctx.holders`) remembers the holders
//! that this peer must wait for even while they are away. It forgets a holder that leaves the network, is
//! removed, or is banned by the administrator.

use super::Peer;
use crate::context::Context;
use crate::context::timers::Timer;
use crate::data::envelope::{Record, SignedRecord};
use crate::data::register::RegisterId;
use crate::event::{Output, TransportKind};
use crate::links::{Links, Session};
use crate::membership::Membership;
use crate::network::ban::BannedBy;
use crate::network::path::LinkPath;
use crate::retention::{Distance, KnownHolder};
use crate::trust::Trust;
use crate::types::{LinkId, PeerId};

pub(super) struct HolderTracker<'a> {
    pub(super) trust: &'a Trust,
    pub(super) membership: &'a Membership,
    pub(super) links: &'a mut Links,
    pub(super) ctx: &'a mut Context,
}

impl<'a> HolderTracker<'a> {
    pub(super) fn of(peer: &'a mut Peer) -> Self {
        let Peer { trust, membership, links, context: ctx, .. } = peer;
        Self { trust, membership, links, ctx }
    }

    /// Loads the holders that an earlier run has `saved`. If this peer limits its retention or names a node,
    /// the stored records are read too: the limit or the node may be new, so that further peers now matter.
    pub(super) fn start(&mut self, saved: &[KnownHolder]) {
        for holder in saved {
            self.ctx.holders.update(PeerId::of_uri(&holder.uri), holder, &self.ctx.registers);
        }
        self.forget_shut_out();
        if self.ctx.holders.can_be_outlasted() || self.ctx.config.node.is_some() {
            let directory = &self.membership.directory;
            for signed in directory.peers().filter_map(|peer| directory.record_of(peer)) {
                self.apply_record(signed.peer, &signed.record);
            }
        }
    }

    /// Handles a new active link. `in_hello` is the record that the remote peer has sent on it.
    pub(super) fn link_ready(&mut self, link: LinkId, in_hello: Option<&SignedRecord>) {
        let Some(session) = self.links.get_mut(link) else { return };
        let peer = session.peer.id;
        let mut holder = self.ctx.holders.get(&peer).cloned().unwrap_or_default();
        holder.uri.clone_from(&session.peer.uri);
        let stored = self.membership.directory.record_of(&peer);
        let in_hello =
            in_hello.filter(|signed| signed.peer == peer && !is_overtaken(signed, self.membership));
        if let Some(signed) = in_hello.or(stored) {
            holder.keeping = signed.record.keeping;
            holder.node = self.ctx.holders.read_node(&signed.record);
        }
        holder.is_volatile = !session.capabilities.keeps;
        holder.is_partial = session.capabilities.holds.is_partial();
        if is_on_lan(session, self.ctx) {
            holder.distance = Distance::Lan;
            holder.is_uplink = false;
        } else if session.transport != TransportKind::Relayed {
            holder.distance = Distance::Outside;
            // An uplink is a peer outside the LAN that this peer has dialled, without a relay or a shortcut.
            // It stays one until it is met on the LAN, even if it dials the next link.
            holder.is_uplink |= session.dialled && session.is_ordinary();
        }
        self.store(peer, holder);
    }

    /// Handles new addresses of this machine. A link may have opened before they were known.
    pub(super) fn local_addresses_changed(&mut self) {
        let neighbours = self.links.active().filter(|session| is_on_lan(session, self.ctx));
        let neighbours: Vec<_> =
            neighbours.map(|session| (session.peer.id, session.holder.clone())).collect();
        for (peer, holder) in neighbours {
            self.store(peer, KnownHolder { distance: Distance::Lan, is_uplink: false, ..holder });
        }
    }

    /// Handles a verified record of another peer, after the directory has taken or refused it.
    pub(super) fn record_verified(&mut self, signed: &SignedRecord) {
        let directory = &self.membership.directory;
        if let Some(latest) = directory.record_of(&signed.peer) {
            self.apply_record(signed.peer, &latest.record);
        } else if signed.record.leaving && self.ctx.holders.retain(|peer| *peer != signed.peer) {
            self.save();
        }
    }

    /// Handles a change of a private register, whose new members may keep it for longer than this peer.
    pub(super) fn register_changed(&mut self, id: RegisterId) {
        let limits_private_age = self.ctx.config.retention.private_age.is_some();
        let Some(register) = self.ctx.registers.get(&id).filter(|_| limits_private_age) else { return };
        let me = self.ctx.me;
        let members: Vec<PeerId> = register.members.iter().copied().filter(|peer| *peer != me).collect();
        let directory = &self.membership.directory;
        for peer in members {
            if let Some(holder) = self.links.active_link_to(&peer).map(|session| session.holder.clone()) {
                self.store(peer, holder);
            } else if let Some(signed) = directory.record_of(&peer) {
                self.apply_record(peer, &signed.record);
            }
        }
    }

    /// Stores the facts that a record gives about its peer, if they are new and may matter.
    fn apply_record(&mut self, peer: PeerId, record: &Record) {
        let session = self.links.active_link_to(&peer);
        let known = session.map(|session| &session.holder).or_else(|| self.ctx.holders.get(&peer));
        // Only a link shows that a partner keeps its open registers to itself.
        let is_partial = !self.ctx.config.sharing.is_full_holder(record)
            || session.is_some_and(|session| session.capabilities.holds.is_partial());
        let node = self.ctx.holders.read_node(record);
        let is_news = match known {
            Some(known) => {
                known.keeping != record.keeping || known.is_partial != is_partial || known.node != node
            }
            // A record shows no distance, so an unknown peer matters only for its node, or if it can keep
            // transactions for longer than this peer. That requires this peer to limit its own retention.
            None => node.is_some() || self.ctx.holders.can_be_outlasted(),
        };
        if !is_news {
            return;
        }
        let mut holder = known.cloned().unwrap_or_default();
        holder.uri.clone_from(&record.uri);
        holder.keeping = record.keeping;
        holder.is_volatile = record.keeping.map_or(holder.is_volatile, |keeping| keeping.is_volatile);
        holder.is_partial = is_partial;
        holder.node = node;
        self.store(peer, holder);
    }

    /// Forgets the holders that were removed from the network, or banned by the administrator.
    pub(super) fn forget_shut_out(&mut self) {
        let Self { trust, membership, .. } = *self;
        if self.ctx.holders.retain(|peer| !is_shut_out(peer, trust, membership)) {
            self.save();
        }
    }

    /// Updates the facts in the table and on the link. Checks the outbox if the holder has stopped draining.
    fn store(&mut self, peer: PeerId, holder: KnownHolder) {
        if !is_shut_out(&peer, self.trust, self.membership)
            && self.ctx.holders.update(peer, &holder, &self.ctx.registers)
        {
            self.save();
        }
        if let Some(session) = self.links.active_link_to_mut(&peer) {
            let has_resumed = session.holder.is_draining() && !holder.is_draining();
            session.holder = holder;
            if has_resumed {
                self.ctx.wake_at(Timer::Outbox, self.ctx.now.time);
            }
        }
    }

    /// Saves the table. The transactions that wait may have other destinations now.
    fn save(&mut self) {
        let holders = self.ctx.holders.iter().map(|(_, holder)| holder.clone()).collect();
        self.ctx.output(Output::SaveHolders(holders));
        self.ctx.wake_at(Timer::Outbox, self.ctx.now.time);
    }
}

/// Notes at once that the remote peer of a link drains, if that is what its own record says. The link proves
/// the sender. Waiting for the record's verification would let two draining peers count on each other.
pub(super) fn note_draining(signed: &SignedRecord, session: &mut Session, membership: &Membership) {
    if signed.peer == session.peer.id && signed.record.is_draining() && !is_overtaken(signed, membership) {
        session.holder.keeping = signed.record.keeping;
    }
}

/// Whether gossip has already brought a later record of the same process. That record is not verified a
/// second time, so nothing would correct what the earlier one says.
fn is_overtaken(signed: &SignedRecord, membership: &Membership) -> bool {
    membership.directory.record_of(&signed.peer).is_some_and(|known| {
        known.record.incarnation == signed.record.incarnation && known.record.is_newer_than(&signed.record)
    })
}

fn is_on_lan(session: &Session, ctx: &Context) -> bool {
    let is_on_link = |ip| ctx.local_addresses.iter().any(|local| local.is_on_link(ip));
    session.path == LinkPath::Local
        || session.is_ordinary() && session.ends.is_some_and(|ends| is_on_link(ends.remote.ip()))
}

/// Whether a peer is removed, revoked or banned. A ban for evidence ends soon, so it does not count.
fn is_shut_out(peer: &PeerId, trust: &Trust, membership: &Membership) -> bool {
    membership.connector.is_shut_out(peer)
        && trust.bans.of(peer).is_none_or(|ban| ban.by != BannedBy::Evidence)
}
