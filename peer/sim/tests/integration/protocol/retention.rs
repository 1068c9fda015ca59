//! Retention: what is removed, what must stay, and that what is gone does not come back.

use std::time::Duration;

use sorcha_peer_core::event::{Event, Input, Verdict, Verifiable};
use sorcha_peer_core::message::Message;
use sorcha_peer_core::types::WallTime;
use sorcha_peer_sim::peers::WALL_START_MS;

use super::Network;

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);

/// Linked peers; `ages` gives the retention age of those that have one.
fn keeping(count: usize, ages: &[(usize, Duration)]) -> Network {
    let mut network = Network::with(count, |at, config| {
        config.retention.age = ages.iter().find(|(peer, _)| *peer == at).map(|(_, age)| *age);
    });
    let all = |network: &Network| network.linked().iter().all(|linked| *linked == count - 1);
    network.run_until(3 * SECOND, "all are linked to all", all);
    network
}

fn submit_every_second(network: &mut Network, at: usize, tokens: std::ops::Range<u64>) {
    for token in tokens {
        network.submit(at, token, format!("body {token}").into_bytes());
        network.run_for(SECOND);
    }
}

/// Two peers that are linked again after half an hour, in which the second accepted five that are now too old
/// for the first.
fn with_five_that_are_too_old() -> Network {
    let mut network = keeping(2, &[(0, 10 * MINUTE)]);
    // By then the first peer trusts its clock.
    network.run_for(15 * MINUTE);
    network.probe.cut.insert((0, 1));
    network.break_all();
    network.run_for(SECOND);
    submit_every_second(&mut network, 1, 0..5);
    network.run_for(30 * MINUTE);
    network.probe.cut.clear();
    network.run_until(5 * MINUTE, "they are linked again", |network| network.linked() == [1, 1]);
    network
}

fn held(network: &Network) -> Vec<usize> {
    network.machines.iter().map(|machine| machine.disk.store.transactions.len()).collect()
}

fn wants(network: &Network) -> usize {
    let wants = |message: &Message| matches!(message, Message::Sync(sync) if !sync.want.is_empty());
    network.probe.sent.iter().filter(|(_, _, message)| wants(message)).count()
}

#[test]
fn an_expired_transaction_does_not_return_from_peers_that_keep_it() {
    let mut network = keeping(3, &[(0, 10 * MINUTE)]);
    submit_every_second(&mut network, 1, 0..20);
    assert_eq!(held(&network), [20, 20, 20]);
    network.run_for(15 * MINUTE);
    assert_eq!(held(&network), [0, 20, 20]);
    let expired: u64 = (network.machines[0].journal.events.iter())
        .map(|event| if let Event::Expired { removed, .. } = event { *removed } else { 0 })
        .sum();
    assert_eq!(expired, 20);
    // A new link, a restart and an hour of periodic rounds all reconcile, but nothing is requested or sent.
    let before = wants(&network);
    network.break_all();
    network.run_for(MINUTE);
    network.kill(0);
    network.start(0);
    network.run_for(60 * MINUTE);
    assert_eq!(held(&network), [0, 20, 20]);
    assert_eq!(wants(&network), before, "no peer requests removed transactions");
    // Transactions above the floor are reconciled as usual.
    network.submit(2, 99, b"new".to_vec());
    network.run_for(MINUTE);
    assert_eq!(held(&network), [1, 21, 21]);
}

#[test]
fn a_transaction_accepted_during_a_long_outage_is_published_again_under_its_id() {
    let mut network = with_five_that_are_too_old();
    let ids: Vec<_> = (0..5).map(|token| network.accepted(1, token)).collect();
    network.run_until(MINUTE, "they are there", |network| held(network) == [5, 5]);
    assert!(ids.iter().all(|id| network.machines[0].disk.store.holds(id)));
    assert_eq!(network.machines[0].journal.count(|event| matches!(event, Event::Evidence { .. })), 0);
    assert_eq!(network.machines[1].journal.count(|event| matches!(event, Event::PublishedAgain { .. })), 5);
    network
        .run_until(MINUTE, "that is known", |network| network.machines[1].peer().view().status().outbox == 0);
    assert_eq!(network.machines[0].disk.store.index.keys(), network.machines[1].disk.store.index.keys());
    network.run_for(8 * MINUTE);
    assert_eq!(held(&network), [5, 5], "their age counts anew");
    network.run_for(4 * MINUTE);
    assert_eq!(held(&network), [0, 5]);
}

#[test]
fn a_holder_of_the_earlier_publication_accepts_the_new_one() {
    let mut network = keeping(3, &[(0, 10 * MINUTE)]);
    network.run_for(15 * MINUTE);
    network.probe.cut.extend([(0, 1), (1, 2)]);
    network.break_all();
    network.run_for(SECOND);
    submit_every_second(&mut network, 1, 0..5);
    // The third peer had received them, but the second never learned that.
    for transaction in network.machines[1].disk.store.transactions.clone().into_values() {
        network.machines[2].disk.store.insert(transaction);
    }
    network.run_for(30 * MINUTE);
    assert_eq!(held(&network), [0, 5, 5]);
    network.probe.cut.remove(&(0, 1));
    let is_everywhere = |network: &Network| {
        let keys = |at: usize| network.machines[at].disk.store.index.keys();
        held(network) == [5, 5, 5] && keys(0) == keys(1) && keys(1) == keys(2)
    };
    network.run_until(5 * MINUTE, "all hold the same", is_everywhere);
    network.probe.cut.clear();
    network.run_for(MINUTE);
    assert!(is_everywhere(&network));
    let before = wants(&network);
    network.run_for(5 * MINUTE);
    assert_eq!(wants(&network), before, "nothing is left to be compared");
}

#[test]
fn a_transaction_refused_by_a_peer_whose_clock_was_ahead_is_published_again_with_backoff() {
    let mut network = with_five_that_are_too_old();
    network.machines[0].disk.store.floor =
        WallTime::from_unix_ms(network.now_at(0).wall.as_unix_ms() + 3_600_000);
    network.machines[0].wall_ahead_ms = 4_200_000;
    network.kill(0);
    network.start(0);
    network.run_for(9 * MINUTE);
    assert_eq!(held(&network), [0, 5]);
    let again = network.machines[1].journal.count(|event| matches!(event, Event::PublishedAgain { .. }));
    assert!((5..=25).contains(&again), "{again}");
    network.machines[0].wall_ahead_ms = 0;
    network.run_until(20 * MINUTE, "its floor has moved back", |network| held(network) == [5, 5]);
}

#[test]
fn the_only_copy_of_a_transaction_never_expires() {
    let mut network = keeping(3, &[(1, 10 * MINUTE), (2, 10 * MINUTE)]);
    network.config(0).retention.age = Some(10 * MINUTE);
    network.kill(0);
    network.start(0);
    network.run_for(MINUTE);
    for other in [1, 2] {
        network.probe.cut.insert((0, other));
        network.config(other).retention.age = None;
        network.kill(other);
        network.start(other);
    }
    network.break_all();
    network.run_for(SECOND);
    submit_every_second(&mut network, 0, 0..5);
    network.run_for(60 * MINUTE);
    assert_eq!(held(&network), [5, 0, 0], "an hour old, and the only copy");
    network.kill(0);
    network.start(0);
    network.run_for(30 * MINUTE);
    assert_eq!(held(&network), [5, 0, 0], "also after a start");
    assert_eq!(network.machines[0].peer().view().status().outbox, 5);
    network.probe.cut.clear();
    network.run_until(10 * MINUTE, "the others have them", |network| held(network)[1..] == [5, 5]);
    network.run_for(12 * MINUTE);
    assert_eq!(held(&network), [0, 5, 5], "held elsewhere, they go in their time");
}

#[test]
fn bytes_are_bounded_oldest_first_and_a_clock_set_back_makes_nothing_too_old() {
    let mut network = Network::with(2, |at, config| {
        config.retention.bytes = (at == 0).then_some(100);
    });
    network.run_until(3 * SECOND, "they are linked", |network| network.linked() == [1, 1]);
    for token in 0..50 {
        network.submit(1, token, vec![token as u8; 10]);
        network.run_for(SECOND);
    }
    network.run_for(5 * MINUTE);
    assert_eq!(held(&network), [10, 50]);
    let oldest = network.machines[0].disk.store.index.keys().first().expect("some are held");
    assert!(oldest.published > WallTime::from_unix_ms(WALL_START_MS + 39_000), "{oldest:?}");
    assert!(network.machines[0].disk.store.floor > WallTime::from_unix_ms(WALL_START_MS + 38_000));
    // The floor lies ahead of a clock that was set back, as after a start with a wrong one.
    network.machines[0].disk.store.floor =
        WallTime::from_unix_ms(network.now_at(0).wall.as_unix_ms() + 3_600_000);
    network.machines[0].disk.store.lose(|_| true);
    network.kill(0);
    network.start(0);
    network.run_for(SECOND);
    network.submit(0, 100, b"own".to_vec());
    network.run_for(SECOND);
    let own = network.accepted(0, 100);
    assert!(network.machines[0].disk.store.holds(&own));
    network.run_for(MINUTE);
    assert!(network.machines[0].disk.store.holds(&own), "it is not below the own floor");
}

#[test]
fn a_clock_that_is_ahead_for_minutes_costs_nothing_that_is_held() {
    let mut network = keeping(2, &[(0, 60 * MINUTE), (1, 60 * MINUTE)]);
    network.run_for(20 * MINUTE);
    submit_every_second(&mut network, 0, 0..5);
    network.set_clocks_ahead(Duration::from_secs(365 * 86_400));
    network.run_for(9 * MINUTE);
    assert_eq!(held(&network), [5, 5]);
    network.set_clocks_ahead(Duration::ZERO);
    network.run_for(20 * MINUTE);
    assert_eq!(held(&network), [5, 5]);
    network.run_for(40 * MINUTE);
    assert_eq!(held(&network), [0, 0], "they are an hour old");
    // A wrong clock that was trusted leaves the floors in the future, but only for as long as the clock is
    // wrong.
    network.set_clocks_ahead(Duration::from_secs(365 * 86_400));
    network.run_for(20 * MINUTE);
    assert!(network.machines[0].disk.store.floor > WallTime::from_unix_ms(WALL_START_MS + 86_400_000 * 300));
    network.set_clocks_ahead(Duration::ZERO);
    network.run_for(11 * MINUTE);
    network.submit(0, 9, b"after".to_vec());
    network.run_for(SECOND);
    assert_eq!(held(&network), [1, 1]);
}

#[test]
fn a_drain_hands_over_own_transactions_that_are_too_old_for_other_peers() {
    let mut network = with_five_that_are_too_old();
    network.input(1, Input::Drain { leaving: Vec::new(), leave: false });
    let is_drained =
        |network: &Network| network.machines[1].peer().view().status().drain.expect("it drains").drained;
    network.run_until(MINUTE, "it is drained", is_drained);
    assert_eq!(held(&network), [5, 5]);
}

const DAY_MS: i64 = 86_400_000;

#[test]
fn a_peer_whose_clock_was_weeks_ahead_works_as_soon_as_the_clock_is_set() {
    // It keeps running, restarts, or restarts without retention.
    for restart in [None, Some(Some(60 * MINUTE)), Some(None)] {
        let mut network = keeping(2, &[(0, 60 * MINUTE)]);
        // The other peer confirms the wrong time, and is corrected first.
        network.set_clocks_ahead(Duration::from_secs(20 * 86_400));
        network.run_for(11 * MINUTE);
        network.machines[1].wall_ahead_ms = 0;
        network.submit(1, 0, b"refused as too old".to_vec());
        network.run_for(MINUTE);
        assert_eq!(held(&network), [0, 1]);
        network.machines[0].wall_ahead_ms = 0;
        if let Some(age) = restart {
            network.config(0).retention.age = age;
            network.kill(0);
            network.start(0);
        }
        network.submit(0, 1, b"its own".to_vec());
        network.submit(1, 1, b"of the other".to_vec());
        let ids = [network.accepted(0, 1), network.accepted(1, 1)];
        for pause in [5 * SECOND, 3 * MINUTE, 10 * MINUTE] {
            network.run_for(pause);
            assert_eq!(ids.map(|id| network.holders(&id)), [2, 2], "{restart:?}");
        }
        assert_eq!(held(&network), [3, 3], "{restart:?}");
        assert!(network.machines[0].disk.store.floor < network.now_at(0).wall);
    }
}

#[test]
fn a_clock_that_is_behind_for_minutes_brings_no_expired_transaction_back() {
    let mut network = keeping(2, &[(0, 10 * MINUTE)]);
    submit_every_second(&mut network, 1, 0..5);
    network.run_for(15 * MINUTE);
    network.machines[0].wall_ahead_ms = -20 * DAY_MS;
    network.run_for(2 * MINUTE);
    network.submit(0, 1, b"dated too early".to_vec());
    network.machines[0].wall_ahead_ms = 0;
    network.run_for(3 * MINUTE);
    assert_eq!(held(&network), [1, 6]);
}

#[test]
fn a_transaction_in_flight_when_all_clocks_jump_leaves_the_outbox_before_the_clocks_are_trusted() {
    let mut network = keeping(2, &[(0, 60 * MINUTE), (1, 60 * MINUTE)]);
    network.run_for(MINUTE);
    network.submit(0, 1, b"in flight".to_vec());
    network.set_clocks_ahead(Duration::from_secs(7 * 86_400));
    network
        .run_until(MINUTE, "it has left", |network| network.machines[0].peer().view().status().outbox == 0);
    network.run_for(11 * MINUTE);
    assert_eq!(held(&network), [1, 1], "its age counts anew");
}

#[test]
fn a_peer_whose_clock_alone_is_ahead_gives_no_waiting_transaction_a_future_date() {
    let mut network = keeping(2, &[(0, MINUTE)]);
    network.run_for(MINUTE);
    network.submit(0, 1, b"in flight".to_vec());
    network.machines[0].wall_ahead_ms = 7 * DAY_MS;
    network.run_for(2 * MINUTE);
    assert_eq!(network.machines[0].journal.count(|event| matches!(event, Event::PublishedAgain { .. })), 0);
    let is_question = |message: &Message| matches!(message, Message::HoldsRequest { .. });
    let questions = network.probe.sent.iter().filter(|(_, _, message)| is_question(message)).count();
    assert!(questions < 120, "{questions}");
    network.machines[0].wall_ahead_ms = 0;
    network.run_until(2 * MINUTE, "it has left", |network| {
        network.machines[0].peer().view().status().outbox == 0
    });
}

#[test]
fn a_clock_that_stays_ahead_of_two_peers_expires_by_their_time() {
    let mut network = keeping(3, &[(0, 15 * MINUTE)]);
    submit_every_second(&mut network, 1, 0..5);
    network.machines[0].wall_ahead_ms = DAY_MS;
    network.run_for(12 * MINUTE);
    assert_eq!(held(&network), [5, 5, 5]);
    network.run_for(4 * MINUTE);
    assert_eq!(held(&network), [0, 5, 5]);
}

/// An office that keeps transactions for `age`, and holds five of its only shop.
fn office_with_five_sales(age: Duration) -> Network {
    let mut network = keeping(2, &[(0, age)]);
    network.run_for(11 * MINUTE);
    submit_every_second(&mut network, 1, 0..5);
    network
}

fn restart_with_clock(network: &mut Network, at: usize, ahead_ms: i64) {
    network.kill(at);
    network.machines[at].wall_ahead_ms = ahead_ms;
    network.start(at);
}

#[test]
fn a_clock_that_is_ahead_and_unconfirmed_expires_by_the_running_time() {
    for is_linked in [true, false] {
        for restarts in 0..3 {
            let mut network = office_with_five_sales(90 * MINUTE);
            if !is_linked {
                network.kill(1);
            }
            network.machines[0].wall_ahead_ms = 10 * DAY_MS;
            for run in 0..2 {
                if run < restarts {
                    restart_with_clock(&mut network, 0, 10 * DAY_MS);
                }
                network.run_for(44 * MINUTE);
                assert_eq!(held(&network), [5, 5], "linked: {is_linked}, {restarts} restarts");
            }
            network.run_for(13 * MINUTE);
            assert_eq!(held(&network), [0, 5], "linked: {is_linked}, {restarts} restarts");
        }
    }
}

#[test]
fn a_contradiction_outlasts_the_link_and_a_restart() {
    let mut network = keeping(2, &[(0, 90 * MINUTE)]);
    // The clock is wrong from the first start on.
    network.machines[0].disk.store.counted_time = None;
    restart_with_clock(&mut network, 0, 10 * DAY_MS);
    submit_every_second(&mut network, 1, 0..5);
    network.run_for(20 * MINUTE);
    network.kill(1);
    restart_with_clock(&mut network, 0, 10 * DAY_MS);
    network.run_for(20 * MINUTE);
    assert_eq!(held(&network), [5, 5]);
}

#[test]
fn days_without_power_count_once_a_linked_peer_confirms_them() {
    let mut network = office_with_five_sales(90 * MINUTE);
    network.kill(1);
    restart_with_clock(&mut network, 0, 10 * DAY_MS);
    network.run_for(20 * MINUTE);
    assert_eq!(held(&network), [5, 5]);
    restart_with_clock(&mut network, 1, 10 * DAY_MS);
    network.run_until(MINUTE, "they have expired", |network| held(network) == [0, 5]);
}

#[test]
fn an_order_dated_by_the_slow_clock_of_the_only_linked_peer_is_kept_and_published_again() {
    let mut network = keeping(2, &[(0, 60 * MINUTE), (1, 60 * MINUTE)]);
    network.machines[1].wall_ahead_ms = -DAY_MS;
    network.run_for(11 * MINUTE);
    network.submit(0, 1, b"an order".to_vec());
    network.run_for(20 * MINUTE);
    network.input(0, Input::Drain { leaving: Vec::new(), leave: false });
    network.run_for(5 * SECOND);
    let status = network.machines[0].peer().view().status();
    assert_eq!((status.outbox, status.drain.expect("it drains").drained), (1, false));
    network.input(0, Input::Resume);
    network.machines[1].wall_ahead_ms = 0;
    network.run_for(30 * MINUTE);
    assert_eq!((held(&network), network.machines[0].peer().view().status().outbox), (vec![1, 1], 0));
}

#[test]
fn an_order_of_a_clock_that_is_ahead_by_more_than_the_retention_reaches_all_peers() {
    let mut network = keeping(3, &[(0, 60 * MINUTE), (1, 60 * MINUTE), (2, 60 * MINUTE)]);
    network.machines[0].wall_ahead_ms = 10 * DAY_MS;
    network.run_for(11 * MINUTE);
    network.submit(0, 1, b"an order".to_vec());
    network.run_for(20 * MINUTE);
    assert_eq!(held(&network), [1, 1, 1]);
    network.machines[0].wall_ahead_ms = 0;
    network.run_until(2 * MINUTE, "it has left", |network| {
        network.machines[0].peer().view().status().outbox == 0
    });
    assert_eq!(network.machines[0].journal.count(|event| matches!(event, Event::PublishedAgain { .. })), 0);
}

#[test]
fn a_transaction_that_a_slow_clock_made_too_old_reaches_all_peers_once_the_clock_is_set() {
    let mut network = keeping(3, &[(0, 10 * MINUTE), (2, 10 * MINUTE)]);
    network.run_for(11 * MINUTE);
    network.machines[0].wall_ahead_ms = -DAY_MS;
    network.submit(0, 1, b"dated too early".to_vec());
    network.run_until(2 * MINUTE, "one peer has taken it", |network| held(network) == [1, 1, 0]);
    let id = network.accepted(0, 1);
    network.input(0, Input::AwaitHolders { token: 7, id, wanted: 1, wait: 10 * MINUTE });
    network.run_for(MINUTE);
    assert_eq!(network.machines[0].peer().view().status().outbox, 1);
    assert!(network.machines[0].journal.holders_replies.is_empty(), "that copy cannot spread");
    network.machines[0].wall_ahead_ms = 0;
    network.run_until(5 * MINUTE, "all peers hold it", |network| held(network) == [1, 1, 1]);
    network.run_for(5 * SECOND);
    assert_eq!(network.machines[0].journal.holders_replies, [(7, 1)]);
}

#[test]
fn republishing_after_the_clock_is_set_does_not_wait_for_a_periodic_round() {
    let mut network = Network::with(3, |_, config| {
        config.retention.age = Some(10 * MINUTE);
        config.sync_interval = 600 * MINUTE;
    });
    network.run_for(11 * MINUTE);
    network.machines[0].wall_ahead_ms = -DAY_MS;
    network.submit(0, 1, b"dated too early".to_vec());
    network.run_for(20 * SECOND);
    assert_eq!(held(&network), [1, 0, 0]);
    network.machines[0].wall_ahead_ms = 0;
    network.run_until(5 * SECOND, "all peers hold it", |network| held(network) == [1, 1, 1]);
}

#[test]
fn a_submission_during_a_jump_of_all_clocks_gets_its_holder_soon() {
    let mut network = keeping(2, &[(0, 10 * MINUTE), (1, 10 * MINUTE)]);
    network.run_for(11 * MINUTE);
    network.machines[0].wall_ahead_ms = -DAY_MS;
    network.submit(0, 1, b"dated before the jump".to_vec());
    network.run_for(SECOND / 2);
    let id = network.accepted(0, 1);
    network.input(0, Input::AwaitHolders { token: 7, id, wanted: 1, wait: MINUTE });
    for machine in &mut network.machines {
        machine.wall_ahead_ms = DAY_MS;
    }
    network.run_for(6 * SECOND);
    assert_eq!(network.machines[0].journal.holders_replies, [(7, 1)]);
}

#[test]
fn a_single_peer_whose_clock_is_ahead_does_not_keep_the_outbox_full() {
    let mut network = keeping(2, &[(0, 10 * MINUTE)]);
    network.machines[1].wall_ahead_ms = DAY_MS;
    network.run_for(11 * MINUTE);
    network.submit(0, 1, b"dated correctly".to_vec());
    network.run_for(MINUTE);
    assert_eq!(held(&network), [1, 1]);
    assert_eq!(network.machines[0].peer().view().status().outbox, 0);
}

#[test]
fn an_expired_transaction_leaves_the_quarantine() {
    let mut network = keeping(2, &[(1, MINUTE)]);
    network.probe.verdict = Some(|item| match item {
        Verifiable::Envelope(_) => Verdict::untrusted("revoked"),
        _ => Verdict::Valid,
    });
    let quarantined = |network: &Network| network.machines[1].peer().view().status().quarantined;
    network.submit(0, 1, b"an order".to_vec());
    network.run_until(30 * SECOND, "it is quarantined", |network| quarantined(network) == 1);
    network.kill(0);
    network.run_until(2 * MINUTE, "it is dropped", |network| quarantined(network) == 0);
}
