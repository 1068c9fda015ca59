//! What other peers are known to hold: the outbox, catching up, and drains that leave nothing behind.

use std::sync::Arc;
use std::time::Duration;

use sorcha_peer_core::Input;
use sorcha_peer_core::event::{Event, Submit, SubmitRefused};
use sorcha_peer_core::headers::Headers;
use sorcha_peer_core::message::Message;
use sorcha_peer_core::tree::Body;
use sorcha_peer_core::types::{PeerId, TxId};
use sorcha_peer_core::view::State;

use super::Network;

pub(super) const SECOND: Duration = Duration::from_secs(1);

pub(super) fn linked(count: usize) -> Network {
    let mut network = Network::new(count);
    let all = |network: &Network| network.linked().iter().all(|linked| *linked == count - 1);
    network.run_until(3 * SECOND, "all are linked to all", all);
    network.run_for(3 * SECOND);
    network
}

pub(super) fn outbox(network: &Network, at: usize) -> u64 {
    network.machines[at].peer().view().status().outbox
}

fn drained(network: &Network, at: usize) -> bool {
    network.machines[at]
        .peer()
        .view()
        .status()
        .drain
        .is_some_and(|drain| drain.drained && drain.remaining == 0)
}

fn drain(network: &mut Network, at: usize, leaving: &[usize], leave: bool) {
    let leaving = leaving.iter().map(|leaving| network.machines[*leaving].id).collect();
    network.input(at, Input::Drain { leaving, leave });
}

#[test]
fn the_outbox_is_empty_as_soon_as_another_peer_has_acknowledged() {
    let mut network = linked(3);
    network.submit(0, 1, b"small".to_vec());
    assert_eq!(outbox(&network, 0), 1);
    let took = network.run_until(SECOND, "it is acknowledged", |network| outbox(network, 0) == 0);
    assert!(took < SECOND / 10, "{took:?}");
}

#[test]
fn a_slow_disk_elsewhere_keeps_it_in_the_outbox() {
    let mut network = linked(2);
    network.machines[1].disk.is_stalled = true;
    network.submit(0, 1, b"small".to_vec());
    network.run_for(10 * SECOND);
    assert_eq!(outbox(&network, 0), 1);
    network.machines[1].disk.is_stalled = false;
    network.flush(1);
    network.run_until(5 * SECOND, "it is durable there", |network| outbox(network, 0) == 0);
}

#[test]
fn a_large_body_leaves_the_outbox_when_it_is_whole_elsewhere() {
    let mut network = linked(2);
    network.submit(0, 1, vec![7; 100_000]);
    let id = network.accepted(0, 1);
    network.run_until(5 * SECOND, "it is held there", |network| network.holders(&id) == 2);
    network.run_until(5 * SECOND, "it was asked about", |network| outbox(network, 0) == 0);
}

#[test]
fn a_lost_acknowledgement_is_made_up_for_by_a_question() {
    let mut network = linked(2);
    network.probe.tamper = Some(Box::new(|from, _, frame| {
        let lost = from == 1 && matches!(frame.message, Message::Ack);
        if from == 1 {
            frame.ack = 0;
            frame.ack_bits = 0;
        }
        !lost
    }));
    network.submit(0, 1, b"small".to_vec());
    network.run_for(SECOND / 2);
    assert_eq!(outbox(&network, 0), 1);
    network.run_until(3 * SECOND, "it was asked about", |network| outbox(network, 0) == 0);
}

#[test]
fn the_outbox_outlives_a_restart() {
    let mut network = linked(2);
    network.kill(1);
    network.run_for(SECOND);
    for token in 0..100 {
        network.submit(0, token, token.to_le_bytes().to_vec());
    }
    network.run_for(SECOND);
    assert_eq!(outbox(&network, 0), 100);
    network.kill(0);
    network.start(0);
    network.run_for(SECOND);
    assert_eq!(outbox(&network, 0), 100, "the store has kept it");
    network.start(1);
    network.run_until(20 * SECOND, "a round covers it", |network| outbox(network, 0) == 0);
    assert_eq!(network.machines[1].disk.store.transactions.len(), 100);
}

#[test]
fn a_fetched_transaction_leaves_the_outbox_before_the_next_round() {
    let mut network = linked(2);
    network.kill(1);
    network.run_for(SECOND);
    for token in 0..2000 {
        network.submit(0, token, token.to_le_bytes().to_vec());
    }
    network.kill(0);
    network.start(0);
    network.start(1);
    network.run_until(20 * SECOND, "all is there", |network| {
        network.machines[1].disk.store.transactions.len() == 2000
    });
    let took = network.run_until(20 * SECOND, "it was asked", |network| outbox(network, 0) == 0);
    assert!(took < SECOND / 10, "{took:?}");
}

#[test]
fn a_peer_is_caught_up_when_it_has_the_transactions_from_before_its_start() {
    let mut network = linked(3);
    network.kill(2);
    network.run_for(SECOND);
    for token in 0..2000 {
        network.submit(0, token, token.to_le_bytes().to_vec());
    }
    network.run_for(SECOND);
    network.start(2);
    let caught_up = |network: &Network| network.machines[2].peer().view().status().caught_up;
    assert!(network.machines[2].peer().view().status().peers_known > 0 && !caught_up(&network));
    network.run_until(10 * SECOND, "it has caught up", |network| {
        let held = network.machines[2].disk.store.transactions.len();
        assert!(!caught_up(network) || held == 2000, "with {held} of 2000");
        caught_up(network)
    });
}

#[test]
fn an_orderly_stop_right_after_a_confirmation_leaves_the_outbox_empty() {
    let mut network = linked(2);
    network.submit(0, 1, b"an order".to_vec());
    network.run_until(SECOND, "it is confirmed", |network| outbox(network, 0) == 0);
    network.input(0, Input::Shutdown { leaving: false });
    network.kill(0);
    network.start(0);
    assert_eq!(outbox(&network, 0), 0);
}

#[test]
fn a_peer_that_finds_a_backlog_after_a_partition_is_not_caught_up_until_it_has_it() {
    let mut network = linked(2);
    network.probe.cut.insert((0, 1));
    network.break_all();
    network.run_for(SECOND);
    for token in 0..1500 {
        network.submit(0, token, vec![1]);
    }
    network.probe.cut.clear();
    let caught_up = |network: &Network| network.machines[1].peer().view().status().caught_up;
    network.run_until(60 * SECOND, "it notices the backlog", |network| !caught_up(network));
    network.run_until(10 * SECOND, "it has caught up", caught_up);
    assert_eq!(network.machines[1].disk.store.transactions.len(), 1500);
}

/// A subscriber holds an origin's new transactions back while that origin is awaited.
#[test]
fn a_backlog_whose_sender_restarts_is_awaited_only_until_it_has_arrived() {
    const BACKLOG: usize = 1500;
    for stored_at_restart in [500, 1000, 1400, 1490] {
        let mut network = linked(2);
        network.probe.cut.insert((0, 1));
        network.break_all();
        network.run_for(SECOND);
        for token in 0..BACKLOG as u64 {
            network.submit(0, token, vec![1]);
        }
        network.probe.cut.clear();
        let stored = |network: &Network| network.machines[1].disk.store.transactions.len();
        let is_awaited = |network: &Network| {
            let receiver = network.machines[1].peer().view();
            receiver.awaited_origins(network.now_at(1)).contains(&network.machines[0].id)
        };
        network.run_until(60 * SECOND, "a part has arrived", |network| stored(network) >= stored_at_restart);
        network.kill(0);
        network.run_for(5 * SECOND);
        assert!(stored(&network) == BACKLOG || is_awaited(&network), "after {stored_at_restart}");

        network.start(0);
        network.run_until(60 * SECOND, "the rest has arrived", |network| stored(network) == BACKLOG);
        network.run_until(5 * SECOND, "nothing is awaited", |network| !is_awaited(network));
    }
}

#[test]
fn a_peer_alone_is_caught_up() {
    let network = Network::new(1);
    assert!(network.machines[0].peer().view().status().caught_up);
}

/// A transaction is always in flight, so the two stores never match when they are compared.
#[test]
fn a_peer_catches_up_and_drains_under_constant_traffic() {
    let mut network = linked(3);
    network.kill(2);
    network.run_for(SECOND);
    let mut token = 0;
    let mut traffic = |network: &mut Network, rounds: u64, from: usize| {
        for _ in 0..rounds {
            token += 1;
            network.submit(from, token, token.to_le_bytes().to_vec());
            network.run_for(Duration::from_millis(7));
        }
    };
    traffic(&mut network, 300, 0);
    network.start(2);
    traffic(&mut network, 700, 0);
    assert!(network.machines[2].peer().view().status().caught_up);
    traffic(&mut network, 50, 2);
    let own: Vec<TxId> = network.machines[2].disk.store.index.keys().iter().map(|key| key.id).collect();
    drain(&mut network, 2, &[2], false);
    traffic(&mut network, 700, 0);
    assert!(drained(&network, 2), "{:?}", network.machines[2].peer().view().status().drain);
    assert!(own.iter().all(|id| network.holders(id) == 3));
}

#[test]
fn a_drained_peer_accepts_nothing_and_all_that_it_held_is_at_those_that_stay() {
    let mut network = linked(3);
    for token in 0..50 {
        network.submit(2, token, vec![token as u8; 10_000]);
    }
    drain(&mut network, 2, &[2], true);
    network.submit(2, 99, b"too late".to_vec());
    let refused = |(token, reply): &(u64, Result<_, SubmitRefused>)| {
        *token == 99 && matches!(reply, Err(SubmitRefused::Draining))
    };
    assert!(network.machines[2].journal.replies.iter().any(refused));
    assert_eq!(network.machines[2].peer().view().status().state, State::Draining);
    network.run_until(20 * SECOND, "it is drained", |network| drained(network, 2));
    for token in 0..50 {
        let id = network.accepted(2, token);
        assert!(network.machines[..2].iter().any(|machine| machine.disk.store.holds(&id)), "{token}");
    }
    network.run_for(SECOND);
    for machine in &network.machines[..2] {
        assert_eq!(machine.peer().view().status().peers_known, 1, "the others have forgotten it");
        assert_eq!(machine.journal.count(|event| matches!(event, Event::PeerLeft { .. })), 1);
    }
    network.run_for(120 * SECOND);
    assert_eq!(network.linked(), [1, 1, 0], "it is left alone");

    network.input(2, Input::Resume);
    network.run_until(40 * SECOND, "it is back", |network| network.linked() == [2, 2, 2]);
    network.submit(2, 100, b"again".to_vec());
    let id = network.accepted(2, 100);
    network.run_until(5 * SECOND, "all hold it", |network| network.holders(&id) == 3);
}

#[test]
fn peers_that_leave_together_do_not_count_on_each_other() {
    let mut network = linked(3);
    // For now, the two leaving peers cannot reach the one that stays.
    network.probe.cut.extend([(0, 1), (0, 2), (1, 0), (2, 0)]);
    network.break_all();
    network.run_for(3 * SECOND);
    network.submit(1, 1, b"one".to_vec());
    network.submit(2, 2, b"two".to_vec());
    network.run_for(2 * SECOND);
    assert_eq!((outbox(&network, 1), outbox(&network, 2)), (0, 0), "each is held by the other");
    for at in [1, 2] {
        drain(&mut network, at, &[1, 2], false);
    }
    network.run_for(10 * SECOND);
    for at in [1, 2] {
        let view = network.machines[at].peer().view().status().drain.expect("it drains");
        assert!(
            !view.drained && view.remaining > 0 && view.reason == "no staying peer is linked",
            "{view:?}"
        );
    }
    network.probe.cut.clear();
    network.run_until(60 * SECOND, "both are drained", |network| drained(network, 1) && drained(network, 2));
    for (at, token) in [(1, 1), (2, 2)] {
        assert!(network.machines[0].disk.store.holds(&network.accepted(at, token)));
    }
}

#[test]
fn a_drain_that_is_taken_back_leaves_the_peer_as_it_was() {
    let mut network = linked(2);
    drain(&mut network, 1, &[0, 1], false);
    network.run_for(SECOND);
    network.input(1, Input::Resume);
    assert_eq!(network.machines[1].peer().view().status().drain, None);
    network.submit(1, 1, b"accepted".to_vec());
    let id = network.accepted(1, 1);
    network.run_until(SECOND, "both hold it", |network| network.holders(&id) == 2);
}

fn await_holders(network: &mut Network, at: usize, token: u64, id: TxId, wanted: u32, wait: Duration) {
    network.input(at, Input::AwaitHolders { token, id, wanted, wait });
}

fn holders_reply(network: &Network, at: usize, token: u64) -> Option<u32> {
    let answered = &network.machines[at].journal.holders_replies;
    answered.iter().find(|(of, _)| *of == token).map(|(_, holders)| *holders)
}

#[test]
fn a_caller_is_answered_when_enough_peers_hold_the_transaction() {
    let mut network = linked(4);
    network.submit(0, 1, b"small".to_vec());
    let id = network.accepted(0, 1);
    await_holders(&mut network, 0, 7, id, 3, 10 * SECOND);
    assert_eq!(holders_reply(&network, 0, 7), None);
    let took = network.run_until(SECOND, "all hold it", |network| holders_reply(network, 0, 7) == Some(3));
    assert!(took < SECOND / 4, "pushes are acknowledged, no peer had to be asked: {took:?}");
    await_holders(&mut network, 0, 8, id, 3, Duration::ZERO);
    assert_eq!(holders_reply(&network, 0, 8), Some(3), "a look is answered at once");
}

#[test]
fn holders_of_large_bodies_and_of_others_transactions_are_asked() {
    let mut network = linked(3);
    network.submit(0, 1, vec![7; 100_000]);
    let id = network.accepted(0, 1);
    await_holders(&mut network, 0, 7, id, 2, 20 * SECOND);
    network.run_until(10 * SECOND, "both hold it", |network| holders_reply(network, 0, 7) == Some(2));
    assert_eq!(network.holders(&id), 3);
    await_holders(&mut network, 2, 8, id, 2, 20 * SECOND);
    network.run_until(2 * SECOND, "it is asked about", |network| holders_reply(network, 2, 8) == Some(2));
}

#[test]
fn a_wait_for_a_holder_ends_within_a_round_trip_at_any_size() {
    for bytes in [1, 200, 4_096, 5_000, 60_000] {
        let mut network = linked(5);
        network.submit(0, 1, vec![7; bytes]);
        let id = network.accepted(0, 1);
        await_holders(&mut network, 0, 7, id, 1, 3 * SECOND);
        // One way takes 5 ms; a large body is pushed after its header, or requested.
        let took =
            network.run_until(SECOND, "one holds it", |network| holders_reply(network, 0, 7) == Some(1));
        assert!(took <= Duration::from_millis(25), "{bytes} bytes: {took:?}");
    }
}

#[test]
fn a_caller_that_waits_alone_waits_for_one_round_trip_and_no_timer() {
    // Without and with a grid.
    for peers in [2, 5, 40] {
        let mut network = Network::new(peers);
        network.set_delay(Duration::from_micros(100));
        network.run_for(30 * SECOND);
        let cases = [200, 4_096, 60_000].into_iter().flat_map(|bytes| [(bytes, 1), (bytes, 3)]);
        for (token, (bytes, wanted)) in (1..).zip(cases) {
            let wanted = wanted.min(peers as u32 - 1);
            network.submit(1, token, vec![token as u8; bytes]);
            let id = network.accepted(1, token);
            await_holders(&mut network, 1, token, id, wanted, 3 * SECOND);
            // These disks take no time.
            let took =
                network.run_until(SECOND, "it is told", |network| holders_reply(network, 1, token).is_some());
            assert_eq!(took, 2 * network.delay(), "{peers} peers, {bytes} bytes, {wanted} holders");
        }
    }
}

#[test]
fn a_group_is_confirmed_in_one_round_trip_by_few_questions() {
    // Three links are asked about all of a small group, and every link about the last transaction of a large
    // group.
    for (count, ids_per_question) in [(7, vec![7; 3]), (20, vec![1; 4]), (200, vec![1; 4])] {
        let mut network = linked(5);
        network.probe.sent.clear();
        let group = (0..count).map(|token| {
            let body = Arc::new(Body::new(token.to_string().into()));
            let submit = Submit {
                token,
                register: "r".into(),
                body,
                idempotency_key: String::new(),
                holders_wanted: 2,
                shared_key: None,
                headers: Headers::default(),
                is_ordered: false,
            };
            Input::Submit(submit)
        });
        // The disk commits them as one group.
        network.machines[0].disk.is_stalled = true;
        network.inputs(0, group);
        network.flush(0);
        for token in 0..count {
            let id = network.accepted(0, token);
            await_holders(&mut network, 0, token, id, 2, SECOND);
        }
        let are_answered =
            |network: &Network| (0..count).all(|token| holders_reply(network, 0, token) == Some(2));
        assert_eq!(network.run_until(SECOND, "all are told", are_answered), 2 * network.delay());
        let asked = network.probe.sent.iter().filter_map(|(_, _, message)| match message {
            Message::HoldsRequest { ids } => Some(ids.len()),
            _ => None,
        });
        assert_eq!(asked.collect::<Vec<_>>(), ids_per_question);
    }
}

#[test]
fn a_disk_that_is_still_writing_answers_as_soon_as_it_is_done() {
    let mut network = linked(2);
    network.machines[1].disk.is_stalled = true;
    network.submit(0, 1, b"small".to_vec());
    let id = network.accepted(0, 1);
    await_holders(&mut network, 0, 7, id, 1, 30 * SECOND);
    network.run_for(10 * SECOND);
    assert_eq!(holders_reply(&network, 0, 7), None);
    network.machines[1].disk.is_stalled = false;
    network.flush(1);
    let took = network.run_until(SECOND, "it is told", |network| holders_reply(network, 0, 7) == Some(1));
    assert!(took <= Duration::from_millis(6), "{took:?}");
}

#[test]
fn holders_are_not_queried_unless_a_caller_waits() {
    let mut network = linked(5);
    network.probe.sent.clear();
    for token in 0..20 {
        network.submit(0, token, vec![token as u8; 100]);
        network.run_for(SECOND / 10);
    }
    let asks = |message: &Message| matches!(message, Message::HoldsRequest { .. } | Message::Holds { .. });
    assert_eq!(network.probe.sent.iter().filter(|(_, _, message)| asks(message)).count(), 0);
}

#[test]
fn a_wait_ends_in_time_and_a_slow_disk_does_not_count() {
    let mut network = linked(3);
    network.machines[1].disk.is_stalled = true;
    network.submit(0, 1, b"small".to_vec());
    let id = network.accepted(0, 1);
    await_holders(&mut network, 0, 7, id, 2, 3 * SECOND);
    network.run_for(29 * SECOND / 10);
    assert_eq!(holders_reply(&network, 0, 7), None);
    network.run_for(SECOND / 5);
    assert_eq!(holders_reply(&network, 0, 7), Some(1));
    network.machines[1].disk.is_stalled = false;
    network.flush(1);
    await_holders(&mut network, 0, 8, id, 2, 30 * SECOND);
    network.run_until(5 * SECOND, "the disk is done", |network| holders_reply(network, 0, 8) == Some(2));
}

#[test]
fn a_wait_goes_on_over_a_time_without_links() {
    let mut network = linked(2);
    network.kill(1);
    network.run_for(20 * SECOND);
    network.submit(0, 1, b"small".to_vec());
    let id = network.accepted(0, 1);
    await_holders(&mut network, 0, 7, id, 1, 120 * SECOND);
    network.run_for(10 * SECOND);
    assert_eq!(holders_reply(&network, 0, 7), None);
    network.start(1);
    network.run_until(60 * SECOND, "the other is back", |network| holders_reply(network, 0, 7) == Some(1));
}

#[test]
fn every_change_of_state_is_reported_once() {
    let mut network = linked(3);
    network.kill(1);
    network.kill(2);
    network.run_for(40 * SECOND);
    network.input(0, Input::Drain { leaving: Vec::new(), leave: false });
    network.input(0, Input::Resume);
    let changes: Vec<(State, State)> = network.machines[0]
        .journal
        .events
        .iter()
        .filter_map(|event| match event {
            Event::StateChanged { from, to } => Some((*from, *to)),
            _ => None,
        })
        .collect();
    assert!(changes.windows(2).all(|pair| pair[0].1 == pair[1].0), "{changes:?}");
    assert!(changes.iter().all(|(from, to)| from != to), "{changes:?}");
    let ends = [(State::Offline, State::Draining), (State::Draining, State::Offline)];
    assert!(changes.ends_with(&ends), "{changes:?}");
    assert!(changes.iter().any(|(_, to)| *to == State::Online), "{changes:?}");
}

#[test]
fn a_drain_says_why_it_waits_if_no_linked_peer_stores_durably() {
    let mut network = Network::with(2, |at, config| config.durable = at == 0);
    network.run_until(3 * SECOND, "both are linked", |network| network.linked() == [1, 1]);
    network.submit(0, 1, b"small".to_vec());
    network.run_for(SECOND);
    drain(&mut network, 0, &[], false);
    network.run_for(10 * SECOND);
    let view = network.machines[0].peer().view().status().drain.expect("it drains");
    assert!(!view.drained && view.reason.contains("state.durable: false"), "{view:?}");
}

#[test]
fn a_peer_that_keeps_nothing_is_no_holder() {
    let mut network = Network::with(3, |at, config| config.durable = at != 1);
    let all = |network: &Network| network.linked().iter().all(|linked| *linked == 2);
    network.run_until(3 * SECOND, "all are linked to all", all);
    network.run_for(3 * SECOND);
    network.submit(0, 1, b"small".to_vec());
    let id = network.accepted(0, 1);
    await_holders(&mut network, 0, 7, id, 2, 30 * SECOND);
    network.run_until(31 * SECOND, "the wait is over", |network| holders_reply(network, 0, 7).is_some());
    assert_eq!(holders_reply(&network, 0, 7), Some(1));
    assert_eq!(network.holders(&id), 3, "all have it");
}

#[test]
fn peers_without_durable_storage_are_not_asked_about_the_outbox() {
    let mut network = Network::with(3, |_, config| config.durable = false);
    let all = |network: &Network| network.linked().iter().all(|linked| *linked == 2);
    network.run_until(3 * SECOND, "all are linked to all", all);
    network.run_for(3 * SECOND);
    network.submit(0, 1, b"small".to_vec());
    network.run_for(30 * SECOND);
    assert_eq!(outbox(&network, 0), 1, "no other peer holds it durably");
    let asked = |network: &Network| {
        network
            .probe
            .sent
            .iter()
            .filter(|(_, _, message)| matches!(message, Message::HoldsRequest { .. }))
            .count()
    };
    assert_eq!(asked(&network), 0, "their answers would not count");
}

#[test]
fn the_only_durable_peer_among_many_is_asked_about_the_outbox() {
    let mut network = Network::with(6, |at, config| config.durable = at == 5);
    let all = |network: &Network| network.linked().iter().all(|linked| *linked == 5);
    network.run_until(3 * SECOND, "all are linked to all", all);
    network.run_for(3 * SECOND);
    // Its acknowledgements are lost, its answers are not.
    network.probe.tamper = Some(Box::new(|from, _, frame| {
        let lost = from == 5 && matches!(frame.message, Message::Ack);
        if from == 5 {
            frame.ack = 0;
            frame.ack_bits = 0;
        }
        !lost
    }));
    network.submit(0, 1, b"small".to_vec());
    network.run_until(10 * SECOND, "it has answered", |network| outbox(network, 0) == 0);
}

#[test]
fn a_ping_is_answered_by_the_round_trip_or_by_the_end_of_the_link() {
    let mut network = linked(3);
    let peer = |at: usize, network: &Network| network.machines[at].id;
    let first = peer(1, &network);
    let second = peer(2, &network);
    network.input(0, Input::Ping { token: 1, peer: first });
    network.run_for(SECOND);
    assert!(
        matches!(network.machines[0].journal.ping_replies[..], [(1, Some(rtt))] if !rtt.is_zero() && rtt < SECOND)
    );
    network.input(0, Input::Ping { token: 2, peer: PeerId::of_uri("spiffe://nobody/is/there") });
    assert_eq!(
        network.machines[0].journal.ping_replies[1],
        (2, None),
        "the peer is not linked: answered at once"
    );
    network.kill(2);
    network.input(0, Input::Ping { token: 3, peer: second });
    network.run_for(90 * SECOND);
    assert_eq!(
        network.machines[0].journal.ping_replies[2..],
        [(3, None)],
        "the link ended before the answer came"
    );
}
