//! Decides what to dial and when: bootstrap addresses, members that the grid needs, and members that may be
//! gone. `Connector` calls `DialScheduler::dial` whenever `Timer::Dial` fires.
//!
//! A *candidate* is a member that the grid wants dialled. A *forgotten* peer was dropped from the member
//! table because it stayed unreachable. The *width* is the present limit on concurrent dials. This peer is
//! *cut off* while it has no link to the wider network.
//!
//! The scheduler also computes this peer's connectivity `State`, from whether the grid's links are up.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::bootstrap::Bootstrap;
use super::directory::Directory;
use super::failure::Contacts;
use super::known_records::Member;
use super::tombstones::TOMBSTONES_MAX;
use super::window::{DIALS_MAX, DialWindow};
use crate::context::timers::Timer;
use crate::context::{Context, Operations, Phase};
use crate::event::{Event, Output};
use crate::links::Links;
use crate::network::grid::{Picker, Tally};
use crate::network::site::Sites;
use crate::types::{Address, OpId, PeerId, Time};
use crate::view::{Size, State};

/// Delay from a change of members or links to the next dials, so that a burst of changes costs one scan of
/// the members. Well below the two WAN round trips that a dial takes. Guess.
pub(super) const DIAL_PAUSE: Duration = Duration::from_millis(25);
/// The peer with the higher id lets the other dial first for this long, so that duplicate links are rare.
pub(super) const HIGHER_ID_WAIT: Duration = Duration::from_secs(1);
/// While the grid lacks links, candidates are recomputed at least this often: a member that was skipped
/// because of a pending dial may be needed after all. Guess.
const CANDIDATES_TTL: Duration = Duration::from_secs(10);
/// Delay from a new link until the candidates are recomputed. The link may have been the last one missing,
/// and the reported state depends on that. Guess.
const RECHECK_AFTER_LINK: Duration = Duration::from_secs(1);
/// How long after its start a peer waits for its dials before it counts as caught up. Guess: a handshake
/// around the world.
const FIRST_DIALS_WAIT: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub(crate) enum DialPurpose {
    Bootstrap(Address),
    /// `visit`: the dial only checks that the member is alive, or how near it is; the grid does not need the
    /// link.
    Member {
        peer: PeerId,
        address: Address,
        visit: bool,
    },
    /// A visit to a peer that was forgotten here, or to a member whose addresses have not worked from here.
    Forgotten,
}

struct Candidates {
    /// The members to dial now, best last.
    due: Vec<PeerId>,
    /// When the backoff of a wanted member ends next.
    retry_at: Option<Time>,
    /// Whether the grid needs any dial beyond the pending ones.
    needs_dials: bool,
}

/// Pending dials, and the state that decides the next ones.
#[derive(Debug, Default)]
pub(crate) struct DialScheduler {
    pub(crate) bootstrap: Bootstrap,
    /// The backoff and the failures of each member.
    pub(crate) contacts: Contacts,
    pub(super) banned: BTreeSet<PeerId>,
    /// Peers that the network has shut out. The state does not count their links as missing.
    pub(super) excluded: BTreeSet<PeerId>,
    /// The members of a network without an operator; empty in other networks.
    pub(crate) roster: BTreeSet<PeerId>,
    pub(crate) operations: Operations<DialPurpose>,
    /// Cached dial candidates, best last. `None` if they must be recomputed.
    cached_candidates: Option<Vec<PeerId>>,
    candidates_until: Option<Time>,
    /// Whether the grid needed further dials when the candidates were computed, including dials that wait for
    /// their backoff.
    needs_dials: bool,
    forgotten: BTreeMap<PeerId, Address>,
    dialling: usize,
    pub(crate) window: DialWindow,
    /// The connectivity state that was last reported in an event.
    last_state: State,
}

impl DialScheduler {
    pub(super) fn sizes(&self) -> [Size; 2] {
        [
            Size { name: "dials under way", len: self.dialling, max: DIALS_MAX },
            Size { name: "forgotten members to dial", len: self.forgotten.len(), max: TOMBSTONES_MAX },
        ]
    }

    /// Dials a forgotten peer once, when the other dials leave room. If it answers, its hello makes it a
    /// member again. Also serves for a member that is out of reach (see `out_of_reach.rs`).
    pub(crate) fn recheck(&mut self, peer: PeerId, address: Address, ctx: &mut Context) {
        if self.forgotten.len() < TOMBSTONES_MAX {
            self.forgotten.insert(peer, address);
            ctx.wake_in(Timer::Dial, DIAL_PAUSE);
        }
    }

    /// Recomputes the dial candidates after `DIAL_PAUSE`.
    pub(super) fn invalidate_candidates(&mut self, ctx: &mut Context) {
        self.cached_candidates = None;
        ctx.wake_in(Timer::Dial, DIAL_PAUSE);
    }

    /// Handles a change of a member or its link. Recomputes the dial candidates only if the grid is affected:
    /// in a large network members join and leave all the time, and that seldom matters.
    pub(super) fn changed(&mut self, peer: &PeerId, directory: &Directory, links: &Links, ctx: &mut Context) {
        if matters_to_grid(peer, directory, links, ctx) {
            self.invalidate_candidates(ctx);
        } else if self.contacts.is_suspected(peer) {
            ctx.wake_in(Timer::Dial, DIAL_PAUSE);
        }
    }

    /// Handles a lost link or a failed dial: schedules dials, and recomputes the candidates if the grid is
    /// affected.
    pub(super) fn lost(&mut self, peer: &PeerId, directory: &Directory, links: &Links, ctx: &mut Context) {
        if matters_to_grid(peer, directory, links, ctx) {
            self.cached_candidates = None;
        }
        ctx.wake_in(Timer::Dial, DIAL_PAUSE);
    }

    /// Replaces the set of banned peers and recomputes the dial candidates at once.
    pub(crate) fn set_banned(&mut self, banned: BTreeSet<PeerId>, ctx: &mut Context) {
        self.banned = banned;
        self.cached_candidates = None;
        ctx.wake_at(Timer::Dial, ctx.now.time);
    }

    pub(super) fn end(&mut self, op: OpId) -> Option<DialPurpose> {
        let dial = self.operations.end(op)?;
        self.dialling = self.dialling.saturating_sub(1);
        Some(dial)
    }

    /// Blocks dials to the peer until `until`, and resets the backoff of its earlier failures.
    pub(super) fn hold(&mut self, peer: &PeerId, until: Time) {
        self.contacts.renewed(peer, until);
        self.bootstrap.lost(peer, until);
    }

    /// Starts the dials that are due, as far as the limits allow: bootstrap addresses first, then the grid's
    /// candidates, members that may be gone, and forgotten peers. Sets `Timer::Dial` for the next dial.
    pub(super) fn dial(&mut self, directory: &Directory, links: &Links, ctx: &mut Context) {
        let now = ctx.now.time;
        let free_links = ctx.config.limits.links_max.saturating_sub(links.len() + self.dialling);
        let width = self.window.width.saturating_sub(links.count_dialled_awaiting_hello());
        // `- 1` leaves room for the further slot that members get below.
        let slots = width.min(DIALS_MAX - 1).saturating_sub(self.dialling).min(free_links);
        // A peer is settled if it needs no bootstrap dial. A dialable member needs none while this peer is
        // connected: it is dialled if the grid needs it.
        let is_connected = !links.is_cut_off();
        let banned = &self.banned;
        let is_settled = |peer: &PeerId| {
            // A shortcut is not enough: a peer learns its own addresses only over ordinary links.
            links.is_reached_without_shortcut(peer)
                || is_connected && directory.is_dialable(peer, &ctx.sites)
                || banned.contains(peer)
        };
        let due = self.bootstrap.due(now, slots, &ctx.config.advertise, is_settled);
        let mut next = self.bootstrap.next(&ctx.config.advertise, is_settled);
        for address in due {
            self.begin(DialPurpose::Bootstrap(address.clone()), address, None, ctx);
        }
        // Dead bootstrap addresses can occupy all slots for ever, so members always get one further slot.
        let width = match self.bootstrap.count_dialling() {
            0 => width,
            pending => width.max(pending + 1),
        };
        if self.cached_candidates.is_none() || self.candidates_until.is_some_and(|until| until <= now) {
            let Candidates { due, retry_at, needs_dials } = self.candidates(directory, links, ctx);
            let expires_at = needs_dials.then_some(now + CANDIDATES_TTL);
            self.cached_candidates = Some(due);
            self.candidates_until = retry_at.into_iter().chain(expires_at).min();
            self.needs_dials = needs_dials;
            self.note_state(directory, links, ctx);
        } else if links.is_cut_off() || self.last_state != State::Online && !self.needs_dials {
            // The last link has ended, or the last pending dial may have succeeded. Neither recomputes the
            // candidates.
            self.note_state(directory, links, ctx);
        }
        let (mut suspected, next_suspected) = self.suspected(directory, ctx);
        let mut candidates = self.cached_candidates.take().unwrap_or_default();
        let had_candidates = !candidates.is_empty();
        self.dial_from(&mut candidates, width, directory, links, ctx);
        self.cached_candidates.get_or_insert(candidates);
        if had_candidates {
            self.recheck_if_degraded(now);
        }
        self.dial_from(&mut suspected, width, directory, links, ctx);
        self.dial_forgotten(width, directory, links, ctx);
        next = next.into_iter().chain(self.candidates_until).chain(next_suspected).min();
        // Due dials that did not start wait for a free slot. The end of a dial sets this timer again.
        ctx.wake_at(Timer::Dial, next.filter(|next| *next > now));
    }

    fn dial_forgotten(&mut self, width: usize, directory: &Directory, links: &Links, ctx: &mut Context) {
        while self.dialling < width && links.len() + self.dialling < ctx.config.limits.links_max {
            let Some((peer, address)) = self.forgotten.pop_first() else { break };
            if directory.members.get(&peer).is_none_or(Member::is_out_of_reach)
                && !links.is_reached(&peer)
                && !self.banned.contains(&peer)
            {
                self.begin(DialPurpose::Forgotten, address, Some(peer), ctx);
            }
        }
    }

    /// Dials these members for a visit, as far as the grid's dials leave room.
    pub(super) fn visit(
        &mut self,
        peers: &[PeerId],
        directory: &Directory,
        links: &Links,
        ctx: &mut Context,
    ) {
        for peer in peers {
            let may_dial = self.dialling < self.window.width
                && links.len() + self.dialling < ctx.config.limits.links_max
                && !self.banned.contains(peer)
                && self.contacts.next(peer).is_some_and(|at| at <= ctx.now.time);
            if let Some(member) = directory.members.get(peer).filter(|_| may_dial) {
                // `true`: the link is a visit.
                self.dial_member(*peer, member, true, ctx);
            }
        }
    }

    /// Dials the member at the address whose turn it is. The caller must make sure that `member` has an
    /// address.
    fn dial_member(&mut self, peer: PeerId, member: &Member, visit: bool, ctx: &mut Context) {
        let addresses = &member.record.record.addresses;
        let turn = self.contacts.dialling(peer, addresses.len());
        let address = ctx.sites.rank_addresses(member.location, addresses)[turn].clone();
        self.begin(DialPurpose::Member { peer, address: address.clone(), visit }, address, Some(peer), ctx);
    }

    fn begin(&mut self, purpose: DialPurpose, address: Address, expect: Option<PeerId>, ctx: &mut Context) {
        self.dialling += 1;
        let op = self.operations.begin(purpose, ctx);
        ctx.output(Output::Dial { op, address, expect });
    }

    /// If the state is degraded and no dial is pending or planned, schedules an early check of the grid's
    /// links. A dial that ends triggers its own check.
    pub(super) fn recheck_if_degraded(&mut self, now: Time) {
        let is_idle = self.dialling == 0 && self.cached_candidates.as_ref().is_none_or(Vec::is_empty);
        if self.last_state == State::Degraded && self.needs_dials && is_idle {
            let soon = now + RECHECK_AFTER_LINK;
            self.candidates_until = Some(self.candidates_until.map_or(soon, |until| until.min(soon)));
        }
    }

    /// Dials peers from the end of the list while slots are free, skipping those that are no longer needed.
    fn dial_from(
        &mut self,
        list: &mut Vec<PeerId>,
        width: usize,
        directory: &Directory,
        links: &Links,
        ctx: &mut Context,
    ) {
        if list.is_empty() || self.dialling >= width {
            return;
        }
        let reached = links.reached();
        let mut linked = self.links_by_row(&reached, directory, links, &ctx.sites);
        let own_row = directory.wanted_grid.row(&ctx.me);
        while self.dialling < width && links.len() + self.dialling < ctx.config.limits.links_max {
            let Some(peer) = list.pop() else { break };
            let row = directory.link_row(&peer, &ctx.sites);
            let suspected = self.contacts.is_suspected(&peer);
            // A member whose row has enough links is dialled only if it may be gone, and then as a visit.
            let is_full = row != own_row && linked.missing(row) == 0;
            let is_needed = (!is_full || suspected) && reached.binary_search(&peer).is_err();
            let is_due = self.contacts.next(&peer).is_some_and(|at| at <= ctx.now.time);
            if !is_needed || !is_due || self.banned.contains(&peer) {
                continue;
            }
            let Some(member) = directory.members.get(&peer) else { continue };
            let addresses = &member.record.record.addresses;
            if addresses.is_empty() {
                continue;
            }
            if addresses.iter().any(|address| self.bootstrap.is_dialling(address)) {
                // A bootstrap dial to this peer is pending. Its end sets the timer again.
                continue;
            }
            // Count the dial as a link to a peer that can be dialled (`true`), so that its row is not
            // overfilled.
            linked.add(row, true);
            self.dial_member(peer, member, is_full, ctx);
        }
    }

    /// Chooses the members that the grid wants dialled.
    fn candidates(&self, directory: &Directory, links: &Links, ctx: &Context) -> Candidates {
        let now = ctx.now.time;
        let reached = &links.reached();
        // When a whole network starts, both sides would dial, so the higher id waits. A peer without an
        // address cannot be dialled and does not wait.
        let wait_ends = ctx.began.time + HIGHER_ID_WAIT;
        let is_starting = wait_ends > now && !ctx.config.advertise.is_empty();
        // While the best candidates are in backoff, the grid uses others that can be dialled now.
        let linked = self.links_by_row(reached, directory, links, &ctx.sites);
        // A `Picker` is offered candidates, and keeps the best ones for the links that each row lacks.
        let mut ready = Picker::new(ctx.me, &directory.wanted_grid, &linked);
        // If no peer of another site has an address for outsiders, its peers may still answer at their
        // cluster names. They are picked separately, so that only a few are tried and they do not count as
        // missing links.
        let mut unlikely = ready.clone();
        let mut waiting = Vec::new();
        self.for_each_candidate(reached, &linked, directory, ctx, |peer, member, row, at| {
            let at = if is_starting && *peer < ctx.me { at.max(wait_ends) } else { at };
            if !member.is_dialable(&ctx.sites) {
                unlikely.candidate(peer, row);
            } else if at <= now {
                ready.candidate(peer, row);
            } else {
                waiting.push((*peer, row, at));
            }
        });
        // `wanted` is what the grid would choose if no member were in backoff.
        let mut ready_or_waiting = ready.clone();
        for (peer, row, _) in &waiting {
            ready_or_waiting.candidate(peer, *row);
        }
        let wanted = ready_or_waiting.wanted();
        let unlikely = unlikely.wanted();
        let find_backoff_end = |peer: &PeerId| {
            let index = waiting.binary_search_by_key(peer, |(peer, ..)| *peer).ok()?;
            let (_, _, retry_at) = waiting[index];
            Some(retry_at)
        };
        let unlikely_retry_at =
            unlikely.iter().filter_map(|peer| self.contacts.next(peer)).filter(|at| *at > now);
        let retry_at = wanted.iter().filter_map(find_backoff_end).chain(unlikely_retry_at).min();
        let mut due = ready.wanted();
        due.extend(unlikely);
        due.reverse();
        Candidates { due, retry_at, needs_dials: !wanted.is_empty() }
    }

    /// Calls `on_candidate` for each member of this peer's row or of a row that lacks links, with the
    /// member's row and the time of its next attempt. Skips members that have no suitable address, or are
    /// banned, linked or being dialled.
    ///
    /// `linked` comes from [`DialScheduler::links_by_row`]. Links, contacts and the member table are all
    /// sorted by id, so one pass is enough.
    fn for_each_candidate(
        &self,
        reached: &[PeerId],
        linked: &Tally,
        directory: &Directory,
        ctx: &Context,
        mut on_candidate: impl FnMut(&PeerId, &Member, u32, Time),
    ) {
        let rows = directory.link_rows(&ctx.sites);
        let own_row = directory.wanted_grid.row(&ctx.me);
        let mut reached = reached.iter().peekable();
        let mut contacts = self.contacts.all.iter().peekable();
        for (peer, member) in directory.members.iter() {
            let row = rows.row(peer, member.location);
            if row != own_row && linked.missing(row) == 0 {
                continue;
            }
            while reached.next_if(|other| *other < peer).is_some() {}
            while contacts.next_if(|(other, _)| *other < peer).is_some() {}
            // Another site is closed if none of its peers has an address for outsiders.
            let is_closed = || ctx.sites.foreign(member.location.site).is_some_and(|site| site.exposed == 0);
            let has_address = member.is_dialable(&ctx.sites) || member.is_reachable && is_closed();
            if !has_address || reached.peek() == Some(&peer) || self.banned.contains(peer) {
                continue;
            }
            match contacts.peek().filter(|(other, _)| *other == peer) {
                Some(_) if self.contacts.dialled.contains(peer) => {}
                Some((_, contact)) => on_candidate(peer, member, row, contact.retry.next),
                None => on_candidate(peer, member, row, Time::ZERO),
            }
        }
    }

    /// Members that may be gone and are dialled even if the grid does not need them. Returns those due now,
    /// and when the next is due.
    fn suspected(&self, directory: &Directory, ctx: &Context) -> (Vec<PeerId>, Option<Time>) {
        let now = ctx.now.time;
        let all = self.contacts.suspected().filter(|(peer, _)| !self.contacts.dialled.contains(peer));
        let mut due = Vec::new();
        let mut next = None;
        for (peer, contact) in all.filter(|(peer, _)| directory.is_dialable(peer, &ctx.sites)) {
            if contact.retry.next <= now {
                due.push(*peer);
            } else {
                next = next.into_iter().chain([contact.retry.next]).min();
            }
        }
        (due, next)
    }

    /// Counts by row the peers that are linked, in a handshake or being dialled, except for visits. `reached`
    /// lists the peers that are linked or in a handshake, sorted by id.
    fn links_by_row(&self, reached: &[PeerId], directory: &Directory, links: &Links, sites: &Sites) -> Tally {
        let mut linked = count_by_row(reached, directory, links, sites);
        // Two peers that dial each other count as one link, and a peer that was banned meanwhile as none.
        let is_counted = |peer: &&PeerId| reached.binary_search(peer).is_err() && !self.banned.contains(peer);
        for peer in self.contacts.dialled.iter().filter(is_counted) {
            // `true`: the peer can be dialled.
            linked.add(directory.link_row(peer, sites), true);
        }
        linked
    }

    /// The peer's connectivity state. Only established links count, so that repeated dials of a peer that
    /// hangs do not change it.
    pub(crate) fn state(&self, directory: &Directory, links: &Links, ctx: &Context) -> State {
        if ctx.lifecycle.phase != Phase::Running || ctx.lifecycle.is_draining {
            return State::Draining;
        }
        if links.linked() == 0 {
            return if self.knows_others(directory, ctx) { State::Offline } else { State::Online };
        }
        if links.is_cut_off() || self.lacks_link(directory, links, ctx) {
            State::Degraded
        } else {
            State::Online
        }
    }

    /// Whether another peer is known or configured that the network has not shut out.
    fn knows_others(&self, directory: &Directory, ctx: &Context) -> bool {
        directory.members.iter().any(|(peer, _)| !self.excluded.contains(peer))
            || !self.bootstrap.is_alone_except(&self.excluded, &ctx.config.advertise)
    }

    /// Whether the network has another peer that it has not shut out. A roster decides if there is one,
    /// because it also lists the members that this peer has forgotten.
    pub(crate) fn expects_others(&self, directory: &Directory, ctx: &Context) -> bool {
        if self.roster.is_empty() {
            return self.knows_others(directory, ctx);
        }
        self.roster.iter().any(|peer| *peer != ctx.me && !self.excluded.contains(peer))
    }

    /// Whether the grid needs a link to a member that has none. Members that cannot or may not be linked do
    /// not count.
    fn lacks_link(&self, directory: &Directory, links: &Links, ctx: &Context) -> bool {
        let active = links.active_links().iter().map(|(peer, _)| peer);
        let linked = count_by_row(active, directory, links, &ctx.sites);
        let rows = directory.link_rows(&ctx.sites);
        let own_row = directory.wanted_grid.row(&ctx.me);
        directory.members.iter().any(|(peer, member)| {
            let row = rows.row(peer, member.location);
            (row == own_row || linked.missing(row) > 0)
                && member.is_dialable(&ctx.sites)
                && !links.is_linked(peer)
                && !self.banned.contains(peer)
                && !self.excluded.contains(peer)
        })
    }

    /// Whether this peer has just started, and a dial may yet lead to a link.
    pub(crate) fn is_connecting(&self, links: &Links, ctx: &Context) -> bool {
        ctx.now.time < ctx.began.time + FIRST_DIALS_WAIT
            && self.dialling + links.count_dialled_awaiting_hello() > 0
    }

    /// Emits an event if the connectivity state has changed.
    pub(super) fn note_state(&mut self, directory: &Directory, links: &Links, ctx: &mut Context) {
        let state = self.state(directory, links, ctx);
        let from = std::mem::replace(&mut self.last_state, state);
        if from != state {
            ctx.event(Event::StateChanged { from, to: state });
        }
    }
}

/// Counts these peers by row, except those whose link is a visit.
fn count_by_row<'a>(
    peers: impl IntoIterator<Item = &'a PeerId>,
    directory: &Directory,
    links: &Links,
    sites: &Sites,
) -> Tally {
    let mut linked = Tally::new(directory.link_rows(sites));
    let members = &directory.members;
    let visited: BTreeSet<&PeerId> = links.visited().collect();
    // A hidden member is one without an address.
    let has_hidden = members.known.hidden > 0;
    let is_hidden = |peer: &PeerId| members.get(peer).is_some_and(|member| !member.is_reachable);
    for peer in peers.into_iter().filter(|peer| !visited.contains(peer)) {
        linked.add(directory.link_row(peer, sites), !(has_hidden && is_hidden(peer)));
    }
    linked
}

/// Whether gaining or losing a link to this peer changes the dial candidates: it is in the local peer's row,
/// or in a row that lacks links.
fn matters_to_grid(peer: &PeerId, directory: &Directory, links: &Links, ctx: &Context) -> bool {
    let rows = directory.link_rows(&ctx.sites);
    let row = directory.link_row(peer, &ctx.sites);
    // The site of a member that was just forgotten is no longer known.
    let is_unknown = ctx.sites.is_split() && directory.members.get(peer).is_none();
    if row == rows.grid.row(&ctx.me) || is_unknown {
        return true;
    }
    let in_row =
        links.active_links().iter().filter(|(other, _)| directory.link_row(other, &ctx.sites) == row);
    let mut linked = Tally::new(rows);
    for link in in_row.filter_map(|(_, link)| links.get(*link)).filter(|link| !link.visit) {
        linked.add(row, link.reachable);
    }
    linked.missing(row) > 0
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing;

    #[test]
    fn two_that_dial_each_other_count_as_one_link_of_their_row() {
        let mut directory = Directory::new(PeerId::of_uri("me"));
        let reached = [testing::record("other", 1, 1)].map(|record| {
            directory.members.apply(record.clone(), &record.peer, Time::ZERO);
            record.peer
        });
        let mut dial_scheduler = DialScheduler::default();
        let links = Links::default();
        let linked = dial_scheduler.links_by_row(&reached, &directory, &links, &Sites::default());
        dial_scheduler.contacts.dialling(reached[0], 1);
        assert_eq!(dial_scheduler.links_by_row(&reached, &directory, &links, &Sites::default()), linked);
    }
}
