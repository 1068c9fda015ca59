//! Dial-back: finding out whether remote peers reach this one.

use std::time::Duration;

use sorcha_peer_core::address::DialBackResult;
use tokio::time::{sleep, timeout};

use super::{Peer, TIMEOUT, link, start_pair};

/// One request a second is answered.
const REQUEST_INTERVAL: Duration = Duration::from_millis(1100);

async fn request_dial_back(peer: &Peer, port: u16) -> DialBackResult {
    sleep(REQUEST_INTERVAL).await;
    peer.transport.request_dial_back(port).await.expect("a peer answers")
}

#[tokio::test]
async fn a_dialled_peer_learns_the_address_that_was_dialled() {
    let (mut alice, mut bob) = start_pair().await;
    let mut results = bob.transport.subscribe_dialled_addresses();
    let (_, at_bob) = link(&mut alice, &mut bob).await;
    let result =
        timeout(TIMEOUT, results.recv()).await.expect("a result arrives").expect("the transport is running");
    assert_eq!((result.peer, result.address, result.outcome), (at_bob.peer.id, bob.at, Ok(())));
}

#[tokio::test]
async fn dialling_back_succeeds_only_at_the_port_where_the_peer_listens() {
    let (mut alice, mut bob) = start_pair().await;
    assert!(alice.transport.request_dial_back(alice.at.port()).await.is_none(), "no peer is dialled yet");
    let (at_alice, _) = link(&mut alice, &mut bob).await;
    let found = request_dial_back(&alice, alice.at.port()).await;
    assert_eq!((found.peer, found.address, found.outcome), (at_alice.peer.id, alice.at, Ok(())));
    assert!(alice.transport.request_dial_back(alice.at.port()).await.is_none(), "not twice in a second");
    let other_peer = request_dial_back(&alice, bob.at.port()).await.outcome.expect_err("bob is there");
    assert!(other_peer.contains("answers as spiffe://example.org/net/bob"), "{other_peer}");
    let refused = request_dial_back(&alice, 1).await.outcome.expect_err("the port is closed");
    assert!(refused.contains("refused"), "{refused}");
    assert!(bob.transport.request_dial_back(bob.at.port()).await.is_none(), "bob has dialled no peer");
    alice.transport.close(at_alice.link, "enough".into());
    alice.down(at_alice.link).await;
    sleep(REQUEST_INTERVAL).await;
    assert!(alice.transport.request_dial_back(alice.at.port()).await.is_none(), "the link has gone");
}
