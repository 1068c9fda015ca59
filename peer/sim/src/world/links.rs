//! The part of `World` that opens and closes simulated links, direct or through a relaying peer, and hands what arrives on them to the
//! peers. A `LinkId` names one end of a link; `Network::other` gives the peer at the opposite end.

use sorcha_peer_core::event::{DialError, Input, LinkOrigin, TransportKind};
use sorcha_peer_core::message::Message;
use sorcha_peer_core::types::{Address, LinkId, OpId, PeerId};

use super::{Dial, Happening, LifeEvent, World};
use crate::ledger::Kind;
use crate::network::{Item, opposite};
use crate::peers::{Moment, Power};
use crate::trace::Mark;

impl World {
    /// The next item sent from this link end has reached the receiver's downlink, which passes items in the order of their arrival.
    pub(super) fn arrive(&mut self, sent_at: LinkId) {
        let Some(item) = self.network.arrive(sent_at) else { return };
        let bytes = if let Item::Frame(_, bytes) = &item { u64::from(*bytes) } else { 0 };
        let Some(takes) = (bytes * 8 * 1_000_000).checked_div(self.network.conditions.download_bps) else {
            return self.receive(sent_at, item);
        };
        let busy_until = &mut self.machines[self.network.other(sent_at)].downloading_until;
        *busy_until = self.now.max(*busy_until) + takes;
        self.queue.push(*busy_until, Happening::Downloaded(sent_at, Box::new(item)));
    }

    /// Delivers an item that was sent from this link end to the other end.
    pub(super) fn receive(&mut self, sent_at: LinkId, item: Item) {
        let link = opposite(sent_at);
        let (sender, peer) = (self.network.other(link), self.network.other(sent_at));
        match item {
            Item::Up => match self.machines[peer].power {
                Power::Running => {
                    self.network.set_open(link, true);
                    let address = self.machines[sender].source_address();
                    self.link_up(peer, link, LinkOrigin::Accepted, sender, address);
                }
                Power::Stopped => self.wire(link, Item::Down("connection reset".into())),
                Power::Dead => {}
            },
            _ if !self.network.is_open(link) => {}
            Item::Frame(mut frame, bytes) => {
                let detail = link.0 << 20 ^ (Kind::of(&frame.message) as u64) << 17 ^ u64::from(bytes);
                self.trace.add(self.now, Mark::Frame, peer, detail);
                self.ledger.on_arrived(peer, &frame.message);
                let honest = self.machines[sender].adversary.is_none();
                // An older version does not treat a partial peer's acknowledgement as a promise that the transaction is stored.
                let promises = !self.machines[sender].is_old || !self.machines[peer].holds.is_partial();
                if let Some(checker) = self.checker.as_mut().filter(|_| honest && promises) {
                    checker.on_frame(link, &frame);
                }
                if let Message::Hello(hello) = &mut frame.message
                    && self.machines[peer].is_old
                {
                    hello.keeps_nothing |= hello.holds.take().is_some_and(|holds| holds.is_partial());
                    hello.quiet = false;
                }
                self.mishandle(peer, link, &mut frame.message);
                self.handle(peer, Input::Frame { link, frame: *frame, bytes });
            }
            Item::Garbage(bytes) => self.garbage(peer, link, bytes),
            Item::Down(reason) => {
                self.close_end(link);
                self.trace.add(self.now, Mark::Link, peer, link.0 << 1);
                self.handle(peer, Input::LinkDown { link, reason });
            }
        }
    }

    /// A link has ended at this end.
    pub(crate) fn close_end(&mut self, end: LinkId) {
        self.network.set_open(end, false);
        if let Some(checker) = &mut self.checker {
            checker.on_link_down(end);
        }
        let is_running = self.machines[self.network.other(opposite(end))].runs();
        for (after, carried) in self.network.break_carried(end, is_running) {
            self.queue.push(self.now + after, Happening::RelayLost(carried));
        }
    }

    pub(super) fn lose_relay(&mut self, link: LinkId) {
        if self.network.is_open(link) {
            let peer = self.network.other(opposite(link));
            self.close_end(link);
            self.trace.add(self.now, Mark::Link, peer, link.0 << 1);
            self.handle(peer, Input::LinkDown { link, reason: "the relay no longer forwards".into() });
        }
    }

    /// Begins a dial through the remote peer of a link: a round trip to open the stream, and one for TLS.
    pub(crate) fn dial_through(&mut self, peer: usize, op: OpId, relay: LinkId, target: PeerId) {
        self.ledger.dials += 1;
        let through = self.network.other(relay);
        let to_relay = self.network.round_trip(peer, through);
        let found = self.machines.iter().position(|machine| machine.id == target && !machine.is_old);
        let Some(target) = found.filter(|target| self.network.carrier(*target, through).is_some()) else {
            let error = DialError::Unreachable("the relay has no link to that peer".into());
            return self.answer_dial(peer, self.now + to_relay, op, error);
        };
        let round_trip = to_relay + self.network.round_trip(through, target);
        self.plan(self.now + 2 * round_trip, peer, LifeEvent::DialledThrough { op, relay, target });
    }

    pub(super) fn dialled_through(&mut self, peer: usize, op: OpId, relay: LinkId, target: usize) {
        let (network, through) = (&self.network, self.network.other(relay));
        let is_passable =
            network.can_carry(relay) && !network.is_cut(peer, through) && !network.is_cut(through, target);
        let Some(far) = network.carrier(target, through).filter(|_| is_passable) else {
            let error = DialError::Unreachable("the relayed connection broke while it was made".into());
            return self.answer_dial(peer, self.now, op, error);
        };
        let link = self.network.link_through([relay, far]);
        self.wire(link, Item::Up);
        self.link_up(peer, link, LinkOrigin::Dialled(op), target, self.machines[through].address.clone());
    }

    pub(super) fn dialled(&mut self, peer: usize, dial: Dial) {
        let Dial { op, address, target, expect } = dial;
        if !self.machines[target].runs() || self.network.is_cut(peer, target) {
            let error = DialError::Unreachable(format!("{address}: the connection broke while it was made"));
            return self.answer_dial(peer, self.now, op, error);
        }
        if expect.is_some_and(|expected| expected != self.machines[target].id) {
            let found = self.machines[target].identity.uri.clone();
            let error = DialError::OtherPeer { address: address.as_str().to_owned(), found };
            return self.answer_dial(peer, self.now, op, error);
        }
        let link = self.network.link(peer, target);
        self.wire(link, Item::Up);
        self.link_up(peer, link, LinkOrigin::Dialled(op), target, address);
    }

    fn link_up(&mut self, peer: usize, link: LinkId, opened: LinkOrigin, other: usize, address: Address) {
        self.trace.add(self.now, Mark::Link, peer, link.0 << 1 | 1);
        let mut input = self.machines[other].link_up(link, opened, address);
        if let Input::LinkUp(up) = &mut input
            && self.network.is_relayed(link)
        {
            up.transport = TransportKind::Relayed;
        }
        self.handle(peer, input);
        self.springs(peer, Moment::Linked);
    }
}
