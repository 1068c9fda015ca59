//! Avoids downloading the same backlog of transactions into a site more than once (docs/internals/sites.md). A *site* is a group
//! of peers that are close to each other, such as one cluster.
//!
//! The longest-running peer of the site fetches the backlog from another site immediately. The other peers take only a few
//! transactions from other sites, and get the rest within their own site.
//!
//! If its own site delivers nothing for a while, a peer fetches the backlog itself, so a faulty peer cannot block it. That
//! timeout grows with the number of peers in the site that have run longer. For a private register, a peer first asks a member in
//! its own site.

use std::time::Duration;

use rand::Rng;

use crate::context::Context;
use crate::data::register::RegisterId;
use crate::links::{Links, Session};
use crate::types::{PeerId, Time};

/// Transactions that any peer takes from another site in one round. Guess: what lost pushes leave.
const FEW_MAX: usize = 32;
/// How long after its start a link to another site may have come before the records of this peer's own. Guess: a few round trips.
const RECORDS_WAIT: Duration = Duration::from_millis(1500);
/// The wait for the own site, for each peer there that has run longer, and at most. Guess: several local rounds.
const WAIT_PER_RANK: Duration = Duration::from_secs(2);
const RANKS_MAX: u32 = 8;
/// A site that keeps bringing a little is not waited for any longer.
const DEFERRED_MAX: Duration = Duration::from_secs(600);
/// How long private registers are fetched from other sites once the own site has had no more of them. Guess: most histories take less.
const PRIVATE_EXHAUSTED_FOR: Duration = Duration::from_secs(60);
/// The interval of rounds within the site while a fetch is deferred.
pub(super) const LOCAL_ROUND_INTERVAL: Duration = Duration::from_millis(250);
/// Peers of a site that compare with another site in one interval, on average, besides the senior one.
const CROSSING_ROUNDS: f64 = 2.0;

/// Many transactions that another site has and this peer lacks.
#[derive(Debug, Clone, Copy)]
struct DeferredFetch {
    from: PeerId,
    since: Time,
    /// When the own site last brought transactions.
    progress: Time,
}

#[derive(Debug, Default)]
pub(crate) struct SiteCrossing {
    deferred: Option<DeferredFetch>,
}

/// The same for private registers.
#[derive(Debug, Default)]
pub(crate) struct PrivateCrossing {
    deferred: Option<DeferredFetch>,
    /// Until then the own site is not asked first.
    exhausted_until: Time,
}

impl PrivateCrossing {
    /// The member of this site to ask before so many transactions of these registers are requested on this link.
    pub(super) fn ask_first(
        &mut self,
        session: &Session,
        count: usize,
        registers: &[RegisterId],
        links: &Links,
        ctx: &Context,
    ) -> Option<PeerId> {
        let now = ctx.now.time;
        if count <= FEW_MAX || !ctx.sites.is_foreign(session.location) || now < self.exhausted_until {
            return None;
        }
        let shared = |peer: &PeerId| {
            registers.iter().filter(|id| ctx.registers.may_disclose(Some(**id), peer)).count()
        };
        let local = links.active().filter(|session| !ctx.sites.is_foreign(session.location));
        let (_, member) = local
            .map(|session| (shared(&session.peer.id), session.peer.id))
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

    /// A round of private registers has ended. Returns the peer of another site to ask now, if this site has no more.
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

    /// Whether so many transactions are left to this peer's site, instead of being requested on this link.
    pub(super) fn defers(&mut self, session: &Session, count: usize, links: &Links, ctx: &Context) -> bool {
        let now = ctx.now.time;
        let is_early =
            session.location.site != ctx.sites.location.site && now.since(session.since.time) < RECORDS_WAIT;
        let defers = count > FEW_MAX
            && (is_early || ctx.sites.is_foreign(session.location) && self.waits_for_site(links, ctx));
        if defers {
            let first = DeferredFetch { from: session.peer.id, since: now, progress: now };
            self.deferred = Some(DeferredFetch { from: session.peer.id, ..self.deferred.unwrap_or(first) });
        }
        defers
    }

    fn waits_for_site(&self, links: &Links, ctx: &Context) -> bool {
        let now = ctx.now.time;
        let is_patient = |fetch: DeferredFetch| {
            now.since(fetch.progress) < WAIT_PER_RANK * ctx.sites.seniority.rank.min(RANKS_MAX) + RECORDS_WAIT
                && now.since(fetch.since) < DEFERRED_MAX
        };
        let is_source = |session: &Session| {
            !ctx.sites.is_foreign(session.location) && !session.capabilities.holds.is_partial()
        };
        ctx.sites.seniority.rank > 0 && self.deferred.is_none_or(is_patient) && links.active().any(is_source)
    }

    /// A round of open registers has ended. `has_brought`: it has brought more than pushes did.
    pub(super) fn round_ended(
        &mut self,
        peer: &PeerId,
        has_brought: bool,
        is_complete: bool,
        links: &Links,
        ctx: &Context,
    ) {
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

    /// Where the next periodic round goes.
    pub(super) fn next_partner(&mut self, links: &Links, ctx: &mut Context) -> Partner {
        if let Some(fetch) = self.deferred {
            let is_due = ctx.now.time.since(fetch.since) >= RECORDS_WAIT && !self.waits_for_site(links, ctx);
            let senior = ctx.sites.seniority.senior.filter(|senior| links.is_linked(senior));
            let is_stale =
                !links.is_linked(&fetch.from) || ctx.now.time.since(fetch.since) >= 2 * DEFERRED_MAX;
            return match (is_due, senior) {
                (true, _) if is_stale => {
                    self.deferred = None;
                    Partner::Foreign
                }
                // That peer may hang, or lie.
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

/// The peer for a round. If no linked peer is of that kind, any is taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Partner {
    Local,
    Foreign,
    Peer(PeerId),
}
