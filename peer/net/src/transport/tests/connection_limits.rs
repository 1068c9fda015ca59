//! Clients that connect and do not behave as peers: they get few resources, and for a short time.

use std::time::Duration;

use sorcha_stopwatch::Stopwatch;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::{Peer, TIMEOUT, TestAuthority, link};
use crate::transport::{Timeouts, TransportConfig};

const TIMEOUTS: Timeouts = Timeouts {
    handshake: Duration::from_secs(5),
    unused: Duration::from_secs(3),
    stable_after: Duration::from_secs(10),
};

/// These end no connection during a test.
const LONG_TIMEOUTS: Timeouts =
    Timeouts { handshake: Duration::from_hours(1), unused: Duration::from_hours(1), ..TIMEOUTS };

async fn start_alice(authority: &TestAuthority, links_max: usize, timeouts: Timeouts) -> Peer {
    let configure = |config: &mut TransportConfig| {
        config.limits.links_max = links_max;
        config.timeouts = timeouts;
    };
    authority.peer_with("alice", configure).await
}

/// The peer has closed the connection.
async fn assert_closed(mut stream: impl AsyncReadExt + Unpin) {
    let mut answer = Vec::new();
    // Orderly or not.
    let _ended = timeout(TIMEOUT, stream.read_to_end(&mut answer)).await.expect("the connection ends");
}

/// Begins more handshakes than there are permits for peers.
async fn unfinished_handshakes(alice: &Peer) -> Vec<TcpStream> {
    let mut open = Vec::new();
    for number in 0..100 {
        let mut stream = TcpStream::connect(alice.at).await.unwrap();
        // The header of a record that never comes (RFC 8446 § 5.1), or nothing.
        let begin: &[u8] = if number % 2 == 0 { &[22, 3, 1, 2, 0, 1] } else { &[] };
        stream.write_all(begin).await.unwrap();
        open.push(stream);
    }
    open
}

#[tokio::test]
async fn unfinished_handshakes_do_not_block_peers() {
    let authority = TestAuthority::new();
    let mut alice = start_alice(&authority, 1, LONG_TIMEOUTS).await;
    let mut bob = authority.peer("bob").await;
    let _open = unfinished_handshakes(&alice).await;
    link(&mut bob, &mut alice).await;
}

#[tokio::test]
async fn unfinished_handshakes_time_out_and_a_link_among_them_stays() {
    let authority = TestAuthority::new();
    let mut alice = start_alice(&authority, 1, TIMEOUTS).await;
    let mut bob = authority.peer("bob").await;
    let open = unfinished_handshakes(&alice).await;
    let (at_bob, at_alice) = link(&mut bob, &mut alice).await;
    for stream in open {
        assert_closed(stream).await;
    }
    bob.transport.send(at_bob.link, sorcha_peer_core::event::SendPriority::Control, &super::ping(1));
    assert_eq!(alice.frame().await.0, at_alice.link);
}

#[tokio::test]
async fn a_connection_without_a_link_is_closed_and_one_with_a_link_is_not() {
    let authority = TestAuthority::new();
    let mut alice = start_alice(&authority, 10, TIMEOUTS).await;
    let mut bob = authority.peer("bob").await;
    let (at_bob, at_alice) = link(&mut bob, &mut alice).await;
    let config = || authority.client("mallory");
    let silent = alice.connect(config()).await;
    let mut slow = alice.connect(config()).await;
    slow.write_all(b"PRI * HTTP/2.0\r\n").await.unwrap();
    // A whole HTTP/2 connection that asks for nothing, and answers its pings.
    let channel = alice.channel(config()).await;
    assert_closed(silent).await;
    assert_closed(slow).await;
    tokio::time::sleep(TIMEOUTS.unused).await;
    let mut client = sorcha_proto::v1::peer_link_client::PeerLinkClient::new(channel);
    let late = timeout(TIMEOUT, client.stream(tokio_stream::pending())).await.expect("an answer");
    assert!(late.is_err(), "the connection is still open");
    assert!(alice.inputs.try_recv().is_err());
    bob.transport.send(at_bob.link, sorcha_peer_core::event::SendPriority::Control, &super::ping(1));
    assert_eq!(alice.frame().await.0, at_alice.link);
}

#[tokio::test]
async fn one_peer_cannot_use_up_all_connections() {
    let authority = TestAuthority::new();
    let mut alice = start_alice(&authority, 10, LONG_TIMEOUTS).await;
    let mut mallory = authority.peer("mallory").await;
    let mut bob = authority.peer("bob").await;
    for _ in 0..8 {
        link(&mut mallory, &mut alice).await;
    }
    mallory.dial(9, &alice);
    mallory.dial_failed().await;
    link(&mut bob, &mut alice).await;
}

#[tokio::test]
async fn a_flood_of_settings_frames_closes_the_connection_and_a_few_do_not() {
    let authority = TestAuthority::new();
    let mut alice = start_alice(&authority, 10, LONG_TIMEOUTS).await;
    let config = || authority.client("mallory");
    // Length 0, type SETTINGS, no flags, stream 0 (RFC 9113 § 4.1, § 6.5).
    let settings = [0, 0, 0, 4, 0, 0, 0, 0, 0];
    let mut flood = alice.connect(config()).await;
    flood.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await.unwrap();
    let started = Stopwatch::start();
    let flooding = async {
        loop {
            flood.write_all(&settings.repeat(1_000)).await?;
            flood.read_u8().await?;
        }
    };
    let ended: std::io::Result<()> = timeout(TIMEOUT, flooding).await.expect("the connection ends");
    assert!(
        ended.is_err() && started.elapsed_without_load() < Duration::from_millis(500),
        "{:?}",
        started.elapsed()
    );
    // A normal peer sends a few of them.
    let mut bob = authority.peer("bob").await;
    link(&mut bob, &mut alice).await;
}

#[tokio::test]
async fn a_peer_that_connects_too_often_is_refused_and_others_are_not() {
    let authority = TestAuthority::new();
    let mut alice = start_alice(&authority, 10, LONG_TIMEOUTS).await;
    let mut bob = authority.peer("bob").await;
    let config = authority.client("mallory");
    let mut served = 0;
    let is_refused = loop {
        let mut stream = alice.connect(std::sync::Arc::clone(&config)).await;
        stream.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").await.unwrap();
        if !matches!(timeout(TIMEOUT, stream.read(&mut [0; 9])).await, Ok(Ok(1..))) {
            break true;
        }
        served += 1;
        if served > 1_000 {
            break false;
        }
    };
    assert!(is_refused && served >= 64, "{served} were served");
    link(&mut bob, &mut alice).await;
}
