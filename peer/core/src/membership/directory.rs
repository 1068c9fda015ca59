//! `Directory`: this peer's view of the network, which other subsystems read. It holds the records of all
//! members, and the grid that follows from them.
//!
//! In a network of several sites each site has its own grid. A member is *reachable* if it has an address
//! that is not known to fail from here. A reachable member is also *dialable*, unless it is foreign and its
//! addresses work only inside its own cluster.
//!
//! The number of rows (the *row count*) grows with the number of peers. When it changes, links for the new
//! count are dialled at once and the old links are kept, so both sets exist for a while
//! (docs/internals/dissemination.md). Transactions are routed by the old count until the new links are up.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::known_records::Member;
use super::marks::{MarkedRecord, short_id};
use super::member_table::MemberTable;
use crate::context::Context;
use crate::context::timers::Timer;
use crate::data::envelope::SignedRecord;
use crate::event::Event;
use crate::links::Links;
use crate::message::Marks;
use crate::network::grid::{self, Grid, LinkRows};
use crate::network::site::{Location, Seniority, Site, SiteId, Sites};
use crate::types::bounds::ROWS_MAX;
use crate::types::{PeerId, Time};

/// Routing switches to the new row count after this time at the latest, because some members may be
/// unreachable. Guess: a few dial attempts.
const GRID_SWITCH_TIMEOUT: Duration = Duration::from_secs(30);
/// Percentage of the links for a row count that must be up before routing switches to it. Guess: the
/// remaining peers learn of a transaction from announcements of its id, and fetch it.
const LINKED_PERCENT_MIN: usize = 90;

#[derive(Debug)]
pub(crate) struct Directory {
    me: PeerId,
    /// This peer's record, once signed, and since when it has had its current certificate.
    own: Option<(Arc<SignedRecord>, Time)>,
    pub(super) members: MemberTable,
    /// The grid that links are dialled for.
    pub(crate) wanted_grid: Grid,
    /// When `wanted_grid` began to differ from `routing_grid`.
    wanted_since: Time,
    /// The grid that transactions are routed by. After a change of the row count it follows `wanted_grid`
    /// once the new links are up.
    pub(crate) routing_grid: Grid,
    /// In a network of several sites, the counts for this peer's site, whose members alone are in its grid.
    /// Otherwise `None`.
    local: Option<LocalMembers>,
}

/// The other members of this peer's site.
#[derive(Debug)]
struct LocalMembers {
    count: usize,
    /// The number of these members that are reachable, in each of `ROWS_MAX` rows.
    dialable: Vec<u16>,
}

impl Directory {
    pub(super) fn new(me: PeerId) -> Self {
        Self {
            me,
            own: None,
            members: MemberTable::default(),
            wanted_grid: Grid::of(1),
            wanted_since: Time::ZERO,
            routing_grid: Grid::of(1),
            local: None,
        }
    }

    /// Peers in the network, as far as known, this one included.
    pub(crate) fn network_size(&self) -> usize {
        self.members.len() + 1
    }

    /// Peers in this peer's grid, this one included.
    pub(crate) fn grid_size(&self) -> usize {
        self.local.as_ref().map_or(self.members.len(), |local| local.count) + 1
    }

    /// The site of a member of another site. `None` for a member of this peer's site, and for an unknown
    /// peer.
    pub(crate) fn foreign_site(&self, peer: &PeerId, ctx: &Context) -> Option<SiteId> {
        let member = self.local.as_ref().and_then(|_| self.members.get(peer))?;
        ctx.sites.foreign(member.location.site).map(|site| site.id)
    }

    pub(crate) fn is_foreign(&self, peer: &PeerId, ctx: &Context) -> bool {
        self.foreign_site(peer, ctx).is_some()
    }

    /// The rows that this peer needs links into.
    pub(super) fn link_rows<'a>(&'a self, sites: &'a Sites) -> LinkRows<'a> {
        LinkRows { grid: &self.wanted_grid, sites }
    }

    /// The row of [`Self::link_rows`] that a member is in.
    pub(crate) fn link_row(&self, peer: &PeerId, sites: &Sites) -> u32 {
        let member = self.local.as_ref().and_then(|_| self.members.get(peer));
        self.link_rows(sites).row(peer, member.map_or(sites.location, |member| member.location))
    }

    /// Whether any peer, this one included, may lack some of the open registers.
    pub(crate) fn has_partial_peers(&self, ctx: &Context) -> bool {
        self.members.known.partial > 0
            || ctx.config.holds.is_partial()
            || ctx.config.sharing.has_restricted_domain()
    }

    pub(crate) fn peers(&self) -> impl Iterator<Item = &PeerId> {
        self.members.iter().map(|(peer, _)| peer)
    }

    /// The members that have no address, or only addresses that some peers may be unable to dial, by id.
    pub(crate) fn list_hidden(&self) -> Vec<PeerId> {
        let is_hidden = |member: &Member| !member.is_reachable || member.record.record.is_partly_reachable;
        self.members.iter().filter(|(_, member)| is_hidden(member)).map(|(peer, _)| *peer).collect()
    }

    /// Whether a member has an address that is not known to fail from here.
    pub(crate) fn is_reachable(&self, peer: &PeerId) -> bool {
        self.members.get(peer).is_some_and(|member| member.is_reachable)
    }

    /// Checksum of the known peer ids, which pings carry for comparison.
    pub(crate) fn checksum(&self) -> u64 {
        self.members.known.sum.wrapping_add(self.me.prefix())
    }

    pub(crate) fn record_of(&self, peer: &PeerId) -> Option<&SignedRecord> {
        self.members.get(peer).map(|member| &*member.record)
    }

    pub(crate) fn uri_of(&self, peer: &PeerId) -> Option<&str> {
        self.members.get(peer).map(|member| member.record.record.uri.as_str())
    }

    /// Whether another peer holds only some of the open registers, if it is known.
    pub(crate) fn is_partial(&self, peer: &PeerId) -> Option<bool> {
        self.members.get(peer).map(|member| member.record.record.is_partial)
    }

    pub(crate) fn own(&self) -> Option<&Arc<SignedRecord>> {
        self.own.as_ref().map(|(own, _)| own)
    }

    pub(super) fn set_own(&mut self, record: Arc<SignedRecord>, now: Time) {
        let with_same_certificate = self.own.take().filter(|(old, _)| old.certificate == record.certificate);
        self.own = Some((record, with_same_certificate.map_or(now, |(_, since)| since)));
    }

    /// Order-independent digest of all records.
    pub(crate) fn digest(&self) -> [u8; 32] {
        self.members.digest(self.own().map(|own| &**own))
    }

    /// This peer's record, then all others by id, each with its short hash. If `part` is given, only the
    /// records in its range of ids.
    pub(super) fn records(&self, part: Option<&Marks>) -> impl Iterator<Item = MarkedRecord<'_>> {
        let own = self.own().filter(|own| part.is_none_or(|part| part.covers(&own.peer)));
        own.map(|own| (short_id(own), own)).into_iter().chain(self.members.records(part))
    }

    /// The certificate of a peer's record, and since when it is known here.
    pub(crate) fn certificate_of(&self, peer: &PeerId) -> Option<(Bytes, Time)> {
        if *peer != self.me {
            return self.members.certificate(peer);
        }
        self.own.as_ref().map(|(own, since)| (own.certificate.clone(), *since))
    }

    /// Whether the peer is a known member that this peer can expect to dial.
    pub(super) fn is_dialable(&self, peer: &PeerId, sites: &Sites) -> bool {
        self.members.get(peer).is_some_and(|member| member.is_dialable(sites))
    }

    /// The grid that the present members would form with this row count.
    pub(crate) fn grid_of(&self, rows: u32, ctx: &Context) -> Grid {
        let me = (!ctx.config.advertise.is_empty()).then_some(&self.me);
        Grid::new(rows, self.local.as_ref().map_or(&self.members.known.dialable, |local| &local.dialable), me)
    }

    /// Recomputes `ctx.sites` from the members' records. Returns whether the sites need other links than
    /// before.
    fn update_sites(&mut self, ctx: &mut Context) -> bool {
        let known = &self.members.known;
        let config = &ctx.config;
        let location = Location::of(&ctx.uri, &config.site, &config.advertise);
        let has_others = known.sites.keys().any(|site| *site != location.site);
        let sites = if has_others {
            let mut claimed = known.sites.clone();
            let me = Site::of_peer(location, !config.advertise.is_empty());
            claimed.entry(me.id).and_modify(|site| site.add(&me)).or_insert(me);
            Sites::new(&claimed, location)
        } else {
            Sites::single(location)
        };
        let is_changed = !sites.needs_same_links(&ctx.sites);
        ctx.sites = sites;
        self.local = ctx.sites.is_split().then(|| self.count_local(ctx));
        is_changed
    }

    /// Counts the other members of this peer's site. Also sets `ctx.sites.seniority`: how many of them hold
    /// all open registers and started before this peer, and which of those started first.
    fn count_local(&self, ctx: &mut Context) -> LocalMembers {
        let mut local = LocalMembers { count: 0, dialable: vec![0; ROWS_MAX as usize] };
        let mut earliest = (ctx.incarnation, self.me);
        let mut seniority = Seniority::default();
        for (peer, member) in self.members.iter().filter(|(_, member)| !ctx.sites.is_foreign(member.location))
        {
            local.count += 1;
            local.dialable[grid::row(peer, ROWS_MAX) as usize] += u16::from(member.is_reachable);
            let start = (member.record.record.incarnation, *peer);
            let is_senior = start < (ctx.incarnation, self.me);
            if ctx.config.sharing.is_full_holder(&member.record.record) && is_senior {
                earliest = earliest.min(start);
                seniority = Seniority { rank: seniority.rank + 1, senior: Some(earliest.1) };
            }
        }
        ctx.sites.seniority = seniority;
        local
    }

    /// Recomputes the sites and the wanted grid after a possible change of members. Returns whether other
    /// links are needed.
    pub(super) fn update_rows(&mut self, ctx: &mut Context) -> bool {
        let was_split = ctx.sites.is_split();
        let sites_changed = self.update_sites(ctx);
        let grid_changed = self.update_grid(ctx);
        if was_split != ctx.sites.is_split() {
            // The grid now covers other peers (one site instead of all, or the reverse), so the old rows are
            // useless.
            self.use_wanted_rows();
        }
        sites_changed || grid_changed
    }

    /// Recomputes the wanted grid. Returns whether it has changed.
    fn update_grid(&mut self, ctx: &mut Context) -> bool {
        let from = self.wanted_grid.rows;
        let to = ctx.config.rows.unwrap_or_else(|| grid::rows(self.grid_size(), from));
        let grid = self.grid_of(to, ctx);
        if grid == self.wanted_grid {
            return false;
        }
        if self.routing_grid == self.wanted_grid {
            self.wanted_since = ctx.now.time;
        }
        self.wanted_grid = grid;
        if from != to {
            ctx.event(Event::RowsChanged { from, to });
        }
        true
    }

    pub(super) fn use_wanted_rows(&mut self) {
        self.routing_grid = self.wanted_grid.clone();
    }

    /// Switches routing to the wanted grid once its links are up or `GRID_SWITCH_TIMEOUT` has passed.
    pub(super) fn settle_rows(&mut self, banned: &BTreeSet<PeerId>, links: &Links, ctx: &mut Context) {
        if self.routing_grid != self.wanted_grid {
            let until = self.wanted_since + GRID_SWITCH_TIMEOUT;
            if until <= ctx.now.time || self.has_wanted_links(banned, links, &ctx.sites) {
                self.use_wanted_rows();
            } else {
                ctx.wake_at(Timer::Dial, until);
            }
        }
    }

    /// Whether enough links of the wanted grid are up: to `LINKED_PERCENT_MIN` of this peer's row, and into
    /// that share of the other rows. Only members of this site that have an address and are not banned count.
    fn has_wanted_links(&self, banned: &BTreeSet<PeerId>, links: &Links, sites: &Sites) -> bool {
        let own = self.wanted_grid.row(&self.me);
        // Both lists have an entry for each row. That of the own row stays false.
        let mut has_dialable = vec![false; self.wanted_grid.rows as usize];
        let mut has_link = has_dialable.clone();
        let mut row_members = 0;
        let mut linked_row_members = 0;
        let is_wanted = |peer: &PeerId, member: &Member| {
            member.is_reachable && !sites.is_foreign(member.location) && !banned.contains(peer)
        };
        for (peer, _) in self.members.iter().filter(|(peer, member)| is_wanted(peer, member)) {
            let row = self.wanted_grid.row(peer);
            let linked = links.is_linked(peer);
            if row == own {
                row_members += 1;
                linked_row_members += usize::from(linked);
            } else {
                has_dialable[row as usize] = true;
                has_link[row as usize] |= linked;
            }
        }
        let rows_dialable = has_dialable.iter().filter(|is_dialable| **is_dialable).count();
        let rows_linked = has_link.iter().filter(|is_linked| **is_linked).count();
        linked_row_members * 100 >= row_members * LINKED_PERCENT_MIN
            && rows_linked * 100 >= rows_dialable * LINKED_PERCENT_MIN
    }

    /// Whether this peer has fewer than half of the links expected for the network's size.
    pub(super) fn has_few_links(&self, links: &Links) -> bool {
        links.linked() * 2 < grid::links_expected(self.grid_size(), self.wanted_grid.rows)
    }
}
