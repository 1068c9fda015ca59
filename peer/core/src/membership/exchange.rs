//! `Exchange`: compares records with a linked peer, and so repairs what gossip missed. It runs on new links,
//! within a rate limit, and with a random link on `Timer::Exchange`.
//!
//! A request lists a short id for each record that the requester has. The answer contains the records that
//! the list lacks.
//!
//! The interval is short after an exchange that found something and doubles otherwise, as in Trickle (RFC
//! 6206).

use std::collections::BTreeMap;
use std::time::Duration;

use super::directory::Directory;
use super::failure::Contacts;
use super::gossip::pack;
use super::marks::{self, Difference};
use crate::context::Context;
use crate::context::timers::Timer;
use crate::event::SendPriority;
use crate::links::Links;
use crate::message::{Marks, Message, Missing};
use crate::types::{LinkId, Time};

/// Rate limit for records (1 KB each) sent in responses: this burst, then one per `RESPONSE_RECORD_INTERVAL`.
/// When a network of 100 starts, all peers ask the few bootstrap peers within the same second. Guess.
const RESPONSE_RECORDS_BURST: u32 = 16_384;
const RESPONSE_RECORD_INTERVAL: Duration = Duration::from_millis(1);
/// Rate limit for requests on new links: this many at once, then one per `REQUEST_INTERVAL`.
const REQUESTS_BURST: u32 = 4;
const REQUEST_INTERVAL: Duration = Duration::from_secs(2);
/// The same link is not asked again within this time.
const LINK_REQUEST_INTERVAL_MIN: Duration = Duration::from_secs(10);
/// Interval between exchanges while they find new records: gossip misses some peers at startup, when few
/// links are up. A request takes 8 bytes per member, so this costs at most 8 KB a second. Guess: a few round
/// trips.
const EXCHANGE_PAUSE_MIN: Duration = Duration::from_millis(250);
const EXCHANGE_PAUSE_PER_MEMBER: Duration = Duration::from_millis(1);
/// Maximum interval after a sign that a remote peer knows other members than this peer: gossip has missed one
/// of the two peers, or is still in flight. Guess: all peers should forget a dead member within a minute,
/// even those that learned of it late, and a request (8 KB for a thousand peers) is cheap at this rate.
const EXCHANGE_PAUSE_DIFFERENT: Duration = Duration::from_secs(8);

/// Rate limiter (generic cell rate algorithm): allows `burst` at once, then one per `every`. `spent_until` is
/// when the full burst is available again. Returns how many of `wanted` are allowed.
fn allow(spent_until: &mut Time, burst: u32, every: Duration, wanted: usize, now: Time) -> usize {
    let from = now.max(*spent_until);
    let room = (every * burst).saturating_sub(from.since(now)).as_micros() / every.as_micros();
    let allowed = wanted.min(usize::try_from(room).unwrap_or(usize::MAX));
    *spent_until = from + every * allowed as u32;
    allowed
}

fn send_request(link: LinkId, directory: &Directory, links: &mut Links, ctx: &mut Context) {
    // If the short ids of all records do not fit into one frame, the request covers a random range of peer
    // ids. A `limit` of 0 means no limit.
    let part = marks::choose_part(directory.network_size(), &mut ctx.rng);
    let known = Some(marks::list(&part, directory.records(Some(&part))));
    let digest = directory.digest().to_vec().into();
    let request = Message::RecordsRequest { limit: 0, digest, known };
    links.send(link, SendPriority::Control, request, ctx);
}

/// The fields of a received [`Message::RecordsRequest`].
#[derive(Debug, Clone, Copy)]
pub(crate) struct RecordsRequest<'a> {
    /// The most records to send in the answer; 0 for no limit.
    pub(crate) limit: u32,
    /// The digest of all of the requester's records.
    pub(crate) digest: &'a [u8],
    /// The short ids of the requester's records in one range of peer ids. `None` asks for all records.
    pub(crate) known: Option<&'a Marks>,
}

/// The interval and the rate limits of the record exchange.
#[derive(Debug, Default)]
pub(crate) struct Exchange {
    /// Links that were asked for records, and when.
    asked: BTreeMap<LinkId, Time>,
    /// The state of the rate limiter for requests on new links; see `allow`.
    requests_spent_until: Time,
    /// The same for records in answers.
    answers_spent_until: Time,
    /// The current interval between exchanges, before `interval` applies its bounds.
    pause: Duration,
    /// Whether an exchange, rather than gossip, delivered a record since the last exchange began.
    found_record: bool,
}

impl Exchange {
    /// Schedules the next exchange, unless one is scheduled earlier.
    pub(super) fn schedule(&self, directory: &Directory, ctx: &mut Context) {
        let next = ctx.jitter(self.interval(directory, ctx));
        ctx.wake_in(Timer::Exchange, next);
    }

    /// Schedules the exchange after the one that has just begun. Doubles the interval unless the previous
    /// exchange found something.
    pub(super) fn schedule_with_backoff(&mut self, directory: &Directory, ctx: &mut Context) {
        if !std::mem::take(&mut self.found_record) {
            self.pause = self.interval(directory, ctx) * 2;
        }
        self.schedule(directory, ctx);
    }

    /// Resets the interval to its minimum, because other peers may know more members.
    pub(super) fn schedule_soon(&mut self, directory: &Directory, ctx: &mut Context) {
        self.pause = Duration::ZERO;
        self.schedule(directory, ctx);
    }

    /// The present interval between exchanges. Its minimum grows with the network, up to 1,000 members.
    fn interval(&self, directory: &Directory, ctx: &Context) -> Duration {
        let least = EXCHANGE_PAUSE_PER_MEMBER * directory.network_size().min(1_000) as u32;
        self.pause.max(least).max(EXCHANGE_PAUSE_MIN).min(ctx.config.discovery.refresh_interval)
    }

    /// An exchange delivered a record that gossip had missed. There may be more.
    pub(super) fn note_found_record(&mut self, directory: &Directory, ctx: &mut Context) {
        self.found_record = true;
        self.schedule_soon(directory, ctx);
    }

    /// A remote peer knows other members than this peer: caps the interval.
    pub(super) fn note_difference(&mut self) {
        self.pause = self.pause.min(EXCHANGE_PAUSE_DIFFERENT);
    }

    /// Compares a remote peer's member checksum (0 if it sent none), see [`Directory::checksum`]. A
    /// difference means that gossip missed one of the two peers or is still in flight.
    pub(crate) fn compare_checksum(&mut self, checksum: u64, directory: &Directory, ctx: &mut Context) {
        if checksum != 0 && checksum != directory.checksum() {
            self.note_difference();
            self.schedule(directory, ctx);
        }
    }

    /// Sends a records request, unless this link was asked recently.
    pub(super) fn request_records(
        &mut self,
        link: LinkId,
        directory: &Directory,
        links: &mut Links,
        ctx: &mut Context,
    ) {
        if self.may_ask(link, ctx.now.time, false) {
            send_request(link, directory, links, ctx);
        }
    }

    /// As [`Self::request_records`], for occasions that may come in bursts, such as new links. These requests
    /// share a further rate limit.
    pub(crate) fn request_records_unprompted(
        &mut self,
        link: LinkId,
        directory: &Directory,
        links: &mut Links,
        ctx: &mut Context,
    ) {
        if self.may_ask(link, ctx.now.time, true) {
            send_request(link, directory, links, ctx);
        }
    }

    /// Sends the records that the requester lacks, and requests those that this peer lacks.
    pub(super) fn answer(
        &mut self,
        link: LinkId,
        RecordsRequest { limit, digest, known }: RecordsRequest<'_>,
        directory: &Directory,
        contacts: &Contacts,
        links: &mut Links,
        ctx: &mut Context,
    ) {
        if directory.digest() == digest {
            links.send(link, SendPriority::Control, Message::records_answer(Vec::new()), ctx);
            return;
        }
        self.note_difference();
        self.schedule(directory, ctx);
        // First report the peers that the requester still lists, although they are gone.
        let suspected = contacts.suspected();
        let unanswering = suspected.filter(|(_, contact)| contact.is_gone).map(|(peer, _)| peer);
        let gone = known.map_or_default(|known| directory.members.gone_but_listed(known, unanswering));
        if !gone.is_empty() {
            links.send(link, SendPriority::Control, Message::Missed { peers: gone }, ctx);
        }
        let limit = if limit == 0 { usize::MAX } else { limit as usize };
        let Difference { mut missing_remotely, is_missing_locally } =
            marks::compare(known, directory.records(known));
        // Records of members that may be gone are held back. Otherwise records of dead peers would spread
        // from newcomer to newcomer, because newcomers have no tombstones that reject them.
        missing_remotely.retain(|record| !contacts.is_suspected(&record.peer));
        // If the requester lacks nothing, it still gets one empty frame as the answer.
        let nothing = missing_remotely.is_empty().then(Vec::new);
        let count = self.take_answer_quota(missing_remotely.len().min(limit), ctx.now.time);
        for records in pack(missing_remotely.into_iter().take(count)).into_iter().chain(nothing) {
            links.send(link, SendPriority::Control, Message::records_answer(records), ctx);
        }
        if is_missing_locally {
            self.request_records(link, directory, links, ctx);
        }
    }

    /// Tells the remote peer which peers have left the network since the records that it has offered, or has
    /// reported as missing.
    pub(crate) fn send_departures(
        &mut self,
        link: LinkId,
        versions: impl Iterator<Item = Missing>,
        directory: &Directory,
        links: &mut Links,
        ctx: &mut Context,
    ) {
        let tombstones = &directory.members.tombstones;
        let departures: Vec<_> = versions.filter_map(|version| tombstones.find_departure(version)).collect();
        let count = self.take_answer_quota(departures.len(), ctx.now.time);
        for records in pack(departures.into_iter().take(count).cloned()) {
            links.send(link, SendPriority::Control, Message::records_answer(records), ctx);
        }
    }

    pub(super) fn link_ended(&mut self, link: LinkId) {
        self.asked.remove(&link);
    }

    /// Whether the link may be asked for records now. `unprompted` requests, such as those on new links,
    /// share a rate limit.
    fn may_ask(&mut self, link: LinkId, now: Time, unprompted: bool) -> bool {
        let was_asked_recently =
            self.asked.get(&link).is_some_and(|at| now.since(*at) < LINK_REQUEST_INTERVAL_MIN);
        let spent_until = &mut self.requests_spent_until;
        let mut take_quota = || allow(spent_until, REQUESTS_BURST, REQUEST_INTERVAL, 1, now) == 1;
        if was_asked_recently || unprompted && !take_quota() {
            return false;
        }
        self.asked.insert(link, now);
        true
    }

    /// How many of `wanted` records may go out now in an answer.
    fn take_answer_quota(&mut self, wanted: usize, now: Time) -> usize {
        allow(&mut self.answers_spent_until, RESPONSE_RECORDS_BURST, RESPONSE_RECORD_INTERVAL, wanted, now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_come_in_a_burst_and_then_at_a_rate() {
        let mut exchange = Exchange::default();
        let allowed = (0..100).filter(|link| exchange.may_ask(LinkId(*link), Time::ZERO, true)).count();
        assert_eq!(allowed, REQUESTS_BURST as usize);
        assert!(exchange.may_ask(LinkId(200), Time::ZERO + REQUEST_INTERVAL, true));
        assert!(!exchange.may_ask(LinkId(0), Time::ZERO + REQUEST_INTERVAL, false));
    }
}
