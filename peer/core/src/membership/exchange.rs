//! State and rate limits for spreading *records*, the signed self-descriptions by which peers learn of each other. `Exchange` tracks the
//! signing of this peer's record, and queues *news* (new records to forward) and reports of missing members. `records.rs` sends them.
//!
//! Each peer forwards news once to a few of its links, so that it reaches all peers in a few hops. A periodic exchange with a
//! random peer repairs what gossip missed. Its interval is short after an exchange that found something and doubles otherwise, as
//! in Trickle (RFC 6206).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use rand::Rng;

use crate::envelope::{Record, SignedRecord, mark};
use crate::message::{Marks, Missing};
use crate::types::bounds::{MISSED_PER_FRAME_MAX, PART_BITS_MAX, RECORD_MARKS_MAX, RECORDS_PER_FRAME_MAX};
use crate::types::{LinkId, PeerId, Time, WallTime};
use crate::view::Size;

/// News waits this long to be batched into one frame. Guess.
const NEWS_BATCH: Duration = Duration::from_millis(10);
/// Batching delay for a record that only renews another and so is not urgent. By default a network of 1,000 produces one a second.
/// Guess, well below the hour after which the previous record would expire.
const NEWS_BATCH_PERIODIC: Duration = Duration::from_secs(10);
/// Minimum interval between batches of news, so that many peers joining in a row cause few frames. Guess: the five hops to a
/// thousand peers then take about a second.
const NEWS_EVERY: Duration = Duration::from_millis(250);
/// Maximum number of records queued as news. Further ones are left to the periodic exchange.
const NEWS_MAX: usize = 1024;
/// Maximum number of missing members queued for reporting. Other peers detect the rest when they dial them.
const MISSED_MAX: usize = 1024;
/// Maximum number of records being verified. Further ones are dropped and arrive again later.
const CHECKING_MAX: usize = 4096;
/// Rate limit for records (1 KB each) sent in responses: this burst, then one per `ANSWERED_EVERY`. When a network of 100 starts,
/// all peers ask the few bootstrap peers within the same second. Guess.
const ANSWERED_BURST: u32 = 16_384;
const ANSWERED_EVERY: Duration = Duration::from_millis(1);
/// Requests on new links: this many at once, then one per `REQUEST_EVERY`.
const REQUESTS_BURST: u32 = 4;
const REQUEST_EVERY: Duration = Duration::from_secs(2);
/// The same link is not asked again within this time.
const ASK_AGAIN_AFTER: Duration = Duration::from_secs(10);
/// Interval between exchanges while they find new records: gossip misses some peers at startup, when few links are up. A request
/// takes 8 bytes per member, so this costs at most 8 KB a second. Guess: a few round trips.
const EXCHANGE_PAUSE_MIN: Duration = Duration::from_millis(250);
const EXCHANGE_PAUSE_PER_MEMBER: Duration = Duration::from_millis(1);
/// Maximum interval after a request from a peer with a different roster, which means that gossip missed one of the two or is in
/// flight. Guess: all peers should forget a dead member within a minute, even those that learned of it late, and a request (8 KB
/// for a thousand peers) is cheap at this rate.
const EXCHANGE_PAUSE_DIFFERENT: Duration = Duration::from_secs(8);
/// Bytes of records in one frame, unless a single record is longer. A link's read buffer stays as large as the longest frame it has
/// read, and every link starts with records. Eight typical records make a frame as long as the largest push.
const RECORD_BYTES_PER_FRAME_MAX: usize = 8 * 1024;

/// Rate limiter (generic cell rate algorithm): allows `burst` at once, then one per `every`. `spent_until` is when the full burst
/// is available again. Returns how many of `wanted` are allowed.
fn allow(spent_until: &mut Time, burst: u32, every: Duration, wanted: usize, now: Time) -> usize {
    let from = now.max(*spent_until);
    let room = (every * burst).saturating_sub(from.since(now)).as_micros() / every.as_micros();
    let allowed = wanted.min(usize::try_from(room).unwrap_or(usize::MAX));
    *spent_until = from + every * allowed as u32;
    allowed
}

/// State of the record exchange.
#[derive(Debug, Default)]
pub(crate) struct Exchange {
    /// Sequence number of this peer's record.
    sequence: u64,
    signing: bool,
    /// Something changed while the last record was being signed.
    again: bool,
    /// When this peer's record was last signed.
    pub(super) signed_at: Time,
    news: BTreeMap<PeerId, Arc<SignedRecord>>,
    /// Missing members still to be reported.
    missed: BTreeSet<Missing>,
    /// Reports about missing peers that are not known here. Their records may still arrive from a peer that has not seen the report.
    missed_strangers: BTreeMap<PeerId, (Missing, Time)>,
    /// When news may go out again.
    news_from: Time,
    checking: BTreeMap<PeerId, (u64, u64)>,
    /// Links that were asked for records, and when.
    pub(super) asked: BTreeMap<LinkId, Time>,
    requests_spent_until: Time,
    answers_spent_until: Time,
    pause: Duration,
    /// Whether an exchange, rather than news, delivered a record since the last exchange began.
    brought: bool,
}

impl Exchange {
    /// Sizes of the bounded collections.
    pub(crate) fn sizes(&self) -> [Size; 4] {
        let strangers = self.missed_strangers.len();
        [
            Size { name: "peers missed before they were known", len: strangers, max: MISSED_MAX },
            Size { name: "records to be passed on", len: self.news.len(), max: NEWS_MAX },
            Size { name: "members to be told of as missed", len: self.missed.len(), max: MISSED_MAX },
            Size { name: "records being checked", len: self.checking.len(), max: CHECKING_MAX },
        ]
    }

    /// An exchange delivered a record that gossip had missed: resets the interval, because there may be more.
    pub(crate) fn brought(&mut self) {
        self.brought = true;
        self.pause = Duration::ZERO;
    }

    /// A remote peer's roster differs: caps the interval.
    pub(crate) fn differs(&mut self) {
        self.pause = self.pause.min(EXCHANGE_PAUSE_DIFFERENT);
    }

    /// Few links are left: resets the interval, because other peers may know more members.
    pub(crate) fn hurry(&mut self) {
        self.pause = Duration::ZERO;
    }

    /// Starts an exchange. Doubles the interval unless the previous exchange found something.
    pub(crate) fn begins(&mut self, members: usize, most: Duration) {
        if !std::mem::take(&mut self.brought) {
            self.pause = self.pause(members, most) * 2;
        }
    }

    /// Interval until the next exchange for this number of members; `most` is the refresh interval.
    pub(crate) fn pause(&self, members: usize, most: Duration) -> Duration {
        let least = EXCHANGE_PAUSE_PER_MEMBER * members.min(1_000) as u32;
        self.pause.max(least).max(EXCHANGE_PAUSE_MIN).min(most)
    }

    /// Makes this peer's next record have a sequence above `sequence`. Returns `false` if the record being signed already has.
    pub(crate) fn outnumber(&mut self, sequence: u64) -> bool {
        let is_needed = !self.signing || self.sequence <= sequence;
        self.sequence = self.sequence.max(sequence);
        is_needed
    }

    /// Assigns a sequence to a new record of this peer. Returns `None` while another is being signed; signing is then repeated afterwards.
    pub(crate) fn sign(&mut self, mut record: Record, wall: WallTime) -> Option<Record> {
        if self.signing {
            self.again = true;
            return None;
        }
        self.signing = true;
        self.sequence = wall.as_unix_ms().max(self.sequence + 1);
        record.sequence = self.sequence;
        Some(record)
    }

    /// Handles the result of signing this peer's record. Returns whether it must be signed again.
    pub(crate) fn signed(&mut self, record: Option<Arc<SignedRecord>>, now: Time) -> bool {
        (self.signing, self.signed_at) = (false, now);
        self.news.extend(record.map(|record| (record.peer, record)));
        std::mem::take(&mut self.again)
    }

    /// Starts tracking a record's verification. Returns `false` if it, or a newer one, is already being verified, or too many are.
    pub(crate) fn check(&mut self, record: &SignedRecord) -> bool {
        let number = (record.record.incarnation, record.record.sequence);
        if self.checking.get(&record.peer).is_some_and(|checking| *checking >= number)
            || self.checking.len() >= CHECKING_MAX
        {
            return false;
        }
        self.checking.insert(record.peer, number);
        true
    }

    /// Ends tracking a record's verification.
    pub(crate) fn checked(&mut self, record: &SignedRecord) {
        let number = (record.record.incarnation, record.record.sequence);
        if self.checking.get(&record.peer) == Some(&number) {
            self.checking.remove(&record.peer);
        }
    }

    /// Queues a record for forwarding and returns when to send it. `periodic`: the record only shows that its peer is still alive.
    pub(crate) fn add_news(&mut self, record: Arc<SignedRecord>, periodic: bool, now: Time) -> Option<Time> {
        if self.news.len() >= NEWS_MAX && !self.news.contains_key(&record.peer) {
            return None;
        }
        self.news.insert(record.peer, record);
        let wait = if periodic { NEWS_BATCH_PERIODIC } else { NEWS_BATCH };
        Some(self.news_from.max(now + wait))
    }

    /// Queues a report of a missing member and returns when to send it.
    pub(crate) fn add_missed(&mut self, missing: Missing, now: Time) -> Option<Time> {
        if self.missed.len() >= MISSED_MAX {
            return None;
        }
        self.missed.insert(missing);
        Some(self.news_from.max(now + NEWS_BATCH))
    }

    /// Remembers, for the duration `lasting`, a report about a missing peer that is not known here. Returns whether the report is new.
    pub(crate) fn note_stranger(&mut self, missing: Missing, now: Time, lasting: Duration) -> bool {
        let is_known = |(_, at): &(Missing, Time)| now.since(*at) < lasting;
        if self.missed_strangers.get(&missing.peer).is_some_and(is_known) {
            return false;
        }
        if self.missed_strangers.len() >= MISSED_MAX {
            self.missed_strangers.retain(|_, noted| is_known(noted));
        }
        let has_room = self.missed_strangers.len() < MISSED_MAX;
        if has_room {
            self.missed_strangers.insert(missing.peer, (missing, now));
        }
        has_room
    }

    /// Takes the report received about a peer before it became known, unless it is older than `lasting`.
    pub(crate) fn take_stranger(&mut self, peer: &PeerId, now: Time, lasting: Duration) -> Option<Missing> {
        let (missing, at) = self.missed_strangers.remove(peer)?;
        (now.since(at) < lasting).then_some(missing)
    }

    /// Takes at most one frame of missing members: an isolated peer finds all members missing, and each receiver dials those reported.
    pub(crate) fn take_missed(&mut self) -> Vec<Missing> {
        std::iter::from_fn(|| self.missed.pop_first()).take(MISSED_PER_FRAME_MAX).collect()
    }

    /// When the next frame of missing members may be sent.
    pub(crate) fn more_missed(&self) -> Option<Time> {
        (!self.missed.is_empty()).then_some(self.news_from)
    }

    /// Takes all queued news, packed into frames: records of leaving peers, then all other records.
    pub(crate) fn take_news(&mut self, now: Time) -> (Frames, Frames) {
        self.news_from = now + NEWS_EVERY;
        let news = std::mem::take(&mut self.news).into_values();
        let (leaving, staying): (Vec<_>, Vec<_>) = news.partition(|record| record.record.leaving);
        (pack(leaving.into_iter()), pack(staying.into_iter()))
    }

    /// Whether the link may be asked for records now. `unprompted` requests, such as those on new links, share a rate limit.
    pub(crate) fn may_ask(&mut self, link: LinkId, now: Time, unprompted: bool) -> bool {
        let recently = self.asked.get(&link).is_some_and(|at| now.since(*at) < ASK_AGAIN_AFTER);
        let spent_until = &mut self.requests_spent_until;
        if recently || unprompted && allow(spent_until, REQUESTS_BURST, REQUEST_EVERY, 1, now) == 0 {
            return false;
        }
        self.asked.insert(link, now);
        true
    }

    /// How many of `wanted` records may go out now in an answer.
    pub(crate) fn may_answer(&mut self, wanted: usize, now: Time) -> usize {
        allow(&mut self.answers_spent_until, ANSWERED_BURST, ANSWERED_EVERY, wanted, now)
    }
}

/// Records in lists that each fit a frame.
type Frames = Vec<Vec<Arc<SignedRecord>>>;

/// The difference between two peers' sets of records.
pub(crate) struct Difference {
    /// Records that the requesting peer lacks.
    pub(crate) lacked_there: Vec<Arc<SignedRecord>>,
    /// Whether the requesting peer has records that are not known here.
    pub(crate) lacked_here: bool,
}

/// The short id of a record in a records request.
pub(crate) fn short(record: &SignedRecord) -> [u8; 8] {
    mark(&record.peer, &record.record).prefix().to_be_bytes()
}

/// Chooses the id range that a request covers: all `count` records, or a random part that fits in a frame.
pub(crate) fn part(count: usize, rng: &mut impl Rng) -> Marks {
    // Ids are hashes: a part is seldom larger than twice its share.
    let part_bits = (2 * count).div_ceil(RECORD_MARKS_MAX).next_power_of_two().trailing_zeros();
    let part_bits = if count <= RECORD_MARKS_MAX { 0 } else { part_bits.min(PART_BITS_MAX) };
    Marks { part_bits, part: rng.random_range(0..1 << part_bits), marks: Vec::new() }
}

/// A record with its short id.
pub(crate) type MarkedRecord<'a> = ([u8; 8], &'a Arc<SignedRecord>);

/// Lists the short ids of `records` for a request about `part`.
pub(crate) fn marks<'a>(part: &Marks, records: impl Iterator<Item = MarkedRecord<'a>>) -> Marks {
    let marks = records.map(|(mark, _)| mark).take(RECORD_MARKS_MAX).collect();
    Marks { part_bits: part.part_bits, part: part.part, marks }
}

/// Compares the requester's short ids with `records`, which must cover the same part. Without `known`, it lacks all records.
pub(crate) fn compare<'a>(
    known: Option<&Marks>,
    records: impl Iterator<Item = MarkedRecord<'a>>,
) -> Difference {
    let mut theirs = known.map(|known| known.marks.clone()).unwrap_or_default();
    theirs.sort_unstable();
    theirs.dedup();
    let (mut lacked_there, mut shared) = (Vec::new(), 0);
    for (mark, record) in records {
        if theirs.binary_search(&mark).is_ok() {
            shared += 1;
        } else {
            lacked_there.push(record.clone());
        }
    }
    Difference { lacked_there, lacked_here: known.is_none() || shared < theirs.len() }
}

/// Packs records into lists that each fit a frame.
pub(crate) fn pack(records: impl Iterator<Item = Arc<SignedRecord>>) -> Frames {
    let mut frames = Frames::new();
    let mut bytes = 0;
    for record in records {
        let length = record.signed.len() + record.signature.len() + record.certificate.len() + 16;
        match frames.last_mut() {
            Some(frame)
                if frame.len() < RECORDS_PER_FRAME_MAX && bytes + length <= RECORD_BYTES_PER_FRAME_MAX =>
            {
                frame.push(record);
                bytes += length;
            }
            _ => {
                frames.push(vec![record]);
                bytes = length;
            }
        }
    }
    frames
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;
    use rand_chacha::ChaCha8Rng;

    use super::*;
    use crate::testing::record;

    fn named(records: &[Arc<SignedRecord>]) -> impl Iterator<Item = MarkedRecord<'_>> {
        records.iter().map(|record| (short(record), record))
    }

    #[test]
    fn own_sequences_rise_even_when_the_clock_falls() {
        let mut exchange = Exchange::default();
        let mut last = 0;
        for wall in [1_000, 500, 2_000, 2_000] {
            let record = exchange.sign(record("me", 1, 0).record.clone(), WallTime::from_unix_ms(wall));
            let sequence = record.expect("nothing is being signed").sequence;
            assert!(sequence > last && sequence >= wall);
            last = sequence;
            assert!(!exchange.signed(None, Time::ZERO));
        }
    }

    #[test]
    fn a_change_during_sealing_is_sealed_afterwards() {
        let mut exchange = Exchange::default();
        let own = record("me", 1, 0).record.clone();
        assert!(exchange.sign(own.clone(), WallTime::default()).is_some());
        assert!(exchange.sign(own, WallTime::default()).is_none());
        assert!(exchange.signed(None, Time::ZERO));
    }

    #[test]
    fn only_what_the_other_side_lacks_is_sent_and_asked_for() {
        let of = |range: std::ops::Range<u64>| -> Vec<Arc<SignedRecord>> {
            range.map(|number| record(&number.to_string(), 1, 1)).collect()
        };
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        let known =
            |records: &[Arc<SignedRecord>], rng: &mut _| marks(&part(records.len(), rng), named(records));
        let (here, there) = (of(0..100), of(10..110));
        let difference = compare(Some(&known(&there, &mut rng)), named(&here));
        assert_eq!(difference.lacked_there, here[..10]);
        assert!(difference.lacked_here);
        let difference = compare(Some(&known(&there[..90], &mut rng)), named(&here));
        assert!(!difference.lacked_here, "it has nothing that is not here");
        let newer = [record("5", 1, 2)];
        let difference = compare(Some(&known(&here, &mut rng)), named(&newer));
        assert_eq!(difference.lacked_there, newer);
        let difference = compare(None, named(&here));
        assert_eq!((difference.lacked_there.len(), difference.lacked_here), (100, true));
    }

    #[test]
    fn of_very_many_records_a_part_is_spoken_of() {
        let records: Vec<_> =
            (0..3 * RECORD_MARKS_MAX).map(|number| record(&number.to_string(), 1, 1)).collect();
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        let part = part(records.len(), &mut rng);
        let covered: Vec<_> = records.into_iter().filter(|record| part.covers(&record.peer)).collect();
        let known = marks(&part, named(&covered));
        assert_eq!((known.part_bits, known.marks.len()), (3, covered.len()));
        assert!((1..RECORD_MARKS_MAX).contains(&covered.len()), "{}", covered.len());
        let difference = compare(Some(&known), named(&covered));
        assert!(difference.lacked_there.is_empty() && !difference.lacked_here);
    }

    #[test]
    fn news_that_comes_in_a_row_goes_out_together() {
        let (mut exchange, at) = (Exchange::default(), |ms| Time::ZERO + Duration::from_millis(ms));
        assert_eq!(exchange.add_news(record("a", 1, 1), false, at(1000)), Some(at(1010)));
        assert_eq!(exchange.take_news(at(1010)).1.len(), 1);
        for (name, ms) in [("b", 1020), ("c", 1200)] {
            assert_eq!(exchange.add_news(record(name, 1, 1), false, at(ms)), Some(at(1260)));
        }
        assert_eq!(exchange.take_news(at(1260)).1[0].len(), 2);
        assert_eq!(exchange.add_news(record("d", 1, 1), false, at(9000)), Some(at(9010)));
        assert_eq!(exchange.add_news(record("e", 1, 1), true, at(9000)), Some(at(19_000)));
    }

    #[test]
    fn a_record_that_only_renews_another_is_told_from_one_that_brings_news() {
        let (old, new) = (record("a", 1, 1000), record("a", 1, 2000));
        assert!(new.only_renews(&old, 1000));
        assert!(!new.only_renews(&old, 1001), "it comes sooner than by itself: its peer has a reason");
        assert!(!record("a", 2, 2000).only_renews(&old, 1000), "it was started again");
        let mut moved = (*new).clone();
        moved.record.addresses.push(crate::types::Address::new("b:1"));
        assert!(!moved.only_renews(&old, 1000));
    }

    #[test]
    fn packed_records_fit_their_frames() {
        let records = (0..100).map(|number| record(&number.to_string(), 1, 1));
        let frames = pack(records);
        assert_eq!(frames.iter().map(Vec::len).sum::<usize>(), 100);
        assert!(frames.iter().all(|frame| frame.len() <= RECORDS_PER_FRAME_MAX));
        let large = (0..8).map(|_| {
            let mut large = (*record("a", 1, 1)).clone();
            large.certificate = vec![0; 20 * 1024].into();
            Arc::new(large)
        });
        assert_eq!(pack(large).len(), 8, "one that is longer than the others travels alone");
    }

    #[test]
    fn requests_come_in_a_burst_and_then_at_a_rate() {
        let mut exchange = Exchange::default();
        let allowed = (0..100).filter(|link| exchange.may_ask(LinkId(*link), Time::ZERO, true)).count();
        assert_eq!(allowed, REQUESTS_BURST as usize);
        assert!(exchange.may_ask(LinkId(200), Time::ZERO + REQUEST_EVERY, true));
        assert!(!exchange.may_ask(LinkId(0), Time::ZERO + REQUEST_EVERY, false));
    }
}
