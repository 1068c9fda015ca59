//! Links between well-behaved peers.

use std::time::Duration;

use sorcha_peer_core::event::{DialError, LinkOrigin, SendPriority, TransportKind};
use sorcha_peer_core::types::{Address, LinkId, OpId};
use sorcha_stopwatch::Stopwatch;

use super::{TIMEOUT, TestAuthority, chunk, id, link, ping, start_pair};
use crate::transport::{Transport, TransportConfig};

#[tokio::test]
async fn frames_go_both_ways_and_each_side_knows_the_other() {
    let (mut alice, mut bob) = start_pair().await;
    let (at_alice, at_bob) = link(&mut alice, &mut bob).await;
    assert_eq!(at_alice.peer.uri, "spiffe://example.org/net/bob");
    assert_eq!(at_bob.peer.uri, "spiffe://example.org/net/alice");
    assert_eq!((at_alice.opened, at_bob.opened), (LinkOrigin::Dialled(OpId(1)), LinkOrigin::Accepted));
    assert_eq!((at_alice.address, at_alice.transport), (bob.address(), TransportKind::Stream));
    for sequence in 1..=100 {
        alice.transport.send(at_alice.link, SendPriority::Push, &ping(sequence));
        bob.transport.send(at_bob.link, SendPriority::Push, &ping(1000 + sequence));
    }
    for sequence in 1..=100 {
        assert_eq!(bob.frame().await, (at_bob.link, ping(sequence)));
        assert_eq!(alice.frame().await, (at_alice.link, ping(1000 + sequence)));
    }
}

#[tokio::test]
async fn a_closed_link_sends_its_queued_frames_and_both_sides_get_a_reason() {
    let (mut alice, mut bob) = start_pair().await;
    // Once from the side that dialled, once from the other.
    for _ in 0..2 {
        let (at_alice, at_bob) = link(&mut alice, &mut bob).await;
        for sequence in 1..=50 {
            alice.transport.send(at_alice.link, SendPriority::Bulk, &chunk(sequence, 16 * 1024));
        }
        alice.transport.close(at_alice.link, "not wanted any more".into());
        alice.transport.send(at_alice.link, SendPriority::Control, &ping(99));
        for sequence in 1..=50 {
            assert_eq!(bob.frame().await.1.sequence, sequence);
        }
        assert_eq!(bob.down(at_bob.link).await, "the remote peer closed the link");
        assert_eq!(alice.down(at_alice.link).await, "not wanted any more");
        std::mem::swap(&mut alice, &mut bob);
    }
}

#[tokio::test]
async fn a_link_id_is_never_used_again() {
    let (mut alice, mut bob) = start_pair().await;
    let (first, at_bob) = link(&mut alice, &mut bob).await;
    alice.transport.close(first.link, "once".into());
    bob.down(at_bob.link).await;
    alice.down(first.link).await;
    let (second, _) = link(&mut alice, &mut bob).await;
    assert!(second.link > first.link);
    alice.transport.send(first.link, SendPriority::Control, &ping(1));
    alice.transport.close(LinkId(999), "unknown".into());
    alice.transport.send(second.link, SendPriority::Control, &ping(2));
    assert_eq!(bob.frame().await.1, ping(2));
}

#[tokio::test]
async fn an_urgent_frame_overtakes_bulk() {
    let (mut alice, mut bob) = start_pair().await;
    let (at_alice, _) = link(&mut alice, &mut bob).await;
    for sequence in 1..=200 {
        alice.transport.send(at_alice.link, SendPriority::Bulk, &chunk(sequence, 16 * 1024));
    }
    alice.transport.send(at_alice.link, SendPriority::Control, &ping(9999));
    let mut before = 0;
    while bob.frame().await.1 != ping(9999) {
        before += 1;
    }
    // All was queued before the writer ran again, so the ping goes out among the first.
    assert!(before < 30, "{before} frames of bulk came first");
}

#[tokio::test]
async fn an_unexpected_peer_is_refused_with_its_name() {
    let (mut alice, bob) = start_pair().await;
    alice.transport.dial(OpId(7), bob.address(), Some(id("carol")));
    let found = "spiffe://example.org/net/bob".to_owned();
    assert_eq!(alice.dial_failed().await, DialError::OtherPeer { address: bob.at.to_string(), found });
}

#[tokio::test]
async fn an_unreachable_peer_is_reported_with_the_reason() {
    let authority = TestAuthority::new();
    let mut alice = authority.peer("alice").await;
    // A socket that does not listen refuses connections, and keeps the port from other tests.
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let free = socket.local_addr().unwrap();
    alice.transport.dial(OpId(1), Address::new(free.to_string()), None);
    let wanted = DialError::unreachable(format!("connect to {free}: connection refused"));
    assert_eq!(alice.dial_failed().await, wanted);
    for (address, part) in
        [("nowhere.invalid:7450", "resolve nowhere.invalid:7450: "), ("no port", "resolve no port: ")]
    {
        alice.transport.dial(OpId(2), Address::new(address), None);
        let error = alice.dial_failed().await.to_string();
        assert!(error.starts_with(part), "{error}");
    }
}

#[tokio::test]
async fn a_peer_with_the_maximum_number_of_links_refuses_another() {
    let authority = TestAuthority::new();
    let mut full = authority.peer_with("full", |config| config.limits.links_max = 1).await;
    let mut alice = authority.peer("alice").await;
    let mut bob = authority.peer("bob").await;
    let (at_alice, at_full) = link(&mut alice, &mut full).await;
    bob.dial(2, &full);
    let error = bob.dial_failed().await.to_string();
    assert!(error.contains("as many links as limits.linksMax allows"), "{error}");
    full.dial(3, &bob);
    let error = full.dial_failed().await.to_string();
    assert!(error.contains("this peer has the maximum number of links"), "{error}");
    alice.transport.close(at_alice.link, "room".into());
    full.down(at_full.link).await;
    bob.dial(4, &full);
    bob.up().await;
}

#[tokio::test]
async fn the_error_for_a_port_in_use_names_it_and_gives_advice() {
    let authority = TestAuthority::new();
    let alice = authority.peer("alice").await;
    let start = |listen| {
        let tls = authority.tls("bob");
        let mut config = TransportConfig::on_loopback();
        config.listen.peer = listen;
        config.limits.links_max = 1;
        Transport::start(config, tls, tokio::sync::mpsc::channel(1).0, axum::Router::new())
    };
    let error = start(alice.at).unwrap_err();
    assert_eq!(error.kind(), std::io::ErrorKind::AddrInUse);
    let error = error.to_string();
    assert!(error.starts_with(&format!("{} is in use by another program", alice.at)), "{error}");
    assert!(error.contains("listen.peer"), "{error}");
    let error = start("192.0.2.1:7450".parse().unwrap()).unwrap_err().to_string();
    assert!(error.contains("cannot listen on 192.0.2.1:7450"), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_hundred_links_carry_frames() {
    const LINKS: u64 = 200;
    let authority = TestAuthority::new();
    let mut bob = authority.peer("bob").await;
    let mut others = Vec::new();
    for number in 0..LINKS / 8 {
        others.push(authority.peer(&format!("peer-{number}")).await);
    }
    for op in 0..LINKS {
        others[(op / 8) as usize].dial(op, &bob);
    }
    let mut links = Vec::new();
    for number in 0..LINKS as usize {
        links.push((number / 8, others[number / 8].up().await.link));
    }
    for _ in 0..LINKS {
        bob.up().await;
    }
    for (index, (other, link)) in links.iter().enumerate() {
        others[*other].transport.send(*link, SendPriority::Push, &ping(index as u64 + 1));
    }
    let mut seen = std::collections::BTreeSet::new();
    for _ in 0..LINKS {
        seen.insert(bob.frame().await.1.sequence);
    }
    assert_eq!(seen.len() as u64, LINKS);
}

#[tokio::test]
async fn a_shutdown_ends_within_its_deadline_and_closes_every_link() {
    let authority = TestAuthority::new();
    let mut alice = authority.peer("alice").await;
    let mut bob = authority.peer("bob").await;
    let mut carol = authority.peer("carol").await;
    let (_, at_bob) = link(&mut alice, &mut bob).await;
    let (at_carol, _) = link(&mut carol, &mut alice).await;
    let started = Stopwatch::start();
    alice.transport.shutdown(Duration::from_secs(5)).await;
    assert!(started.elapsed_without_load() < Duration::from_secs(4), "{:?}", started.elapsed());
    assert_eq!(bob.down(at_bob.link).await, "the remote peer closed the link");
    carol.down(at_carol.link).await;
    for _ in 0..2 {
        let input = alice.next().await;
        assert!(
            matches!(&input, sorcha_peer_core::Input::LinkDown { reason, .. } if reason == "the peer is shutting down"),
            "{input:?}"
        );
    }
    bob.dial(9, &alice);
    let error = bob.dial_failed().await.to_string();
    assert!(error.contains("connection refused"), "{error}");
    alice.dial(10, &bob);
    assert!(alice.dial_failed().await.to_string().contains("shutting down"));
}

#[tokio::test]
async fn a_shutdown_does_not_wait_for_a_peer_that_reads_nothing() {
    let (mut alice, mut bob) = start_pair().await;
    let (at_alice, _) = link(&mut alice, &mut bob).await;
    // Bob's driver reads no inputs: his inputs fill up, then the windows, then the queue here.
    for sequence in 0..400 {
        alice.transport.send(at_alice.link, SendPriority::Bulk, &chunk(sequence, 16 * 1024));
    }
    let started = Stopwatch::start();
    tokio::time::timeout(TIMEOUT, alice.transport.shutdown(Duration::from_millis(500))).await.unwrap();
    assert!(started.elapsed_without_load() < Duration::from_secs(2), "{:?}", started.elapsed());
}
