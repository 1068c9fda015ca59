//! Decides whether this peer has caught up with the network, separately for the open registers and for each
//! private register.
//!
//! One round that finds nothing missing is not enough, because the remote peer may be new too. So this peer
//! waits for such a round with each of the first peers that it linked to, and with every peer that has listed
//! transactions that are missing here.
//!
//! Each wait has a timeout, because a remote peer may hang, or list transactions that it never sends. If a
//! later round finds a backlog, this peer no longer counts as caught up.
//!
//! A peer is *ahead* if it has listed transactions that are missing here. Such a transaction is *unsettled*
//! if the round will not bring it, for example because it was not requested. A round is:
//! - *complete* if its exchange of messages has ended and neither peer has left anything out;
//! - *clean* if it is complete, nothing is unsettled or still to arrive, and this peer's store works;
//! - *truncated* if the differences did not fit into its messages, so that more may be missing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::round::{Round, STRAGGLERS_MAX};
use super::schedule::Schedule;
use super::scope;
use crate::context::Context;
use crate::context::timers::Timer;
use crate::data::register::{OpenRegisters, RegisterId, RegisterKind};
use crate::links::{Links, Session};
use crate::message::{SyncBound, SyncContent, SyncRange};
use crate::types::{PeerId, Time};
use crate::view::Size;

/// Delay before a peer that has not caught up tries further rounds. Guess.
const RETRY_AFTER: Duration = Duration::from_millis(300);
/// How long to wait for a first complete round with a peer. Guess: several attempts.
const UNCOMPARED_WAIT: Duration = Duration::from_secs(5);
/// How long to wait for a peer that is ahead, while no transactions arrive. Guess: longer than a peer waits
/// for its own site (`crossing.rs`).
const AHEAD_WAIT: Duration = Duration::from_secs(60);
/// Replaces `AHEAD_WAIT` once the link to that peer has ended. Guess: a few dials.
const UNLINKED_WAIT: Duration = Duration::from_secs(10);
/// This peer waits for the peers of this many first links. Twice the number applies to links to other sites,
/// which take longer to open.
const FIRST_LINKS_MAX: usize = 8;
/// Most entries in `CatchUp::awaited`. This peer does not wait for further peers.
const AWAITED_MAX: usize = 512;
/// Missing transactions that are older than this cannot be pushes in flight, so they can form a backlog.
/// Guess: far above the usual differences of clocks.
const BACKLOG_AGE_MS: u64 = 60_000;
/// A link counts as new for this long. On a new link, missing transactions form a backlog as soon as their
/// range begins more than this long ago. Guess.
pub(super) const NEW_LINK_AGE: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum WaitReason {
    /// The two peers have not compared their stores yet.
    NotCompared,
    /// The remote peer has listed transactions that are missing here.
    Ahead,
}

/// A peer with which a round must succeed before this peer has caught up.
#[derive(Debug, Clone, Copy)]
struct AwaitedPeer {
    /// When the peer was first awaited, or when transactions last arrived.
    since: Time,
    timeout: Duration,
    /// The peer has listed transactions that are missing here.
    is_ahead: bool,
    /// A round with the peer has ended. Until then, the wait for a peer that is not ahead does not time out,
    /// because other rounds may have used up the time.
    was_tried: bool,
}

impl AwaitedPeer {
    /// Whether this peer still waits for the remote peer at the time `at`.
    fn is_waiting(&self, at: Time) -> bool {
        let can_time_out = self.was_tried || self.is_ahead;
        at < self.since + self.timeout || !can_time_out
    }
}

#[derive(Debug, Default)]
pub(crate) struct CatchUp {
    /// Applies to the open registers. Each private register has its own flag in the register table.
    pub(crate) is_caught_up: bool,
    /// The key is the peer, and the kind of registers that the wait is about. An entry that has timed out
    /// stays, so that the wait for that peer does not start again.
    awaited: BTreeMap<(PeerId, RegisterKind), AwaitedPeer>,
    /// The linked peers at which a sweep has found nothing missing during this catch-up, keyed like
    /// `awaited`. Refused transactions truncate every ordinary round with such a peer. Such a round must not
    /// restart the wait, or two such peers would take turns at keeping this peer waiting.
    swept: BTreeSet<(PeerId, RegisterKind)>,
    /// How many links have counted towards `FIRST_LINKS_MAX`.
    first_links: usize,
}

impl CatchUp {
    pub(crate) fn size(&self) -> Size {
        Size { name: "peers awaited to catch up", len: self.awaited.len(), max: AWAITED_MAX }
    }

    /// Starts to wait for a round with a peer. Returns `false` if that wait has already timed out, or if
    /// `awaited` is full.
    fn await_peer(&mut self, key: (PeerId, RegisterKind), reason: WaitReason, now: Time) -> bool {
        self.swept.remove(&key);
        let is_ahead = reason == WaitReason::Ahead;
        let new = AwaitedPeer {
            since: now,
            timeout: if is_ahead { AHEAD_WAIT } else { UNCOMPARED_WAIT },
            is_ahead,
            was_tried: false,
        };
        if self.awaited.len() >= AWAITED_MAX && !self.awaited.contains_key(&key) {
            return false;
        }
        let known = self.awaited.entry(key).or_insert(new);
        if known.timeout < new.timeout {
            *known = new;
        }
        known.is_waiting(now)
    }

    /// Starts to wait for the peer of a new link, if it is among the first links or shares a private register
    /// that has not caught up.
    pub(super) fn link_ready(&mut self, session: &Session, ctx: &Context) {
        let peer = session.peer.id;
        let now = ctx.now.time;
        let is_other_site = session.location.site != ctx.sites.location.site;
        let links_max = if is_other_site { 2 * FIRST_LINKS_MAX } else { FIRST_LINKS_MAX };
        if !self.is_caught_up && self.first_links < links_max {
            self.first_links += 1;
            self.await_peer((peer, RegisterKind::Open), WaitReason::NotCompared, now);
        }
        if lags_in_any(&session.shared_registers(ctx), ctx) {
            self.await_peer((peer, RegisterKind::Private), WaitReason::NotCompared, now);
        }
    }

    /// Awaits the first linked members of a register that is new here.
    pub(crate) fn register_changed(&mut self, id: RegisterId, links: &Links, ctx: &Context) {
        let Some(register) =
            ctx.registers.get(&id).filter(|register| register.is_member && !register.is_caught_up)
        else {
            return;
        };
        for peer in register.members.iter().filter(|peer| links.is_linked(peer)).take(2 * FIRST_LINKS_MAX) {
            self.await_peer((*peer, RegisterKind::Private), WaitReason::NotCompared, ctx.now.time);
        }
    }

    /// Handles a peer with which there is nothing to compare.
    pub(super) fn skip(&mut self, session: &Session, kind: RegisterKind, links: &Links, ctx: &Context) {
        self.awaited.remove(&(session.peer.id, kind));
        // Open registers count as caught up if all linked peers are partial, or if this peer holds none.
        let has_only_partial_partners =
            session.capabilities.holds.is_partial() && scope::is_best_partner(session, links);
        self.is_caught_up |= kind == RegisterKind::Open
            && (has_only_partial_partners || ctx.config.holds == OpenRegisters::chosen([]));
    }

    /// Queues rounds with the awaited peers. While `is_deferring`, this peer expects a backlog of the open
    /// registers from its own site (`crossing.rs`), and does not ask the peers that are ahead for it.
    pub(super) fn enqueue_awaited(
        &mut self,
        schedule: &mut Schedule,
        is_deferring: bool,
        links: &Links,
        now: Time,
    ) {
        self.forget_unlinked(links, now);
        for ((peer, kind), awaited) in &self.awaited {
            let is_left_to_site = *kind == RegisterKind::Open && is_deferring && awaited.is_ahead;
            if awaited.is_waiting(now) && !is_left_to_site {
                schedule.enqueue(*peer, *kind);
            }
        }
    }

    /// Stops waiting for peers that are no longer linked. The wait for a peer that is ahead continues, with
    /// the shorter timeout `UNLINKED_WAIT`.
    fn forget_unlinked(&mut self, links: &Links, now: Time) {
        self.swept.retain(|(peer, _)| links.is_linked(peer));
        self.awaited.retain(|(peer, _), awaited| {
            if links.is_linked(peer) {
                return true;
            }
            awaited.timeout = UNLINKED_WAIT;
            awaited.is_ahead && awaited.is_waiting(now)
        });
    }

    /// If a round in progress has found a backlog, marks the affected registers as not caught up.
    ///
    /// `has_refused`: this peer has refused transactions before. It forgets their ids after a while, and they
    /// then look like a backlog. In that case, the backlog counts only once the round has stored many
    /// transactions.
    pub(super) fn check_backlog(&mut self, round: &mut Round, has_refused: bool, ctx: &mut Context) {
        let key = (round.peer, round.kind());
        let is_proven = round.has_brought_many();
        // The peer really delivers, so its wait starts afresh below, even if it had timed out.
        if round.findings.backlog.is_some() && is_proven {
            self.awaited.remove(&key);
        }
        if round.findings.backlog.is_none() || has_refused && !is_proven {
            return;
        }
        if !self.await_peer(key, WaitReason::Ahead, ctx.now.time) {
            return;
        }
        let Some(backlog) = round.findings.backlog.take() else { return };
        self.swept.clear();
        if !round.is_private() {
            self.is_caught_up = false;
        }
        // `backlog` is the range of register ids in which the missing transactions lie.
        for id in round.registers.iter().filter(|id| round.is_private() && backlog.contains(id)) {
            if let Some(register) = ctx.registers.get_mut(id) {
                register.is_caught_up = false;
            }
        }
        retry_soon(ctx);
    }

    /// Restarts the timeouts that were running when `round` began, because the round has made progress.
    pub(super) fn note_progress(&mut self, round: &Round, now: Time) {
        for ((_, kind), awaited) in &mut self.awaited {
            // Rounds run one at a time, so a long one delays the first round of either kind.
            if awaited.is_waiting(round.began) && (*kind == round.kind() || !awaited.is_ahead) {
                awaited.since = now;
            }
        }
    }

    /// Handles the end of a round that this peer has opened, and decides whether this peer has now caught up.
    /// A clean round ends the wait for that peer. This peer has caught up after a clean round if it waits for
    /// no other peer, unless its first dials are still in progress (`is_connecting`).
    pub(crate) fn round_ended(
        &mut self,
        round: &Round,
        is_connecting: bool,
        links: &Links,
        ctx: &mut Context,
    ) {
        let key = (round.peer, round.kind());
        let now = ctx.now.time;
        let is_clean = round.is_caught_up() && ctx.store.fault.is_none();
        if is_clean {
            self.awaited.remove(&key);
        } else if let Some(awaited) = self.awaited.get_mut(&key) {
            awaited.was_tried = true;
        }
        if !self.lags_in(round, ctx) {
            return;
        }
        // A truncated round may have left missing transactions unlisted.
        let may_hide_more = round.findings.is_truncated && !self.swept.contains(&key);
        if is_clean && round.is_sweep_step() {
            self.swept.insert(key);
        } else if !is_clean
            && (round.findings.has_found_missing || round.findings.has_unsettled || may_hide_more)
        {
            self.await_peer(key, WaitReason::Ahead, now);
        }
        self.forget_unlinked(links, now);
        let awaited =
            self.awaited.iter().filter(|((_, kind), wait)| *kind == round.kind() && wait.is_waiting(now));
        let awaited: Vec<PeerId> = awaited.map(|((peer, _), _)| *peer).collect();
        let may_be_caught_up = is_clean && !is_connecting;
        if round.is_private() {
            for id in round.registers.iter().filter(|_| may_be_caught_up) {
                if let Some(register) = ctx.registers.get_mut(id) {
                    register.is_caught_up |= !awaited.iter().any(|peer| register.is_shared_with(peer));
                }
            }
        } else {
            // A round with a partial peer is not enough while a linked peer holds all open registers.
            let is_best = |session| scope::is_best_partner(session, links);
            self.is_caught_up = may_be_caught_up
                && awaited.is_empty()
                && links.active_link_to(&round.peer).is_none_or(is_best);
        }
        // An open round is always retried. A private round is retried while a peer is awaited, or if it was
        // clean but came before the first dials had ended. Otherwise no awaited peer is left to try.
        if self.lags_in(round, ctx) && (!round.is_private() || is_clean || !awaited.is_empty()) {
            retry_soon(ctx);
        }
    }

    /// Whether this peer has yet to catch up on a register of the round.
    pub(super) fn lags_in(&self, round: &Round, ctx: &Context) -> bool {
        if round.is_private() { lags_in_any(&round.registers, ctx) } else { !self.is_caught_up }
    }
}

fn retry_soon(ctx: &mut Context) {
    if !ctx.is_disk_full() {
        ctx.wake_in(Timer::SyncPeriodic, RETRY_AFTER);
    }
}

fn lags_in_any(registers: &[RegisterId], ctx: &Context) -> bool {
    registers.iter().filter_map(|id| ctx.registers.get(id)).any(|register| !register.is_caught_up)
}

/// The bounds of the first range that a message lists.
pub(super) fn first_list(ranges: &[SyncRange]) -> Option<(SyncBound, SyncBound)> {
    let is_list = |range: &&SyncRange| matches!(&range.content, SyncContent::Ids(ids) if !ids.is_empty());
    ranges.iter().find(is_list).map(|range| (range.lower, range.upper))
}

/// Records in `round` that `count` transactions listed in a message are missing here, and marks them as a
/// backlog if they are many and old. `list` is the result of [`first_list`] for that message.
pub(super) fn note_missing(
    round: &mut Round,
    count: usize,
    list: Option<(SyncBound, SyncBound)>,
    session: &Session,
    ctx: &Context,
) {
    round.findings.has_found_missing |= count > 0;
    let Some((lower, upper)) = list.filter(|_| count > STRAGGLERS_MAX) else { return };
    let age_ms = |bound: SyncBound| ctx.now.wall.as_unix_ms().saturating_sub(bound.published.as_unix_ms());
    let is_new_link = ctx.now.time.since(session.since.time) < NEW_LINK_AGE;
    let is_all_old = age_ms(upper) > BACKLOG_AGE_MS && lower.register == upper.register;
    let began_before_link = is_new_link && Duration::from_millis(age_ms(lower)) > NEW_LINK_AGE;
    if is_all_old || began_before_link {
        round.findings.backlog = Some(lower.register..=upper.register);
    }
}
