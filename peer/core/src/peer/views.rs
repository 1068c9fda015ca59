//! Read-only views of a peer: for status output, and for tests that check each collection against its bound.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::Peer;
use super::register_views::RegisterViews;
use super::sync_state::{is_caught_up, read_sync_state};
use crate::clock_trust::TimeBounds;
use crate::data::erasure::ErasuresView;
use crate::data::register::{OpenRegisters, RegisterId};
use crate::data::sequence::{Numbered, Series};
use crate::dissemination::PENDING_MAX;
use crate::durability::{is_confined_to_lan, view_backlog, view_waits};
use crate::event::TransportKind;
use crate::failure_domain::FailureDomain;
use crate::links::budget::LOADS_MAX;
use crate::network::ban::Ban;
use crate::types::bounds::RETAINED_AGE_MIN;
use crate::types::{Now, PeerId, TxId, WallTime};
use crate::view::{
    ClockView, LinkedPeer, OutboxRoute, OutboxView, PeerView, QuarantineView, RegisterView, SeriesRetention,
    Size, StatusView, SyncState,
};

/// Allowance for pending effects that no subsystem limits: dials, record verifications, store queries of a
/// round, lookups and loads for relaying. Generous: it only has to catch unbounded growth.
const OTHER_EFFECTS_MAX: usize = 16_384;

/// What [`Peer::view`] shows of a peer.
#[derive(Debug, Clone, Copy)]
pub struct Views<'a> {
    pub(super) peer: &'a Peer,
}

impl Views<'_> {
    /// The peer at a glance.
    pub fn status(&self) -> StatusView {
        let Peer { context: ctx, links, membership, dissemination, durability, submissions, trust, .. } =
            self.peer;
        let directory = &membership.directory;
        let grid = &membership.directory.wanted_grid;
        StatusView {
            state: membership.connector.dial_scheduler.state(directory, links, ctx),
            peers_known: directory.network_size() - 1,
            peers_linked: links.linked(),
            sites: ctx.sites.len().max(1),
            rows: grid.rows,
            row: grid.row(&ctx.me),
            addresses: ctx.config.advertise.clone(),
            submissions_pending: submissions.waiting.len(),
            fetches_pending: dissemination.bodies.len(),
            store_fault: ctx.store.fault.as_ref().map(ToString::to_string),
            unfetched_body_bytes: ctx.store.unfetched_bytes,
            outbox: durability.outbox.len_sole(),
            outbox_open: durability.outbox.len_open(),
            undelivered: durability.outbox.len(),
            delivery_waits: view_waits(&durability.outbox, links, ctx),
            is_confined_to_lan: is_confined_to_lan(links, ctx),
            backlogs: links
                .active()
                .filter_map(|session| view_backlog(session, &durability.outbox, ctx))
                .collect(),
            caught_up: is_caught_up(self.peer),
            drain: durability.drain_view(links, ctx),
            quarantined: trust.quarantine.len(),
            bans: trust.bans.len(),
            bootstrap: membership.connector.dial_scheduler.bootstrap.views(&ctx.me),
            links: [
                TransportKind::Stream,
                TransportKind::Exchange,
                TransportKind::Rest,
                TransportKind::Relayed,
            ]
            .map(|transport| {
                (transport, links.active().filter(|session| session.transport == transport).count())
            }),
            duplicate: membership.rival_watch.own_warning(ctx.incarnation, &ctx.config.advertise),
            clock: self.clock(),
            held_back: dissemination.intake.held_back.len(),
            registers: self.register_views().counts(),
            refused_registers: ctx.refusals.views(&ctx.registers, ctx.now.time),
            too_old: links.too_old.list(ctx.now.time),
        }
    }

    /// Whether this peer lacks transactions that other peers hold.
    pub fn sync_state(&self) -> SyncState {
        read_sync_state(self.peer)
    }

    /// The wall clock compared with those of linked peers.
    pub fn clock(&self) -> ClockView {
        self.peer.clock.view(self.peer.links.clock_offsets_ms())
    }

    /// The origins of which earlier transactions are on their way, so that subscribers keep waiting for them.
    pub fn awaited_origins(&self, now: Now) -> BTreeSet<PeerId> {
        // What a full disk has refused comes again once there is room, so all linked peers are awaited.
        let refused = self.peer.context.is_disk_full().then(|| self.peer.links.active());
        self.peer
            .sync
            .awaited_origins(now.time)
            .chain(self.peer.dissemination.bodies.arriving_origins(now.time))
            .chain(refused.into_iter().flatten().map(|session| session.peer.id))
            .collect()
    }

    /// The earliest and the latest that the true time can be, given how far the wall clock is trusted.
    pub fn time_bounds(&self, now: Now) -> TimeBounds {
        self.peer.context.clock.bounds(now)
    }

    /// The date that a transaction of this peer gets now; `None` while a jump of the clock is being checked.
    pub fn own_date(&self, now: Now) -> Option<WallTime> {
        self.peer.context.clock.settled_own_date(now)
    }

    /// Whether a linked peer was heard within `silence_max`. A silent link stays open for much longer.
    pub fn hears_any_peer(&self, silence_max: std::time::Duration, now: Now) -> bool {
        let interval = self.peer.context.config.discovery.heartbeat_interval;
        self.peer.links.active().any(|session| session.silence(now.time, interval) < silence_max)
    }

    fn register_views(&self) -> RegisterViews<'_> {
        RegisterViews::new(&self.peer.links, &self.peer.membership, &self.peer.trust, &self.peer.context)
    }

    /// Whether a peer may learn of a private register, because both are its members.
    pub fn may_disclose(&self, register: RegisterId, peer: &PeerId) -> bool {
        self.peer.context.registers.may_disclose(Some(register), peer)
    }

    /// Whether a peer is linked, and may learn of the open registers.
    pub fn shares_open_registers(&self, peer: &PeerId) -> bool {
        self.peer.links.active_link_to(peer).is_some_and(|session| !session.is_restricted)
    }

    /// Whether all members of a private register are known to be inside this peer's failure domain, such as
    /// its site. A member without a link counts as outside, because it may return in another site or zone.
    pub fn is_confined(&self, register: &str, domain: FailureDomain) -> bool {
        let Peer { context: ctx, links, membership, .. } = self.peer;
        // `apart` has the failure domains in which the peer differs, but only if its record is known.
        let is_inside = |peer: &PeerId| {
            *peer == ctx.me
                || links.active_link_to(peer).is_some_and(|session| !session.apart.contains(domain))
                    && membership.directory.uri_of(peer).is_some()
        };
        ctx.registers.named(register).is_some_and(|(_, register)| register.members.iter().all(is_inside))
    }

    /// The retention of each series of sequence numbers that this peer does not keep for ever.
    pub fn retentions(&self) -> BTreeMap<Series, SeriesRetention> {
        let config = &self.peer.context.config;
        let mut retentions = BTreeMap::new();
        for (id, register) in self.peer.context.registers.iter().filter(|(_, register)| register.is_member) {
            let declared = register.retention.age;
            let Some(age) = config.keeping().shortened_age(declared).or(declared) else { continue };
            let held_since = WallTime::from_unix_ms(register.shared_since_unix_ms.unwrap_or(0));
            retentions.insert(Series::Private(*id), SeriesRetention { age, held_since });
        }
        // A limit in bytes may delete any transaction that is older than `RETAINED_AGE_MIN`.
        let by_size = config.retention.bytes.map(|_| RETAINED_AGE_MIN);
        if let Some(age) = [config.retention.age, by_size].into_iter().flatten().min() {
            let retention = SeriesRetention { age, held_since: WallTime::default() };
            match &config.holds {
                OpenRegisters::All => retentions.extend([(Series::AllOpen, retention)]),
                OpenRegisters::Chosen(ids) => {
                    retentions.extend(ids.iter().map(|id| (Series::Open(*id), retention)));
                }
            }
        }
        retentions
    }

    /// The full names of the private registers that this peer owns.
    pub fn owned_registers(&self) -> Vec<String> {
        let owned = self.peer.context.registers.iter().filter(|(_, register)| register.is_owner);
        owned.map(|(_, register)| register.name.to_string()).collect()
    }

    /// The full names of the private registers that this peer is or was a member of, in order.
    pub fn register_names(&self) -> Vec<Arc<str>> {
        self.peer.context.registers.names().cloned().collect()
    }

    /// All private registers that this peer is or was a member of, by id. For the simulator only: it decodes
    /// every declaration, which would stall a driver.
    pub fn registers(&self) -> Vec<RegisterView> {
        let views = self.register_views();
        self.peer.context.registers.iter().map(|(id, register)| views.view(*id, register)).collect()
    }

    /// The private register with this full name.
    pub fn register(&self, name: &str) -> Option<RegisterView> {
        self.peer.context.registers.named(name).map(|(id, register)| self.register_views().view(id, register))
    }

    /// The erasures of the private register with this full name.
    pub fn erasures(&self, name: &str) -> Option<ErasuresView> {
        self.peer
            .context
            .registers
            .named(name)
            .map(|(id, register)| self.register_views().erasures(id, register))
    }

    /// All other peers that are known, by id.
    pub fn peers(&self, now: Now) -> Vec<PeerView> {
        let Peer { context: ctx, links, membership, traversal, .. } = self.peer;
        let mut peers = membership.connector.peer_views(&membership.directory, links, ctx, now.time);
        traversal.add_detours(&mut peers, membership, links, ctx);
        peers
    }

    /// The known peers to which there is a link. It costs far less than [`Self::peers`].
    pub fn linked_peers(&self) -> Vec<LinkedPeer> {
        let linked = self.peer.links.active().filter_map(|session| {
            let is_partial = self.peer.membership.directory.is_partial(&session.peer.id)?;
            let is_partial = is_partial || session.capabilities.holds.is_partial();
            Some(LinkedPeer { link: session.link, id: session.peer.id, is_partial })
        });
        linked.collect()
    }

    /// Transactions that no other peer is known to hold, oldest first, at most `limit`.
    pub fn outbox(&self, now: Now, limit: usize) -> Vec<OutboxView> {
        let Peer { context: ctx, links, durability, .. } = self.peer;
        let find_route = |session| match view_backlog(session, &durability.outbox, ctx) {
            Some(backlog) if backlog.is_moving => OutboxRoute::Moving,
            _ => OutboxRoute::Linked,
        };
        let storing = links.active().filter(|session| session.capabilities.keeps);
        let receivers: Vec<_> = storing.map(|session| (session.peer.id, find_route(session))).collect();
        durability.outbox.views(limit, &receivers, now, ctx)
    }

    /// Whether this peer has transactions that no other peer is known to hold, and a link to a peer with
    /// durable storage.
    pub fn can_hand_over(&self) -> bool {
        let mut storing = self.peer.links.active().filter(|session| session.capabilities.keeps);
        storing.any(|session| {
            self.peer.submissions.waiting.len() > 0
                || self.peer.durability.outbox.has_any_for(&session.peer.id, &self.peer.context)
        })
    }

    /// SPIFFE URIs of other peers that are known to hold a transaction durably; at most 64 are counted.
    pub fn holders(&self, id: &TxId) -> Vec<String> {
        let holders = self.peer.durability.holders.among(id, self.peer.membership.directory.peers());
        holders.iter().filter_map(|peer| self.uri_of(peer)).collect()
    }

    /// SPIFFE URI of another peer, if it is known.
    pub fn uri_of(&self, peer: &PeerId) -> Option<String> {
        self.peer.membership.directory.uri_of(peer).map(str::to_owned)
    }

    /// Transactions that are quarantined because their signer is not trusted, oldest first.
    pub fn quarantine(&self) -> Vec<QuarantineView> {
        self.peer.trust.quarantine.views()
    }

    /// The origins of the quarantined transactions.
    pub fn quarantined_origins(&self) -> BTreeSet<PeerId> {
        self.peer.trust.quarantine.origins()
    }

    /// The sequence numbers of the transactions that are held back because they are dated in the future;
    /// `None` if there are too many to list.
    pub fn held_back_numbers(&self) -> Option<Vec<Numbered>> {
        let headers = self.peer.dissemination.intake.held_back_headers()?;
        // `0`: these transactions are not stored, so they have no position. `false`: an open transaction is
        // numbered among all open registers, not within its own.
        Some(headers.map(|header| Numbered::new(0, header, false)).collect())
    }

    /// All bans.
    pub fn bans(&self) -> Vec<Ban> {
        self.peer.trust.bans.all()
    }

    /// Every bounded collection of the core with its bound.
    pub fn sizes(&self) -> Vec<Size> {
        let config = &self.peer.context.config;
        let links = &self.peer.links;
        let mut sizes = self.peer.dissemination.sizes();
        sizes.extend(self.peer.sync.schedule.sizes());
        sizes.extend([self.peer.sync.sweeps.size(), self.peer.sync.catch_up.size()]);
        sizes.extend(self.peer.durability.outbox.sizes());
        sizes.extend(self.peer.membership.sizes(&self.peer.context));
        sizes.extend(self.peer.traversal.sizes());
        sizes.extend(self.peer.registers.sizes());
        sizes.extend(links.sizes(&self.peer.context));
        let submissions = self.peer.submissions.waiting.len();
        let effects = self.effects_under_way();
        let effects_max = config.limits.submissions_max
            + PENDING_MAX
            + links.len() * usize::from(LOADS_MAX)
            + OTHER_EFFECTS_MAX;
        sizes.extend([
            self.peer.context.reputation.size(),
            self.peer.trust.bans.size(),
            self.peer.context.holders.size(),
            self.peer.context.registers.size(),
            self.peer.context.erasures.size(&self.peer.context.registers),
            self.peer.erasures.size(),
            self.peer.heartbeats.size(),
            Size { name: "submissions under way", len: submissions, max: config.limits.submissions_max },
            Size { name: "effects under way", len: effects, max: effects_max },
        ]);
        sizes
    }

    /// The number of effects that the driver has not answered yet.
    pub fn effects_under_way(&self) -> usize {
        self.peer.membership.effects_under_way()
            + self.peer.registers.operations.len()
            + self.peer.erasures.operations.len()
            + self.peer.erasures.purges.operations.len()
            + self.peer.restores.operations.len()
            + usize::from(self.peer.context.store.probe.is_some())
            + self.peer.durability.retention.acceptances.len()
            + self.peer.dissemination.operations.len()
            + self.peer.sync.operations.len()
            + self.peer.sync.downloads.operations.len()
            + self.peer.sync.pages.operations.len()
            + self.peer.durability.operations.len()
            + self.peer.durability.retention.operations.len()
            + self.peer.durability.trimming.operations.len()
            + self.peer.submissions.count_started()
    }
}
