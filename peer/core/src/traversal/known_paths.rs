//! `KnownPaths`: remembers the addresses of each punched link, and reopens a lost link at those addresses
//! without an introducer. The driver stores them, so this also works after a restart.
//!
//! A punch succeeds only while both peers try. They cannot agree on a moment, so both try in *slots*, such as
//! every full 8 s of the wall clock. The clock of the lost link's TLS client counts, and the TLS server
//! corrects its own clock by the difference that it measured on that link. The interval doubles as a backoff,
//! so the slots of a longer interval are also slots of a shorter one.
//!
//! While this peer has a link to a *public peer*, which all members can dial, that peer can introduce it, so
//! the retries are rare and soon end.

use core::net::SocketAddr;
use std::collections::BTreeMap;
use std::time::Duration;

use super::topology::{CHECK_INTERVAL, Topology};
use crate::context::{Context, Phase};
use crate::event::Output;
use crate::links::Session;
use crate::links::session::LinkPhase;
use crate::network::path::{LinkEnds, LinkPath, Punch, PunchedPath};
use crate::types::{PeerId, Time};
use crate::view::Size;

/// Maximum number of paths. A further one replaces the lost path that was seen longest ago. Guess: several
/// times the links that keep a peer connected.
const PATHS_MAX: usize = 16;
/// How long one attempt occupies its addresses. The transport gives up after 5 s.
const ATTEMPT_TIME: Duration = Duration::from_secs(6);
/// The first interval between two slots. It leaves room for one attempt.
const INTERVAL_MIN_MS: u64 = 8_000;
/// The longest interval. Guess: a lost pair then costs each peer less than a megabyte a day.
const INTERVAL_MAX_MS: u64 = 32_000;
/// The attempts after which the interval doubles. Guess: most drops of a line end within a minute.
const ATTEMPTS_PER_INTERVAL: u32 = 8;
/// A clock may have been set since the link was lost, so that the two peers' slots no longer meet. At the
/// longest interval, the TLS server therefore searches for the new offset: it delays every second slot by a
/// growing multiple of this step, which is shorter than an attempt.
const SWEEP_STEP_MS: u64 = 4_000;
/// How long a lost link is retried while this peer has a public peer. Guess: the remote peer may lack one.
const RETRY_TIME_WITH_PUBLIC_PEER: Duration = Duration::from_secs(10 * 60);
/// A change of the difference between the two clocks is stored if it exceeds this.
const CLOCK_TOLERANCE_MS: u64 = 1_000;
/// The wait before both ends of a link that the transport has ended connect again. Guess: both old sockets
/// have closed by then.
const RECONNECT_DELAY: Duration = Duration::from_millis(200);
/// A younger link is not connected again at once, so that links that keep breaking do not make a busy loop.
const RECONNECT_AGE_MIN: Duration = Duration::from_secs(2);

#[derive(Debug)]
struct KnownPath {
    path: PunchedPath,
    /// `None` while the link stands, and for a path of an earlier run.
    lost_at: Option<Time>,
    is_linked: bool,
    attempts: u32,
    /// When the last attempt ends.
    busy_until: Time,
}

impl KnownPath {
    fn new(path: PunchedPath, is_linked: bool) -> Self {
        Self { path, lost_at: None, is_linked, attempts: 0, busy_until: Time::ZERO }
    }

    /// The time until the next slot.
    fn wait_for_slot(&self, has_public_peer: bool, ctx: &Context) -> Duration {
        let doubled = INTERVAL_MIN_MS << (self.attempts / ATTEMPTS_PER_INTERVAL).min(8);
        let interval_ms = if has_public_peer { INTERVAL_MAX_MS } else { doubled.min(INTERVAL_MAX_MS) };
        let ahead_ms = if self.path.is_client { 0 } else { self.path.clock_ahead_ms };
        let client_clock_ms = ctx.now.wall.as_unix_ms().saturating_add_signed(ahead_ms.saturating_neg());
        let searches_offset = !self.path.is_client && interval_ms == INTERVAL_MAX_MS;
        let start_of = |slot: u64| {
            // The odd slots are delayed by 1, 2, … 6 steps in turn. Step 7 is left out, so that the attempt
            // ends before the next slot.
            let steps = 1 + slot / 2 % (INTERVAL_MAX_MS / SWEEP_STEP_MS - 2);
            let delay_ms = if searches_offset && !slot.is_multiple_of(2) { steps * SWEEP_STEP_MS } else { 0 };
            slot.saturating_mul(interval_ms).saturating_add(delay_ms)
        };
        let current = client_clock_ms / interval_ms;
        let start_ms =
            if start_of(current) >= client_clock_ms { start_of(current) } else { start_of(current + 1) };
        Duration::from_millis(start_ms.saturating_sub(client_clock_ms))
    }

    fn connect(&mut self, after: Duration, ctx: &mut Context) {
        let PunchedPath { peer, ends, is_client, .. } = self.path;
        self.attempts = self.attempts.saturating_add(1);
        self.busy_until = ctx.now.time + after + ATTEMPT_TIME;
        let op = ctx.next_op();
        let from = follow_own_address(ends.local, ctx);
        ctx.output(Output::Punch(Punch { op, peer, from, to: ends.remote, after, is_client }));
    }
}

/// The paths to the peers with which this one has had a punched link.
#[derive(Debug, Default)]
pub(super) struct KnownPaths {
    all: BTreeMap<PeerId, KnownPath>,
    /// The paths differ from those that the driver has stored.
    has_changed: bool,
}

impl KnownPaths {
    pub(super) fn size(&self) -> Size {
        Size { name: "remembered paths through NATs", len: self.all.len(), max: PATHS_MAX }
    }

    pub(super) fn load(&mut self, paths: &[PunchedPath]) {
        self.all =
            paths.iter().take(PATHS_MAX).map(|path| (path.peer, KnownPath::new(*path, false))).collect();
    }

    /// The addresses of the attempt to reopen the link to `peer`, if one is under way.
    pub(super) fn pending_ends(&self, peer: &PeerId, now: Time) -> Option<LinkEnds> {
        self.all.get(peer).filter(|known| now < known.busy_until).map(|known| known.path.ends)
    }

    /// Returns to the shortest interval.
    pub(super) fn reset_backoff(&mut self) {
        for known in self.all.values_mut() {
            known.attempts = 0;
        }
    }

    /// Stores the paths of the present links, and retries the lost links whose slot has come. `is_arranging`:
    /// whether an introducer is arranging a punch with a peer.
    pub(super) fn check(&mut self, is_arranging: impl Fn(&PeerId) -> bool, net: &mut Topology<'_>) {
        let now = net.ctx.now.time;
        for known in self.all.values_mut() {
            known.is_linked = net.is_linked_directly(&known.path.peer);
        }
        for session in net.links.shortcuts().filter(|session| session.path == LinkPath::Punched) {
            self.remember(session);
        }
        let has_public_peer = net.has_public_peer();
        for (peer, known) in &mut self.all {
            let is_recent = known.lost_at.is_some_and(|at| now.since(at) < RETRY_TIME_WITH_PUBLIC_PEER);
            let is_wanted = !known.is_linked && (!has_public_peer || is_recent && net.is_member(peer));
            let is_free = now >= known.busy_until && !is_arranging(peer);
            if is_wanted && is_free && net.is_settled() && net.may_connect_to(peer) {
                let wait = known.wait_for_slot(has_public_peer, net.ctx);
                // The next check may be late.
                if wait < 2 * CHECK_INTERVAL {
                    known.connect(wait, net.ctx);
                }
            }
        }
        if std::mem::take(&mut self.has_changed) {
            net.ctx.output(Output::SavePunchedPaths(self.all.values().map(|known| known.path).collect()));
        }
    }

    /// Records the path of a punched link, unless it is known already.
    fn remember(&mut self, session: &Session) {
        let Some(ends) = session.ends else { return };
        let peer = session.peer.id;
        let path = PunchedPath {
            peer,
            ends,
            is_client: session.dialled,
            clock_ahead_ms: session.clock_offset_ms.unwrap_or(0),
            last_seen: session.since.wall,
        };
        let is_same = |old: PunchedPath| {
            PunchedPath { clock_ahead_ms: path.clock_ahead_ms, ..old } == path
                && old.clock_ahead_ms.abs_diff(path.clock_ahead_ms) <= CLOCK_TOLERANCE_MS
        };
        match self.all.get(&peer) {
            Some(known) if is_same(known.path) => return,
            None if self.all.len() >= PATHS_MAX => {
                let lost = self.all.values().filter(|known| !known.is_linked).map(|known| known.path);
                let Some(oldest) = lost.min_by_key(|path| path.last_seen) else { return };
                self.all.remove(&oldest.peer);
            }
            _ => {}
        }
        self.all.insert(peer, KnownPath::new(path, true));
        self.has_changed = true;
    }

    /// Handles the end of a punched link. The path of a link that was not needed is forgotten.
    ///
    /// If the transport has ended the link, as it does for a new certificate, both peers learn of that at
    /// almost the same time. They then connect again at once, unless `is_arranging` a punch already.
    pub(super) fn link_ended(&mut self, session: &Session, is_arranging: bool, ctx: &mut Context) {
        let now = ctx.now.time;
        self.has_changed = true;
        if session.closure.unused {
            self.all.remove(&session.peer.id);
            return;
        }
        self.remember(session);
        let Some(known) = self.all.get_mut(&session.peer.id) else { return };
        let clock_ahead_ms = session.clock_offset_ms.unwrap_or(known.path.clock_ahead_ms);
        let path =
            PunchedPath { clock_ahead_ms, last_seen: session.liveness.last_received.wall, ..known.path };
        *known = KnownPath { lost_at: Some(now), ..KnownPath::new(path, false) };
        let is_ended_by_transport = session.phase == LinkPhase::Ready && !session.closure.superseded;
        if !is_arranging
            && is_ended_by_transport
            && now.since(session.since.time) >= RECONNECT_AGE_MIN
            && ctx.lifecycle.phase == Phase::Running
        {
            known.connect(RECONNECT_DELAY, ctx);
        }
    }
}

/// The address to connect from instead of `earlier`, if DHCP has given this machine another one in the same
/// subnet. A NAT that preserves ports shows both at the same public address.
fn follow_own_address(earlier: SocketAddr, ctx: &Context) -> SocketAddr {
    let own = &ctx.local_addresses;
    if earlier.is_ipv6() || own.iter().any(|local| local.address.ip() == earlier.ip()) {
        return earlier;
    }
    let successor = own.iter().find(|local| local.is_on_link(earlier.ip()));
    successor.map_or(earlier, |local| SocketAddr::new(local.address.ip(), earlier.port()))
}
