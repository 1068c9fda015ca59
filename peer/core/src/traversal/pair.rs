//! `Pair`: the progress of a punch with one other peer, and the backoff afterwards. A punch is *refused* if
//! it ends before either peer connects, and has *failed* if connecting gave no link. The two peers agree on
//! it through an introducer.

use core::net::{IpAddr, SocketAddr};
use std::time::Duration;

use super::route::Route;
use crate::network::path::{NatMapping, Obstacle};
use crate::types::{LinkId, OpId, Time};

/// The wait for the next step through an introducer. Guess: a round trip over two slow lines, with a
/// retransmission.
const STEP_TIMEOUT: Duration = Duration::from_secs(3);
/// The wait for the link. The transport gives up sooner: it takes 5 s for TCP and 4 s for TLS.
const PUNCH_TIMEOUT: Duration = Duration::from_secs(10);
/// The socket of a link that has ended may hold its addresses for another 2 s.
const CLOSE_WAIT: Duration = Duration::from_secs(3);
/// The backoff after a failed punch, and after a refusal whose cause lasts. It doubles up to
/// `LONG_DOUBLINGS_MAX` times.
const LONG_BACKOFF: Duration = Duration::from_secs(10 * 60);
const LONG_DOUBLINGS_MAX: u32 = 3;
/// The backoff after any other refusal, which costs only two frames. It doubles up to `SHORT_DOUBLINGS_MAX`
/// times. Guess.
const SHORT_BACKOFF: Duration = Duration::from_secs(2);
const SHORT_DOUBLINGS_MAX: u32 = 7;
/// After more temporary refusals than this, the remote peer is skipped in favour of another. This many cover
/// the first seconds after its start.
const BUSY_REFUSALS_MAX: u32 = 2;

/// How far a punch has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Stage {
    #[default]
    Idle,
    /// This peer has sent a request. `turn` is the index of the introducer in the list of those that are
    /// asked in turn. `from` is the local address that this peer will connect from.
    Requested { introducer: LinkId, turn: usize, from: SocketAddr },
    /// This peer has accepted a request, and waits for the start.
    Accepted { introducer: LinkId, route: Route },
    /// The driver is connecting to the remote peer.
    Connecting(OpId),
}

/// The state of the punches with one remote peer.
#[derive(Debug, Default)]
pub(super) struct Pair {
    pub(super) stage: Stage,
    /// When the stage began.
    pub(super) since: Time,
    /// What the remote peer has said about its NAT.
    pub(super) mapping: NatMapping,
    /// The public IP address of this peer in the last attempt. A backoff holds only while it stays the same.
    pub(super) own_ip: Option<IpAddr>,
    /// The same for the remote peer.
    pub(super) remote_ip: Option<IpAddr>,
    /// The remote peer lacks the address family of this peer's link to the introducer.
    pub(super) needs_other_family: bool,
    /// Why the last attempt has ended without a link.
    obstacle: Option<Obstacle>,
    refusals: u32,
    failures: u32,
    /// This peer sends no request before this time.
    ask_from: Time,
    /// This peer neither sends nor accepts a request before this time.
    blocked_until: Time,
}

impl Pair {
    /// The state after a link has ended.
    pub(super) fn after_link(now: Time) -> Self {
        Self { since: now, blocked_until: now + CLOSE_WAIT, ..Self::default() }
    }

    pub(super) fn enter(&mut self, stage: Stage, now: Time) {
        self.stage = stage;
        self.since = now;
    }

    /// The id of the connection attempt that the driver is making, if any.
    pub(super) fn op(&self) -> Option<OpId> {
        match self.stage {
            Stage::Connecting(op) => Some(op),
            _ => None,
        }
    }

    pub(super) fn is_overdue(&self, now: Time) -> bool {
        let timeout = if self.op().is_some() { PUNCH_TIMEOUT } else { STEP_TIMEOUT };
        self.stage != Stage::Idle && now.since(self.since) >= timeout
    }

    pub(super) fn may_ask(&self, now: Time) -> bool {
        self.stage == Stage::Idle && now >= self.ask_from.max(self.blocked_until)
    }

    pub(super) fn may_accept(&self, now: Time) -> bool {
        !matches!(self.stage, Stage::Connecting(_)) && now >= self.blocked_until
    }

    pub(super) fn has_failed(&self) -> bool {
        self.failures > 0
    }

    /// Whether this link is still worth waiting for. If not, `Punches` moves on to the next peer.
    pub(super) fn is_promising(&self) -> bool {
        self.obstacle
            .is_none_or(|obstacle| obstacle == Obstacle::Postponed && self.refusals <= BUSY_REFUSALS_MAX)
    }

    /// Why there is no link yet, for display.
    pub(super) fn obstacle(&self) -> Option<Obstacle> {
        self.obstacle.or((self.stage != Stage::Idle).then_some(Obstacle::Connecting))
    }

    /// Ends an attempt that was refused before either peer connected. A temporary cause gets a short backoff,
    /// and a lasting cause a long one.
    pub(super) fn note_refusal(&mut self, obstacle: Obstacle, now: Time) {
        let is_temporary = matches!(obstacle, Obstacle::Postponed | Obstacle::NoIntroducer);
        if !is_temporary && self.obstacle != Some(obstacle) {
            self.refusals = 0;
        }
        let (backoff, doublings_max) = if is_temporary {
            (SHORT_BACKOFF, SHORT_DOUBLINGS_MAX)
        } else {
            (LONG_BACKOFF, LONG_DOUBLINGS_MAX)
        };
        self.ask_from = now + backoff * (1 << self.refusals.min(doublings_max));
        self.stage = Stage::Idle;
        self.refusals = self.refusals.saturating_add(1);
        // The cause of a failed punch tells users more than the backoff that follows it.
        if !is_temporary || !self.has_failed() {
            self.obstacle = Some(obstacle);
        }
    }

    /// Ends a punch that has not led to a link. `own`: the mapping of this peer's NAT.
    pub(super) fn note_failure(&mut self, own: NatMapping, now: Time) {
        self.blocked_until = now + LONG_BACKOFF * (1 << self.failures.min(LONG_DOUBLINGS_MAX));
        self.stage = Stage::Idle;
        self.failures = self.failures.saturating_add(1);
        self.obstacle = Some(match (own.changes_ports(), self.mapping.changes_ports()) {
            (true, true) => Obstacle::BothChangePorts,
            (true, false) => Obstacle::OwnNatChangesPorts,
            (false, true) => Obstacle::RemoteNatChangesPorts,
            (false, false) => Obstacle::Blocked,
        });
    }

    /// Shortens a backoff for lack of an introducer, because this peer has a new link whose remote peer may
    /// be one.
    pub(super) fn note_new_introducer(&mut self, now: Time) {
        if self.obstacle == Some(Obstacle::NoIntroducer) {
            self.refusals = 0;
            self.ask_from = self.ask_from.min(now + SHORT_BACKOFF);
        }
    }
}
