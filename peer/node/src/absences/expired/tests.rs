//! Peers find what they have missed from what other peers have removed.

use std::collections::BTreeMap;

use sorcha_peer_core::delivery::{Run, Series};
use sorcha_peer_core::event::{RetentionLimits, RetentionStep, StoreFault};
use sorcha_peer_core::failover::Stream;
use sorcha_peer_core::register::{RegisterId, TransactionNumber};
use sorcha_peer_core::types::{PeerId, WallTime};
use sorcha_peer_store::Store;

use super::comparison::UnmatchedRanges;
use super::exchange::{RequestSchedule, answer_requests, keep_shared};
use super::expected::{ExpectedTimes, Period, Periods};
use super::range::ExpiredRange;
use crate::handle::RemovedWhileAway;
use crate::testing::{self, RunningNode, TestNetwork, store_options};

const PRIVATE: Series = Series::Private(RegisterId([7; 16]));

fn at(second: u64) -> WallTime {
    WallTime::from_unix_ms(second * 1_000)
}

/// Each number is published in the second of its value.
fn range(series: Series, numbers: Run) -> ExpiredRange {
    let stream = Stream { incarnation: 100, origin: PeerId::of_uri("spiffe://test.local/test/a"), series };
    ExpiredRange { stream, numbers, published: at(numbers.1) }
}

fn periods(series: Series, since: u64, until: u64) -> Periods {
    Periods::from([(series, Period { since: at(since), until: at(until) })])
}

async fn fill(store: &Store, numbers: &[u64], expired_before: u64) {
    for &number in numbers {
        testing::arrive(store, "r", ("a", 100, number), at(number), "body".into()).await;
    }
    let (done, expired) = tokio::sync::oneshot::channel();
    let done = Box::new(move |result: Result<RetentionStep, StoreFault>| drop(done.send(result)));
    let limits = RetentionLimits { before: at(expired_before), ..RetentionLimits::default() };
    store.apply_retention(limits, Vec::new(), done);
    expired.await.expect("answered").expect("applied");
}

fn find_missed(store: &Store, ranges: Vec<ExpiredRange>, periods: &Periods) -> Vec<Run> {
    UnmatchedRanges::default().compare(ranges, store, periods).into_values().flatten().collect()
}

async fn start(network: &TestNetwork, name: &str, settings: &str) -> RunningNode {
    let (parts, main_loop) = network.assemble(name, settings, Store::open, |_| axum::Router::new()).await;
    RunningNode::start(parts, main_loop, std::time::Duration::from_secs(1))
}

#[tokio::test]
async fn full_and_partial_peers_learn_of_losses_that_no_later_number_shows() {
    let network = TestNetwork::new("test.local", "test");
    let teller = start(&network, "teller", "").await;
    fill(teller.parts.node.store(), &[1, 2, 3], 9).await;
    let node = teller.parts.node.clone();
    let transport = teller.parts.transport.clone();
    tokio::spawn(async move { answer_requests(&node, &transport).await });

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
        let asker = start(&network, name, &settings).await;
        let node = asker.parts.node.clone();
        let transport = asker.parts.transport.clone();
        tokio::spawn(async move { answer_requests(&node, &transport).await });
        teller.until("a link", |status| status.peers_linked.min(status.peers_known) > askers.len()).await;
        asker.until("a link", |status| status.peers_linked.min(status.peers_known) > 0).await;

        let node = &asker.parts.node;
        let ranges = RequestSchedule::default().ask_due(node, &asker.parts.transport).await.expect("it runs");
        assert_eq!(find_missed(node.store(), ranges, &periods(series, 0, 9)), [missed]);
        let secret = keep_shared(&teller.parts.node, node.identity().id, vec![range(PRIVATE, (1, 1))]).await;
        assert!(secret.expect("it runs").is_empty());
        askers.push(asker);
    }
}

#[tokio::test]
async fn only_expected_numbers_that_never_arrived_are_missed() {
    let directory = tempfile::tempdir().expect("a directory");
    let (store, _) = Store::open_counting(&store_options(directory.path())).expect("the store opens");
    let missed = |since, until| {
        let ranges = [(1, 2), (3, 8)].map(|numbers| range(Series::AllOpen, numbers));
        find_missed(&store, ranges.into(), &periods(Series::AllOpen, since, until))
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
    let directory = tempfile::tempdir().expect("a directory");
    let (store, _) = Store::open_counting(&store_options(directory.path())).expect("the store opens");
    testing::arrive(&store, "r", ("a", 100, 2), at(20), "body".into()).await;
    let missed = find_missed(&store, vec![range(Series::AllOpen, (1, 3))], &periods(Series::AllOpen, 0, 9));
    assert_eq!(missed, [(1, 1), (3, 3)]);
}

#[test]
fn a_range_ends_at_the_last_valid_number() {
    for (incarnation, sequence, valid) in
        [(99, 9, None), (100, 2, None), (100, 4, Some((3, 4))), (101, 1, Some((3, 5)))]
    {
        let part = range(PRIVATE, (3, 5)).up_to(TransactionNumber { incarnation, sequence });
        assert_eq!(part.map(|it| it.numbers), valid);
    }
}

#[tokio::test]
async fn a_restart_keeps_the_time_of_joining_and_ends_a_warning() {
    let directory = tempfile::tempdir().expect("a directory");
    // The store's last position, the time, whether the run warns, and since when it expects transactions.
    for (head, now, warns, since) in
        [(0, 100, false, 100), (1, 500, true, 100), (1, 600, false, 440), (0, 700, false, 700)]
    {
        let mut expected = ExpectedTimes::load(Some(directory.path()), head);
        let mut periods = periods(Series::AllOpen, 0, now - 60);
        expected.note_store(head, 0);
        expected.narrow(&mut periods, at(now));
        assert_eq!(periods[&Series::AllOpen].since, at(since));
        if warns {
            expected.note_warning(&periods);
        }
        expected.save().await;
    }
}

#[test]
fn a_member_expects_transactions_since_it_was_added_or_has_rejoined() {
    let mut expected = ExpectedTimes::load(None, 0);
    for (now, since) in [(200, 150), (400, 400)] {
        expected.narrow(&mut Periods::new(), at(now - 100));
        let mut periods = periods(PRIVATE, 150, now);
        expected.narrow(&mut periods, at(now));
        assert_eq!(periods[&PRIVATE].since, at(since));
    }
}

#[test]
fn what_other_peers_report_is_counted_once_and_does_not_reach_subscribers() {
    let removed = RemovedWhileAway::default();
    let stream = range(Series::AllOpen, (1, 1)).stream;
    removed.set(BTreeMap::from([((None, stream.origin, 100), vec![(2, 3)])]));
    removed.set_reported(BTreeMap::from([(stream, vec![(3, 5), (4, 4)])]));
    assert_eq!(removed.count(), 4);
    assert!(!removed.covers(&stream.origin, 100, (4, 5)));
}

#[test]
fn malformed_ranges_are_ignored() {
    let valid = range(PRIVATE, (1, 2));
    assert_eq!(ExpiredRange::from_proto(&valid.to_proto()), Some(valid));
    for numbers in [(0, 1), (2, 1), (1, u64::MAX)] {
        assert_eq!(ExpiredRange::from_proto(&ExpiredRange { numbers, ..valid }.to_proto()), None);
    }
}
