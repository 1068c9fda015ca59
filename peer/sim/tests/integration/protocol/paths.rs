//! Network paths that pass small frames but drop a large one, and everything after it on the same connection.

use std::collections::BTreeMap;
use std::time::Duration;

use rand::Rng as _;
use sorcha_peer_core::message::Message;
use sorcha_peer_core::types::TxId;
use sorcha_peer_sim::random;

use super::Network;

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn a_large_body_that_a_path_swallows_holds_up_small_transactions_for_seconds_only() {
    for bytes in [20_000, 200_000, 3_000_000] {
        let mut network = Network::new(2);
        network.run_until(3 * SECOND, "they are linked", |network| network.linked() == [1, 1]);
        network.run_for(3 * SECOND);
        let is_repaired = std::rc::Rc::new(std::cell::Cell::new(false));
        let repaired = is_repaired.clone();
        let mut is_dead = false;
        network.probe.tamper = Some(Box::new(move |_, _, frame| {
            match &frame.message {
                // A new connection works again.
                Message::Hello(_) => is_dead = false,
                Message::Chunk { data, .. } if data.len() > 4096 && !repaired.get() => is_dead = true,
                _ => {}
            }
            !is_dead
        }));
        // A body that compresses would travel in small frames.
        let mut body = vec![0; bytes];
        random::child(1, "body", 0).fill_bytes(&mut body);
        network.submit(0, 1, body);
        let large = network.accepted(0, 1);
        let mut sent: BTreeMap<TxId, Duration> = BTreeMap::new();
        let mut waited = Vec::new();
        for second in 0..240_u32 {
            is_repaired.set(second >= 120);
            if second % 5 == 0 {
                for from in [0, 1] {
                    let token = u64::from(10 + 2 * second) + from as u64;
                    network.submit(from, token, token.to_le_bytes().to_vec());
                    sent.insert(network.accepted(from, token), Duration::ZERO);
                }
            }
            network.run_for(SECOND);
            sent.retain(|id, waits| {
                *waits += SECOND;
                let has_come = network.holders(id) == 2;
                waited.extend(has_come.then_some(*waits));
                !has_come
            });
        }
        assert_eq!((sent.len(), network.holders(&large)), (0, 2), "{bytes} bytes");
        let longest = waited.iter().max().copied().unwrap_or_default();
        assert!(longest <= 20 * SECOND, "{bytes} bytes: one waited for {longest:?}");
        waited.sort_unstable();
        assert!(waited[waited.len() * 2 / 3] <= 2 * SECOND, "{bytes} bytes: {waited:?}");
    }
}
