//! Network membership: discovers peers, exchanges their records, dials them and forgets unreachable ones.
//!
//! The grid decides which links this peer needs: to all members of its own row, and a few into each other
//! row. A member that a peer cannot reach is reported *missing* to other peers, which check that themselves.
//! A member that stays unreachable is forgotten.
//!
//! | part | owns | timer |
//! |---|---|---|
//! | `Directory` | the members and the grid | |
//! | `Connector` | dials, backoff, and how long each member has been unreachable | `Dial` |
//! | `OwnRecord` | the signing of this peer's record | |
//! | `RecordVerifications` | received records that are being verified | |
//! | `Gossip` | records and reports that wait to be forwarded | `MembershipGossip` |
//! | `Exchange` | the comparison of records with linked peers | `Exchange` |
//! | `MissingReports` | other peers' reports of missing members | |
//! | `Search` | the schedule of dials to forgotten peers | `Forget` |
//! | `RivalWatch` | the detection of another process with this peer's identity | |
//! | `SupersededLinks` | the detection of another peer that runs twice | |
//!
//! `Membership` holds the parts and handles what concerns several of them: above all, that a member joins,
//! renews its record or is forgotten (`Timer::Forget`).

mod backoff;
mod bootstrap;
mod connector;
mod dial_scheduler;
mod directory;
mod duplicates;
mod eviction;
mod exchange;
mod extra_links;
mod failure;
mod gossip;
mod greeting;
mod known_records;
mod marks;
mod member_table;
mod missing;
mod near_links;
mod out_of_reach;
mod own_record;
mod renewals;
mod search;
mod site_links;
mod tombstones;
mod verification;
mod window;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use rand::seq::IndexedRandom;

use self::connector::Connector;
use self::dial_scheduler::{DIAL_PAUSE, HIGHER_ID_WAIT};
use self::duplicates::{RivalWatch, SupersededLinks};
use self::exchange::Exchange;
use self::failure::RECONNECT_DIVISOR;
use self::gossip::Gossip;
use self::member_table::{Change, LEASE_REFRESHES};
use self::missing::MissingReports;
use self::own_record::OwnRecord;
use self::search::Search;
use self::verification::RecordVerifications;
use crate::context::timers::Timer;
use crate::context::{Context, Phase, Signal};
use crate::data::envelope::SignedRecord;
use crate::event::{Event, EvidenceKind, Output, SendPriority, Verdict};
use crate::failure_domain::FailureDomains;
use crate::links::{Links, Session, handshake};
use crate::message::{Hello, Message, Missing};
use crate::types::bounds::RECORD_ADDRESSES_MAX;
use crate::types::{Address, LinkId, OpId, PeerId, WallTime};
use crate::view::Size;

pub(crate) use self::directory::Directory;
pub(crate) use self::exchange::RecordsRequest;
pub use self::known_records::KnownRecords;
pub(crate) use self::own_record::SignReason;
pub(crate) use self::verification::{ReceivedRecord, RecordSource};

/// A *routed* record is a periodic renewal that is sent to one peer of each row, and relayed within the row.
/// If it arrives sooner than this after the same peer's previous record, it is treated as gossip, whose rate
/// is limited. Guess.
const RELAY_PAUSE: Duration = Duration::from_secs(10);

/// The members, links and context, which dissemination borrows together while it handles one input.
pub(crate) struct Network<'a> {
    pub(crate) directory: &'a Directory,
    pub(crate) links: &'a mut Links,
    pub(crate) ctx: &'a mut Context,
}

#[derive(Debug)]
pub(crate) struct Membership {
    pub(crate) directory: Directory,
    pub(crate) connector: Connector,
    own_record: OwnRecord,
    pub(crate) verifications: RecordVerifications,
    pub(crate) gossip: Gossip,
    pub(crate) exchange: Exchange,
    missing: MissingReports,
    search: Search,
    pub(crate) rival_watch: RivalWatch,
    pub(crate) superseded_links: SupersededLinks,
}

impl Membership {
    pub(crate) fn new(me: PeerId, wall: WallTime) -> Self {
        Self {
            directory: Directory::new(me),
            connector: Connector::default(),
            own_record: OwnRecord::default(),
            verifications: RecordVerifications::default(),
            gossip: Gossip::default(),
            exchange: Exchange::default(),
            missing: MissingReports::default(),
            search: Search::default(),
            rival_watch: RivalWatch::new(wall),
            superseded_links: SupersededLinks::default(),
        }
    }

    /// Loads the records stored by earlier runs and signs this peer's record.
    pub(crate) fn start(&mut self, known: &KnownRecords, banned: BTreeSet<PeerId>, ctx: &mut Context) {
        self.connector.dial_scheduler.banned = banned;
        ctx.config.advertise.truncate(RECORD_ADDRESSES_MAX);
        self.directory.members.load(known, &ctx.me, ctx.now.time);
        self.connector.set_bootstrap(ctx.config.bootstrap.clone(), &self.directory, ctx);
        self.update_rows(ctx);
        self.directory.use_wanted_rows();
        self.sign_record(SignReason::Update, ctx);
        self.exchange.schedule(&self.directory, ctx);
    }

    pub(crate) fn network<'a>(&'a self, links: &'a mut Links, ctx: &'a mut Context) -> Network<'a> {
        Network { directory: &self.directory, links, ctx }
    }

    pub(crate) fn hello(&self, ctx: &Context) -> Hello {
        handshake::hello(self.directory.routing_grid.rows, self.directory.own().cloned(), ctx)
    }

    pub(crate) fn set_addresses(&mut self, mut addresses: Vec<Address>, ctx: &mut Context) {
        addresses.truncate(RECORD_ADDRESSES_MAX);
        if addresses != ctx.config.advertise {
            ctx.event(Event::Readdressed { addresses: addresses.clone() });
            ctx.config.advertise = addresses;
            self.update_rows(ctx);
            self.sign_record(SignReason::Update, ctx);
        }
    }

    /// Recomputes the grid, and the dial candidates if other links are needed.
    fn update_rows(&mut self, ctx: &mut Context) {
        if self.directory.update_rows(ctx) {
            self.connector.dial_scheduler.invalidate_candidates(ctx);
        }
    }

    pub(crate) fn sign_record(&mut self, reason: SignReason, ctx: &mut Context) {
        self.own_record.sign(reason, &mut self.rival_watch, ctx);
    }

    /// Announces this peer's new certificate, and dials the peers that may have refused the old one.
    pub(crate) fn certificate_changed(&mut self, links: &Links, ctx: &mut Context) {
        self.sign_record(SignReason::Update, ctx);
        self.connector.certificate_changed(links, ctx);
    }

    /// Handles the result of signing this peer's record, and spreads the record. Returns whether this peer
    /// has now announced that it leaves.
    pub(crate) fn record_signed(
        &mut self,
        op: OpId,
        record: Option<Arc<SignedRecord>>,
        links: &mut Links,
        ctx: &mut Context,
    ) -> bool {
        let Some((reason, is_outdated)) = self.own_record.signed(op, ctx.now.time) else { return false };
        // A plain renewal changes only the record's sequence. It is sent row by row if the links allow it.
        // Any other record is gossiped.
        let mut is_routed = false;
        if let Some(record) = &record {
            let refresh_ms = ctx.config.discovery.refresh_interval.as_millis() as u64;
            is_routed = reason == SignReason::Renewal
                && self.directory.own().is_some_and(|old| record.only_renews(old, refresh_ms))
                && renewals::send_own(record, &self.directory, links, ctx);
            self.directory.set_own(record.clone(), ctx.now.time);
        }
        self.gossip.publish_own(record.filter(|_| !is_routed), ctx);
        if reason == SignReason::Leaving && ctx.lifecycle.phase == Phase::Leaving {
            self.gossip.send_batch(&self.directory, links, ctx);
            return true;
        }
        if is_outdated || reason == SignReason::Leaving {
            self.sign_record(SignReason::for_phase(ctx.lifecycle.phase), ctx);
        }
        false
    }

    /// Requests verification of a received record if it would change anything. Otherwise, if the record's
    /// peer was forgotten here, dials that peer to see whether it is back.
    pub(crate) fn receive_record(&mut self, received: ReceivedRecord, ctx: &mut Context) {
        let ReceivedRecord { record, from, source } = &received;
        let is_wanted = if record.peer == ctx.me {
            self.rival_watch.should_verify(record, ctx.incarnation, *source != RecordSource::Response)
        } else {
            self.directory.members.wants(record, from)
        };
        if is_wanted {
            self.verifications.begin(received, ctx);
        } else if let Some(address) =
            self.directory.members.tombstones.begin_recheck(&record.peer, &ctx.sites, ctx.now.time)
        {
            self.connector.dial_scheduler.recheck(record.peer, address, ctx);
        }
    }

    /// Handles the result of verifying a received record: applies a valid record, and counts an invalid one
    /// against the peer at fault.
    pub(crate) fn record_verified(
        &mut self,
        op: OpId,
        verdict: Verdict,
        links: &mut Links,
        ctx: &mut Context,
    ) {
        let Some(ReceivedRecord { record, from, source }) = self.verifications.end(op) else { return };
        match verdict {
            Verdict::Valid if record.peer == ctx.me => self.rival_watch.receive_rival_record(record, ctx),
            Verdict::Valid => self.apply_record(&record, from, source, links, ctx),
            // The sender is at fault, not the peer that the record describes.
            Verdict::Forged(detail) => ctx.report(from, EvidenceKind::BadSignature, detail),
            // A past start of this peer may have had a certificate that is expired or revoked by now.
            Verdict::Untrusted(_) if record.peer == ctx.me => {}
            Verdict::Untrusted(distrust) => {
                ctx.report(record.peer, EvidenceKind::UntrustedSigner, distrust.reason);
            }
        }
    }

    /// Stores a verified record of another peer, updates dials and links for it, and forwards it.
    fn apply_record(
        &mut self,
        record: &Arc<SignedRecord>,
        from: PeerId,
        source: RecordSource,
        links: &mut Links,
        ctx: &mut Context,
    ) {
        let peer = record.peer;
        let now = ctx.now.time;
        let from_itself = peer == from;
        // A record is news if it is being spread, as opposed to sent in answer to a request.
        let is_news = source != RecordSource::Response;
        let refresh_ms = ctx.config.discovery.refresh_interval.as_millis() as u64;
        let old = self.directory.members.get(&peer).map(|member| &member.record);
        // If the member may be gone, other peers are waiting for its record, so it is forwarded promptly.
        let suspected = self.connector.dial_scheduler.contacts.is_suspected(&peer);
        let is_plain_renewal = !suspected && old.is_some_and(|old| record.only_renews(old, refresh_ms));
        let pause = RELAY_PAUSE.min(ctx.config.discovery.refresh_interval / 2);
        let is_too_soon =
            self.directory.members.get(&peer).is_some_and(|member| now.since(member.received_at) < pause);
        let has_new_certificate = old.is_some_and(|old| record.certificate != old.certificate);
        let has_moved = old.is_some_and(|old| {
            old.record.site != record.record.site || old.record.zone != record.record.zone
        });
        if has_moved {
            self.connector.extra_links.note_moved();
            ctx.wake_in(Timer::Dial, DIAL_PAUSE);
        }
        self.make_room(record, &from, links, ctx);
        let change = self.directory.members.apply(record.clone(), &from, now);
        ctx.signal(Signal::RecordVerified(record.clone()));
        if change == Change::Joined && !is_news && !from_itself {
            self.exchange.note_found_record(&self.directory, ctx);
        }
        match change {
            Change::None => return,
            Change::Joined => self.add_member(record, ctx),
            Change::Renewed => {
                ctx.output(Output::SaveRecord { record: record.clone() });
                self.connector.record_renewed(&peer, &self.directory, ctx);
            }
            // `false`: the member has not fallen silent.
            Change::Left => self.drop_member(record, "it said that it leaves", false, ctx),
        }
        self.update_link(record, has_new_certificate, links, ctx);
        if change != Change::Left {
            let bootstrap = &mut self.connector.dial_scheduler.bootstrap;
            bootstrap.claimed(&record.record.addresses, &peer, now, &mut ctx.rng);
        }
        self.update_rows(ctx);
        self.connector.dial_scheduler.changed(&peer, &self.directory, links, ctx);
        // A report that the peer is missing may have arrived before its record.
        if change == Change::Joined
            && let Some(missing) = self.missing.take_unknown(&peer, now, ctx.config.discovery.forget_after)
        {
            self.apply_missing(&[missing], links, ctx);
        }
        // A routed record that comes straight from a peer of another row is relayed to this peer's row.
        if source == RecordSource::Routed && !is_too_soon {
            if from_itself {
                renewals::relay(record, &self.directory, links, ctx);
            }
            // Only a plain renewal stops here. Any other record is gossiped too, even if the sender marked it
            // as routed.
            if is_plain_renewal {
                return;
            }
        }
        // Also forward a renewal that came in a response: it may have overtaken the gossip, which would
        // otherwise stop here.
        if is_news || from_itself || change == Change::Renewed {
            self.gossip.forward_record(record.clone(), is_plain_renewal, ctx);
        }
    }

    /// Saves a new member's record, emits `PeerJoined`, and sets the time from which it may be dialled.
    fn add_member(&mut self, record: &Arc<SignedRecord>, ctx: &mut Context) {
        ctx.output(Output::SaveRecord { record: record.clone() });
        ctx.event(Event::PeerJoined { peer: record.peer, uri: record.record.uri.clone() });
        // The lower id dials first, so that duplicate links are rare. A peer without an address cannot be
        // dialled, so it never waits.
        let is_first = ctx.me < record.peer || ctx.config.advertise.is_empty();
        let wait = if is_first { Duration::ZERO } else { HIGHER_ID_WAIT };
        self.connector.dial_scheduler.contacts.renewed(&record.peer, ctx.now.time + wait);
    }

    /// Updates the link to a member, if there is one, from the member's new record.
    fn update_link(&self, record: &SignedRecord, has_new_cert: bool, links: &mut Links, ctx: &mut Context) {
        let Some(session) = links.active_link_to_mut(&record.peer) else { return };
        session.reachable = self.directory.is_reachable(&record.peer);
        session.location = record.record.location();
        session.apart = FailureDomains::between(&ctx.config, &record.record);
        // The link may still use the member's old certificate. If so, the driver opens a new link.
        if has_new_cert && session.dialled {
            ctx.output(Output::RenewLink { link: session.link, certificate: record.certificate.clone() });
        }
    }

    /// If the member table is full, evicts a member of the largest group for a newcomer. Never evicts a
    /// member that is linked, is being dialled, or once had a long-lived link.
    fn make_room(&mut self, record: &SignedRecord, from: &PeerId, links: &Links, ctx: &mut Context) {
        let members = &mut self.directory.members;
        if !members.wants(record, from) {
            return;
        }
        let contacts = &self.connector.dial_scheduler.contacts;
        let is_kept = |peer: &PeerId| {
            links.is_linked(peer)
                || contacts.dialled.contains(peer)
                || contacts.get(peer).is_some_and(|contact| contact.is_anchor)
        };
        if let Some(evicted) = members.make_room(record, is_kept) {
            let reason = "the member table is full, and this member is in its largest group";
            self.drop_member(&evicted, reason, false, ctx);
        }
    }

    pub(crate) fn answer_records_request(
        &mut self,
        link: LinkId,
        request: RecordsRequest<'_>,
        links: &mut Links,
        ctx: &mut Context,
    ) {
        self.exchange.answer(
            link,
            request,
            &self.directory,
            &self.connector.dial_scheduler.contacts,
            links,
            ctx,
        );
    }

    /// Compares records with a random linked peer, renews this peer's record, and forgets members whose
    /// record is too old.
    pub(crate) fn exchange_records(&mut self, is_caught_up: bool, links: &mut Links, ctx: &mut Context) {
        let now = ctx.now.time;
        if let Some((_, link)) = links.active_links().choose(&mut ctx.rng) {
            self.exchange.request_records(*link, &self.directory, links, ctx);
        }
        if self.own_record.is_renewal_due(ctx) {
            self.sign_record(SignReason::Renewal, ctx);
        }
        let stale =
            self.directory.members.stale(now, ctx.config.discovery.refresh_interval * LEASE_REFRESHES);
        for peer in stale.into_iter().filter(|peer| !links.is_linked(peer)).collect::<Vec<_>>() {
            self.forget(peer, "its record was not renewed", links, ctx);
        }
        if self.rival_watch.check_rival_ended(ctx) {
            self.sign_record(SignReason::Update, ctx);
        }
        self.connector.close_visits(is_caught_up, &self.directory, links, ctx);
        self.exchange.schedule_with_backoff(&self.directory, ctx);
    }

    /// Handles a report of missing members. Echoes those that are unknown here, so that the sender need not
    /// wait long for confirmation from other peers.
    pub(crate) fn receive_missing(
        &mut self,
        link: LinkId,
        peers: &[Missing],
        links: &mut Links,
        ctx: &mut Context,
    ) {
        self.exchange.send_departures(link, peers.iter().copied(), &self.directory, links, ctx);
        let unknown = self.apply_missing(peers, links, ctx);
        if !unknown.is_empty() {
            links.send(link, SendPriority::Control, Message::Missed { peers: unknown }, ctx);
        }
    }

    /// Applies reports of missing peers, and refutes one about this peer. Returns the reports about peers
    /// that are unknown here and were not reported before.
    fn apply_missing(&mut self, peers: &[Missing], links: &mut Links, ctx: &mut Context) -> Vec<Missing> {
        let contacts = &mut self.connector.dial_scheduler.contacts;
        let mut unknown = Vec::new();
        self.exchange.note_difference();
        for missing in peers {
            if missing.peer == ctx.me {
                self.own_record.refute_missing(missing, &self.directory, &mut self.rival_watch, ctx);
            } else if self.missing.apply(missing, &self.directory, contacts, &mut self.gossip, links, ctx) {
                unknown.push(*missing);
            }
        }
        unknown
    }

    /// Forgets members that have been unreachable for too long, and reports undialable members that have not
    /// reconnected. Also looks for the peers that were forgotten earlier.
    pub(crate) fn forget_unreachable(&mut self, links: &Links, ctx: &mut Context) {
        let now = ctx.now.time;
        let forget_after = ctx.config.discovery.forget_after;
        if !links.is_cut_off() {
            for peer in self.connector.dial_scheduler.contacts.take_not_reconnected(now, forget_after) {
                self.gossip.report_missing(&peer, &self.directory, links, ctx);
            }
            for peer in self.connector.dial_scheduler.contacts.unreachable(now, forget_after) {
                self.forget(peer, "it could not be reached", links, ctx);
            }
        }
        if let Some(since) = self.connector.dial_scheduler.contacts.unreachable_since() {
            // The lower bound limits how often the members are checked.
            let earliest = now + forget_after / 32;
            ctx.wake_at(Timer::Forget, earliest.max(since + forget_after / RECONNECT_DIVISOR));
        }
        self.search.advance(&self.directory, &mut self.connector, ctx);
    }

    /// Drops a member that has fallen silent, and starts looking for it.
    fn forget(&mut self, peer: PeerId, reason: &str, links: &Links, ctx: &mut Context) {
        self.connector.dial_scheduler.contacts.forget(&peer);
        let Some(record) = self.directory.members.forget(&peer, ctx.now.time) else { return };
        self.own_record.note_member_forgotten();
        self.search.begin(&self.directory, ctx);
        self.drop_member(&record, reason, true, ctx);
        self.update_rows(ctx);
        self.connector.dial_scheduler.changed(&peer, &self.directory, links, ctx);
    }

    /// Deletes a former member's dial history and stored record, and emits `PeerLeft`. `is_lost`: the member
    /// fell silent, rather than leaving or being evicted.
    fn drop_member(&mut self, last: &SignedRecord, reason: &str, is_lost: bool, ctx: &mut Context) {
        let peer = last.peer;
        let uri = last.record.uri.clone();
        let reason = reason.to_owned();
        self.connector.dial_scheduler.contacts.forget(&peer);
        ctx.output(Output::DeleteRecord { peer });
        ctx.event(Event::PeerLeft { peer, uri, reason, is_lost });
    }

    /// Handles a link that has become the active link to its peer.
    pub(crate) fn link_ready(&mut self, link: LinkId, hello: Hello, links: &mut Links, ctx: &mut Context) {
        let now = ctx.now.time;
        let Some(session) = links.get_mut(link) else { return };
        let peer = session.peer.clone();
        let dialled = session.dialled;
        let is_ordinary = session.is_ordinary();
        out_of_reach::link_ready(session, &mut self.connector.dial_scheduler, &mut self.directory, ctx);
        let contacts = &mut self.connector.dial_scheduler.contacts;
        let notices = greeting::list_notices(&peer.id, &hello, &self.directory, contacts, ctx);
        contacts.linked(peer.id, now);
        session.was_active = true;
        greeting::locate_peer(session, &hello, &self.directory, ctx);
        let ping = session.ping(self.directory.checksum(), now);
        links.send(link, SendPriority::Control, ping, ctx);
        for notice in notices {
            links.send(link, SendPriority::Control, notice, ctx);
        }
        ctx.event(Event::LinkReady { link, peer: peer.clone(), dialled });
        if dialled {
            connector::check_certificate(link, &peer.id, hello.record.as_deref(), &self.directory, ctx);
        }
        if let Some(record) = hello.record {
            if record.peer == peer.id {
                self.receive_record(
                    ReceivedRecord { record, from: peer.id, source: RecordSource::Gossip },
                    ctx,
                );
            } else {
                links.fault(link, format!("hello carries the record of {}", record.record.uri), ctx);
            }
        }
        // The first link of any kind, or the first to the wider network, ends a time of isolation.
        let is_first_link = links.linked() == 1 || is_ordinary && links.count_outward() == 1;
        if is_first_link {
            self.connector.dial_scheduler.contacts.restart_after_isolation(now);
        }
        if self.own_record.was_isolated(is_first_link, self.directory.network_size(), ctx) {
            self.sign_record(SignReason::Update, ctx);
        }
        self.exchange.request_records_unprompted(link, &self.directory, links, ctx);
        self.connector.dial_scheduler.recheck_if_degraded(now);
        ctx.wake_in(Timer::Dial, DIAL_PAUSE);
    }

    pub(crate) fn link_ended(&mut self, session: &Session, reason: &str, links: &Links, ctx: &mut Context) {
        self.exchange.link_ended(session.link);
        if !links.is_linked(&session.peer.id) {
            if let Some(times) = self.connector.last_link_ended(session, reason, &self.directory, links, ctx)
                && self.rival_watch.own_link_superseded(times, &self.directory, ctx)
            {
                self.sign_record(SignReason::Update, ctx);
            }
            if session.was_active && !session.closure.unused && self.directory.has_few_links(links) {
                self.exchange.schedule_soon(&self.directory, ctx);
            }
        }
        self.connector.link_ended(session, reason, &self.directory, ctx);
    }

    /// Replaces the set of peers that are revoked or removed from the network.
    pub(crate) fn set_excluded(&mut self, peers: BTreeSet<PeerId>, links: &Links, ctx: &mut Context) {
        if self.connector.dial_scheduler.excluded != peers {
            self.connector.dial_scheduler.excluded = peers;
            self.note_state(links, ctx);
        }
    }

    pub(crate) fn note_state(&mut self, links: &Links, ctx: &mut Context) {
        self.connector.dial_scheduler.note_state(&self.directory, links, ctx);
    }

    pub(crate) fn sizes(&self, ctx: &Context) -> impl Iterator<Item = Size> {
        let Connector { dial_scheduler, extra_links, .. } = &self.connector;
        let sizes = [self.missing.size(), self.verifications.size(), extra_links.size(ctx)];
        [
            self.directory.members.sizes(),
            self.gossip.sizes(),
            self.superseded_links.sizes(),
            dial_scheduler.sizes(),
        ]
        .into_iter()
        .flatten()
        .chain(sizes)
    }

    /// The number of signatures, verifications and dials whose results are still pending.
    pub(crate) fn effects_under_way(&self) -> usize {
        self.own_record.operations.len()
            + self.verifications.operations.len()
            + self.connector.dial_scheduler.operations.len()
            + self.connector.extra_links.operations.len()
    }

    /// Adds records without verification and switches routing to the resulting grid at once.
    #[cfg(test)]
    pub(crate) fn insert_unverified(
        &mut self,
        records: impl Iterator<Item = Arc<SignedRecord>>,
        from: &PeerId,
        ctx: &mut Context,
    ) {
        for record in records {
            self.directory.members.apply(record, from, ctx.now.time);
        }
        self.update_rows(ctx);
        self.directory.use_wanted_rows();
    }
}

/// Handles a change of a private register, whose members may need links.
pub(crate) fn register_changed(ctx: &mut Context) {
    ctx.wake_in(Timer::Dial, DIAL_PAUSE);
}
