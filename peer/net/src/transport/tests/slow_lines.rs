//! Dials on slow lines, and links under `links.uploadMax` and `links.downloadMax`.

use std::time::Duration;

use sorcha_peer_core::event::{SendPriority, TransportKind};
use sorcha_peer_core::types::OpId;
use sorcha_stopwatch::Stopwatch;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::sleep;

use super::{Peer, TestAuthority, chunk, id, link, ping, start_pair};
use crate::transport::TransportConfig;

/// The lowest limit that the settings allow.
const LIMIT: usize = 16 * 1024;

async fn limited_peer(authority: &TestAuthority, name: &str) -> Peer {
    let limit = |config: &mut TransportConfig| {
        config.links.upload_max = Some(LIMIT as u64);
        config.links.download_max = Some(LIMIT as u64);
    };
    authority.peer_with(name, limit).await
}

#[tokio::test]
async fn a_dial_does_not_time_out_while_bytes_arrive() {
    let (mut alice, bob) = start_pair().await;
    let line = alice.dial_line().await;
    let (mut from_alice, mut to_alice) = line.accept().await.unwrap().0.into_split();
    let (mut from_bob, mut to_bob) = TcpStream::connect(bob.at).await.unwrap().into_split();
    tokio::spawn(async move { tokio::io::copy(&mut from_alice, &mut to_bob).await });
    tokio::spawn(async move {
        // Longer than the 4 s after which a silent dial fails.
        for _ in 0..25 {
            sleep(Duration::from_millis(200)).await;
            to_alice.write_u8(from_bob.read_u8().await?).await?;
        }
        tokio::io::copy(&mut from_bob, &mut to_alice).await
    });
    assert_eq!(alice.up().await.transport, TransportKind::Stream);
}

#[tokio::test]
async fn a_local_link_is_not_limited() {
    let authority = TestAuthority::new();
    let mut alice = limited_peer(&authority, "alice").await;
    let mut bob = limited_peer(&authority, "bob").await;
    alice.transport.dial_local(OpId(1), bob.at, id("bob"));
    let at_alice = alice.up().await.link;
    let at_bob = bob.up().await.link;
    let start = Stopwatch::start();
    for second in 1..=100 {
        alice.transport.send(at_alice, SendPriority::Bulk, &chunk(second, LIMIT));
        bob.transport.send(at_bob, SendPriority::Bulk, &chunk(second, LIMIT));
        alice.frame().await;
        bob.frame().await;
        assert!(start.elapsed_without_load() < Duration::from_secs(5), "after {second} chunks");
    }
}

#[tokio::test]
async fn an_urgent_frame_overtakes_what_waits_for_the_upload_limit() {
    let authority = TestAuthority::new();
    let mut alice = limited_peer(&authority, "alice").await;
    let mut bob = authority.peer("bob").await;
    let (at_alice, _) = link(&mut alice, &mut bob).await;
    for sequence in 1..=200 {
        alice.transport.send(at_alice.link, SendPriority::Bulk, &chunk(sequence, LIMIT / 4));
    }
    bob.frame().await;
    alice.transport.send(at_alice.link, SendPriority::Control, &ping(0));
    let mut overtaken_by = 0;
    while bob.frame().await.1 != ping(0) {
        overtaken_by += 1;
        assert!(overtaken_by < 4, "the ping waits for more than a second of chunks");
    }
}

#[tokio::test]
async fn on_a_slow_link_a_frame_arrives_without_waiting_for_those_behind_it() {
    let (mut alice, mut bob) = start_pair().await;
    let line = alice.dial_line().await;
    let (mut near, _) = line.accept().await.unwrap();
    let mut far = TcpStream::connect(bob.at).await.unwrap();
    let link = tokio::select! {
        up = alice.up() => up.link,
        ended = tokio::io::copy_bidirectional(&mut near, &mut far) => panic!("{ended:?}"),
    };
    bob.up().await;
    alice.transport.set_packing(link, true);
    for sequence in 1..=4 {
        alice.transport.send(link, SendPriority::Bulk, &chunk(sequence, 3_000));
        alice.transport.send(link, SendPriority::Bulk, &ping(sequence));
    }
    for sequence in 1..=3 {
        tokio::io::copy(&mut (&mut near).take(3_500), &mut far).await.unwrap();
        assert_eq!(bob.frame().await.1, chunk(sequence, 3_000));
        assert_eq!(bob.frame().await.1, ping(sequence));
    }
}
