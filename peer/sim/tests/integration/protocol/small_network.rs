//! A handful of peers: links, dissemination, catching up, large bodies, leaving.

use std::time::Duration;

use bytes::Bytes;
use sorcha_peer_core::Input;
use sorcha_peer_core::event::{Event, EvidenceKind, StoreFault, SubmitRefused};
use sorcha_peer_core::message::Message;
use sorcha_peer_core::tree::Body;
use sorcha_peer_core::types::bounds::CHUNK_BYTES;
use sorcha_peer_core::view::{LagCause, State, SyncPhase};

use super::Network;

const SECOND: Duration = Duration::from_secs(1);

fn linked(count: usize) -> Network {
    let mut network = Network::new(count);
    network.run_until(3 * SECOND, "all are linked to all", |network| all_linked(network, count));
    network.run_for(3 * SECOND);
    assert!(all_linked(&network, count));
    network
}

fn all_linked(network: &Network, count: usize) -> bool {
    network.linked().iter().all(|linked| *linked == count - 1)
}

#[test]
fn five_peers_link_all_to_all_from_one_bootstrap() {
    let network = linked(5);
    assert_eq!(network.open_links(), 5 * 4 / 2, "one link for each pair");
    for machine in &network.machines {
        let status = machine.peer().view().status();
        assert_eq!((status.state, status.peers_known, status.rows), (State::Online, 4, 1));
        let ids: Vec<_> =
            machine.peer().view().peers(network.now_at(machine.number)).iter().map(|peer| peer.id).collect();
        assert!(
            ids.is_sorted()
                && machine
                    .peer()
                    .view()
                    .peers(network.now_at(machine.number))
                    .iter()
                    .all(|peer| peer.link.is_some())
        );
    }
}

#[test]
fn peers_started_in_any_order_find_each_other() {
    let mut network = Network::with(4, |_, _| {});
    network.kill(0);
    network.run_for(5 * SECOND);
    assert_eq!(network.linked()[1..], [0, 0, 0]);
    assert_eq!(network.machines[1].peer().view().status().state, State::Offline);
    network.start(0);
    network.run_until(32 * SECOND, "all are linked", |network| all_linked(network, 4));
}

#[test]
fn a_degraded_peer_is_online_soon_after_its_missing_link_is_up() {
    let mut network = linked(5);
    network.kill(4);
    let last_state = |network: &Network, at: usize| {
        network.machines[at].journal.events.iter().rev().find_map(|event| match event {
            Event::StateChanged { to, .. } => Some(*to),
            _ => None,
        })
    };
    network.run_until(30 * SECOND, "its end is noticed", |network| {
        (0..4).all(|at| last_state(network, at) == Some(State::Degraded))
    });
    network.start(4);
    network.run_until(60 * SECOND, "all are linked", |network| all_linked(network, 5));
    network.run_for(2 * SECOND);
    assert!((0..5).all(|at| last_state(&network, at) == Some(State::Online)));
}

#[test]
fn a_peer_stays_degraded_while_its_dials_to_a_silent_peer_time_out() {
    let mut network = Network::with(5, |_, config| config.discovery.forget_after = 3_600 * SECOND);
    network.run_for(15 * SECOND);
    network.switch_off(4);
    network.run_until(120 * SECOND, "its links have timed out", |network| network.linked()[..4] == [3; 4]);
    network.run_for(SECOND);
    let count_changes = |network: &Network| {
        network.machines[0].journal.count(|event| matches!(event, Event::StateChanged { .. }))
    };
    let changes = count_changes(&network);
    for _ in 0..170 {
        network.run_for(SECOND);
        assert!((0..4).all(|at| network.machines[at].peer().view().status().state == State::Degraded));
    }
    assert_eq!(count_changes(&network), changes);
}

#[test]
fn a_peer_is_online_without_a_link_to_a_removed_peer() {
    for (count, before) in [(3, State::Degraded), (2, State::Offline)] {
        let mut network = linked(count);
        network.kill(0);
        network.run_for(SECOND);
        assert_eq!(network.machines[1].peer().view().status().state, before);
        let removed = network.machines[0].id;
        network.input(1, Input::Excluded([removed].into()));
        assert_eq!(network.machines[1].peer().view().status().state, State::Online);
    }
}

#[test]
fn the_last_member_is_caught_up_after_a_restart() {
    let mut network = linked(2);
    network.run_for(10 * SECOND);
    network.kill(1);
    network.kill(0);
    network.start(0);
    let removed = network.machines[1].id;
    network.input(0, Input::Excluded([removed].into()));
    network.run_until(15 * SECOND, "it has caught up", |network| {
        network.machines[0].peer().view().status().caught_up
    });
}

#[test]
fn a_transaction_reaches_all_and_each_is_sent_it_once() {
    let mut network = linked(5);
    network.probe.sent.clear();
    network.submit(2, 7, b"hello".to_vec());
    let id = network.accepted(2, 7);
    let took = network.run_until(SECOND, "all hold it", |network| network.holders(&id) == 5);
    assert!(took <= network.delay(), "{took:?}");
    network.run_for(5 * SECOND);
    let pushes =
        network.probe.sent.iter().filter(|(_, _, message)| matches!(message, Message::Push(_))).count();
    assert_eq!(pushes, 4);
    for (at, machine) in network.machines.iter().enumerate() {
        let received =
            machine.journal.count(|event| matches!(event, Event::Received { id: of, .. } if *of == id));
        assert_eq!(received, usize::from(at != 2));
    }
}

#[test]
fn a_lost_push_is_repaired() {
    let mut network = linked(5);
    network.probe.tamper = Some(Box::new(|from, to, frame| {
        !(from == 0 && to == 3 && matches!(frame.message, Message::Push(_)))
    }));
    network.submit(0, 1, b"hello".to_vec());
    let id = network.accepted(0, 1);
    network.run_until(SECOND, "announcements bring it", |network| network.holders(&id) == 5);
}

#[test]
fn a_damaged_transaction_is_fetched_again_at_once() {
    let mut network = linked(3);
    let bodies = [b"small".to_vec(), vec![7; 3 * CHUNK_BYTES]];
    for (token, body) in (1..).zip(bodies) {
        network.submit(0, token, body.clone());
        let id = network.accepted(0, token);
        network.run_until(SECOND, "all hold it", |network| network.holders(&id) == 3);
        for at in [0, 2] {
            network.machines[at].disk.store.lose(|lost| *lost == id);
            network.input(at, Input::Damaged { ids: vec![id] });
            let took = network.run_until(SECOND, "it is back", |network| network.holders(&id) == 3);
            assert!(took <= 8 * network.delay(), "{took:?}");
            assert!(network.machines[at].disk.store.body(&id).is_some_and(|found| found == body));
        }
    }
}

#[test]
fn a_push_that_the_receiver_has_discarded_is_repaired() {
    let mut network = linked(2);
    let mut dropped = false;
    network.probe.tamper = Some(Box::new(move |_, _, frame| {
        let drop = matches!(frame.message, Message::Push(_)) && !dropped;
        dropped |= drop;
        !drop
    }));
    network.submit(0, 1, b"hello".to_vec());
    let id = network.accepted(0, 1);
    // No third peer announces it, so the origin first has to learn that the receiver lacks it.
    network.run_until(5 * SECOND, "it has arrived", |network| network.holders(&id) == 2);
}

#[test]
fn a_restarted_peer_catches_up() {
    let mut network = linked(5);
    network.submit(0, 0, b"before".to_vec());
    network.run_for(SECOND);
    network.kill(3);
    network.run_for(SECOND);
    for token in 1..=200 {
        network.submit(token as usize % 3, token, token.to_le_bytes().to_vec());
    }
    network.run_for(SECOND);
    network.start(3);
    let complete = |network: &Network| network.machines[3].disk.store.transactions.len() == 201;
    let took = network.run_until(10 * SECOND, "it has everything", complete);
    assert!(took < 3 * SECOND, "{took:?}");
    // All of it predates its start, but transactions that reconciliation found missing need no second lookup
    // in the store.
    assert_eq!(network.machines[3].journal.looked_up, 0);
    network.run_until(5 * SECOND, "all are linked", |network| all_linked(network, 5));
    network.run_for(30 * SECOND);
    assert!(network.machines.iter().all(|machine| machine.disk.store.transactions.len() == 201));
}

#[test]
fn a_transaction_accepted_without_links_reaches_other_peers_later() {
    let mut network = linked(3);
    network.probe.cut = [(0, 2), (1, 2)].into();
    network.kill(2);
    network.start(2);
    network.submit(2, 1, b"offline".to_vec());
    let id = network.accepted(2, 1);
    network.run_for(10 * SECOND);
    assert_eq!(network.holders(&id), 1);
    network.probe.cut.clear();
    network.run_until(60 * SECOND, "all hold it", |network| network.holders(&id) == 3);
}

#[test]
fn a_mebibyte_arrives_whole() {
    let mut network = linked(4);
    let body: Vec<u8> = (0..1024 * 1024 + 5).map(|at: usize| (at * 7 / 3) as u8).collect();
    network.submit(1, 1, body.clone());
    let id = network.accepted(1, 1);
    network.run_until(5 * SECOND, "all hold it", |network| network.holders(&id) == 4);
    assert!(
        network
            .machines
            .iter()
            .all(|machine| machine.disk.store.body(&id) == Some(Bytes::from(body.clone())))
    );
}

#[test]
fn a_large_body_arrives_though_the_link_breaks_in_the_middle() {
    let mut network = linked(2);
    network.submit(0, 1, vec![5; 200 * CHUNK_BYTES]);
    let id = network.accepted(0, 1);
    network.run_for(Duration::from_millis(17));
    assert_eq!(network.holders(&id), 1);
    network.break_all();
    network.run_until(20 * SECOND, "both hold it", |network| network.holders(&id) == 2);
}

#[test]
fn a_bad_chunk_is_evidence_and_comes_from_another() {
    let mut network = linked(3);
    network.probe.tamper = Some(Box::new(|from, to, frame| {
        if let (0, 2, Message::Chunk { data, .. }) = (from, to, &mut frame.message) {
            *data = Bytes::from(vec![0; data.len()]).into();
        }
        true
    }));
    network.submit(0, 1, vec![9; 20 * CHUNK_BYTES]);
    let id = network.accepted(0, 1);
    network.run_until(20 * SECOND, "all hold it", |network| network.holders(&id) == 3);
    let origin = network.machines[0].id;
    let bad = |event: &Event| matches!(event, Event::Evidence { peer, kind: EvidenceKind::BadBody, .. } if *peer == origin);
    assert!(network.machines[2].journal.count(bad) >= 1);
}

#[test]
fn nothing_is_acknowledged_or_announced_before_it_is_durable() {
    let mut network = linked(3);
    network.machines[1].disk.is_stalled = true;
    network.probe.sent.clear();
    network.submit(0, 1, b"hello".to_vec());
    let id = network.accepted(0, 1);
    let pushes = |network: &Network| {
        network
            .probe
            .sent
            .iter()
            .filter(|(_, to, message)| *to == 1 && matches!(message, Message::Push(_)))
            .count()
    };
    network.run_for(7 * SECOND / 2);
    assert_eq!(pushes(&network), 1, "an open link loses no push");
    let announced = |network: &Network| {
        network
            .probe
            .sent
            .iter()
            .any(|(from, _, message)| *from == 1 && matches!(message, Message::Announce { .. }))
    };
    assert!(!announced(&network));
    assert!(!network.machines[1].disk.store.holds(&id));
    network.flush(1);
    network.run_for(SECOND);
    assert!(network.machines[1].disk.store.holds(&id));
    assert_eq!(network.machines[1].journal.count(|event| matches!(event, Event::Received { .. })), 1);
}

#[test]
fn a_submission_is_answered_when_it_is_durable_and_leaves_only_then() {
    let mut network = linked(2);
    network.machines[0].disk.is_stalled = true;
    network.probe.sent.clear();
    network.submit(0, 1, b"hello".to_vec());
    network.run_for(SECOND);
    assert!(network.machines[0].journal.replies.is_empty());
    assert!(!network.probe.sent.iter().any(|(_, _, message)| matches!(message, Message::Push(_))));
    network.flush(0);
    let id = network.accepted(0, 1);
    network.run_until(SECOND, "both hold it", |network| network.holders(&id) == 2);
}

#[test]
fn a_full_disk_refuses_and_recovers() {
    let mut network = linked(2);
    network.machines[0].disk.trouble.full = true;
    network.submit(0, 1, b"one".to_vec());
    let refused = &network.machines[0].journal.replies[0].1;
    assert!(matches!(refused, Err(SubmitRefused::Store(StoreFault::Full(_)))), "{refused:?}");
    assert!(network.machines[0].peer().view().status().store_fault.is_some());
    network.submit(1, 2, b"two".to_vec());
    let id = network.accepted(1, 2);
    network.run_for(5 * SECOND);
    assert_eq!(network.holders(&id), 1);
    network.machines[0].disk.trouble.full = false;
    network.submit(0, 3, b"three".to_vec());
    network.accepted(0, 3);
    assert!(network.machines[0].peer().view().status().store_fault.is_none());
    network.run_until(60 * SECOND, "what was missed has come", |network| network.holders(&id) == 2);
    let sequences: Vec<u64> = network.machines[0]
        .disk
        .store
        .transactions
        .values()
        .map(|(held, _)| held.header().sequence)
        .collect();
    assert_eq!(sequences, [1, 1], "the refused submission left no gap");
}

#[test]
fn a_peer_with_a_full_disk_seldom_asks_for_a_backlog_and_gets_it_when_there_is_room() {
    let mut network = linked(2);
    network.machines[0].disk.trouble.full = true;
    network.input(0, Input::StoreRoom { body_bytes: 0 });
    (0..90).for_each(|token| network.submit(1, token, vec![7; 400]));
    network.run_for(20 * SECOND);
    network.probe.sent.clear();
    network.run_for(30 * SECOND);
    let is_opening = |message: &Message| matches!(message, Message::Sync(sync) if sync.opening);
    let rounds = network.probe.sent.iter().filter(|(_, _, message)| is_opening(message)).count();
    assert!(rounds <= 12, "{rounds}");

    network.machines[0].disk.trouble.full = false;
    network.input(0, Input::StoreRoom { body_bytes: u64::MAX });
    network.run_until(5 * SECOND, "all have come", |network| {
        network.machines[0].disk.store.transactions.len() == 90
    });
}

#[test]
fn an_idle_peer_learns_that_its_failed_store_works_again() {
    let mut network = linked(2);
    let phase = |network: &Network| network.machines[0].peer().view().sync_state().phase;
    network.machines[0].disk.trouble.writes_fail = true;
    network.submit(0, 1, b"refused".to_vec());
    for _ in 0..120 {
        network.run_for(SECOND);
        assert_eq!(phase(&network), SyncPhase::Behind(LagCause::Store));
    }
    network.machines[0].disk.trouble.writes_fail = false;
    network.run_until(30 * SECOND, "it is synced", |network| phase(network) == SyncPhase::Synced);
}

#[test]
fn a_body_is_downloaded_only_when_the_disk_has_room_for_it() {
    const MIB: u64 = 1024 * 1024;
    for (room_bytes, is_full) in [(MIB, false), (0, true)] {
        let mut network = linked(3);
        network.input(0, Input::StoreRoom { body_bytes: room_bytes });
        network.submit(1, 1, vec![7; 2 * MIB as usize]);
        let id = network.accepted(1, 1);
        network.run_for(120 * SECOND);
        let to_first =
            || network.probe.sent.iter().filter(|(_, to, _)| *to == 0).map(|(_, _, message)| message);
        assert_eq!(to_first().filter(|message| matches!(message, Message::Chunk { .. })).count(), 0);
        assert!(to_first().filter(|message| matches!(message, Message::Push(_))).count() < 120);
        let status = network.machines[0].peer().view().status();
        assert_eq!((status.unfetched_body_bytes, status.store_fault.is_some()), (Some(2 * MIB), is_full));
        assert_eq!(network.holders(&id), 2);

        network.input(0, Input::StoreRoom { body_bytes: 2 * MIB });
        let status = network.machines[0].peer().view().status();
        assert_eq!((status.unfetched_body_bytes, status.store_fault), (None, None));
        network.run_until(5 * SECOND, "the body has come", |network| network.holders(&id) == 3);
    }
}

#[test]
fn an_idempotency_key_makes_one_transaction_of_two_submissions() {
    let mut network = linked(2);
    network.machines[0].disk.is_stalled = true;
    network.submit_with(0, 1, Body::new(b"pay".to_vec().into()), "key");
    network.submit_with(0, 2, Body::new(b"pay".to_vec().into()), "key");
    network.flush(0);
    network.submit_with(0, 3, Body::new(b"pay".to_vec().into()), "key");
    let id = network.accepted(0, 1);
    let again: Vec<bool> = network.machines[0]
        .journal
        .replies
        .iter()
        .map(|(_, reply)| reply.as_ref().expect("accepted").duplicate)
        .collect();
    assert_eq!(again, [false, true, true]);
    assert_eq!((network.accepted(0, 2), network.accepted(0, 3)), (id, id));
}

#[test]
fn a_leaving_peer_is_forgotten_by_all() {
    let mut network = linked(4);
    network.input(2, Input::Shutdown { leaving: true });
    network.submit(2, 9, b"late".to_vec());
    assert_eq!(network.machines[2].journal.replies, [(9, Err(SubmitRefused::Draining))]);
    network.run_for(2 * SECOND);
    network.kill(2);
    for at in [0, 1, 3] {
        assert_eq!(network.machines[at].peer().view().status().peers_known, 2, "{at}");
        assert_eq!(network.machines[at].disk.store.records.len(), 2);
    }
    network.run_for(100 * SECOND);
    network.start(2);
    network.run_until(32 * SECOND, "it is back", |network| all_linked(network, 4));
}

/// Whether a peer has learned that another has left, and was not lost.
fn knows_of_departure(network: &Network, at: usize) -> bool {
    network.machines[at].journal.count(|event| matches!(event, Event::PeerLeft { is_lost: false, .. })) > 0
}

#[test]
fn a_peer_that_was_off_learns_which_peer_has_left_meanwhile() {
    for seconds_off in [5, 200] {
        let mut network = linked(4);
        network.kill(3);
        network.run_for(SECOND);
        network.input(2, Input::Shutdown { leaving: true });
        network.run_for(2 * SECOND);
        network.kill(2);
        network.run_for(seconds_off * SECOND);
        network.start(3);
        network.run_until(5 * SECOND, "it learns of it", |network| knows_of_departure(network, 3));
    }
}

#[test]
fn a_linked_peer_that_missed_the_gossip_learns_which_peer_has_left() {
    let mut network = linked(4);
    network.probe.tamper = Some(Box::new(|_, to, frame| {
        if let Message::Records { records, news: true, .. } = &mut frame.message {
            records.retain(|signed| to != 3 || !signed.record.leaving);
        }
        true
    }));
    network.input(2, Input::Shutdown { leaving: true });
    network.run_for(2 * SECOND);
    network.kill(2);
    network.run_until(60 * SECOND, "it learns of it", |network| knows_of_departure(network, 3));
}

#[test]
fn the_other_side_of_a_partition_learns_that_a_forgotten_peer_has_left() {
    let mut network = linked(5);
    network.probe.cut = [(0, 3), (0, 4), (1, 3), (1, 4), (2, 3), (2, 4)].into();
    network.break_all();
    network.run_for(120 * SECOND);
    network.input(2, Input::Shutdown { leaving: true });
    network.run_for(2 * SECOND);
    network.kill(2);
    assert!(!knows_of_departure(&network, 3));
    network.probe.cut.clear();
    network.run_until(60 * SECOND, "both learn of it", |network| {
        knows_of_departure(network, 3) && knows_of_departure(network, 4)
    });
}

#[test]
fn a_dead_peer_is_forgotten_after_a_while_and_comes_back_with_a_restart() {
    let mut network = linked(4);
    network.kill(2);
    network.run_for(14 * SECOND);
    assert_eq!(network.machines[0].peer().view().status().peers_known, 3);
    // By now the other peers have reported it missing too.
    network.run_for(16 * SECOND);
    for at in [0, 1, 3] {
        assert_eq!(network.machines[at].peer().view().status().peers_known, 2, "{at}");
    }
    network.start(2);
    network.run_until(5 * SECOND, "it is back", |network| all_linked(network, 4));
}

#[test]
fn a_peer_behind_a_nat_finds_a_forgotten_peer_that_returns_while_the_bootstrap_peer_is_away() {
    let mut network = Network::with(3, |at, config| {
        if at == 2 {
            config.advertise.clear();
        }
    });
    network.run_until(10 * SECOND, "all are linked to all", |network| all_linked(network, 3));
    network.kill(1);
    network.run_for(90 * SECOND);
    assert_eq!(network.machines[2].peer().view().status().peers_known, 1);
    network.kill(0);
    network.start(1);
    network.run_until(15 * SECOND, "it is found", |network| {
        network.machines[1].peer().view().status().peers_linked == 1
    });
}

#[test]
fn a_peer_behind_a_nat_links_within_seconds_when_the_only_dialable_peer_returns() {
    let mut network = Network::with(2, |at, config| {
        if at == 1 {
            config.advertise.clear();
        }
    });
    network.run_until(10 * SECOND, "both are linked", |network| all_linked(network, 2));
    for seconds in [90, 120, 150, 180] {
        network.run_for(10 * SECOND);
        network.kill(0);
        network.run_for(seconds * SECOND);
        network.start(0);
        network.run_until(6 * SECOND, "both are linked again", |network| all_linked(network, 2));
    }
}

#[test]
fn a_partition_heals_without_loss() {
    let mut network = linked(5);
    let across = [(0, 3), (0, 4), (1, 3), (1, 4), (2, 3), (2, 4)];
    network.probe.cut = across.into();
    network.break_all();
    network.run_for(120 * SECOND);
    network.submit(0, 1, b"one".to_vec());
    network.submit(4, 2, b"two".to_vec());
    let ids = [network.accepted(0, 1), network.accepted(4, 2)];
    network.run_for(SECOND);
    assert_eq!(ids.map(|id| network.holders(&id)), [3, 2]);
    network.probe.cut.clear();
    network.run_until(60 * SECOND, "all are linked", |network| all_linked(network, 5));
    network.run_until(30 * SECOND, "all hold both", |network| ids.iter().all(|id| network.holders(id) == 5));
}

#[test]
fn a_shutdown_says_goodbye_and_the_others_keep_the_member() {
    let mut network = linked(3);
    network.input(1, Input::Shutdown { leaving: false });
    network.run_for(Duration::from_millis(50));
    assert_eq!(network.linked(), [1, 0, 1]);
    assert_eq!(network.machines[1].peer().view().status().state, State::Draining);
    assert_eq!(network.machines[0].peer().view().status().peers_known, 2);
}

#[test]
fn the_same_inputs_give_the_same_trace() {
    let run = || {
        let mut network = linked(5);
        network.submit(1, 1, vec![1; 100_000]);
        network.kill(2);
        network.run_for(10 * SECOND);
        network.start(2);
        network.run_for(20 * SECOND);
        network.probe.sent.clone()
    };
    assert_eq!(run(), run());
}

#[test]
fn many_waiting_announcements_leave_with_the_next_push_and_few_wait_for_more() {
    for (received, are_sent) in [(3, false), (4, true), (20, true)] {
        let mut network = linked(3);
        (0..received).for_each(|token| network.submit(1, token, vec![1]));
        network.run_for(network.delay() + Duration::from_millis(1));
        network.probe.sent.clear();
        network.submit(0, 0, vec![2]);
        network.run_for(Duration::from_millis(1));
        let mut sent = network.probe.sent.iter().filter(|(from, ..)| *from == 0);
        assert_eq!(sent.any(|(.., message)| matches!(message, Message::Announce { .. })), are_sent);
    }
}
