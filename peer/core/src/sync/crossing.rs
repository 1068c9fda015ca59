//! Avoids downloading the same backlog of transactions into a site more than once (docs/internals/sites.md).
//!
//! The longest-running peer of the site fetches the backlog from another site immediately. The other peers
//! take only a few transactions from other sites, and get the rest within their own site.
//!
//! If its own site delivers nothing for a while, a peer fetches the backlog itself, so a faulty peer cannot
//! block it. That timeout grows with the number of peers in the site that have run longer. For a private
//! register, a peer first asks a member in its own site.
//!
//! A peer's *rank* is the number of peers in its site that have run longer, and the *senior* peer has rank 0.

use std::time::Duration;

use rand::RngExt;

use crate::context::Context;
use crate::data::register::RegisterId;
use crate::links::{Links, Session};
use crate::types::{PeerId, Time};

/// Any peer may fetch this many transactions from another site in one round. Guess: as many as lost pushes
/// leave missing.
const DIRECT_FETCH_MAX: usize = 32;
/// A link to another site may open before this peer has learnt of the peers in its own site. Large fetches
/// wait until the link is this old. Guess: a few round trips.
const RECORDS_WAIT: Duration = Duration::from_millis(1500);
/// How long this peer waits for its own site to deliver, for each peer there that has run longer. Guess:
/// several local rounds.
const WAIT_PER_RANK: Duration = Duration::from_secs(2);
/// Higher ranks do not lengthen the wait.
const RANKS_MAX: u32 = 8;
/// Longest deferral of a fetch, even if this peer's site keeps delivering a few transactions.
const DEFERRED_MAX: Duration = Duration::from_secs(600);
/// Once this peer's site has no more private transactions to deliver, they are fetched directly from other
/// sites for this long. Guess: most histories take less.
const PRIVATE_EXHAUSTED_FOR: Duration = Duration::from_secs(60);
/// The interval of rounds within the site while a fetch is deferred.
pub(super) const LOCAL_ROUND_INTERVAL: Duration = Duration::from_millis(250);
/// On average, this many peers of a site, besides the senior one, open a round with another site in each
/// interval.
const CROSSING_ROUNDS: f64 = 2.0;

/// A backlog that another site has, and that this peer has not requested because it expects the transactions
/// from its own site.
#[derive(Debug, Clone, Copy)]
struct DeferredFetch {
    /// The peer of the other site that has the backlog.
    from: PeerId,
    since: Time,
    /// When this peer's site last delivered transactions.
    progress: Time,
}

/// Decides when to fetch transactions of open registers from another site.
#[derive(Debug, Default)]
pub(crate) struct SiteCrossing {
    deferred: Option<DeferredFetch>,
}

/// Decides when to fetch transactions of private registers from another site.
#[derive(Debug, Default)]
pub(crate) struct PrivateCrossing {
    deferred: Option<DeferredFetch>,
    /// Until this time, fetches go directly to other sites, because this peer's site had no more to deliver.
    exhausted_until: Time,
}

impl PrivateCrossing {
    /// Called before `count` transactions of `registers` are requested from the peer of `session`. Returns
    /// the member in this peer's site that shares the most of these registers, to be asked first. Returns
    /// `None` if the request can go ahead.
    pub(super) fn member_to_ask_first(
        &mut self,
        session: &Session,
        count: usize,
        registers: &[RegisterId],
        links: &Links,
        ctx: &Context,
    ) -> Option<PeerId> {
        let now = ctx.now.time;
        if count <= DIRECT_FETCH_MAX || !ctx.sites.is_foreign(session.location) || now < self.exhausted_until
        {
            return None;
        }
        let count_shared = |peer: &PeerId| {
            registers.iter().filter(|id| ctx.registers.may_disclose(Some(**id), peer)).count()
        };
        let local = links.active().filter(|session| !ctx.sites.is_foreign(session.location));
        let (_, member) = local
            .map(|session| (count_shared(&session.peer.id), session.peer.id))
            .filter(|(shared, _)| *shared > 0)
            .max()?;
        let fetch =
            *self.deferred.get_or_insert(DeferredFetch { from: session.peer.id, since: now, progress: now });
        if now.since(fetch.progress) > WAIT_PER_RANK || now.since(fetch.since) > DEFERRED_MAX {
            self.stop_deferring(now);
            return None;
        }
        Some(member)
    }

    /// Handles the end of a round about private registers. If the round was within this site and brought
    /// nothing, returns the peer of another site to ask now.
    pub(super) fn round_ended(
        &mut self,
        peer: &PeerId,
        has_brought: bool,
        links: &Links,
        ctx: &Context,
    ) -> Option<PeerId> {
        let is_local =
            links.active_link_to(peer).is_some_and(|session| !ctx.sites.is_foreign(session.location));
        let fetch = self.deferred.as_mut().filter(|_| is_local)?;
        fetch.progress = ctx.now.time;
        if has_brought { None } else { self.stop_deferring(ctx.now.time) }
    }

    fn stop_deferring(&mut self, now: Time) -> Option<PeerId> {
        self.exhausted_until = now + PRIVATE_EXHAUSTED_FOR;
        self.deferred.take().map(|fetch| fetch.from)
    }
}

impl SiteCrossing {
    pub(crate) fn is_deferring(&self) -> bool {
        self.deferred.is_some()
    }

    /// Whether to get `count` missing transactions from this peer's own site, instead of requesting them from
    /// the peer of `session`. Records the deferral.
    pub(super) fn defers(&mut self, session: &Session, count: usize, links: &Links, ctx: &Context) -> bool {
        let now = ctx.now.time;
        // On a new link, the sites are compared directly, because `is_foreign` needs the peers' records.
        let is_new_foreign_link =
            session.location.site != ctx.sites.location.site && now.since(session.since.time) < RECORDS_WAIT;
        let site_may_deliver = || ctx.sites.is_foreign(session.location) && self.waits_for_site(links, ctx);
        let defers = count > DIRECT_FETCH_MAX && (is_new_foreign_link || site_may_deliver());
        if defers {
            let first = DeferredFetch { from: session.peer.id, since: now, progress: now };
            self.deferred = Some(DeferredFetch { from: session.peer.id, ..self.deferred.unwrap_or(first) });
        }
        defers
    }

    /// Whether this peer's site can be expected to deliver: this peer is not the senior one, its wait has not
    /// timed out, and it is linked to a local peer that holds all open registers.
    fn waits_for_site(&self, links: &Links, ctx: &Context) -> bool {
        let now = ctx.now.time;
        let is_within_timeout = |fetch: DeferredFetch| {
            now.since(fetch.progress) < WAIT_PER_RANK * ctx.sites.seniority.rank.min(RANKS_MAX) + RECORDS_WAIT
                && now.since(fetch.since) < DEFERRED_MAX
        };
        let is_source = |session: &Session| {
            !ctx.sites.is_foreign(session.location) && !session.capabilities.holds.is_partial()
        };
        ctx.sites.seniority.rank > 0
            && self.deferred.is_none_or(is_within_timeout)
            && links.active().any(is_source)
    }

    /// Handles the end of a round about open registers. `has_brought`: the round brought transactions that no
    /// push brought. `is_complete`: this peer opened the round, and it compared everything.
    pub(super) fn round_ended(
        &mut self,
        peer: &PeerId,
        has_brought: bool,
        is_complete: bool,
        links: &Links,
        ctx: &Context,
    ) {
        // If each site has its own grid (`is_split`), a site without one may count as this peer's site.
        let is_local = links.active_link_to(peer).is_some_and(|session| {
            session.location.site == ctx.sites.location.site
                || ctx.sites.is_split() && !ctx.sites.is_foreign(session.location)
        });
        match &mut self.deferred {
            Some(fetch) if is_local && has_brought => fetch.progress = ctx.now.time,
            Some(fetch) if is_complete && (!is_local || fetch.from == *peer) => self.deferred = None,
            _ => {}
        }
    }

    /// Chooses the partner of the next periodic round. While a fetch is deferred, that is a peer of this site
    /// until the wait is over, and then a peer of another site. Otherwise most rounds stay within the site:
    /// the senior peer asks another site in half of its rounds, and the others share `CROSSING_ROUNDS`.
    pub(super) fn next_partner(&mut self, links: &Links, ctx: &mut Context) -> Partner {
        if let Some(fetch) = self.deferred {
            let is_wait_over =
                ctx.now.time.since(fetch.since) >= RECORDS_WAIT && !self.waits_for_site(links, ctx);
            let senior = ctx.sites.seniority.senior.filter(|senior| links.is_linked(senior));
            let is_stale =
                !links.is_linked(&fetch.from) || ctx.now.time.since(fetch.since) >= 2 * DEFERRED_MAX;
            return match (is_wait_over, senior) {
                (true, _) if is_stale => {
                    self.deferred = None;
                    Partner::Foreign
                }
                // Choose the peer with the backlog only half of the time, because it may hang or lie.
                (true, _) if ctx.rng.random_bool(0.5) => Partner::Peer(fetch.from),
                (true, _) => Partner::Foreign,
                (false, Some(senior)) if ctx.rng.random_bool(0.5) => Partner::Peer(senior),
                (false, _) => Partner::Local,
            };
        }
        let Some(site) = ctx.sites.own() else { return Partner::Local };
        let share = if ctx.sites.seniority.rank == 0 {
            0.5
        } else {
            (CROSSING_ROUNDS / site.members as f64).min(0.5)
        };
        if ctx.rng.random_bool(share) { Partner::Foreign } else { Partner::Local }
    }
}

/// The partner for a round: a peer of this site, a peer of another site, or a given peer. If no linked peer
/// is in the wanted kind of site, any linked peer is chosen.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Partner {
    Local,
    Foreign,
    Peer(PeerId),
}
