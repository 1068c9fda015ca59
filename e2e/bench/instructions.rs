//! The work whose instructions `cargo xtask bench instructions` counts: simulated peers submit, relay and
//! deliver transactions. Prints the number of transactions.
//!
//! callgrind counts only inside the core's entry points, and writes a sum whenever `link_peers`, `submit`,
//! `relay` or `deliver` returns. It finds these functions by name (`e2e/xtask/src/bench/instructions.rs`).

use std::io::Write as _;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use sorcha_peer_core::Input;
use sorcha_peer_core::event::Submit;
use sorcha_peer_core::headers::Headers;
use sorcha_peer_core::message::Message;
use sorcha_peer_core::tree::Body;
use sorcha_peer_cursors::delivery::{AckMode, Arrival, CursorState, Feed, FeedItem, FeedStep, Progress};
use sorcha_peer_sim::scenario::scripted::ScriptedNetwork;

const PEERS: usize = 8;
/// So few peers would choose one row, in which no peer relays.
const ROWS: u32 = 2;
/// Each peer submits a group of each size. Guess: from an idle peer to a saturated one.
const GROUP_SIZES: [u64; 6] = [1, 2, 4, 8, 16, 64];
/// Bodies and `ack` are those of the comparison with JetStream.
const BODY_BYTES: usize = 1024;
const HOLDERS: u32 = 2;
/// Simulated time that is ample for any step.
const STEP_MAX: Duration = Duration::from_secs(60);
/// The pause after a group, in which its last acknowledgements arrive: ten times the delay of a frame.
const PAUSE: Duration = Duration::from_millis(50);

/// The core's state of a subscription.
struct Subscription {
    feed: Feed,
    progress: Progress,
}

impl Subscription {
    fn new() -> Self {
        Self {
            feed: Feed::new(CursorState::default(), 0),
            progress: Progress::new(CursorState::default(), AckMode::Cumulative),
        }
    }
}

fn main() -> std::io::Result<()> {
    let mut network = link_peers();
    let mut subscriptions: [_; PEERS] = std::array::from_fn(|_| Subscription::new());
    let mut total = 0;
    for size in GROUP_SIZES {
        for origin in 0..PEERS {
            submit(&mut network, origin, total..total + size);
            total += size;
            relay(&mut network, total);
            deliver(&network, &mut subscriptions);
        }
    }
    let is_relayed = |message: &Message| matches!(message, Message::Push(push) if push.hops > 1);
    assert!(network.probe.sent.iter().any(|(_, _, message)| is_relayed(message)), "no peer has relayed");
    for subscription in &subscriptions {
        assert_eq!(subscription.progress.acknowledged().position, total, "a subscriber lacks transactions");
    }
    writeln!(std::io::stdout(), "{total}")
}

#[inline(never)]
fn link_peers() -> ScriptedNetwork {
    let mut network = ScriptedNetwork::with(PEERS, |_, config| config.rows = Some(ROWS));
    network.run_for(STEP_MAX);
    network
}

/// The origin accepts a group, has it signed and stored, pushes it, and begins to wait for holders. No frame
/// arrives meanwhile.
#[inline(never)]
fn submit(network: &mut ScriptedNetwork, origin: usize, tokens: Range<u64>) {
    let submissions = tokens.clone().map(|token| Submit {
        token,
        register: "orders".to_owned(),
        body: Arc::new(Body::new(token.to_le_bytes().repeat(BODY_BYTES / size_of::<u64>()).into())),
        idempotency_key: String::new(),
        shared_key: None,
        headers: Headers::default(),
        is_ordered: true,
        holders_wanted: HOLDERS,
    });
    network.inputs(origin, submissions.map(Input::Submit));
    let await_holders = |token| {
        let id = network.accepted(origin, token);
        Input::AwaitHolders { token, id, wanted: HOLDERS, wait: STEP_MAX }
    };
    let waits: Vec<Input> = tokens.map(await_holders).collect();
    network.inputs(origin, waits);
}

/// The other peers receive, relay, store and confirm the group, and the origin answers its callers.
#[inline(never)]
fn relay(network: &mut ScriptedNetwork, total: u64) {
    network.run_until(STEP_MAX, "all transactions are stored everywhere and confirmed", |network| {
        let replies = network.machines.iter().flat_map(|machine| &machine.journal.holders_replies);
        network.machines.iter().all(|machine| machine.disk.store.log.entries().len() as u64 == total)
            && replies.filter(|(_, holders)| *holders >= HOLDERS).count() as u64 == total
    });
    network.run_for(PAUSE);
}

/// A subscriber at each peer gets the new transactions in order, and acknowledges each.
#[inline(never)]
fn deliver(network: &ScriptedNetwork, subscriptions: &mut [Subscription]) {
    for (peer, Subscription { feed, progress }) in subscriptions.iter_mut().enumerate() {
        let store = &network.machines[peer].disk.store;
        let now = network.now_at(peer);
        let head = store.log.entries().len() as u64;
        let read = |position: u64| {
            let arrived = &store.log.entries()[position as usize - 1];
            Arrival { position, header: arrived.header(), received: arrived.received }
        };
        let mut items = Vec::new();
        loop {
            match feed.next_step(head, now.time) {
                FeedStep::Read(after) => {
                    let arrivals: Vec<_> = (after + 1..=head).map(read).collect();
                    for (index, arrival) in arrivals.iter().enumerate() {
                        let following = arrivals[index + 1..].iter().map(|next| next.header);
                        items.extend(feed.accept(*arrival, following, now));
                    }
                }
                FeedStep::Deliver(overdue) => items.extend(overdue),
                FeedStep::CaughtUp(_) => {}
                FeedStep::LookBack(_) => feed.look_back(&[]),
                FeedStep::Wait(_) => break,
            }
        }
        for item in items {
            if let FeedItem::Transaction { position, .. } = item {
                progress.add_delivered(position).expect("all earlier deliveries are acknowledged");
                progress.acknowledge(position);
            }
        }
    }
}
