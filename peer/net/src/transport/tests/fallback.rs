//! Fallback to other transports behind middleboxes that block or cut connections.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use sorcha_peer_core::Input;
use sorcha_peer_core::event::{LinkOrigin, LinkUp, SendPriority, TransportKind};
use sorcha_peer_core::types::{Address, OpId};
use sorcha_stopwatch::Stopwatch;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::{Peer, TIMEOUT, TestAuthority, chunk, ping};
use crate::transport::TransportConfig;

/// The times that decide when a peer changes the transport of a link.
#[derive(Debug, Clone, Copy)]
struct Delays {
    climb_after: Duration,
    stable_after: Duration,
}

const DELAYS: Delays = Delays { climb_after: Duration::from_secs(2), stable_after: Duration::from_secs(1) };

/// With these delays, no fallback ends and no link counts as stable during a test.
const LONG_DELAYS: Delays =
    Delays { climb_after: Duration::from_secs(3_600), stable_after: Duration::from_secs(3_600) };

const ALL_TRANSPORTS: &[TransportKind] =
    &[TransportKind::Stream, TransportKind::Exchange, TransportKind::Rest];

/// What a middlebox does.
#[derive(Debug, Default)]
struct MiddleboxRules {
    /// Connections whose ClientHello offers HTTP/2 are reset.
    blocks_h2: AtomicBool,
    /// Connections are cut after this time; 0: never.
    cut_after_ms: AtomicU64,
    /// Each value that is sent cuts the connections that are open.
    cut_now: watch::Sender<()>,
    /// Connections are accepted, and nothing passes.
    is_silent: AtomicBool,
    connections: AtomicU64,
    /// The number of connections that `blocks_h2` has reset.
    resets: watch::Sender<u64>,
}

/// A middlebox in front of a peer. Returns its address, and its rules, which at first let everything pass.
async fn middlebox(before: &Peer) -> (Address, Arc<MiddleboxRules>) {
    let rules = Arc::<MiddleboxRules>::default();
    let applied = Arc::clone(&rules);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let to = before.at;
    tokio::spawn(async move {
        loop {
            let (near, _) = listener.accept().await.unwrap();
            tokio::spawn(forward(near, to, Arc::clone(&applied)));
        }
    });
    (Address::new(address.to_string()), rules)
}

async fn forward(
    mut near: TcpStream,
    to: std::net::SocketAddr,
    rules: Arc<MiddleboxRules>,
) -> std::io::Result<()> {
    rules.connections.fetch_add(1, Ordering::Relaxed);
    if rules.is_silent.load(Ordering::Relaxed) {
        near.read_to_end(&mut Vec::new()).await?;
        return Ok(());
    }
    near.set_nodelay(true)?;
    let mut hello = vec![0; 2048];
    let length = near.read(&mut hello).await?;
    let hello = &hello[..length];
    // The list of ALPN (RFC 7301) begins with the length of "h2".
    if rules.blocks_h2.load(Ordering::Relaxed) && hello.windows(3).any(|part| part == b"\x02h2") {
        rules.resets.send_modify(|resets| *resets += 1);
        return near.set_zero_linger();
    }
    let mut far = TcpStream::connect(to).await?;
    far.set_nodelay(true)?;
    far.write_all(hello).await?;
    let mut cut_now = rules.cut_now.subscribe();
    match rules.cut_after_ms.load(Ordering::Relaxed) {
        0 => tokio::select! {
            copied = copy_bidirectional(&mut near, &mut far) => return copied.map(|_| ()),
            _ = cut_now.changed() => {}
        },
        ms => {
            let _cut = timeout(Duration::from_millis(ms), copy_bidirectional(&mut near, &mut far)).await;
        }
    }
    near.set_zero_linger()?;
    far.set_zero_linger()
}

async fn start(authority: &TestAuthority, name: &str, transports: &[TransportKind], delays: Delays) -> Peer {
    let configure = |config: &mut TransportConfig| {
        config.links.rungs = transports.to_vec();
        config.links.climb_after = delays.climb_after;
        config.timeouts.stable_after = delays.stable_after;
    };
    authority.peer_with(name, configure).await
}

async fn pair(delays: Delays) -> (Peer, Peer) {
    let authority = &TestAuthority::new();
    let alice = start(authority, "alice", ALL_TRANSPORTS, delays).await;
    let bob = start(authority, "bob", ALL_TRANSPORTS, delays).await;
    (alice, bob)
}

async fn open_link(alice: &mut Peer, bob: &mut Peer, address: &Address) -> (LinkUp, LinkUp) {
    alice.transport.dial(OpId(1), address.clone(), None);
    (alice.up().await, bob.up().await)
}

/// Frames both ways, in order, each once.
async fn exchange_pings(
    alice: &mut Peer,
    bob: &mut Peer,
    (near, far): &(LinkUp, LinkUp),
    frames: std::ops::Range<u64>,
) {
    for sequence in frames {
        alice.transport.send(near.link, SendPriority::Control, &ping(sequence)).unwrap();
        assert_eq!(bob.frame().await, (far.link, ping(sequence)));
        bob.transport.send(far.link, SendPriority::Control, &ping(sequence)).unwrap();
        assert_eq!(alice.frame().await, (near.link, ping(sequence)));
    }
}

#[tokio::test]
async fn where_http2_is_blocked_a_link_uses_http1_and_is_promoted_later() {
    let (mut alice, mut bob) = pair(DELAYS).await;
    let (address, rules) = middlebox(&bob).await;
    rules.blocks_h2.store(true, Ordering::Relaxed);
    let began = Stopwatch::start();
    let link = open_link(&mut alice, &mut bob, &address).await;
    assert!(
        began.elapsed_without_load() < Duration::from_secs(5),
        "a reset fails the attempt at once: {:?}",
        began.elapsed()
    );
    assert_eq!((link.0.transport, link.1.transport), (TransportKind::Rest, TransportKind::Rest));
    assert_eq!(link.0.peer.uri, "spiffe://example.org/net/bob");
    assert_eq!(link.1.peer.uri, "spiffe://example.org/net/alice");
    exchange_pings(&mut alice, &mut bob, &link, 1..20).await;

    rules.blocks_h2.store(false, Ordering::Relaxed);
    let better = (alice.up().await, bob.up().await);
    assert_eq!((better.0.transport, better.0.opened), (TransportKind::Stream, LinkOrigin::Replacement));
    assert_eq!((better.1.transport, better.1.opened), (TransportKind::Stream, LinkOrigin::Accepted));
    exchange_pings(&mut alice, &mut bob, &link, 20..25).await;
    exchange_pings(&mut alice, &mut bob, &better, 1..20).await;
    alice.transport.close(link.0.link, "another link stays".into());
    assert_eq!(alice.down(link.0.link).await, "another link stays");
    assert_eq!(bob.down(link.1.link).await, "the remote peer closed the link");
}

#[tokio::test]
async fn a_link_is_not_promoted_to_a_stream_that_would_be_cut() {
    // However late the cut comes, the connection has not counted as stable before it.
    let delays = Delays { stable_after: LONG_DELAYS.stable_after, ..DELAYS };
    let (mut alice, mut bob) = pair(delays).await;
    let (address, rules) = middlebox(&bob).await;
    rules.blocks_h2.store(true, Ordering::Relaxed);
    let link = open_link(&mut alice, &mut bob, &address).await;
    assert_eq!(link.0.transport, TransportKind::Rest);
    // The stream, the calls, and the stream's second chance.
    timeout(TIMEOUT, rules.resets.subscribe().wait_for(|resets| *resets >= 3)).await.unwrap().unwrap();
    rules.cut_after_ms.store(3_000, Ordering::Relaxed);
    rules.blocks_h2.store(false, Ordering::Relaxed);
    // Calls over HTTP/2 are better than those over HTTP/1.1, and survive the cuts.
    let better = (alice.up().await, bob.up().await);
    assert_eq!((better.0.transport, better.1.transport), (TransportKind::Exchange, TransportKind::Exchange));
    exchange_pings(&mut alice, &mut bob, &better, 1..20).await;
}

#[tokio::test]
async fn a_link_that_an_outage_left_on_calls_moves_to_a_stream_at_once() {
    // Neither passes within the test.
    let delays = Delays { climb_after: 2 * TIMEOUT, stable_after: 2 * TIMEOUT };
    let (mut alice, mut bob) = pair(delays).await;
    let (address, rules) = middlebox(&bob).await;
    rules.is_silent.store(true, Ordering::Relaxed);
    alice.transport.dial(OpId(1), address.clone(), None);
    assert!(alice.dial_failed().await.to_string().contains("timed out"));
    rules.is_silent.store(false, Ordering::Relaxed);

    let link = open_link(&mut alice, &mut bob, &address).await;
    assert_eq!(link.0.transport, TransportKind::Exchange);
    let better = (alice.up().await, bob.up().await);
    assert_eq!((better.0.transport, better.0.opened), (TransportKind::Stream, LinkOrigin::Replacement));
    exchange_pings(&mut alice, &mut bob, &better, 1..5).await;
}

#[tokio::test]
async fn a_disabled_transport_is_neither_dialled_nor_accepted() {
    let authority = TestAuthority::new();
    let peer =
        async |name: &str, transports: &[TransportKind]| start(&authority, name, transports, DELAYS).await;
    let all = [TransportKind::Stream, TransportKind::Exchange, TransportKind::Rest];
    for (left, transport) in all.into_iter().enumerate().map(|(at, transport)| (&all[at..], transport)) {
        let mut alice = peer("alice", left).await;
        let mut bob = peer("bob", &all).await;
        alice.dial(1, &bob);
        assert_eq!((alice.up().await.transport, bob.up().await.transport), (transport, transport), "dialled");
        let mut carol = peer("carol", &all).await;
        let mut dave = peer("dave", &[transport]).await;
        carol.dial(1, &dave);
        assert_eq!(
            (carol.up().await.transport, dave.up().await.transport),
            (transport, transport),
            "accepted"
        );
    }
    let mut alice = peer("alice", &[TransportKind::Rest]).await;
    let bob = peer("bob", &[TransportKind::Stream]).await;
    alice.dial(1, &bob);
    let error = alice.dial_failed().await.to_string();
    assert!(error.contains("HTTP/1.1"), "{error}");
}

#[tokio::test]
async fn a_listener_with_streams_only_is_linked_again_right_after_an_outage() {
    let authority = TestAuthority::new();
    let mut bob = start(&authority, "bob", &[TransportKind::Stream], DELAYS).await;
    // A crash looks like this: the link breaks soon, or the next dial is accepted and not answered.
    for is_silent in [false, true] {
        let mut alice = start(&authority, "alice", ALL_TRANSPORTS, LONG_DELAYS).await;
        let (address, rules) = middlebox(&bob).await;
        if is_silent {
            rules.is_silent.store(true, Ordering::Relaxed);
            alice.transport.dial(OpId(1), address.clone(), None);
            assert!(alice.dial_failed().await.to_string().contains("timed out"));
            rules.is_silent.store(false, Ordering::Relaxed);
        } else {
            let first = open_link(&mut alice, &mut bob, &address).await;
            rules.cut_now.send_replace(());
            alice.down(first.0.link).await;
            bob.down(first.1.link).await;
        }
        let candidates = alice.transport.dialer.selector.candidates(&address);
        assert_eq!(candidates[0], TransportKind::Exchange, "the worse transports come first");
        let began = Stopwatch::start();
        let link = open_link(&mut alice, &mut bob, &address).await;
        assert_eq!(link.0.transport, TransportKind::Stream);
        assert!(began.elapsed_without_load() < DELAYS.climb_after, "{:?}", began.elapsed());
        alice.transport.shutdown(TIMEOUT).await;
        bob.down(link.1.link).await;
    }
}

#[tokio::test]
async fn where_connections_are_cut_a_tunnel_loses_no_frames() {
    let (mut alice, mut bob) = pair(LONG_DELAYS).await;
    let (address, rules) = middlebox(&bob).await;
    let first = open_link(&mut alice, &mut bob, &address).await;
    assert_eq!(first.0.transport, TransportKind::Stream);
    rules.cut_now.send_replace(());
    alice.down(first.0.link).await;
    bob.down(first.1.link).await;
    // The transport that was cut is not tried again soon.
    let link = open_link(&mut alice, &mut bob, &address).await;
    assert_eq!((link.0.transport, link.1.transport), (TransportKind::Exchange, TransportKind::Exchange));
    // The connections of the link are cut from now on, after the dial has succeeded.
    rules.cut_after_ms.store(700, Ordering::Relaxed);
    exchange_pings(&mut alice, &mut bob, &link, 1..2).await;
    rules.cut_now.send_replace(());
    let began = Instant::now();
    let mut sequence = 2;
    while began.elapsed() < Duration::from_millis(1_800) {
        exchange_pings(&mut alice, &mut bob, &link, sequence..sequence + 1).await;
        sequence += 1;
    }
    assert!(rules.connections.load(Ordering::Relaxed) >= 3, "they were cut");
}

#[tokio::test]
async fn every_transport_passes_bulk_data() {
    let transports = [TransportKind::Stream, TransportKind::Exchange, TransportKind::Rest];
    for (at, transport) in transports.into_iter().enumerate() {
        let (mut alice, mut bob) = pair(LONG_DELAYS).await;
        let address = bob.address();
        for above in &transports[..at] {
            alice.transport.dialer.selector.record_link_end(&address, *above, Duration::ZERO, true);
        }
        let (near, far) = open_link(&mut alice, &mut bob, &address).await;
        assert_eq!((near.transport, far.transport), (transport, transport));
        // Below the bound of the queue, so that the link is not cut as too slow.
        for sequence in 1..=300 {
            alice.transport.send(near.link, SendPriority::Bulk, &chunk(sequence, 16 * 1024)).unwrap();
        }
        for sequence in 1..=300 {
            assert_eq!(bob.frame().await.1.sequence, sequence);
        }
        alice.transport.shutdown(TIMEOUT).await;
        bob.down(far.link).await;
    }
}

#[tokio::test]
async fn a_tunnelled_link_ends_at_once_when_its_peer_stops() {
    for (broken, wanted) in
        [(TransportKind::Stream, TransportKind::Exchange), (TransportKind::Exchange, TransportKind::Rest)]
    {
        let (mut alice, mut bob) = pair(LONG_DELAYS).await;
        let address = bob.address();
        alice.transport.dialer.selector.record_link_end(&address, broken, Duration::ZERO, true);
        let link = open_link(&mut alice, &mut bob, &address).await;
        assert_eq!(link.0.transport, wanted);
        let stopped = Stopwatch::start();
        bob.transport.shutdown(TIMEOUT).await;
        let ended = timeout(TIMEOUT, alice.inputs.recv()).await.expect("in time");
        assert!(
            matches!(ended, Some(Input::LinkDown { link: down, .. }) if down == link.0.link),
            "{ended:?}"
        );
        assert!(
            stopped.elapsed_without_load() < Duration::from_secs(1),
            "{wanted:?}: {:?}",
            stopped.elapsed()
        );
    }
}
