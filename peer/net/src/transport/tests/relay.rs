//! Links through a third peer.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use sorcha_peer_core::Input;
use sorcha_peer_core::event::{DialError, LinkOrigin, LinkUp, SendPriority, TransportKind};
use sorcha_peer_core::message::{Frame, Hello, Message};
use sorcha_peer_core::payload::Codings;
use sorcha_peer_core::register::OpenRegisters;
use sorcha_peer_core::types::{LinkId, OpId};
use sorcha_proto::v1;
use sorcha_proto::v1::frame::Body;
use sorcha_proto::v1::peer_link_client::PeerLinkClient;
use sorcha_proto::v1::relay::Step;
use sorcha_stopwatch::Stopwatch;
use tokio::io::AsyncWriteExt as _;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use super::{Peer, TIMEOUT, TestAuthority, chunk, id, link, ping};
use crate::transport::relay::connect_through;

const CHUNK_BYTES: usize = 16 * 1024;

pub(super) fn hello() -> Frame {
    let hello = Hello {
        version: 1,
        version_min: 1,
        network: "net".to_owned(),
        incarnation: 1,
        session: [1; 16],
        rows: 1,
        record: None,
        keeps_nothing: false,
        codings: Codings::NONE,
        references: false,
        offers: false,
        holds: OpenRegisters::All,
        is_too_old: false,
        is_hub: false,
        traversal: false,
    };
    Frame { sequence: 0, ack: 0, ack_bits: 0, message: Message::Hello(hello) }
}

/// Exchanges Hellos on a link, as the cores do.
pub(super) async fn exchange_hellos(ends: [(&mut Peer, LinkId); 2]) {
    for (peer, link) in &ends {
        peer.transport.send(*link, SendPriority::Control, &hello());
    }
    for (peer, _) in ends {
        assert!(matches!(peer.next().await, Input::Frame { .. }));
    }
}

/// Links a peer to the relay, and returns that link at the peer.
async fn link_to_relay(peer: &mut Peer, relay: &mut Peer) -> LinkId {
    let (at_peer, at_relay) = link(peer, relay).await;
    exchange_hellos([(peer, at_peer.link), (relay, at_relay.link)]).await;
    at_peer.link
}

async fn assert_unreachable(peer: &mut Peer, relay: LinkId, name: &str, parts: [&str; 2]) {
    peer.transport.dial_through(OpId(9), relay, id(name));
    let error = peer.dial_failed().await;
    assert!(matches!(error, DialError::Unreachable(_)), "{error:?}");
    assert!(parts.iter().all(|part| error.to_string().contains(part)), "{error}");
}

/// Alice and Bob, each linked to Carol.
struct Network {
    alice: Peer,
    bob: Peer,
    carol: Peer,
    alice_to_carol: LinkId,
    bob_to_carol: LinkId,
}

impl Network {
    async fn start(authority: &TestAuthority) -> Self {
        let mut alice = authority.peer("alice").await;
        let mut bob = authority.peer("bob").await;
        let mut carol = authority.peer("carol").await;
        let alice_to_carol = link_to_relay(&mut alice, &mut carol).await;
        let bob_to_carol = link_to_relay(&mut bob, &mut carol).await;
        Self { alice, bob, carol, alice_to_carol, bob_to_carol }
    }

    /// Both ends of a new link from Alice to Bob.
    async fn relayed_link(&mut self) -> (LinkUp, LinkUp) {
        self.alice.transport.dial_through(OpId(2), self.alice_to_carol, id("bob"));
        (self.alice.up().await, self.bob.up().await)
    }

    async fn await_forwarded(&self, connections: u64) {
        let start = Instant::now();
        while self.carol.transport.relay_stats().connections != connections {
            assert!(start.elapsed() < TIMEOUT, "{:?}", self.carol.transport.relay_stats());
            sleep(Duration::from_millis(10)).await;
        }
    }
}

/// A link on which the test sends and reads frames itself.
pub(super) struct MockLink {
    /// Its id at the peer.
    pub(super) id: LinkId,
    pub(super) outgoing: mpsc::Sender<v1::Frame>,
    pub(super) incoming: Streaming<v1::Frame>,
}

impl MockLink {
    /// Links to a peer as `mock`, with a Hello that names these frames.
    pub(super) async fn open(authority: &TestAuthority, peer: &mut Peer, extensions: &[u32]) -> Self {
        let channel = peer.channel(authority.client("mock")).await;
        let (outgoing, frames) = mpsc::channel(16);
        let answer = PeerLinkClient::new(channel).stream(ReceiverStream::new(frames)).await;
        let mut incoming = answer.unwrap().into_inner();
        let id = peer.up().await.link;
        let mut frame = sorcha_peer_wire::frame_to_proto(&hello());
        if let Some(Body::Hello(hello)) = &mut frame.body {
            hello.extensions.extend(extensions);
        }
        outgoing.send(frame).await.unwrap();
        let Input::Frame { frame, .. } = peer.next().await else { panic!("no frame") };
        assert!(
            matches!(frame.message, Message::Hello(hello) if hello.is_too_old),
            "it lacks the transport's frames"
        );
        peer.transport.send(id, SendPriority::Control, &hello());
        let first = incoming.message().await.unwrap().unwrap().body;
        assert!(matches!(first, Some(Body::Hello(hello)) if hello.extensions.contains(&38)));
        Self { id, outgoing, incoming }
    }

    async fn send(&mut self, relay: v1::Relay) {
        let frame = v1::Frame { body: Some(Body::Relay(relay)), ..v1::Frame::default() };
        self.outgoing.send(frame).await.unwrap();
    }

    /// Sends a step of a connection that the mock opens.
    async fn send_step(&mut self, connection: u64, step: Step) {
        self.send(v1::Relay { connection, from_opener: true, step: Some(step) }).await;
    }

    async fn next(&mut self) -> v1::Relay {
        let frame = timeout(TIMEOUT, self.incoming.message()).await.unwrap().unwrap().unwrap();
        let Some(Body::Relay(relay)) = frame.body else { panic!("expected a relay frame") };
        relay
    }

    /// The next connection that is closed, and the reason.
    async fn next_close(&mut self) -> (u64, String) {
        loop {
            if let v1::Relay { connection, step: Some(Step::Close(reason)), .. } = self.next().await {
                return (connection, reason);
            }
        }
    }
}

/// Forwards every connection from one link to the other, whichever peer it asks for, and records its bytes.
async fn forward_as_mock_relay(from: &mut MockLink, to: &mut MockLink, seen: &mut Vec<u8>) {
    loop {
        let mut relay = tokio::select! {
            relay = from.next() => relay,
            relay = to.next() => relay,
        };
        match &relay.step {
            Some(Step::Connect(_)) => relay.step = Some(Step::Incoming(true)),
            Some(Step::Data(data)) => seen.extend_from_slice(data),
            _ => {}
        }
        let onward = if relay.from_opener { &mut *to } else { &mut *from };
        onward.send(relay).await;
    }
}

#[tokio::test]
async fn a_relayed_link_carries_many_windows_both_ways() {
    const CHUNKS: u64 = 200;
    let mut network = Network::start(&TestAuthority::new()).await;
    let mut observed = network.bob.transport.subscribe_dialled_addresses();
    let (at_alice, at_bob) = network.relayed_link().await;
    assert_eq!((at_alice.peer.id, at_alice.opened), (id("bob"), LinkOrigin::Dialled(OpId(2))));
    assert_eq!((at_bob.peer.id, at_bob.opened), (id("alice"), LinkOrigin::Accepted));
    for up in [&at_alice, &at_bob] {
        assert_eq!((up.transport, up.address.as_str()), (TransportKind::Relayed, "via carol"));
    }
    for sequence in 1..=CHUNKS {
        network.alice.transport.send(at_alice.link, SendPriority::Bulk, &chunk(sequence, CHUNK_BYTES));
        network.bob.transport.send(at_bob.link, SendPriority::Bulk, &chunk(sequence, CHUNK_BYTES));
    }
    for sequence in 1..=CHUNKS {
        assert_eq!(network.bob.frame().await, (at_bob.link, chunk(sequence, CHUNK_BYTES)));
        assert_eq!(network.alice.frame().await, (at_alice.link, chunk(sequence, CHUNK_BYTES)));
    }
    let stats = network.carol.transport.relay_stats();
    assert!(stats.connections == 1 && stats.bytes > 2 * CHUNKS * CHUNK_BYTES as u64, "{stats:?}");
    assert!(network.carol.inputs.try_recv().is_err(), "the relay's core gets nothing");
    assert!(observed.try_recv().is_err(), "a relayed link shows no address");
    assert_eq!(network.alice.transport.dialled_links().len(), 1, "no calls on a relayed link");

    network.alice.transport.close(at_alice.link, "done".into());
    assert_eq!(network.bob.down(at_bob.link).await, "the remote peer closed the link");
    network.await_forwarded(0).await;
}

#[tokio::test]
async fn a_relay_reads_no_plaintext_and_cannot_substitute_another_peer() {
    let authority = TestAuthority::new();
    let mut alice = authority.peer("alice").await;
    let mut bob = authority.peer("bob").await;
    let mut from = MockLink::open(&authority, &mut alice, &[38]).await;
    let mut to = MockLink::open(&authority, &mut bob, &[38]).await;
    let relay = from.id;
    let mut seen = Vec::new();
    let dials = async {
        alice.transport.dial_through(OpId(1), relay, id("dave"));
        let error = alice.dial_failed().await;
        assert!(matches!(&error, DialError::OtherPeer { found, .. } if found.ends_with("/bob")), "{error}");
        alice.transport.dial_through(OpId(2), relay, id("bob"));
        let at_alice = alice.up().await;
        let _ = bob.up().await;
        alice.transport.send(at_alice.link, SendPriority::Bulk, &chunk(1, CHUNK_BYTES));
        assert_eq!(bob.frame().await.1, chunk(1, CHUNK_BYTES));
    };
    tokio::select! {
        () = dials => {}
        () = forward_as_mock_relay(&mut from, &mut to, &mut seen) => {}
    }
    assert!(seen.len() > CHUNK_BYTES);
    for plain in [&[1_u8; 16][..], b"example.org", b"PeerLink"] {
        assert!(!seen.windows(plain.len()).any(|part| part == plain), "{plain:?}");
    }
}

#[tokio::test]
async fn a_peer_that_reads_nothing_does_not_hold_up_the_link_to_the_relay() {
    let mut network = Network::start(&TestAuthority::new()).await;
    let (at_alice, at_bob) = network.relayed_link().await;
    // Bob's driver reads no inputs: the pings fill his inputs, and the chunks all windows.
    let frames = (1..=1_100).map(ping).chain((1_101..=1_500).map(|sequence| chunk(sequence, CHUNK_BYTES)));
    for frame in frames {
        network.alice.transport.send(at_alice.link, SendPriority::Bulk, &frame).unwrap();
    }
    sleep(Duration::from_millis(500)).await;
    network.alice.transport.send(network.alice_to_carol, SendPriority::Bulk, &ping(7));
    assert_eq!(network.carol.frame().await.1, ping(7));
    assert!(network.carol.transport.relay_stats().bytes < 200 * CHUNK_BYTES as u64, "Alice waits for credit");
    for sequence in 1..=1_500 {
        let (link, frame) = network.bob.frame().await;
        assert_eq!((link, frame.sequence), (at_bob.link, sequence));
    }
}

#[tokio::test]
async fn a_relay_without_a_direct_link_to_the_peer_refuses_with_that_reason() {
    let mut network = Network::start(&TestAuthority::new()).await;
    for name in ["dave", "alice", "carol"] {
        let parts = ["via carol", "has no direct link"];
        assert_unreachable(&mut network.alice, network.alice_to_carol, name, parts).await;
    }
    assert_unreachable(&mut network.alice, LinkId(99), "bob", ["relay", "has ended"]).await;
}

#[tokio::test]
async fn a_relayed_link_carries_no_relayed_connections() {
    let authority = TestAuthority::new();
    let mut network = Network::start(&authority).await;
    let (at_alice, at_bob) = network.relayed_link().await;
    exchange_hellos([(&mut network.alice, at_alice.link), (&mut network.bob, at_bob.link)]).await;
    assert_unreachable(&mut network.alice, at_alice.link, "carol", ["via bob", "itself relayed"]).await;
    let mut dave = authority.peer("dave").await;
    let dave_to_alice = link_to_relay(&mut dave, &mut network.alice).await;
    assert_unreachable(&mut dave, dave_to_alice, "bob", ["via alice", "has no direct link"]).await;
}

#[tokio::test]
async fn a_relay_that_is_silent_or_forwards_nothing_fails_the_dial() {
    let authority = TestAuthority::new();
    let mut alice =
        authority.peer_with("alice", |config| config.timeouts.handshake = Duration::from_secs(2)).await;
    let silent = MockLink::open(&authority, &mut alice, &[38]).await;
    assert_unreachable(&mut alice, silent.id, "bob", ["via mock", "no answer within 2s"]).await;
    let mut unwilling = MockLink::open(&authority, &mut alice, &[33, 34]).await;
    assert_unreachable(&mut alice, unwilling.id, "bob", ["via mock", "forwards nothing"]).await;
    alice.transport.send(unwilling.id, SendPriority::Bulk, &ping(1));
    let next = unwilling.incoming.message().await.unwrap().unwrap();
    assert!(matches!(next.body, Some(Body::Ping(_))), "{next:?}");
}

#[tokio::test]
async fn a_relayed_link_ends_with_a_link_that_carries_it() {
    let mut network = Network::start(&TestAuthority::new()).await;
    let (at_alice, _) = network.relayed_link().await;
    network.bob.transport.close(network.bob_to_carol, "replaced".into());
    assert_eq!(network.alice.down(at_alice.link).await, "a link of the relay has ended");
    for _ in 0..2 {
        assert!(matches!(network.bob.next().await, Input::LinkDown { .. }));
    }
    network.await_forwarded(0).await;
}

#[tokio::test]
async fn a_shutdown_of_the_relay_or_of_an_end_closes_the_relayed_link_at_once() {
    for is_relay in [true, false] {
        let mut network = Network::start(&TestAuthority::new()).await;
        network.relayed_link().await;
        let leaving = if is_relay { &network.carol } else { &network.bob };
        let start = Stopwatch::start();
        leaving.transport.shutdown(TIMEOUT).await;
        assert!(start.elapsed_without_load() < TIMEOUT / 2, "{:?}", start.elapsed());
        for _ in 0..=u32::from(is_relay) {
            assert!(matches!(network.alice.next().await, Input::LinkDown { .. }));
        }
        assert_eq!(network.alice.transport.link_count(), usize::from(!is_relay));
        network.await_forwarded(0).await;
    }
}

#[tokio::test]
async fn a_renewed_certificate_closes_a_relayed_link() {
    let authority = TestAuthority::new();
    let mut network = Network::start(&authority).await;
    let (_, at_bob) = network.relayed_link().await;
    authority.renew(&network.alice, &[]);
    network.alice.transport.trust_changed();
    assert_eq!(network.bob.down(at_bob.link).await, "the remote peer closed the link");
}

#[tokio::test]
async fn a_full_relay_refuses_a_connection_until_another_one_ends() {
    let mut network = Network::start(&TestAuthority::new()).await;
    let (at_alice, at_bob) = network.relayed_link().await;
    for _ in 1..4 {
        network.relayed_link().await;
    }
    let parts = ["via carol", "the relay is full"];
    assert_unreachable(&mut network.alice, network.alice_to_carol, "bob", parts).await;
    network.alice.transport.close(at_alice.link, "room".into());
    network.alice.down(at_alice.link).await;
    network.bob.down(at_bob.link).await;
    network.await_forwarded(3).await;
    network.relayed_link().await;
}

#[tokio::test]
async fn one_link_opens_a_bounded_number_of_connections() {
    let authority = TestAuthority::new();
    let mut bob = authority.peer("bob").await;
    let mut mock = MockLink::open(&authority, &mut bob, &[38]).await;
    for connection in 1..=65 {
        mock.send_step(connection, Step::Incoming(true)).await;
    }
    assert_eq!(mock.next_close().await.0, 65);
}

#[tokio::test]
async fn malformed_relay_frames_end_at_most_their_connection() {
    let authority = TestAuthority::new();
    let mut network = Network::start(&authority).await;
    let mut mock = MockLink::open(&authority, &mut network.carol, &[38]).await;
    mock.send(v1::Relay::default()).await;
    mock.send(v1::Relay { connection: 1, from_opener: false, step: Some(Step::Incoming(true)) }).await;
    for step in [Step::Data(Bytes::from_static(b"?")), Step::Credit(u64::MAX), Step::Close("\n".into())] {
        mock.send_step(u64::MAX, step).await;
    }
    mock.send_step(1, Step::Connect(Bytes::from_static(b"short"))).await;
    assert_eq!(mock.next_close().await.0, 1);

    let to_bob = Step::Connect(Bytes::copy_from_slice(id("bob").as_bytes()));
    for step in [to_bob.clone(), to_bob, Step::Credit(u64::MAX), Step::Data(Bytes::from_static(b"no TLS"))] {
        mock.send_step(2, step).await;
    }
    assert_eq!(mock.next_close().await.0, 2);
    network.await_forwarded(0).await;
    network.relayed_link().await;
    assert!(network.carol.inputs.try_recv().is_err(), "all links of the relay stay open");
}

#[tokio::test]
async fn a_relay_closes_a_connection_that_it_would_have_to_buffer_beyond_its_window() {
    let authority = TestAuthority::new();
    let mut carol = authority.peer("carol").await;
    let mut bob = authority.peer("bob").await;
    let bob_to_carol = link_to_relay(&mut bob, &mut carol).await;
    let at_carol = LinkId(1);
    // Bob's inputs fill up, so he stops reading his link to the relay.
    for sequence in 1..=2_000 {
        carol.transport.send(at_carol, SendPriority::Bulk, &ping(sequence)).unwrap();
    }
    while bob.inputs.len() < bob.inputs.max_capacity() {
        sleep(Duration::from_millis(10)).await;
    }
    let mut mock = MockLink::open(&authority, &mut carol, &[38]).await;
    mock.send_step(1, Step::Connect(Bytes::copy_from_slice(id("bob").as_bytes()))).await;
    for _ in 0..400 {
        mock.send_step(1, Step::Data(vec![0; CHUNK_BYTES].into())).await;
    }
    let (_, reason) = mock.next_close().await;
    assert!(reason.contains("than their credit allows"), "{reason}");
    for sequence in 1..=2_000 {
        assert_eq!(bob.frame().await, (bob_to_carol, ping(sequence)));
    }
}

#[tokio::test]
async fn a_busy_connection_gets_a_wide_window_unless_its_relay_drops_the_offer() {
    for (passes_offers, window) in [(true, 1024 * 1024), (false, 256 * 1024)] {
        let authority = TestAuthority::new();
        let mut alice = authority.peer("alice").await;
        let mut bob = authority.peer("bob").await;
        let mut from = MockLink::open(&authority, &mut alice, &[38]).await;
        let mut to = MockLink::open(&authority, &mut bob, &[38]).await;
        alice.transport.dial_through(OpId(1), from.id, id("bob"));
        let mut seen = Vec::new();
        let link = tokio::select! {
            up = alice.up() => up.link,
            () = forward_as_mock_relay(&mut from, &mut to, &mut seen) => unreachable!(),
        };
        for sequence in 1..=120 {
            alice.transport.send(link, SendPriority::Bulk, &chunk(sequence, CHUNK_BYTES));
        }
        // Credit stops after 400 KB, as if it were still on its way.
        let handshake_bytes = seen.len() as u64;
        let mut sent = 0;
        let mut credit = 0;
        while credit < 400_000 || handshake_bytes + sent < credit + window {
            let relay = tokio::select! {
                relay = from.next() => relay,
                relay = to.next() => relay,
            };
            match &relay.step {
                Some(Step::Data(data)) if relay.from_opener => sent += data.len() as u64,
                Some(Step::Credit(_)) if credit >= 400_000 => continue,
                Some(Step::Credit(bytes)) => credit = *bytes,
                Some(Step::Window(_)) if !passes_offers => continue,
                _ => {}
            }
            assert!(sent <= credit + window);
            let onward = if relay.from_opener { &mut to } else { &mut from };
            onward.send(relay).await;
        }
    }
}

#[tokio::test]
async fn a_relay_passes_on_a_window_of_at_most_a_mebibyte() {
    let authority = TestAuthority::new();
    let mut carol = authority.peer("carol").await;
    let mut alice = authority.peer("alice").await;
    let alice_to_carol = link_to_relay(&mut alice, &mut carol).await;
    let mut mock = MockLink::open(&authority, &mut carol, &[38]).await;
    let relay = Arc::clone(&alice.transport.context.links.get(alice_to_carol).unwrap().relay);
    let (mut stream, buffer) = connect_through(&relay, id("mock")).unwrap();
    tokio::spawn(async move { stream.write_all(&vec![0; 2 << 20]).await });
    let connection = mock.next().await.connection;
    mock.send(v1::Relay { connection, from_opener: false, step: Some(Step::Window(u32::MAX)) }).await;
    let mut received = 0;
    while received < 1 << 20 {
        let Some(Step::Data(data)) = mock.next().await.step else { panic!("no data") };
        received += data.len();
    }
    assert_eq!(buffer.segment(0, usize::MAX).data.len(), 1 << 20);
}
