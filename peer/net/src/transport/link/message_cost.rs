//! Limits what the messages of one remote peer may cost this peer.
//!
//! Invalid messages count towards a ban elsewhere. But a valid query also costs its receiver more than its
//! sender, and so does a transaction that is sent again and again. So each message has a cost in units, and
//! each link a rate limit. Beyond the limit the link's reader sleeps before it continues; no peer is banned
//! for that.

use std::time::{Duration, Instant};

use sorcha_peer_core::message::{BacklogMessage, Message, Sync};
use sorcha_peer_core::types::TxId;
use sorcha_rate_limit::RateLimit;

/// Cost units a second. One unit is a transaction that the remote peer lacks and asks for; the other costs
/// are relative to it. Guess: more than a peer that catches up can store. `cargo xtask bench attacks`
/// measures the effect on an attacker, `bench outbox` that on a peer that reconnects.
const UNITS_PER_SECOND: u32 = 60_000;
/// Guess: more than a peer that reconnects asks for at once.
const BURST: Duration = Duration::from_secs(3);
/// The part of the burst that a new link does not have yet, so that reconnecting gains nothing.
const BURST_USED_AT_START: Duration = Duration::from_millis(2_900);
/// Looking up an id (guess).
const ID_COST: usize = 2;
/// A transaction asked for after an announcement, which is read and sent before all else (guess).
const FETCH_COST: usize = 10;
/// The same with its certificate, which is rare (guess).
const FETCH_WHOLE_COST: usize = 100;
/// Starting a reconciliation (guess: 1,000 a second took a fifth of a processor).
const SYNC_START_COST: usize = 200;
/// A page of a backlog, for which the store lists four times as many ids as for a reconciliation.
const PAGE_COST: usize = 4 * SYNC_START_COST;
/// A range of a reconciliation (measured: 64 of them take 0.3 to 2.5 ms).
const SYNC_RANGE_COST: usize = 5;
/// A request for records (guess: all members are compared).
const RECORDS_COST: usize = 400;
/// A request for reports, or its answer (guess: all peers are listed, as for a request for records).
const REPORT_COST: usize = RECORDS_COST;
/// A request to forward a connection, which costs a third peer a handshake: allows 100 a second.
const RELAY_REQUEST_COST: usize = 600;
/// A message about local or punched links (guess: all links are searched for neighbours).
const TRAVERSAL_COST: usize = 100;
/// A transaction beyond [`REPEATS_MAX`]: allows 100 a second.
const REPEAT_COST: usize = 600;
/// How often one transaction may arrive on one link. Twice is normal, after a missing certificate or a late
/// answer. Guess: four times is not.
const REPEATS_MAX: u8 = 3;
/// Transactions whose arrivals are counted, 4 bytes each (guess).
const ARRIVAL_COUNTERS: usize = 1024;

/// In units; 0 for a message that asks for nothing.
fn cost(message: &Message) -> usize {
    match message {
        Message::Fetch { ids, short_ids, whole, .. } => {
            (1 + ids.len() + short_ids.len()) * if *whole { FETCH_WHOLE_COST } else { FETCH_COST }
        }
        Message::Announce { short_ids, .. } => ID_COST * (1 + short_ids.len()),
        Message::HoldsRequest { ids } => ID_COST * (1 + ids.len()),
        Message::ChunkRequest { count, .. } => ID_COST * (1 + *count as usize),
        Message::Backlog(BacklogMessage::Request(_)) => PAGE_COST,
        Message::RecordsRequest { .. } => RECORDS_COST,
        Message::Sync(Sync { ranges, opening, .. }) => {
            usize::from(*opening) * SYNC_START_COST + SYNC_RANGE_COST * ranges.len()
        }
        // Its bitmap is compared with others, about 64 bytes in the time of a lookup (guess).
        Message::ChunkOffer { chunks, .. } => ID_COST * (2 + chunks.0.len() / 64),
        Message::Ping { .. } => ID_COST,
        Message::Traversal(_) => TRAVERSAL_COST,
        _ => 0,
    }
}

/// The share of a link's time that these units take.
fn time_of(units: usize) -> Duration {
    Duration::from_secs(1) * units as u32 / UNITS_PER_SECOND
}

/// The limit of one link.
#[derive(Debug)]
pub(super) struct MessageCostLimit {
    rate: RateLimit,
    /// For the transactions that a reconciliation asks for. The lists of ids in the same reconciliation cost
    /// nearly as much, so one limit for both would halve the rate of a peer that catches up.
    wanted: RateLimit,
    arrivals: ArrivalCounters,
}

impl MessageCostLimit {
    pub(super) fn new(now: Instant) -> Self {
        let limit = || RateLimit::new(BURST_USED_AT_START, now);
        Self { rate: limit(), wanted: limit(), arrivals: ArrivalCounters::default() }
    }

    /// Returns how long to wait before the message is handled.
    pub(super) fn take(&mut self, message: &Message, now: Instant) -> Duration {
        match message {
            Message::Push(push) => self.take_transaction(&push.envelope.id(), now),
            Message::Sync(Sync { want, .. }) if !want.is_empty() => {
                self.wanted.take(time_of(want.len()), BURST, now).max(self.take_units(cost(message), now))
            }
            message => self.take_units(cost(message), now),
        }
    }

    /// Returns how long to wait after a frame about reports.
    pub(super) fn take_report(&mut self, now: Instant) -> Duration {
        self.take_units(REPORT_COST, now)
    }

    /// Returns how long to wait after a request to forward a connection.
    pub(super) fn take_relay_request(&mut self, now: Instant) -> Duration {
        self.take_units(RELAY_REQUEST_COST, now)
    }

    fn take_transaction(&mut self, id: &TxId, now: Instant) -> Duration {
        let cost = if self.arrivals.count(id) > REPEATS_MAX { REPEAT_COST } else { 0 };
        self.take_units(cost, now)
    }

    fn take_units(&mut self, cost: usize, now: Instant) -> Duration {
        if cost == 0 {
            return Duration::ZERO;
        }
        self.rate.take(time_of(cost), BURST, now)
    }
}

/// How often each of the last transactions arrived: 24 bits of its id and a count, at an index that the id
/// gives.
#[derive(Debug, Default)]
struct ArrivalCounters(Vec<([u8; 3], u8)>);

impl ArrivalCounters {
    /// Counts one arrival, and returns how many there were.
    fn count(&mut self, id: &TxId) -> u8 {
        // Allocated late: most links of a large network bring few transactions.
        if self.0.is_empty() {
            self.0.resize(ARRIVAL_COUNTERS, Default::default());
        }
        let [low, high, a, b, c, ..] = *id.as_bytes();
        let counter = &mut self.0[usize::from(u16::from_le_bytes([low, high])) % ARRIVAL_COUNTERS];
        let arrivals = if counter.0 == [a, b, c] { counter.1.saturating_add(1) } else { 1 };
        *counter = ([a, b, c], arrivals);
        arrivals
    }
}

#[cfg(test)]
mod tests {
    use sorcha_peer_core::register::Scope;
    use sorcha_peer_core::types::WallTime;

    use super::*;

    fn fetch(ids: usize) -> Message {
        Message::Fetch {
            ids: vec![TxId::from_bytes([1; 32]); ids],
            salt: 0,
            short_ids: Vec::new(),
            whole: false,
        }
    }

    #[test]
    fn queries_beyond_the_burst_wait_and_the_burst_refills() {
        let now = Instant::now();
        let mut limit = MessageCostLimit::new(now);
        assert_eq!(limit.take(&fetch(500), now), Duration::ZERO);
        let waits: Duration = (0..20).map(|_| limit.take(&fetch(299), now)).max().unwrap_or_default();
        assert!(
            waits > Duration::from_millis(900) && waits < Duration::from_secs(1),
            "30,000 more: {waits:?}"
        );
        assert!(limit.take(&Message::Ack, now).is_zero(), "asks for nothing");
        let later = now + Duration::from_secs(60);
        assert!((0..50).all(|_| limit.take(&fetch(299), later).is_zero()), "the burst has refilled");
    }

    #[test]
    fn a_peer_may_ask_for_50_000_transactions_a_second_and_waits_at_120_000() {
        let wait_after_a_second = |transactions: usize| {
            let start = Instant::now();
            let want = vec![TxId::from_bytes([1; 32]); 1000];
            let message = Message::Sync(Sync {
                want,
                opening: true,
                round: 1,
                ranges: Vec::new(),
                scope: Scope::Open,
                floor: WallTime::default(),
                partial: false,
            });
            let mut limit = MessageCostLimit::new(start);
            let count = transactions as u32 / 1000;
            let waits = (0..count)
                .map(|number| limit.take(&message, start + Duration::from_secs(1) * number / count));
            waits.max().unwrap_or_default()
        };
        assert_eq!(wait_after_a_second(50_000), Duration::ZERO);
        assert!(wait_after_a_second(120_000) > Duration::from_millis(500));
    }

    #[test]
    fn repeated_transactions_wait_and_new_ones_do_not() {
        let now = Instant::now();
        let mut arrivals = ArrivalCounters::default();
        let id = |number: u64| TxId::of_header(&number.to_le_bytes());
        assert_eq!([1, 2, 1, 1, 2, 1].map(|number| arrivals.count(&id(number))), [1, 1, 2, 3, 2, 4]);
        assert!((10..100_000).all(|number| arrivals.count(&id(number)) <= REPEATS_MAX), "each once");
        let mut limit = MessageCostLimit::new(now);
        let waits: Vec<Duration> = (0..300).map(|_| limit.take_transaction(&id(1), now)).collect();
        assert!(
            waits[..10].iter().all(Duration::is_zero) && waits[299] > Duration::from_secs(2),
            "{waits:?}"
        );
    }
}
