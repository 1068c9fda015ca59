//! A grid in which no push is lost sends few announcements and acknowledgements, and still repairs the first
//! loss.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use sorcha_peer_core::message::Message;
use sorcha_peer_core::types::TxId;

use super::Network;

const SECOND: Duration = Duration::from_secs(1);
const PEERS: usize = 40;

/// A network whose peers have had 40 transactions without a loss. Only announcements repair in it: it
/// reconciles once an hour.
fn calm() -> Network {
    let mut network = Network::with(PEERS, |_, config| config.sync_interval = 3600 * SECOND);
    network.run_for(60 * SECOND);
    for token in 0..PEERS {
        publish(&mut network, token as u64, SECOND / 10);
    }
    network.run_for(2 * SECOND);
    network
}

fn publish(network: &mut Network, token: u64, pause: Duration) -> TxId {
    let origin = token as usize % PEERS;
    network.submit(origin, token, token.to_le_bytes().to_vec());
    network.run_for(pause);
    network.accepted(origin, token)
}

/// Announcements and acknowledgements per delivery, over ten transactions in five seconds.
fn small_frames(network: &mut Network, first_token: u64) -> f64 {
    network.probe.sent.clear();
    for token in first_token..first_token + 10 {
        let id = publish(network, token, SECOND / 2);
        assert_eq!(network.holders(&id), PEERS);
    }
    let is_small = |message: &Message| matches!(message, Message::Announce { .. } | Message::Ack);
    network.probe.sent.iter().filter(|(_, _, message)| is_small(message)).count() as f64
        / (10 * (PEERS - 1)) as f64
}

/// Drops the first push with these fields. The cell says whether that has happened.
fn drop_one_push(network: &mut Network, head: bool, hops: u32) -> Rc<Cell<bool>> {
    let dropped = Rc::new(Cell::new(false));
    let noted = dropped.clone();
    network.probe.tamper = Some(Box::new(move |_, _, frame| {
        let is_it = matches!(&frame.message, Message::Push(push) if push.head == head && push.hops == hops);
        !is_it || noted.replace(true)
    }));
    dropped
}

#[test]
fn few_small_frames_are_sent_until_links_change() {
    let mut network = calm();
    let frames = small_frames(&mut network, 100);
    assert!(frames < 1.5, "{frames}");
    network.break_all();
    network.run_for(5 * SECOND);
    let frames = small_frames(&mut network, 200);
    assert!(frames > 6.0, "{frames}");
    network.run_for(60 * SECOND);
    let frames = small_frames(&mut network, 300);
    assert!(frames < 1.5, "{frames}");
}

#[test]
fn a_row_whose_head_fails_fetches_within_a_few_delays() {
    for token in 100..104 {
        let mut network = calm();
        let dropped = drop_one_push(&mut network, true, 1);
        // The push, then twice: batching, announcement, wait and fetch. That is seven delays and 30 ms.
        let pause = 8 * network.delay() + Duration::from_millis(30);
        let id = publish(&mut network, token, pause);
        assert!(dropped.get());
        assert_eq!(network.holders(&id), PEERS, "token {token}");
    }
}

#[test]
fn a_transaction_whose_origin_names_no_heads_is_announced_in_full() {
    let mut network = calm();
    network.probe.tamper = Some(Box::new(|_, _, frame| {
        if let Message::Push(push) = &mut frame.message {
            push.head = false;
        }
        true
    }));
    let pause = 20 * network.delay();
    let id = publish(&mut network, 100, pause);
    assert_eq!(network.holders(&id), PEERS);
}

#[test]
fn a_peer_that_alone_misses_a_push_gets_an_announcement_from_its_row() {
    for hops in [1, 2] {
        let mut network = calm();
        let dropped = drop_one_push(&mut network, false, hops);
        let pause = SECOND + 8 * network.delay();
        let id = publish(&mut network, 100, pause);
        assert!(dropped.get());
        assert_eq!(network.holders(&id), PEERS, "hop {hops}");
    }
}
