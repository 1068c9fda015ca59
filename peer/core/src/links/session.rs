//! `Session`: the state of one link. `Links` holds all sessions and sends their frames.
//!
//! This file numbers outgoing frames (`stamp`), says what the remote peer may be sent, and connects the parts
//! in `session/`. Those track acknowledgements in both directions, liveness, transactions and private
//! registers. A sent frame is *watched* while this peer waits for its acknowledgement.
//!
//! Most frames are acknowledged on arrival, a transaction only when it is durable here.

mod acks;
mod capabilities;
mod downloads;
mod hubs;
mod in_flight;
mod liveness;
mod registers;
mod timeouts;
mod transactions;
mod traversal;

use core::net::SocketAddr;
use std::collections::BTreeSet;

use std::time::Duration;

use foldhash::fast::RandomState;
use indexmap::IndexMap;
use sorcha_registers::trust_domain_of;

pub(crate) use self::acks::AckTiming;
use self::acks::Acks;
pub(crate) use self::capabilities::Capabilities;
use self::downloads::LinkDownloads;
use self::hubs::LinkHubs;
pub(crate) use self::in_flight::{Acknowledged, SentFrame};
use self::in_flight::{InFlight, Overdue, WATCHED_MAX};
use self::liveness::Liveness;
pub(super) use self::liveness::{CHECKS_PER_INTERVAL, LivenessVerdict};
use self::registers::LinkRegisters;
pub(crate) use self::registers::RemovalNotice;
use self::timeouts::LinkTimeouts;
use self::transactions::LinkTransactions;
use self::traversal::LinkTraversal;
use super::backlog_queue;
use super::black_holes::LARGE_BYTES;
use super::budget::{self, Bulk, Content};
use super::clock::peer_fault;
use super::line::LineEstimate;
use super::quiet::QuietLink;
use super::rtt::Rtt;
use crate::context::Context;
use crate::data::envelope::Header;
use crate::data::register::RegisterId;
use crate::event::{LinkOrigin, LinkUp, Output, RemoteRefusal, TransportKind};
use crate::failure_domain::FailureDomains;
use crate::message::{Frame, LinkPeer, Message, Push};
use crate::network::path::{LinkEnds, LinkPath};
use crate::network::site::Location;
use crate::retention::KnownHolder;
use crate::types::{Address, LinkId, Now, Time, TxId};
use crate::view::{LinkView, Size};

/// All sessions, in the order of their ids. Hashed, because one is looked up for every frame.
pub(super) type Sessions = IndexMap<LinkId, Box<Session>, RandomState>;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum LinkPhase {
    /// Waiting for the remote peer's hello.
    #[default]
    AwaitingHello,
    /// Both hellos were exchanged.
    Ready,
    /// Being closed; still read, but not written to.
    Closing,
}

/// When and why a link ends.
#[derive(Debug, Default)]
pub(crate) struct Closure {
    /// Set with `LinkPhase::Closing`: when this peer closes the link if the remote peer does not do so first.
    pub(super) deadline: Option<Time>,
    /// Why this peer closed the link.
    pub(crate) reason: Option<String>,
    /// The remote peer sent a goodbye because it has another link to this identity.
    pub(crate) superseded: bool,
    /// The refusal that the remote peer has stated in its goodbye.
    pub(crate) refusal: Option<RemoteRefusal>,
    /// The link was closed on purpose, usually because the grid does not need it. That does not count as a
    /// failure of the peer.
    pub(crate) unused: bool,
    /// The remote peer violated the protocol.
    pub(crate) misbehaved: bool,
}

impl Closure {
    /// The reason text for closing a link that works.
    pub(super) fn retirement_reason(&self) -> &'static str {
        if self.unused {
            "the two peers do not need a direct link"
        } else {
            "another link to the same peer stays"
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Session {
    pub(crate) link: LinkId,
    pub(crate) peer: LinkPeer,
    /// Whether this peer opened the link.
    pub(crate) dialled: bool,
    pub(crate) address: Address,
    pub(crate) transport: TransportKind,
    pub(crate) path: LinkPath,
    /// The socket addresses of the link's two ends, if they are known.
    pub(crate) ends: Option<LinkEnds>,
    /// When the link was opened.
    pub(crate) since: Now,
    pub(crate) phase: LinkPhase,
    /// The number of rows into which the remote peer divides the grid, as it last sent it.
    pub(crate) rows: u32,
    /// The remote peer's incarnation, from its hello.
    pub(crate) incarnation: u64,
    pub(crate) rtt: Rtt,
    pub(crate) line: LineEstimate,
    pub(crate) timeouts: LinkTimeouts,
    /// Whether the transport was last told to compress frames, with `Output::SetPacking`.
    is_packing: bool,
    pub(crate) liveness: Liveness,
    /// The sequence number of the last numbered frame that was sent.
    sent: u64,
    in_flight: InFlight,
    pub(super) acks: Acks,
    pub(crate) closure: Closure,
    /// How far the local wall clock is ahead of the remote peer's, in ms; `None` until that peer has sent its
    /// time.
    pub(crate) clock_offset_ms: Option<i64>,
    /// The remote peer's wall clock in its last pong, with the local monotonic time at which that pong
    /// arrived.
    pub(super) remote_clock: Option<Now>,
    /// Whether the remote peer requested anything in its last round of reconciliation.
    fetches: bool,
    pub(crate) bulk: Bulk,
    pub(crate) downloads: LinkDownloads,
    /// Whether the remote peer can be dialled, according to its record.
    pub(crate) reachable: bool,
    /// The remote peer's location, according to its record.
    pub(crate) location: Location,
    /// The kinds of failure domain, such as the site, in which the remote peer differs from this peer,
    /// according to its record.
    pub(crate) apart: FailureDomains,
    /// The facts that decide whether the remote peer's copies of transactions count as a delivery.
    pub(crate) holder: KnownHolder,
    /// This link is or was the active link to its peer.
    pub(crate) was_active: bool,
    /// The link is a visit that was opened to a bootstrap address, as a shortcut, or to check that its peer
    /// is alive or near. The grid does not count it.
    pub(crate) visit: bool,
    /// The remote peer shares only private registers ([`OpenSharing`](crate::sharing::OpenSharing)).
    pub(crate) is_restricted: bool,
    pub(crate) capabilities: Capabilities,
    pub(crate) hubs: LinkHubs,
    pub(crate) transactions: LinkTransactions,
    pub(crate) registers: LinkRegisters,
    pub(crate) traversal: LinkTraversal,
}

impl Session {
    /// Creates the state of a link that the transport has opened. A shortcut counts as a [`Session::visit`]
    /// even if `visit` is false.
    pub(crate) fn new(up: LinkUp, visit: bool, now: Now) -> Self {
        // The path is only the dialler's claim. A relayed link cannot be local, so the claim is ignored
        // there.
        let path = if up.transport == TransportKind::Relayed { LinkPath::Direct } else { up.path };
        Self {
            link: up.link,
            peer: up.peer,
            dialled: up.opened != LinkOrigin::Accepted,
            address: up.address,
            transport: up.transport,
            path,
            ends: up.ends,
            since: now,
            rows: 1,
            liveness: Liveness::new(now),
            reachable: true,
            visit: visit || path != LinkPath::Direct,
            ..Self::default()
        }
    }

    pub(crate) fn is_shortcut(&self) -> bool {
        self.path != LinkPath::Direct
    }

    /// Whether the link is neither a shortcut nor relayed.
    pub(crate) fn is_ordinary(&self) -> bool {
        !self.is_shortcut() && self.transport != TransportKind::Relayed
    }

    /// Orders links by quality. Of two links to the same process, the one with the lower rank stays. A
    /// relayed link is worst; then the path decides, and then the transport.
    pub(super) fn rank(&self) -> (bool, LinkPath, TransportKind) {
        (self.transport == TransportKind::Relayed, self.path, self.transport)
    }

    /// The address from which this peer sees the remote one, unless that is a local address or hidden.
    pub(crate) fn public_address(&self) -> Option<SocketAddr> {
        self.ends.filter(|_| self.path != LinkPath::Local).map(|ends| ends.remote)
    }

    /// Whether one of the two peers watches the other for failure, so that the link is never quiet.
    pub(crate) fn is_watch_link(&self) -> bool {
        self.liveness.quiet.as_ref().is_some_and(QuietLink::is_watch_link)
    }

    pub(crate) fn sizes(&self) -> [Size; 3] {
        [
            Size { name: "backlog of one link", len: self.bulk.backlog.len(), max: backlog_queue::ITEMS_MAX },
            Size {
                name: "frames watched on one link",
                len: self.count_unacknowledged_pushes(),
                max: WATCHED_MAX,
            },
            Size { name: "items waiting on one link", len: self.bulk.len(), max: budget::QUEUE_ITEMS_MAX },
        ]
    }

    /// How long the remote peer has not been heard. A quiet link is silent on purpose until it is pinged, so
    /// at most one heartbeat `interval` of that time counts.
    pub(crate) fn silence(&self, now: Time, interval: Duration) -> Duration {
        now.since(self.liveness.last_received.time)
            .saturating_sub(self.liveness.idle(now).saturating_sub(interval))
    }

    pub(crate) fn view(&self, now: Time, interval: Duration) -> LinkView {
        LinkView {
            link: self.link,
            dialled: self.dialled,
            address: self.address.clone(),
            transport: self.transport,
            path: self.path,
            rtt: self.rtt.smoothed(),
            since: self.since.wall,
            clock_fault: self.clock_offset_ms.and_then(peer_fault),
            silence: self.silence(now, interval),
        }
    }

    /// Whether the remote peer holds the register of this transaction. If not, it is sent nothing about the
    /// transaction.
    pub(crate) fn takes(&self, header: &Header, ctx: &Context) -> bool {
        match header.private {
            None => self.capabilities.holds.contains(&header.register),
            private => self.may_know(private, ctx),
        }
    }

    /// Whether the remote peer may learn that a transaction exists. `private`: the id of the transaction's
    /// register, if that is private.
    pub(crate) fn may_know(&self, private: Option<RegisterId>, ctx: &Context) -> bool {
        match private {
            None => !self.is_restricted,
            Some(_) => ctx.registers.may_disclose(private, &self.peer.id),
        }
    }

    /// How many entries the remote peer may fill in a queue of `max`. A peer of another trust domain gets
    /// three quarters, so that room remains for this peer's own trust domain.
    pub(crate) fn share_of(&self, max: usize, ctx: &Context) -> usize {
        if trust_domain_of(&self.peer.uri) == trust_domain_of(&ctx.uri) { max } else { max / 4 * 3 }
    }

    /// The private registers to compare with the remote peer, ordered by id. Registers that it has recently
    /// refused are left out.
    pub(crate) fn shared_registers(&self, ctx: &Context) -> Vec<RegisterId> {
        let mut shared = ctx.registers.shared_with(&self.peer.id);
        shared.retain(|id| self.registers.refused.get(id).is_none_or(|until| *until <= ctx.now.time));
        shared
    }

    /// Makes a frame of a message: assigns the next sequence number and piggybacks the acknowledgements.
    /// Bodies are sent in a coding that the remote peer supports.
    pub(crate) fn stamp(&mut self, message: Message) -> Frame {
        // These need no acknowledgement: a pong answers a ping, records answer a request for records, and the
        // next exchange repairs any loss.
        let sequence = match message {
            Message::Ack
            | Message::Ping { .. }
            | Message::Pong { .. }
            | Message::RecordsRequest { .. }
            | Message::Records { .. }
            | Message::Missed { .. }
            | Message::ChunkOffer { .. }
            | Message::RegisterDigest { .. }
            | Message::RegisterList { .. }
            | Message::RegisterDeclarations { .. }
            | Message::WitnessedDeclarations { .. }
            | Message::RemovalReports(_)
            | Message::Traversal(_)
            | Message::Erasures(_) => 0,
            _ => {
                self.sent += 1;
                self.sent
            }
        };
        self.stamp_as(sequence, message)
    }

    /// As [`Session::stamp`], but with the given sequence number. A frame with the number 0 is not
    /// acknowledged.
    pub(super) fn stamp_as(&mut self, sequence: u64, message: Message) -> Frame {
        let (ack, ack_bits) = self.acks.report(&message);
        Frame { sequence, ack, ack_bits, message: message.for_reader_of(self.capabilities.codings) }
    }

    /// The acknowledgements that are due, as frames.
    pub(crate) fn take_due_acks(&mut self, now: Time) -> Vec<Frame> {
        if self.acks.due().is_none_or(|due| due > now) {
            return Vec::new();
        }
        let mut frames = Vec::new();
        while let Some((ack, ack_bits)) = self.acks.late_report() {
            frames.push(Frame { sequence: 0, ack, ack_bits, message: Message::Ack });
        }
        frames.push(self.stamp(Message::Ack));
        frames
    }

    /// Watches the frame that was numbered last (see `session/in_flight.rs`), and returns when to check it;
    /// `None` if too many frames are watched.
    pub(crate) fn watch(&mut self, frame: SentFrame, now: Time) -> Option<Time> {
        self.in_flight.watch(self.sent, frame, &mut self.bulk, &mut self.line, self.rtt, now)
    }

    /// Whether frames of this peer are waiting for the line, as far as that can be told.
    pub(crate) fn is_queueing(&self, now: Time) -> bool {
        let Some((oldest, _)) = self.in_flight.frames().next() else { return false };
        // A pong for a later ping shows that the oldest frame has left the queue.
        self.line.is_slow() || (self.line.has_queued(oldest, now) && !self.timeouts.has_passed(oldest))
    }

    /// Whether the remote peer has requested more than the line has carried yet.
    pub(crate) fn is_sending_backlog(&self, now: Time) -> bool {
        self.bulk.has_more() || self.bulk.count_in_flight() > 0 && self.is_queueing(now)
    }

    /// The transactions and chunks that are in flight or queued for sending, without the backlog.
    pub(crate) fn contents_under_way(&self) -> BTreeSet<Content> {
        self.in_flight.frames().filter_map(|(_, frame)| frame.content).chain(self.bulk.contents()).collect()
    }

    /// The transactions that are in flight, whole or in part.
    pub(crate) fn ids_in_flight(&self) -> impl Iterator<Item = TxId> {
        self.in_flight.frames().filter_map(|(_, frame)| frame.content).map(|(id, _)| id)
    }

    /// Whether a push of this transaction must wait in the backlog, because the line is full or earlier
    /// pushes of its register wait.
    pub(crate) fn must_defer(&self, header: &Header) -> bool {
        // Bulk data does not count towards a full line, because its own window limits it.
        self.line.is_full(self.bulk.in_flight_bytes.saturating_add(self.bulk.backlog.reserve_bytes()))
            || self.bulk.backlog.has_deferred(|| header.register_id())
    }

    /// Whether the path seems to drop large data: a large bulk frame is unacknowledged, and a ping that was
    /// sent because of a timeout is unanswered too.
    pub(super) fn awaits_large_frame(&self) -> bool {
        self.timeouts.awaits_pong()
            && self.in_flight.frames().any(|(_, frame)| frame.is_bulk && frame.bytes > LARGE_BYTES)
    }

    /// Handles the acknowledgement in a received frame, which is a sign of life too.
    pub(super) fn receive_ack(&mut self, ack: u64, bits: u64, now: Now) -> Acknowledged {
        self.liveness.note_received(now);
        self.in_flight.acknowledge(ack, bits, &mut self.bulk, &mut self.line, self.rtt, now.time)
    }

    /// Tells the transport to start or stop compressing frames, if the estimate of the line has changed.
    pub(super) fn update_packing(&mut self, ctx: &mut Context) {
        let is_on = self.line.is_worth_packing();
        if std::mem::replace(&mut self.is_packing, is_on) != is_on {
            ctx.output(Output::SetPacking { link: self.link, is_on });
        }
    }

    /// Takes the watched frames whose acknowledgement is overdue: see [`InFlight::take_overdue`].
    pub(crate) fn overdue(&mut self, now: Time) -> Overdue {
        self.in_flight.take_overdue(&self.timeouts, &mut self.bulk, &mut self.line, self.rtt, now)
    }

    /// Takes the unacknowledged pushes, to send them on another link: see [`InFlight::take_pushes`].
    pub(crate) fn unacknowledged(&mut self) -> Vec<Push> {
        self.in_flight.take_pushes()
    }

    /// The number of watched frames other than bulk data.
    pub(crate) fn count_unacknowledged_pushes(&self) -> usize {
        self.in_flight.len().saturating_sub(self.bulk.frames.into())
    }

    /// Whether this peer's own transaction is the last one pushed on this link, or a recent one that is still
    /// unacknowledged.
    pub(crate) fn was_sent(&self, id: &TxId) -> bool {
        self.transactions.last_pushed_own.as_ref() == Some(id)
            || self.in_flight.recent_own().any(|own| own == *id)
    }

    /// Among this peer's own transactions that were recently pushed with their body and are still
    /// unacknowledged, the newest that `matches`.
    pub(crate) fn last_unacknowledged_own(&self, matches: impl Fn(&TxId) -> bool) -> Option<TxId> {
        self.in_flight.recent_own().find(matches)
    }

    /// Builds a ping and records it as sent: see [`Liveness::ping`].
    pub(crate) fn ping(&mut self, members: u64, now: Time) -> Message {
        self.liveness.ping(members, now)
    }

    /// Handles a pong. Returns the round-trip time if it is a valid sample.
    pub(super) fn receive_pong(&mut self, nonce: u64, now: Time) -> Option<Duration> {
        self.liveness.note_pong(nonce, now).inspect(|rtt| self.rtt.sample(*rtt))
    }

    /// Records a sent frame that the remote peer should acknowledge: see [`Liveness::expect_answer`].
    pub(crate) fn expect_answer(&mut self, now: Time, timing: AckTiming) {
        self.liveness.expect_answer(now, timing);
    }

    /// Whether the remote peer seems to have failed: see [`Liveness::is_suspect`].
    pub(crate) fn is_suspect(&self, now: Time, interval: Duration) -> bool {
        self.liveness.is_suspect(self.rtt, now, interval)
    }

    /// How long the remote peer may be silent before the link is dead.
    pub(crate) fn patience(&self, interval: Duration) -> Duration {
        liveness::silence_allowed(self.rtt, interval)
    }

    /// Forgets the round-trip time until the next pong, so that a slow link times out as soon as any other.
    /// Used when two processes may have the identity of the remote peer, to find out soon whether this one is
    /// dead.
    pub(crate) fn forget_rtt(&mut self) {
        self.rtt = Rtt::default();
    }

    /// When a missing pong raises an alarm, which makes all peers check their quiet links.
    pub(super) fn alarm_at(&self, interval: Duration) -> Option<Time> {
        let quiet = self.liveness.quiet.as_ref().filter(|_| self.phase == LinkPhase::Ready)?;
        quiet.alarm_at(self.liveness.last_received.time, self.rtt.timeout(), interval)
    }

    /// Records whether the remote peer requests anything in this round of reconciliation. Returns whether it
    /// did in the last one. Once it stops requesting, this peer may open a round to confirm what it holds.
    pub(crate) fn note_fetches(&mut self, wants: bool) -> bool {
        std::mem::replace(&mut self.fetches, wants)
    }

    /// This peer dialled, and the remote peer has not sent its hello yet.
    pub(crate) fn is_unfinished_dial(&self) -> bool {
        self.phase == LinkPhase::AwaitingHello && self.dialled
    }
}

#[cfg(test)]
pub(super) mod tests;
