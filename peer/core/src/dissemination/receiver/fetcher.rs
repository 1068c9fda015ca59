//! Requests missing transactions from other peers (docs/internals/dissemination.md). Owns `Timer::Fetch`.
//!
//! If an announced id is unknown, this peer waits briefly for the push, and then requests the transaction
//! from a peer that announced it.
//!
//! A push may carry only a digest of the signer's certificate. If this peer does not know that certificate,
//! it immediately requests the transaction with the full certificate.
//!
//! What cannot be fetched is left to reconciliation.

use std::time::Duration;

use super::fetches::{ANNOUNCED_BOUNDS, DueFetches, Fetches};
use super::unresolved::UnresolvedPushes;
use crate::context::timers::Timer;
use crate::context::{Context, Signal};
use crate::data::envelope::Referring;
use crate::dissemination::salts;
use crate::dissemination::salts::ShortId;
use crate::dissemination::tables::Tables;
use crate::dissemination::tables::intake::Intake;
use crate::dissemination::tables::seen::RecentTransactions;
use crate::event::{EvidenceKind, SendPriority};
use crate::links::Links;
use crate::message::{Message, Push, short_id};
use crate::types::bounds::IDS_PER_FRAME_MAX;
use crate::types::{LinkId, TxId};
use crate::view::Size;

/// The wait before an announced transaction is fetched, in mean one-way delays, while no pushes are lost.
/// Fetching before the push arrives causes duplicates: 1.25 gives 1.081 copies of a transaction in 100 peers
/// at 80 ms, 1.3 gives 1.07 (simulated).
const WAIT_DELAYS: f64 = 1.3;
/// The wait while many pushes are lost. In between, the wait is interpolated.
const WAIT_DELAYS_LOSSY: f64 = 0.9;
/// Shortest wait for an announced transaction whose push may be in flight; covers a scheduling delay. Guess.
const FETCH_WAIT_MIN: Duration = Duration::from_millis(10);
/// Shortest wait if the announcer is in another site, from where a needless fetch costs money. The wait is
/// also at least half the one-way delay to that announcer. Guess.
const FOREIGN_WAIT_MIN: Duration = Duration::from_millis(50);
/// An announcement of more ids than this shows that the network is busy. Pushes may then be queued, and
/// fetching them would double the load just when there is too much of it. The wait grows with each further
/// id. Guesses.
const IDS_WITHOUT_LOAD: usize = 8;
/// The extra wait for each id beyond `IDS_WITHOUT_LOAD`.
const WAIT_PER_ID: Duration = Duration::from_millis(10);
/// The limit of that extra wait.
const LOAD_WAIT_MAX: Duration = Duration::from_secs(2);
/// Time that an announcer needs to answer, on top of the round trip: one read from its store. Guess.
const ANSWER_TIME: Duration = Duration::from_millis(30);
/// How many peers are asked for transactions that the disk has lost. Guess: a single peer may not hold them,
/// and reconciliation covers the peers that are not asked.
const LOST_FETCH_LINKS_MAX: usize = 3;

/// The transactions that this peer knows of and lacks.
#[derive(Debug)]
pub(crate) struct Fetcher {
    announced: Fetches<ShortId>,
    unresolved: UnresolvedPushes,
}

impl Default for Fetcher {
    fn default() -> Self {
        Self { announced: Fetches::new(ANNOUNCED_BOUNDS), unresolved: UnresolvedPushes::default() }
    }
}

impl Fetcher {
    pub(crate) fn sizes(&self) -> [Size; 2] {
        [self.announced.size(), self.unresolved.size()]
    }

    /// Handles an announcement: unknown transactions are fetched from the announcer unless a push brings them
    /// soon.
    pub(crate) fn receive_announcement(
        &mut self,
        link: LinkId,
        salt: u64,
        short_ids: &[[u8; 8]],
        tables: &mut Tables<'_>,
        links: &Links,
        ctx: &mut Context,
    ) {
        let Some(session) = links.get(link) else { return };
        if !salts::is_salt(&ctx.config.network, ctx.now.wall, salt) {
            // The salt is of another epoch: the clocks differ by more than ten minutes. Reconciliation brings
            // these transactions.
            return;
        }
        let delays = WAIT_DELAYS + (WAIT_DELAYS_LOSSY - WAIT_DELAYS) * tables.misses.lossiness();
        let load_wait =
            (WAIT_PER_ID * short_ids.len().saturating_sub(IDS_WITHOUT_LOAD) as u32).min(LOAD_WAIT_MAX);
        let is_foreign = ctx.sites.is_foreign(session.location);
        let wait_min = if is_foreign {
            let half_one_way_delay = session.rtt.smoothed().unwrap_or_default() / 4;
            FOREIGN_WAIT_MIN.max(half_one_way_delay)
        } else {
            FETCH_WAIT_MIN
        };
        let wait = links.mean_delay().mul_f64(delays).max(wait_min) + load_wait;
        for short in short_ids {
            if let Some(id) = tables.seen.by_short(salt, *short) {
                // The transaction is known. If its body is still arriving, the announcer can supply chunks.
                // An announcer in another site is not used: the chunks come from the peer that received the
                // transaction for this site.
                if !is_foreign {
                    tables.bodies.add_announcer(&id, session.peer.id);
                }
            } else {
                let due = self.announced.announced((salt, *short), link, ctx.now.time + wait);
                ctx.wake_at(Timer::Fetch, due);
            }
        }
    }

    /// Schedules the fetch of a push from `link` whose certificate is unknown. `ack`: the push's frame, as
    /// link and sequence number, to be acknowledged once the transaction is durable.
    pub(super) fn add_unresolved(
        &mut self,
        link: LinkId,
        push: &Push<Referring>,
        id: TxId,
        ack: Option<(LinkId, u64)>,
        seen: &RecentTransactions,
        ctx: &mut Context,
    ) {
        // An announcer has shown only a short id, and may not be a member of the register. So a private
        // transaction is requested only from the peer that pushed it.
        let is_open = push.envelope.header().private.is_none();
        let sources = self.take_announcers(&id, seen).into_iter().filter(|_| is_open).chain([link]);
        ctx.wake_at(Timer::Fetch, self.unresolved.add(id, push, ack, sources, ctx.now.time));
    }

    /// If an earlier copy of this push had an unknown certificate, copies its routing fields into `push`.
    /// Returns the frame of that copy, which is still to be acknowledged.
    pub(super) fn restore_route(&mut self, id: &TxId, push: &mut Push) -> Option<(LinkId, u64)> {
        self.unresolved.arrived(id, push)
    }

    /// Cancels all fetches of a transaction that has arrived. Returns the links that announced it.
    pub(super) fn cancel(&mut self, id: &TxId, seen: &RecentTransactions) -> Vec<LinkId> {
        self.unresolved.remove(id);
        self.take_announcers(id, seen)
    }

    /// Cancels the fetch by short id, under every salt in use. Returns the links that announced the
    /// transaction.
    fn take_announcers(&mut self, id: &TxId, seen: &RecentTransactions) -> Vec<LinkId> {
        if self.announced.is_empty() {
            return Vec::new();
        }
        seen.salts().flat_map(|salt| self.announced.arrived(&(salt, short_id(salt, id)))).collect()
    }

    /// Fetches announced transactions that have not arrived, and transactions whose certificate is unknown.
    pub(crate) fn send_due(&mut self, intake: &Intake, links: &mut Links, ctx: &mut Context) {
        let now = ctx.now.time;
        let DueFetches { requests, unanswered, abandoned, next } =
            self.unresolved.due(now, answer_time(links));
        ctx.wake_at(Timer::Fetch, next);
        for (link, ids) in requests {
            // `whole` asks for the full certificate. The salt is unused without short ids.
            let fetch = Message::Fetch { ids, salt: 0, short_ids: Vec::new(), whole: true };
            links.send(link, SendPriority::Control, fetch, ctx);
        }
        let detail = "a certificate that it referred to did not come when it was asked for";
        report_unanswered(unanswered, detail, links, ctx);
        for id in abandoned {
            if intake.get(&id).is_none() {
                ctx.signal(Signal::Arrived { id, is_kept: false });
            }
        }
        let DueFetches { requests, unanswered, next, .. } = self.announced.due(now, answer_time(links));
        ctx.wake_at(Timer::Fetch, next);
        for (link, missing) in requests {
            // A frame has the short ids of only one salt.
            for of_salt in missing.chunk_by(|(one, _), (other, _)| one == other) {
                let salt = of_salt[0].0;
                let short_ids = of_salt.iter().map(|(_, short)| *short).collect();
                let fetch = Message::Fetch { ids: Vec::new(), salt, short_ids, whole: false };
                links.send(link, SendPriority::Control, fetch, ctx);
            }
        }
        report_unanswered(unanswered, "what it announced did not come when it was asked for", links, ctx);
    }
}

/// The timeout of a fetch on a link; `None` if the link is closed.
fn answer_time(links: &Links) -> impl Fn(LinkId) -> Option<Duration> {
    |link| links.get(link).map(|session| session.rtt.answer() + ANSWER_TIME)
}

/// Reports the peers that did not answer a fetch. This costs them no reputation, because they may be
/// overloaded.
fn report_unanswered(unanswered: Vec<LinkId>, detail: &str, links: &Links, ctx: &mut Context) {
    for peer in unanswered.into_iter().filter_map(|link| links.get(link)).map(|session| session.peer.id) {
        ctx.report(peer, EvidenceKind::Unanswered, detail.to_owned());
    }
}

/// Asks a few peers for transactions that the disk has lost. Does nothing if this peer has private registers,
/// because the ids may be private. Reconciliation finds the transactions in either case.
pub(crate) fn fetch_lost(ids: &[TxId], links: &mut Links, ctx: &mut Context) {
    if !ctx.registers.is_empty() {
        return;
    }
    let active_links = links.active_links().iter().map(|(_, link)| *link);
    for link in active_links.take(LOST_FETCH_LINKS_MAX).collect::<Vec<_>>() {
        for ids in ids.chunks(IDS_PER_FRAME_MAX) {
            let fetch = Message::Fetch { ids: ids.to_vec(), salt: 0, short_ids: Vec::new(), whole: false };
            links.send(link, SendPriority::Control, fetch, ctx);
        }
    }
}
