//! Peer records, the signed self-descriptions (addresses, site, software) by which peers learn of each other. These methods of `Membership`
//! sign this peer's record, and verify, store and forward those of other peers.
//!
//! New records spread by gossip, as *news*. A periodic comparison of rosters (the sets of known records) with a random linked peer repairs
//! what gossip missed. Each peer renews its record periodically, and a member whose record is not renewed is forgotten.

use std::sync::Arc;
use std::time::Duration;

use rand::seq::{IndexedRandom, SliceRandom};

use super::Membership;
use super::dialer::HIGHER_ID_WAIT;
use super::exchange::{self, Difference};
use super::renewals;
use super::roster::Change;
use crate::context::{Context, Phase};
use crate::envelope::{Record, SignedRecord};
use crate::event::{Event, EvidenceKind, Output, SendPriority, Verdict, Verifiable};
use crate::links::Links;
use crate::message::{Marks, Message};
use crate::timers::Timer;
use crate::types::{LinkId, OpId, PeerId, Time};

/// Fan-out of forwarded records if there is a grid; without one they go to all links. Guess: with 4 copies push gossip misses 2 %
/// of the peers (e^-4), which the periodic exchange repairs within seconds. With 8, a starting network of 1,000 reads each record
/// eight times.
const NEWS_LINKS: usize = 4;
/// Fan-out of the records of leaving peers, which no exchange repairs. With 12 copies six peers in a million are missed (e^-12;
/// with 8 the soak test found one peer in 150 networks that missed one).
const FAREWELL_LINKS: usize = 12;
/// A routed record that arrives sooner than this after the same peer's previous record is treated as gossip, whose rate is limited. Guess.
const RELAY_PAUSE: Duration = Duration::from_secs(10);
/// Longer than the transport takes for a dial (20 s) and a hello.
const DIAL_TIME_MAX: Duration = Duration::from_secs(40);
/// A member whose record was not renewed for this many refresh intervals is forgotten, even if this peer never dials it.
const LEASE_REFRESHES: u32 = 4;

/// What an effect is for.
#[derive(Debug)]
pub(crate) enum Operation {
    Sign { leaving: bool, is_periodic: bool },
    Verify { record: Arc<SignedRecord>, from: PeerId, source: RecordSource },
}

/// How a record has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RecordSource {
    /// In the answer to a request.
    Response,
    /// As news, or in a hello.
    Gossip,
    /// As a periodic renewal, sent to one peer of each row (group of peers) and relayed within the row; see `renewals.rs`.
    Routed,
}

impl RecordSource {
    /// From the flags of [`Message::Records`].
    pub(crate) fn of(news: bool, routed: bool) -> Self {
        match (news, routed) {
            (false, _) => Self::Response,
            (true, false) => Self::Gossip,
            (true, true) => Self::Routed,
        }
    }
}

impl Membership {
    /// Schedules the next record exchange, unless one is scheduled earlier.
    pub(super) fn plan_exchange(&mut self, ctx: &mut Context) {
        let pause = self.exchange.pause(self.directory.network_size(), ctx.config.refresh_interval);
        let next = ctx.jitter(pause);
        ctx.wake_in(Timer::Exchange, next);
    }

    /// Requests a signature for this peer's current record.
    pub(crate) fn sign_record(&mut self, leaving: bool, ctx: &mut Context) {
        self.request_signature(leaving, false, ctx);
    }

    /// `is_periodic`: the only reason is the age of the last record.
    fn request_signature(&mut self, leaving: bool, is_periodic: bool, ctx: &mut Context) {
        let record = Record {
            uri: ctx.uri.clone(),
            incarnation: self.choose_incarnation(leaving, ctx),
            sequence: 0,
            addresses: ctx.config.advertise.clone(),
            site: ctx.config.site.clone(),
            leaving,
            software: ctx.config.software.clone(),
            is_partial: ctx.config.holds.is_partial(),
        };
        if let Some(record) = self.exchange.sign(record, ctx.now.wall) {
            self.forgotten = 0;
            let op = self.operations.begin(Operation::Sign { leaving, is_periodic }, ctx);
            ctx.output(Output::SignRecord { op, record });
        }
    }

    /// Handles the result of signing this peer's record. Returns whether its departure has now been announced.
    pub(crate) fn record_signed(
        &mut self,
        op: OpId,
        record: Option<Arc<SignedRecord>>,
        links: &mut Links,
        ctx: &mut Context,
    ) -> bool {
        let Some(Operation::Sign { leaving, is_periodic }) = self.operations.end(op) else { return false };
        let mut is_routed = false;
        if let Some(record) = &record {
            let refresh_ms = ctx.config.refresh_interval.as_millis() as u64;
            is_routed = is_periodic
                && self.directory.own().is_some_and(|old| record.only_renews(old, refresh_ms))
                && renewals::send_own(record, &self.directory, links, ctx);
            self.directory.set_own(record.clone(), ctx.now.time);
        }
        let again = self.exchange.signed(record.filter(|_| !is_routed), ctx.now.time);
        ctx.wake_at(Timer::News, ctx.now.time);
        let is_leaving = ctx.lifecycle.phase == Phase::Leaving;
        if leaving && is_leaving {
            self.spread_news(links, ctx);
            return true;
        }
        if again || leaving {
            self.sign_record(is_leaving, ctx);
        }
        false
    }

    /// Signs a new record after this peer was isolated: other peers have forgotten it, and accept only a newer record.
    pub(super) fn sign_after_isolation(&mut self, links: &Links, ctx: &mut Context) {
        let first = links.linked() == 1;
        if first {
            self.dialer.contacts.was_cut_off(ctx.now.time);
        }
        let cut_off = ctx.now.time.since(self.exchange.signed_at) >= ctx.config.forget_after / 2;
        if first && cut_off || self.forgotten * 4 >= self.directory.network_size() && self.forgotten > 0 {
            self.sign_record(false, ctx);
        }
    }

    /// Requests verification of a received record if it would change anything.
    pub(crate) fn consider(
        &mut self,
        record: Arc<SignedRecord>,
        from: PeerId,
        source: RecordSource,
        ctx: &mut Context,
    ) {
        let wanted = if record.peer == ctx.me {
            self.duplicates.should_verify(&record, ctx.incarnation, source != RecordSource::Response)
        } else {
            self.directory.roster.wants(&record, &from)
        };
        if wanted && self.exchange.check(&record) {
            let op = self.operations.begin(Operation::Verify { record: record.clone(), from, source }, ctx);
            ctx.output(Output::Verify { op, item: Verifiable::Record(record) });
        }
    }

    pub(crate) fn record_verified(
        &mut self,
        op: OpId,
        verdict: Verdict,
        links: &mut Links,
        ctx: &mut Context,
    ) {
        let Some(Operation::Verify { record, from, source }) = self.operations.end(op) else { return };
        self.exchange.checked(&record);
        match verdict {
            Verdict::Valid if record.peer == ctx.me => self.meet_rival(record, ctx),
            Verdict::Valid => self.take_record(&record, from, source, links, ctx),
            // The sender is at fault, not the peer that the record describes.
            Verdict::Forged(detail) => ctx.report(from, EvidenceKind::BadSignature, detail),
            Verdict::Untrusted(detail) => ctx.report(record.peer, EvidenceKind::UntrustedSigner, detail),
        }
    }

    fn take_record(
        &mut self,
        record: &Arc<SignedRecord>,
        from: PeerId,
        source: RecordSource,
        links: &mut Links,
        ctx: &mut Context,
    ) {
        let (peer, uri, now) = (record.peer, record.record.uri.clone(), ctx.now.time);
        let (from_itself, news) = (peer == from, source != RecordSource::Response);
        let refresh_ms = ctx.config.refresh_interval.as_millis() as u64;
        let old = self.directory.roster.get(&peer).map(|member| &member.record);
        // If the member may be gone, other peers are waiting for its record, so it is forwarded promptly.
        let in_doubt = self.is_in_doubt(&peer);
        let periodic = !in_doubt && old.is_some_and(|old| record.only_renews(old, refresh_ms));
        let pause = RELAY_PAUSE.min(ctx.config.refresh_interval / 2);
        let is_frequent =
            self.directory.roster.get(&peer).is_some_and(|member| now.since(member.heard) < pause);
        let has_new_certificate = old.is_some_and(|old| record.certificate != old.certificate);
        self.make_room(record, &from, links, ctx);
        let change = self.directory.roster.take(record.clone(), &from, now);
        if change == Change::Joined && !news && !from_itself {
            self.exchange.brought();
            self.plan_exchange(ctx);
        }
        match change {
            Change::None => return,
            Change::Joined => {
                ctx.output(Output::SaveRecord { record: record.clone() });
                ctx.event(Event::PeerJoined { peer, uri });
                let is_first = ctx.me < peer || ctx.config.advertise.is_empty();
                let wait = if is_first { Duration::ZERO } else { HIGHER_ID_WAIT };
                self.dialer.contacts.renewed(&peer, now + wait);
            }
            Change::Renewed => {
                ctx.output(Output::SaveRecord { record: record.clone() });
                self.dialer.contacts.renewed(&peer, Time::ZERO);
                if record.record.addresses.is_empty() {
                    self.dialer.contacts.shown(&peer);
                }
            }
            Change::Left => self.drop_member(record, "it said that it leaves", ctx),
        }
        if let Some(session) = links.of_mut(&peer) {
            session.reachable = !record.record.addresses.is_empty();
            if has_new_certificate && session.dialled {
                let (link, certificate) = (session.link, record.certificate.clone());
                ctx.output(Output::RenewLink { link, certificate });
            }
        }
        if change != Change::Left {
            self.dialer.bootstrap.claimed(&record.record.addresses, &peer, now, &mut ctx.rng);
        }
        self.update_rows(ctx);
        self.dialer.changed(&peer, &self.directory, links, ctx);
        if change == Change::Joined {
            self.recall_missing(&peer, links, ctx);
        }
        if source == RecordSource::Routed && !is_frequent {
            if from_itself {
                renewals::relay(record, &self.directory, links, ctx);
            }
            // Only a plain renewal stops here. Any other record is gossiped too, even if the sender marked it as routed.
            if periodic {
                return;
            }
        }
        // Also forward a renewal that came in a response: it may have overtaken the gossip, which would otherwise stop here.
        if news || from_itself || change == Change::Renewed {
            ctx.wake_at(Timer::News, self.exchange.add_news(record.clone(), periodic, now));
        }
    }

    /// Asks the transport to check a newly dialled link if the remote peer's certificate may have changed during the dial. If the hello
    /// carries a newer record, `take_record` asks instead, once that record is verified.
    pub(super) fn check_certificate(
        &self,
        link: LinkId,
        peer: &PeerId,
        in_hello: Option<&SignedRecord>,
        ctx: &mut Context,
    ) {
        let roster = &self.directory.roster;
        if let Some((certificate, since)) = roster.certificate(peer)
            && ctx.now.time.since(since) < DIAL_TIME_MAX
            && !in_hello.is_some_and(|record| roster.wants(record, peer))
        {
            ctx.output(Output::RenewLink { link, certificate });
        }
    }

    /// If the roster is full, evicts a member of the largest group for a newcomer. Never evicts a member that is linked, is being
    /// dialled, or once had a long-lived link.
    fn make_room(&mut self, record: &SignedRecord, from: &PeerId, links: &Links, ctx: &mut Context) {
        let roster = &mut self.directory.roster;
        if !roster.wants(record, from) {
            return;
        }
        let contacts = &self.dialer.contacts;
        let is_kept = |peer: &PeerId| {
            links.is_linked(peer)
                || contacts.dialled.contains(peer)
                || contacts.get(peer).is_some_and(|contact| contact.is_anchor)
        };
        if let Some(left_out) = roster.make_room(record, is_kept) {
            self.drop_member(&left_out, "the roster is full, and others are told of by fewer", ctx);
        }
    }

    /// Deletes a former member's contact and stored record, and emits `PeerLeft`.
    pub(super) fn drop_member(&mut self, last: &SignedRecord, reason: &str, ctx: &mut Context) {
        let (peer, uri, reason) = (last.peer, last.record.uri.clone(), reason.to_owned());
        self.dialer.contacts.forget(&peer);
        ctx.output(Output::DeleteRecord { peer });
        ctx.event(Event::PeerLeft { peer, uri, reason });
    }

    /// Forwards queued records and reports of missing members.
    pub(crate) fn spread_news(&mut self, links: &mut Links, ctx: &mut Context) {
        let mut all: Vec<LinkId> = links.standing_links().iter().map(|(_, link)| *link).collect();
        let (mut farewell, mut news) = (all.len(), all.len());
        if self.directory.wanted.rows > 1 && all.len() > NEWS_LINKS {
            (farewell, news) = (farewell.min(FAREWELL_LINKS), NEWS_LINKS);
            // `partial_shuffle` puts the chosen links at the end.
            all.partial_shuffle(&mut ctx.rng, farewell);
        }
        let peers = self.exchange.take_missed();
        let told = if peers.is_empty() { &[] } else { &all[all.len() - farewell..] };
        for link in told {
            links.send(*link, SendPriority::Control, Message::Missed { peers: peers.clone() }, ctx);
        }
        let (leaving, staying) = self.exchange.take_news(ctx.now.time);
        ctx.wake_at(Timer::News, self.exchange.more_missed());
        for (frames, count) in [(leaving, farewell), (staying, news)] {
            for records in frames {
                for link in &all[all.len() - count..] {
                    let message = Message::Records { records: records.clone(), news: true, routed: false };
                    links.send(*link, SendPriority::Control, message, ctx);
                }
            }
        }
    }

    /// Compares a remote peer's member checksum, see [`super::Directory::checksum`]. A difference means that gossip missed one of
    /// the two peers or is still in flight.
    pub(crate) fn compare(&mut self, checksum: u64, ctx: &mut Context) {
        if checksum != 0 && checksum != self.directory.checksum() {
            self.exchange.differs();
            self.plan_exchange(ctx);
        }
    }

    pub(crate) fn ask_for_records(
        &mut self,
        link: LinkId,
        unprompted: bool,
        links: &mut Links,
        ctx: &mut Context,
    ) {
        if self.exchange.may_ask(link, ctx.now.time, unprompted) {
            let part = exchange::part(self.directory.network_size(), &mut ctx.rng);
            let known = Some(exchange::marks(&part, self.directory.records(Some(&part))));
            let digest = self.directory.digest().to_vec().into();
            let request = Message::RecordsRequest { limit: 0, digest, known };
            links.send(link, SendPriority::Control, request, ctx);
        }
    }

    /// Sends the records that the requester lacks, and requests those that this peer lacks.
    pub(crate) fn answer_records_request(
        &mut self,
        link: LinkId,
        limit: u32,
        digest: &[u8],
        known: Option<&Marks>,
        links: &mut Links,
        ctx: &mut Context,
    ) {
        if self.directory.digest() == digest {
            let nothing = Message::Records { records: Vec::new(), news: false, routed: false };
            links.send(link, SendPriority::Control, nothing, ctx);
            return;
        }
        self.exchange.differs();
        self.plan_exchange(ctx);
        let in_doubt = self.dialer.contacts.in_doubt();
        let missed = in_doubt.filter(|(_, contact)| contact.is_gone).map(|(peer, _)| peer);
        let gone = known.map(|known| self.directory.roster.gone_of(known, missed)).unwrap_or_default();
        if !gone.is_empty() {
            links.send(link, SendPriority::Control, Message::Missed { peers: gone }, ctx);
        }
        let limit = if limit == 0 { usize::MAX } else { limit as usize };
        let Difference { mut lacked_there, lacked_here } =
            exchange::compare(known, self.directory.records(known));
        // Otherwise records of dead peers would spread from newcomer to newcomer, which have no tombstones for them.
        lacked_there.retain(|record| !self.is_in_doubt(&record.peer));
        let nothing = lacked_there.is_empty().then(Vec::new);
        let count = self.exchange.may_answer(lacked_there.len().min(limit), ctx.now.time);
        for records in exchange::pack(lacked_there.into_iter().take(count)).into_iter().chain(nothing) {
            links.send(
                link,
                SendPriority::Control,
                Message::Records { records, news: false, routed: false },
                ctx,
            );
        }
        if lacked_here {
            self.ask_for_records(link, false, links, ctx);
        }
    }

    /// Compares records with a random linked peer, renews this peer's record, and forgets members whose record is too old.
    pub(crate) fn exchange_records(&mut self, is_caught_up: bool, links: &mut Links, ctx: &mut Context) {
        let now = ctx.now.time;
        if let Some((_, link)) = links.standing_links().choose(&mut ctx.rng) {
            self.ask_for_records(*link, false, links, ctx);
        }
        if now.since(self.exchange.signed_at) >= ctx.config.refresh_interval {
            self.request_signature(false, true, ctx);
        }
        let stale = self.directory.roster.stale(now, ctx.config.refresh_interval * LEASE_REFRESHES);
        for peer in stale.into_iter().filter(|peer| !links.is_linked(peer)).collect::<Vec<_>>() {
            self.forget(peer, "its record was not renewed", links, ctx);
        }
        self.duplicates.expire(ctx.incarnation, now);
        self.outlive_later_start(ctx);
        self.end_visits(is_caught_up, links, ctx);
        self.exchange.begins(self.directory.network_size(), ctx.config.refresh_interval);
        self.plan_exchange(ctx);
    }
}
