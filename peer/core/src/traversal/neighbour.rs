//! `Neighbour`: the addresses and the dials of one peer that may be on this peer's LAN.
//!
//! An address is a *hint* until a link has proved it. Many LANs have a 192.168.1.12, so a hint may lead to
//! any machine.
//!
//! A hint comes from the neighbour's *beacon* (a broadcast on the LAN), or from an *exchange*: an *observer*,
//! a third peer, has seen both peers at one public address, so they send each other their local addresses.

use core::net::SocketAddr;
use std::collections::VecDeque;
use std::time::Duration;

use super::attempt_log::{Attempt, AttemptLog, WINDOW};
use super::beacons::pause_after;
use super::topology::Topology;
use crate::context::Context;
use crate::event::{DialError, Output};
use crate::network::path::LOCAL_ADDRESSES_MAX;
use crate::types::{LinkId, OpId, PeerId, Time};

/// An attempt without a local link after this time has failed. Longer than the transport's timeout for a
/// connection.
pub(super) const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of failed dials to one hint in ten minutes.
const HINT_DIALS_MAX: usize = 3;
/// A beacon after this long a pause is news: the neighbour has started, or a firewall has opened. Guess:
/// longer than the pauses of a peer that looks for a neighbour.
const BEACON_SILENCE_MIN: Duration = Duration::from_secs(60);
/// Attempts to exchange addresses through an observer that has named the neighbour. The number is a guess.
const EXCHANGES_MAX: u8 = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum HintSource {
    Beacon,
    Exchange,
}

/// An unproven address.
#[derive(Debug, Clone, Copy)]
struct Hint {
    address: SocketAddr,
    next_dial: Time,
    /// The last dial to the address, while it is under way.
    pending: Option<OpId>,
    has_failed: bool,
}

/// What this peer knows about one neighbour, and the state of its attempts to link to it.
#[derive(Debug, Default)]
pub(super) struct Neighbour {
    /// Where the neighbour listened during the last local link.
    pub(super) proven: Option<SocketAddr>,
    /// The newest first.
    hints: VecDeque<Hint>,
    /// When the neighbour's last beacon arrived.
    heard_at: Option<Time>,
    /// The peer that has seen the neighbour at this peer's public address, and can relay an exchange of local
    /// addresses.
    pub(super) observer: Option<PeerId>,
    /// Attempts at that exchange since the last local link, or since an observer last named the neighbour.
    /// `EXCHANGES_MAX` means that no further attempt is made.
    exchanges: u8,
    /// The attempt under way.
    pending: Option<OpId>,
    last_attempt: Option<Time>,
    /// Failed attempts since the last local link or the last new information. They set the backoff.
    failures: u32,
}

/// Whether an address may be that of another peer on a LAN of this machine.
pub(super) fn is_on_lan(address: SocketAddr, ctx: &Context) -> bool {
    ctx.local_addresses.iter().any(|own| own.is_on_link(address.ip()))
        && ctx.local_addresses.iter().all(|own| own.address != address)
}

fn may_dial(peer: PeerId, address: SocketAddr, net: &Topology<'_>) -> bool {
    is_on_lan(address, net.ctx) && !net.is_banned(&peer, address)
}

/// The log entry for a dial to `hint`. All peers that are not members share one limit.
fn attempt_at(peer: PeerId, hint: SocketAddr, net: &Topology<'_>) -> Attempt {
    Attempt { source: net.is_member(&peer).then_some(peer), target: hint.ip() }
}

/// Whether a hint is on this peer's LAN, and has not been dialled too often.
pub(super) fn is_usable_hint(peer: PeerId, hint: SocketAddr, log: &AttemptLog, net: &Topology<'_>) -> bool {
    may_dial(peer, hint, net) && log.allows(attempt_at(peer, hint, net), HINT_DIALS_MAX, net.ctx.now.time)
}

impl Neighbour {
    /// Whether a local link may still reach the neighbour: no attempt has failed since the last local link or
    /// the last new information, such as a hint.
    pub(super) fn is_promising(&self) -> bool {
        self.failures == 0
    }

    /// Whether the neighbour has a local address at which it does not answer.
    pub(super) fn is_blocked(&self) -> bool {
        self.hints.iter().any(|hint| hint.has_failed)
    }

    /// Allows an attempt at every address as soon as none is under way.
    pub(super) fn end_backoff(&mut self) {
        self.failures = 0;
        for hint in &mut self.hints {
            hint.next_dial = Time::ZERO;
        }
    }

    /// Adds an address. A new one is dialled at once, even while a dial to an older one is timing out. A
    /// known one is dialled at once only if its beacon ends a silence.
    pub(super) fn add_hint(&mut self, address: SocketAddr, source: HintSource, now: Time) {
        if source == HintSource::Beacon
            && self.heard_at.replace(now).is_none_or(|at| now.since(at) >= BEACON_SILENCE_MIN)
        {
            self.end_backoff();
        }
        if self.hints.iter().all(|hint| hint.address != address) {
            self.failures = 0;
            self.hints.push_front(Hint { address, next_dial: now, pending: None, has_failed: false });
            self.hints.truncate(LOCAL_ADDRESSES_MAX);
            // Forget the attempt under way, so that the new address need not wait for it.
            if self.proven != Some(address) {
                self.pending = None;
                self.last_attempt = None;
            }
        }
    }

    pub(super) fn set_observer(&mut self, observer: PeerId) {
        self.observer = Some(observer);
        self.exchanges = 0;
        self.failures = 0;
    }

    /// Stops further exchanges, because the neighbour's addresses have arrived.
    pub(super) fn end_exchange(&mut self) {
        self.exchanges = EXCHANGES_MAX;
    }

    pub(super) fn link_ready(&mut self) {
        self.hints.clear();
        self.heard_at = None;
        self.pending = None;
        self.failures = 0;
        self.exchanges = 0;
    }

    /// Handles a failed dial. A hint at which another machine has answered is dropped.
    pub(super) fn dial_failed(&mut self, op: OpId, error: &DialError) {
        if matches!(error, DialError::OtherPeer { .. }) {
            self.hints.retain(|hint| hint.pending != Some(op));
        }
        self.note_failure(op);
    }

    fn note_failure(&mut self, op: OpId) {
        if self.pending.take_if(|pending| *pending == op).is_some() {
            self.failures = self.failures.saturating_add(1);
        }
        for hint in &mut self.hints {
            hint.has_failed |= hint.pending.take_if(|pending| *pending == op).is_some();
        }
    }

    /// Makes the next attempt if it is due. Hints are dialled first. Without a hint, addresses are exchanged
    /// if there is no proven address or an attempt has failed. Otherwise the proven address is dialled.
    pub(super) fn connect(&mut self, peer: PeerId, log: &mut AttemptLog, net: &mut Topology<'_>) {
        let now = net.ctx.now.time;
        let is_cut_off = net.links.is_cut_off();
        let waited = self.last_attempt.map_or(Duration::MAX, |at| now.since(at));
        if let Some(op) = self.pending.filter(|_| waited >= ATTEMPT_TIMEOUT) {
            self.note_failure(op);
        }
        // A neighbour that is no longer a member is not retried, unless this peer is cut off from the wider
        // network. That neighbour dials this peer when it returns.
        let is_worth_retrying = is_cut_off || net.is_member(&peer);
        self.hints
            .retain(|hint| may_dial(peer, hint.address, net) && (is_worth_retrying || !hint.has_failed));
        if self.pending.is_some()
            || self.dial_hint(peer, log, net)
            || waited < pause_after(self.failures, is_cut_off)
        {
            return;
        }
        let proven = self.proven.filter(|address| is_worth_retrying && may_dial(peer, *address, net));
        if let Some(relay) =
            self.observer.and_then(|observer| net.links.active_link_to(&observer)).map(|session| session.link)
            && self.exchanges < EXCHANGES_MAX
            && (proven.is_none() || self.failures > 0)
        {
            self.exchanges += 1;
            self.exchange_addresses(peer, relay, net);
        } else if let Some(address) = proven {
            self.dial(peer, address, net.ctx);
        } else {
            // There is nothing to try, so the neighbour no longer counts as promising.
            self.failures = self.failures.max(1);
        }
    }

    /// Dials a hint if one is due, and returns whether it has.
    ///
    /// The allowed dials are spread evenly over the log's `WINDOW`, so that the link opens soon after a
    /// firewall was corrected. While no beacons arrive, one dial is saved for the first beacon.
    fn dial_hint(&mut self, peer: PeerId, log: &mut AttemptLog, net: &mut Topology<'_>) -> bool {
        let now = net.ctx.now.time;
        let hears_beacons = self.heard_at.is_some_and(|at| now.since(at) < WINDOW);
        let dials_max = HINT_DIALS_MAX - usize::from(!hears_beacons);
        let is_due = |hint: &Hint| {
            hint.next_dial <= now && log.allows(attempt_at(peer, hint.address, net), dials_max, now)
        };
        let Some(index) = self.hints.iter().position(is_due) else { return false };
        let Hint { address, has_failed, .. } = self.hints[index];
        log.add(attempt_at(peer, address, net), now);
        self.dial(peer, address, net.ctx);
        let even_pause = WINDOW / dials_max as u32;
        // The peer with the higher id halves its first pause, so that the two peers take turns.
        let pause = if !has_failed && net.ctx.me > peer { even_pause / 2 } else { even_pause };
        self.hints[index] = Hint { address, next_dial: now + pause, pending: self.pending, has_failed };
        true
    }

    fn dial(&mut self, peer: PeerId, address: SocketAddr, ctx: &mut Context) {
        let op = self.begin_attempt(ctx);
        ctx.output(Output::DialLocal { op, address, peer });
    }

    /// Starts an exchange of local addresses. Both peers send theirs on a relayed link, so that the observer
    /// cannot read them. If a link exists already, this peer's addresses are sent on it again.
    fn exchange_addresses(&mut self, peer: PeerId, relay: LinkId, net: &mut Topology<'_>) {
        let op = self.begin_attempt(net.ctx);
        if let Some(session) = net.links.active_link_to_mut(&peer) {
            session.traversal.has_sent_addresses = false;
        } else {
            net.ctx.output(Output::DialThrough { op, relay, peer });
        }
    }

    fn begin_attempt(&mut self, ctx: &mut Context) -> OpId {
        self.last_attempt = Some(ctx.now.time);
        *self.pending.insert(ctx.next_op())
    }
}
