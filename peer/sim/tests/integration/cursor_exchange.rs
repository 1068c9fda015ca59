//! Tests of `CursorExchange` between two keepers, message by message.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::sequence::{Series, Stream};
use sorcha_peer_core::types::{PeerId, Time, TxId, WallTime};
use sorcha_peer_cursors::failover::{
    Claim, CursorExchange, CursorReplica, ExchangeMessage, ParkedEntry, ParkedState, Phase, Replicas, Route,
    SILENCE_MAX,
};

const NAME: &str = "shop/orders";
const IDS: [PeerId; 2] = [PeerId::from_bytes([1; 32]), PeerId::from_bytes([2; 32])];
const SECOND: Duration = Duration::from_secs(1);

struct Pair {
    exchanges: [CursorExchange; 2],
    replicas: [Replicas; 2],
    now: Time,
}

impl Pair {
    /// Both keepers serve, and keeper 0 has claimed the cursor.
    fn serving() -> Self {
        let exchanges = IDS.map(|id| CursorExchange::new(id, 1, IDS.into_iter(), Time::ZERO));
        let mut pair = Self { exchanges, replicas: Default::default(), now: Time::ZERO };
        pair.store(0, &CursorReplica::default().claimed_by(IDS[0], None));
        pair.talk(5);
        assert!(pair.exchanges.iter().all(CursorExchange::is_settled));
        pair
    }

    fn store(&mut self, keeper: usize, update: &CursorReplica) {
        let mut merged = self.replicas[keeper].get(NAME).map_or_default(|it| CursorReplica::clone(it));
        merged.merge(update);
        self.replicas[keeper].insert(NAME.to_owned(), Arc::new(merged));
    }

    fn poll(&mut self, from: usize) -> Option<ExchangeMessage> {
        self.exchanges[from].poll_message(&IDS[1 - from], &self.replicas[from], self.now)
    }

    fn deliver(&mut self, to: usize, message: &ExchangeMessage) {
        let is_stored = self.exchanges[to].accepts(&IDS[1 - to], message);
        for (_, update) in message.updates.iter().filter(|_| is_stored) {
            self.store(to, update);
        }
        self.exchanges[to].receive(&IDS[1 - to], message, is_stored, self.now);
        self.exchanges[to].advance(true, true, self.now);
    }

    /// Carries all messages for some seconds, and returns those of keeper 0.
    fn talk(&mut self, seconds: u32) -> Vec<ExchangeMessage> {
        let mut sent = Vec::new();
        for from in (0..20 * seconds as usize).map(|turn| turn % 2) {
            self.now = self.now + SECOND / 20;
            if let Some(message) = self.poll(from) {
                self.deliver(1 - from, &message);
                sent.extend((from == 0).then_some(message));
            }
        }
        sent
    }

    fn route(&self, at: usize, takes_over: bool) -> Route {
        self.exchanges[at].route(NAME, Some(Claim { number: 1, server: IDS[0] }), takes_over, self.now)
    }
}

/// Number 1 is acknowledged in so many streams.
fn progress(streams: u64, series: Series) -> CursorReplica {
    let mut replica = CursorReplica::default();
    for incarnation in 0..streams {
        replica.first.acknowledged.add(Stream { incarnation, origin: IDS[0], series }, &[(1, 1)]);
    }
    replica
}

#[test]
fn a_lost_update_is_sent_again_and_then_only_heartbeats() {
    let mut pair = Pair::serving();
    pair.store(0, &progress(1, Series::AllOpen));
    assert_eq!(pair.poll(0).expect("an update").updates.len(), 1);
    pair.talk(2);
    assert_eq!(pair.replicas[0], pair.replicas[1]);
    let later = pair.talk(2);
    assert!(later.len() == 4 && later.iter().all(|message| message.updates.is_empty()), "{later:?}");
}

#[test]
fn a_confirmation_counts_also_after_the_update_was_sent_again() {
    let mut pair = Pair::serving();
    pair.store(0, &progress(1, Series::AllOpen));
    let first = pair.poll(0).expect("an update");
    pair.now = pair.now + SECOND;
    assert_eq!(pair.poll(0).expect("it is repeated").updates.len(), 1);
    pair.deliver(1, &first);
    let later = pair.talk(3);
    assert!(later.iter().all(|message| message.updates.is_empty()), "{later:?}");
}

#[test]
fn an_update_that_was_not_stored_is_not_confirmed() {
    let mut pair = Pair::serving();
    pair.store(0, &progress(1, Series::AllOpen));
    let update = pair.poll(0).expect("an update");
    pair.exchanges[1].receive(&IDS[0], &update, false, pair.now);
    pair.talk(2);
    assert_eq!(pair.replicas[0], pair.replicas[1]);
}

#[test]
fn a_keeper_says_that_it_leaves_only_after_its_progress_is_confirmed() {
    let mut pair = Pair::serving();
    pair.store(0, &progress(1, Series::AllOpen));
    pair.exchanges[0].set_leaving(true);
    let update = pair.poll(0).expect("an update");
    pair.now = pair.now + SECOND / 2;
    let heartbeat = pair.poll(0).expect("a heartbeat");
    assert_eq!((update.phase, heartbeat.phase), (Phase::Serving, Phase::Serving));
    pair.deliver(1, &update);
    assert!(!pair.exchanges[0].has_handed_over(pair.now));
    assert_eq!(pair.route(1, false), Route::Elsewhere(IDS[0]));
    pair.talk(1);
    assert!(pair.exchanges[0].has_handed_over(pair.now));
    pair.deliver(1, &heartbeat);
    assert_eq!([pair.route(0, false), pair.route(1, false)], [Route::Elsewhere(IDS[1]), Route::Here]);
}

#[test]
fn a_keeper_takes_over_after_silence_or_when_a_client_insists() {
    let mut pair = Pair::serving();
    assert_eq!([pair.route(1, false), pair.route(1, true)], [Route::Elsewhere(IDS[0]), Route::Here]);
    pair.now = pair.now + SILENCE_MAX;
    assert_eq!(pair.route(1, false), Route::Here);
}

#[test]
fn a_keeper_with_a_new_disk_refuses_a_partial_update_and_gets_everything() {
    let mut pair = Pair::serving();
    pair.store(0, &progress(1, Series::AllOpen));
    pair.talk(1);
    pair.exchanges[1] = CursorExchange::new(IDS[1], 2, IDS.into_iter(), pair.now);
    pair.replicas[1].clear();
    pair.store(0, &progress(2, Series::AllOpen));
    let partial = pair.poll(0).expect("an update");
    pair.deliver(1, &partial);
    assert_eq!((pair.replicas[1].len(), pair.route(1, true)), (0, Route::Elsewhere(IDS[0])));
    pair.talk(1);
    assert_eq!((&pair.replicas[1], pair.route(1, true)), (&pair.replicas[0], Route::Here));
}

#[test]
fn no_number_is_sent_before_the_last_parked_transaction() {
    let mut pair = Pair::serving();
    let entry = ParkedEntry {
        changed: WallTime::from_unix_ms(1),
        state: ParkedState::Parked,
        attempts: 3,
        reason: "x".repeat(200),
        private: None,
    };
    let parked = (0..500_u32).map(|number| (TxId::of_header(&number.to_le_bytes()), entry.clone())).collect();
    pair.store(0, &CursorReplica { parked, ..progress(1_000, Series::AllOpen) });
    let updates: Vec<_> = pair.talk(2).into_iter().flat_map(|message| message.updates).collect();
    let mut parked_sent = 0;
    for (_, update) in &updates {
        parked_sent += update.parked.iter().count();
        assert!(update.first.acknowledged.is_empty() || parked_sent == 500, "after {parked_sent}");
    }
    assert!(updates.len() > 3);
    assert_eq!(pair.replicas[0], pair.replicas[1]);
}

#[test]
fn progress_in_a_private_register_is_sent_once_the_keeper_is_a_member() {
    let mut pair = Pair::serving();
    let register = RegisterId([7; 16]);
    pair.store(0, &progress(1, Series::Private(register)));
    assert!(pair.talk(2).iter().all(|message| message.updates.is_empty()));
    pair.exchanges[0].set_shared(&IDS[1], BTreeSet::from([register]));
    pair.talk(1);
    assert_eq!(pair.replicas[0], pair.replicas[1]);
}

#[test]
fn a_newly_shared_register_does_not_make_a_keeper_send_the_other_progress_again() {
    let mut pair = Pair::serving();
    let register = RegisterId([7; 16]);
    pair.store(0, &progress(100, Series::AllOpen));
    pair.store(0, &progress(1, Series::Private(register)));
    pair.talk(2);
    pair.exchanges[0].set_shared(&IDS[1], BTreeSet::from([register]));
    let updates = pair.talk(2).into_iter().flat_map(|message| message.updates);
    assert_eq!(updates.map(|(_, update)| update.first.acknowledged.iter().count()).sum::<usize>(), 1);
}
