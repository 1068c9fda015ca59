//! The ledger finds missed transactions in a real store, from gaps and from the reports of other peers.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use sorcha_peer_core::event::{RetentionLimits, RetentionStep, StoreFault};
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::sequence::{Numbered, Series, Stream};
use sorcha_peer_core::types::{Now, PeerId, WallTime};
use sorcha_peer_core::view::{LagCause, SeriesRetention, SyncPhase, SyncState};
use sorcha_peer_cursors::delivery::Run;
use sorcha_peer_cursors::ledger::{
    ExpectedTimes, ExpiredRange, LedgerInput, LedgerOutput, MissedNumbers, Observation, SequenceLedger,
    keep_shared,
};
use sorcha_peer_store::Store;
use sorcha_peer_system::clock::wall_now;
use tempfile::TempDir;

use super::exchange::{answer_requests, ask_peer};
use super::storage::LedgerStorage;
use crate::testing::{self, RunningNode, TestNetwork, store_options};

const AGE: Duration = Duration::from_secs(100);
/// Twice the number of checks for which a gap must last.
const MANY_CHECKS: usize = 20;

/// Origin, incarnation and sequence number.
type Number = (&'static str, u64, u64);

fn id(name: &str) -> PeerId {
    PeerId::of_uri(&format!("spiffe://test.local/test/{name}"))
}

fn open_stream(origin: &str, incarnation: u64) -> Stream {
    Stream { incarnation, origin: id(origin), series: Series::AllOpen }
}

fn at(second: u64) -> WallTime {
    WallTime::from_unix_ms(second * 1_000)
}

fn in_an_hour() -> WallTime {
    WallTime::from_unix_ms(wall_now().as_unix_ms() + 3_600_000)
}

fn open_store() -> (Store, TempDir) {
    let directory = tempfile::tempdir().expect("a directory");
    let (store, _) = Store::open_counting(&store_options(directory.path())).expect("the store opens");
    (store, directory)
}

async fn arrive(store: &Store, numbers: &[Number]) {
    for number in numbers {
        testing::arrive(store, "r", *number, wall_now(), format!("{number:?}").into()).await;
    }
}

/// Stores transactions of the origin `a`, each published in the second of its number, and applies retention.
/// Returns how many transactions that has removed.
async fn fill(store: &Store, numbers: &[u64], expired_before: u64) -> u64 {
    for &number in numbers {
        testing::arrive(store, "r", ("a", 100, number), at(number), "body".into()).await;
    }
    let (done, expired) = tokio::sync::oneshot::channel();
    let done = Box::new(move |result: Result<RetentionStep, StoreFault>| drop(done.send(result)));
    let limits = RetentionLimits { before: at(expired_before), ..RetentionLimits::default() };
    store.apply_retention(limits, Vec::new(), done);
    expired.await.expect("answered").expect("applied").removed
}

/// A ledger on a real store, with a virtual clock and a made-up core.
struct TestLedger {
    ledger: SequenceLedger,
    storage: LedgerStorage,
    now: Now,
    observation: Observation,
    missed: MissedNumbers,
    saved: Option<ExpectedTimes>,
}

impl TestLedger {
    /// Starts a run of the peer `own`, which is synced and keeps the open registers for [`AGE`].
    fn start(store: &Store, saved: Option<ExpectedTimes>) -> Self {
        let retention = SeriesRetention { age: AGE, held_since: WallTime::default() };
        let head = *store.head().borrow();
        Self {
            ledger: SequenceLedger::new(id("own"), head, saved.clone()),
            storage: LedgerStorage(store.clone()),
            now: Now { wall: wall_now(), ..Now::default() },
            observation: Observation {
                sync: SyncState { phase: SyncPhase::Synced, is_caught_up: true },
                retentions: BTreeMap::from([(Series::AllOpen, retention)]),
                linked: Vec::new(),
                quarantined: BTreeSet::new(),
                held_back: Some(Vec::new()),
                latest_time: None,
            },
            missed: MissedNumbers::default(),
            saved,
        }
    }

    fn handle(&mut self, input: LedgerInput) {
        let mut inputs = VecDeque::from([input]);
        while let Some(input) = inputs.pop_front() {
            self.ledger.handle(self.now, &self.storage, input);
            while let Some(output) = self.ledger.poll_output() {
                match output {
                    LedgerOutput::Read(read) => inputs.push_back(LedgerInput::Read(self.storage.read(read))),
                    LedgerOutput::Ask { .. } => panic!("no peer is linked"),
                    LedgerOutput::Save(times) => self.saved = Some(times),
                    LedgerOutput::Missed(missed) => self.missed = missed,
                }
            }
        }
    }

    /// Runs the next check, and returns all missed numbers.
    fn check(&mut self) -> BTreeMap<Stream, Vec<Run>> {
        self.now.time = self.ledger.poll_deadline().expect("no read is in progress");
        self.handle(LedgerInput::Observation(self.observation.clone()));
        self.missed.iter().map(|(stream, runs)| (stream, runs.to_vec())).collect()
    }

    /// The missed numbers after many checks, when the stored transactions are older than the retention.
    fn check_for_long(&mut self) -> BTreeMap<Stream, Vec<Run>> {
        self.now.wall = in_an_hour();
        for _ in 0..MANY_CHECKS {
            self.check();
        }
        self.check()
    }

    /// Whether the ledger lets more than a second pass between some of its next checks.
    fn is_resting(&mut self) -> bool {
        (0..3).any(|_| {
            self.check();
            self.ledger.poll_deadline() > Some(self.now.time + Duration::from_secs(1))
        })
    }
}

async fn restart_between(before: &[Number], after: &[Number]) -> (TestLedger, TempDir) {
    let (store, directory) = open_store();
    arrive(&store, before).await;
    let ledger = TestLedger::start(&store, None);
    arrive(&store, after).await;
    (ledger, directory)
}

#[tokio::test]
async fn a_start_does_not_give_up_transactions_that_may_be_on_their_way() {
    let before = [("a", 100, 1), ("b", 100, 1)];
    let after = [("a", 100, 4), ("a", 100, 6), ("b", 100, 2), ("b", 100, 4)];
    for (now, expected) in [(wall_now(), vec![]), (in_an_hour(), vec![(2, 3)])] {
        let (mut ledger, _directory) = restart_between(&before, &after).await;
        ledger.now.wall = now;
        assert_eq!(ledger.check().into_values().flatten().collect::<Vec<Run>>(), expected);
    }
}

#[tokio::test]
async fn a_gap_is_missed_only_while_the_peer_is_synced() {
    let (mut ledger, _directory) = restart_between(&[("a", 100, 1)], &[("a", 100, 3)]).await;
    let behind = [LagCause::Unlinked, LagCause::Store, LagCause::CatchingUp].map(SyncPhase::Behind);
    for phase in behind.into_iter().chain([SyncPhase::Alone, SyncPhase::Fetching]) {
        ledger.observation.sync.phase = phase;
        assert_eq!(ledger.check_for_long(), BTreeMap::new(), "{phase:?}");
    }
    ledger.observation.sync.phase = SyncPhase::Synced;
    assert_eq!(ledger.check(), BTreeMap::from([(open_stream("a", 100), vec![(2, 2)])]));
}

#[tokio::test]
async fn a_quarantine_puts_off_only_the_gaps_of_its_origin() {
    let (mut ledger, _directory) =
        restart_between(&[("a", 100, 1), ("b", 100, 1)], &[("a", 100, 3), ("b", 100, 3)]).await;
    ledger.observation.quarantined.insert(id("a"));
    assert_eq!(ledger.check_for_long(), BTreeMap::from([(open_stream("b", 100), vec![(2, 2)])]));
    assert!(!ledger.is_resting());
    ledger.observation.quarantined.clear();
    assert_eq!(ledger.check_for_long().len(), 2);
    assert!(ledger.is_resting());
}

#[tokio::test]
async fn a_transaction_that_waits_for_its_date_is_not_missed_and_hides_no_gap() {
    let (mut ledger, _directory) = restart_between(&[("a", 100, 1)], &[("a", 100, 4)]).await;
    let stream = open_stream("a", 100);
    ledger.observation.held_back =
        Some([3, 9].map(|sequence| Numbered { position: 0, stream, sequence }).into());
    assert_eq!(ledger.check_for_long(), BTreeMap::from([(stream, vec![(2, 2)])]));
}

#[tokio::test]
async fn missing_numbers_are_counted_from_the_last_known_one_of_each_origin() {
    let before = [("a", 100, 1), ("a", 100, 2), ("b", 100, 1)];
    let (mut ledger, _directory) = restart_between(&before, &[]).await;
    assert_eq!(ledger.check_for_long(), BTreeMap::new(), "nothing has arrived yet");
    // An origin that started while the peer was offline begins with 1.
    let later = wall_now().as_unix_ms() + 600_000;
    let after =
        [("a", 100, 5), ("a", 100, 7), ("a", later, 3), ("b", 100, 2), ("c", 100, 9), ("own", 100, 9)];
    let (mut ledger, _directory) = restart_between(&before, &after).await;
    let first_start = open_stream("a", 100);
    let expected = [(first_start, vec![(3, 4), (6, 6)]), (open_stream("a", later), vec![(1, 2)])];
    assert_eq!(ledger.check_for_long(), BTreeMap::from(expected));
    assert_eq!(ledger.missed.count(), 5);
    assert!(ledger.missed.is_proven(&first_start, (3, 4)) && !ledger.missed.is_proven(&first_start, (3, 5)));
    assert!(!ledger.missed.is_proven(&open_stream("b", 100), (1, 1)));
}

#[tokio::test]
async fn a_peer_that_restarts_after_its_own_copies_have_expired_finds_what_it_missed() {
    let (store, _directory) = open_store();
    assert_eq!(fill(&store, &[2], 3).await, 1);
    let mut ledger = TestLedger::start(&store, None);
    arrive(&store, &[("a", 100, 5), ("b", 3_000, 2)]).await;
    let expected = [(open_stream("a", 100), vec![(3, 4)]), (open_stream("b", 3_000), vec![(1, 1)])];
    assert_eq!(ledger.check(), BTreeMap::from(expected));
}

#[tokio::test]
async fn transactions_that_expired_here_are_not_missed() {
    let (store, _directory) = open_store();
    arrive(&store, &[("a", 100, 1)]).await;
    let mut ledger = TestLedger::start(&store, None);
    assert_eq!(fill(&store, &[2], 3).await, 1);
    arrive(&store, &[("a", 100, 3)]).await;
    assert_eq!(ledger.check_for_long(), BTreeMap::new());
}

#[tokio::test]
async fn a_new_peer_has_missed_nothing() {
    let (store, _directory) = open_store();
    let mut ledger = TestLedger::start(&store, None);
    ledger.observation.sync =
        SyncState { phase: SyncPhase::Behind(LagCause::CatchingUp), is_caught_up: false };
    for sequence in [5, 9] {
        ledger.check();
        arrive(&store, &[("a", 100, sequence)]).await;
    }
    ledger.observation.sync = SyncState { phase: SyncPhase::Synced, is_caught_up: true };
    assert_eq!(ledger.check_for_long(), BTreeMap::new());
}

/// A range of the origin `a`. Each number is published in the second of its value.
fn range(series: Series, numbers: Run) -> ExpiredRange {
    ExpiredRange { stream: Stream { series, ..open_stream("a", 100) }, numbers, published: at(numbers.1) }
}

/// Starts a ledger that expects the transactions of a series that were published between these two seconds.
/// Its saved times have the stored format of `expected.json`.
fn start_expecting(store: &Store, series: Series, since: u64, until: u64) -> TestLedger {
    let key = if let Series::Open(id) = series { id.to_string() } else { "*".to_owned() };
    let saved = serde_json::json!({
        "numberedUnixMs": 0,
        "lastUnnumbered": store.last_unnumbered(),
        "hasTransactions": false,
        "sinceUnixMs": { key: at(since).as_unix_ms() },
    });
    let mut ledger =
        TestLedger::start(store, Some(serde_json::from_value(saved).expect("the stored format")));
    let age = Duration::from_millis(ledger.now.wall.as_unix_ms() - at(until).as_unix_ms());
    ledger.observation.retentions =
        BTreeMap::from([(series, SeriesRetention { age, held_since: WallTime::default() })]);
    ledger
}

fn report(ledger: &mut TestLedger, ranges: Vec<ExpiredRange>) -> Vec<Run> {
    ledger.handle(LedgerInput::Report(ranges));
    ledger.check().into_values().flatten().collect()
}

#[tokio::test]
async fn only_expected_numbers_that_never_arrived_are_missed() {
    let (store, _directory) = open_store();
    let missed = |since, until| {
        let ranges = [(1, 2), (3, 8)].map(|numbers| range(Series::AllOpen, numbers));
        report(&mut start_expecting(&store, Series::AllOpen, since, until), ranges.into())
    };
    // This peer first holds its transactions still, and then has removed them too.
    for (numbers, expired_before) in [(&[3, 4][..], 0), (&[][..], 9)] {
        fill(&store, numbers, expired_before).await;
        assert_eq!(missed(0, 9), [(1, 2), (5, 8)]);
        assert_eq!(missed(0, 7), [(1, 2)], "the later ones may still arrive");
        assert_eq!(missed(2, 9), [(5, 8)], "they follow one that was published after the joining");
        assert_eq!(missed(6, 9), [(8, 8)], "only the last one is known to follow the joining");
        assert!(missed(8, 9).is_empty(), "the peer has joined later");
    }
}

#[tokio::test]
async fn a_republished_transaction_is_not_missed_although_its_first_copy_has_expired() {
    let (store, _directory) = open_store();
    testing::arrive(&store, "r", ("a", 100, 2), at(20), "body".into()).await;
    let mut ledger = start_expecting(&store, Series::AllOpen, 0, 9);
    assert_eq!(report(&mut ledger, vec![range(Series::AllOpen, (1, 3))]), [(1, 1), (3, 3)]);
}

#[tokio::test]
async fn a_restart_directly_after_a_warning_ends_it() {
    let (store, _directory) = open_store();
    let ranges = vec![range(Series::AllOpen, (1, 3))];
    let mut first_run = start_expecting(&store, Series::AllOpen, 0, 9);
    assert_eq!(report(&mut first_run, ranges.clone()), [(1, 3)]);
    let mut second_run = TestLedger::start(&store, first_run.saved);
    assert!(report(&mut second_run, ranges).is_empty());
}

async fn start_answering(network: &TestNetwork, name: &str, settings: &str) -> RunningNode {
    let (parts, main_loop) = network.assemble(name, settings, Store::open, |_| axum::Router::new()).await;
    let node = parts.node.clone();
    let transport = parts.transport.clone();
    tokio::spawn(async move { answer_requests(&node, &transport).await });
    RunningNode::start(parts, main_loop, Duration::from_secs(1))
}

#[tokio::test]
async fn full_and_partial_peers_learn_of_losses_that_no_later_number_shows() {
    let network = TestNetwork::new("test.local", "test");
    let teller = start_answering(&network, "teller", "").await;
    fill(teller.parts.node.store(), &[1, 2, 3], 9).await;

    let cases = [
        ("full", "*", Series::AllOpen, (1, 3)),
        ("partial", "r", Series::Open(RegisterId::of_open("r")), (0, 0)),
    ];
    let mut askers = Vec::new();
    for (name, hold, series, missed) in cases {
        let settings = format!(
            "registers: {{hold: ['{hold}']}}\nbootstrap: {{addresses: ['{}']}}",
            teller.parts.peer_address
        );
        let asker = start_answering(&network, name, &settings).await;
        teller.until("a link", |status| status.peers_linked.min(status.peers_known) > askers.len()).await;
        asker.until("a link", |status| status.peers_linked.min(status.peers_known) > 0).await;

        let node = &asker.parts.node;
        let linked = node.inspect(|peer| peer.view.linked_peers()).await.expect("it runs");
        let link = linked.iter().find(|linked| linked.id == id("teller")).expect("a link").link;
        let ranges = ask_peer(node, &asker.parts.transport, link, id("teller")).await.expect("it runs");
        assert_eq!(report(&mut start_expecting(node.store(), series, 0, 9), ranges), [missed]);
        let secret = vec![range(Series::Private(RegisterId([7; 16])), (1, 1))];
        let shared = teller.parts.node.inspect(move |peer| keep_shared(peer.view, &id(name), secret)).await;
        assert!(shared.expect("it runs").is_empty());
        askers.push(asker);
    }
}
