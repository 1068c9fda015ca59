//! Keeps missed transactions off thin lines (docs/internals/dissemination.md#thin-lines). A peer that only
//! dials out, such as a till, is assumed to have a thin line. If a round finds that the peer lacks some, it
//! first asks a cheaper *source*:
//!
//! - A new till asks the till on its LAN before it downloads the history from the office.
//! - A till asks the office, its hub, before it downloads another shop's backlog from that shop. The other
//!   shop then uploads its backlog only once.
//!
//! Rounds on the expensive link pause during such a *detour*. It ends when transactions stop arriving, and
//! the peer then fetches the rest directly. A faulty source therefore only causes a delay.

use std::collections::BTreeMap;
use std::time::Duration;

use super::round::{Round, STRAGGLERS_MAX};
use super::schedule::Schedule;
use crate::context::Context;
use crate::context::timers::Timer;
use crate::data::register::{RegisterKind, Scope};
use crate::links::hubs::{has_thin_line, is_on_lan, is_served_by, list_hub_links};
use crate::links::{Links, Session};
use crate::types::{LinkId, PeerId, Time};

/// A detour for a backlog ends after this long without a transaction. Guess: the hub may still have to link
/// to the other shop, and to compare with it.
const BACKLOG_PATIENCE: Duration = Duration::from_secs(6);
/// The same for a few transactions. Guess: a few round trips.
const STRAGGLERS_PATIENCE: Duration = Duration::from_secs(2);
/// How often a source is asked while it delivers nothing. Guess.
const ASK_INTERVAL: Duration = Duration::from_secs(1);
/// Longest detour, even if transactions keep arriving. Guess: a LAN carries most histories in less.
const DETOUR_MAX: Duration = Duration::from_secs(600);
/// After a detour, the link gets no further one for this long. Guess: enough to begin a download.
const DIRECT_FOR: Duration = Duration::from_secs(10);
/// For this long after its start, a peer leaves a backlog alone, because it may yet find a peer on its LAN.
/// Guess: it dials the neighbours that it remembers at once.
const NEIGHBOUR_SEARCH: Duration = Duration::from_secs(1);
/// The same for a peer that starts with an empty store, and so remembers no neighbour. A new till links to
/// the next one after about 3 s (measured).
const FIRST_NEIGHBOUR_SEARCH: Duration = Duration::from_secs(6);

/// Where this peer expects the missing transactions from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Source {
    /// A peer on the LAN, which either has the transactions or not.
    Neighbour(PeerId),
    /// A hub, which may still be downloading the transactions itself.
    Hub(PeerId),
    /// A peer on the LAN that this peer has yet to find.
    Undiscovered,
}

/// The detour around one link.
#[derive(Debug)]
struct Detour {
    /// The remote peer of that link.
    peer: PeerId,
    source: Source,
    began: Time,
    /// How long to wait for the next transaction.
    patience: Duration,
    ends_at: Time,
    /// When to open the next round with the source.
    ask_at: Time,
}

/// The detours, with at most one entry for each link and kind of registers.
#[derive(Debug, Default)]
pub(super) struct Detours {
    running: BTreeMap<(LinkId, RegisterKind), Detour>,
    /// Until when transactions are fetched directly, on the links whose detour has ended.
    direct_until: BTreeMap<(LinkId, RegisterKind), Time>,
    /// Until when this peer may yet find a peer on its LAN.
    search_until: Time,
}

impl Detours {
    pub(super) fn new(is_store_empty: bool, now: Time) -> Self {
        let search = if is_store_empty { FIRST_NEIGHBOUR_SEARCH } else { NEIGHBOUR_SEARCH };
        Self { search_until: now + search, ..Self::default() }
    }

    pub(super) fn pauses(&self, link: LinkId, kind: RegisterKind) -> bool {
        self.running.contains_key(&(link, kind))
    }

    /// The peers whose transactions this peer expects from a cheaper source.
    pub(super) fn bypassed_peers(&self) -> impl Iterator<Item = PeerId> {
        self.running.values().map(|detour| detour.peer)
    }

    /// Decides whether to get the `count` transactions that a round on the link of `session` has found from a
    /// cheaper source. If so, begins a detour.
    pub(super) fn defers(
        &mut self,
        session: &Session,
        round: &Round,
        count: usize,
        links: &Links,
        ctx: &mut Context,
    ) -> bool {
        let now = ctx.now.time;
        let key = (session.link, round.kind());
        let is_direct = self.direct_until.get(&key).is_some_and(|until| now < *until);
        if count == 0 || is_direct || !has_thin_line(ctx) || is_on_lan(session) {
            return false;
        }
        if self.running.contains_key(&key) {
            return true;
        }
        let is_backlog = count > STRAGGLERS_MAX;
        let may_find_neighbour =
            now < self.search_until && ctx.config.discovery.lan && !ctx.local_addresses.is_empty();
        let undiscovered = (is_backlog && may_find_neighbour).then_some(Source::Undiscovered);
        let Some(source) = find_source(session, round, is_backlog, links, ctx).or(undiscovered) else {
            return false;
        };
        let patience = if is_backlog { BACKLOG_PATIENCE } else { STRAGGLERS_PATIENCE };
        let ends_at = if source == Source::Undiscovered { self.search_until } else { now + patience };
        let peer = session.peer.id;
        self.running.insert(key, Detour { peer, source, began: now, patience, ends_at, ask_at: now });
        ctx.wake_at(Timer::SyncRound, now);
        true
    }

    /// Handles a new link. If it leads to a peer on the LAN, the downloads over the line stop. The rounds
    /// that follow them then begin detours.
    pub(super) fn link_ready(
        &mut self,
        session: &Session,
        schedule: &mut Schedule,
        links: &Links,
        ctx: &mut Context,
    ) {
        if !has_thin_line(ctx) || !is_on_lan(session) {
            return;
        }
        self.direct_until.clear();
        self.search_until = ctx.now.time;
        for detour in self.running.values_mut().filter(|detour| detour.source == Source::Undiscovered) {
            detour.ends_at = ctx.now.time;
        }
        for download in schedule.downloads_mut() {
            let is_over_line = links.active_link_to(&download.peer).is_some_and(|from| !is_on_lan(from));
            if is_over_line && may_supply(session, download, ctx) {
                download.abandon();
            }
        }
        ctx.wake_at(Timer::SyncRound, ctx.now.time);
    }

    pub(super) fn link_ended(&mut self, link: LinkId) {
        self.running.retain(|(other, _), _| *other != link);
        self.direct_until.retain(|(other, _), _| *other != link);
    }

    /// Handles the end of a round or download. `has_brought`: it brought transactions that no push brought.
    /// `is_own`: this peer opened the round, and so knows whether it compared everything.
    pub(super) fn round_ended(&mut self, round: &Round, has_brought: bool, is_own: bool, now: Time) {
        let is_exhausted = is_own && round.is_caught_up();
        for (_, detour) in self.running.iter_mut().filter(|((_, kind), _)| *kind == round.kind()) {
            if has_brought {
                detour.note_progress(now);
            } else if is_exhausted && detour.source == Source::Neighbour(round.peer) {
                detour.ends_at = now;
            }
        }
    }

    /// Queues rounds with the sources, and with the peers whose detour has ended. Returns when to call again.
    pub(super) fn advance(&mut self, schedule: &mut Schedule, now: Time) -> Option<Time> {
        self.running.retain(|&(link, kind), detour| {
            if schedule.rounds().any(|(.., round)| round.kind() == kind && round.transfer.is_arriving()) {
                detour.note_progress(now);
            }
            if now >= detour.ends_at {
                if detour.source != Source::Undiscovered {
                    self.direct_until.insert((link, kind), now + DIRECT_FOR);
                }
                schedule.enqueue_first(detour.peer, kind);
                return false;
            }
            if now >= detour.ask_at {
                detour.ask_at = now + ASK_INTERVAL;
                if let Source::Neighbour(source) | Source::Hub(source) = detour.source {
                    schedule.enqueue_first(source, kind);
                }
            }
            true
        });
        self.running.values().map(|detour| detour.ends_at.min(detour.ask_at)).min()
    }
}

impl Detour {
    /// Prolongs the detour, because transactions are arriving.
    fn note_progress(&mut self, now: Time) {
        if self.source != Source::Undiscovered {
            self.ends_at = (now + self.patience).min(self.began + DETOUR_MAX);
            self.ask_at = now + ASK_INTERVAL;
        }
    }
}

/// A cheaper source than the remote peer of `session` for what `round` has found. The first choice is a hub
/// that also serves that peer, even for a few transactions: each shop that fetched them directly would cost
/// the other shop an upload. The second choice is a peer on the LAN, but only for a backlog.
fn find_source(
    session: &Session,
    round: &Round,
    is_backlog: bool,
    links: &Links,
    ctx: &Context,
) -> Option<Source> {
    let serves = |hub: &&Session| is_served_by(session, &hub.peer.id) && may_supply(hub, round, ctx);
    if let Some(hub) = list_hub_links(links, ctx).find(serves).filter(|_| !session.capabilities.is_hub) {
        return Some(Source::Hub(hub.peer.id));
    }
    if !is_backlog {
        return None;
    }
    // The incarnation is the time of a peer's start. The peer that started first most likely has the history.
    let neighbours = links.active().filter(|other| is_on_lan(other) && may_supply(other, round, ctx));
    neighbours
        .min_by_key(|neighbour| neighbour.incarnation)
        .map(|neighbour| Source::Neighbour(neighbour.peer.id))
}

/// Whether the remote peer of `source` holds any register that `round` compares.
fn may_supply(source: &Session, round: &Round, ctx: &Context) -> bool {
    if round.scope == Scope::Private {
        round.registers.iter().any(|id| source.may_know(Some(*id), ctx))
    } else {
        ctx.config.holds.shared_with(&source.capabilities.holds).is_none_or(|shared| !shared.is_empty())
    }
}
