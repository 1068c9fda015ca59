//! Input that breaks the protocol.

use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use sorcha_peer_core::event::SendPriority;
use sorcha_peer_core::message::{Frame, GoodbyeReason, Message};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::{Request, Status, Streaming};

use super::{Peer, TIMEOUT, TestAuthority, chunk, link, ping, start_pair};

/// A codec for messages of any bytes.
#[derive(Default)]
struct Raw;

impl Codec for Raw {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for Raw {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, item: Bytes, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put(item);
        Ok(())
    }
}

impl Decoder for Raw {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        let length = buffer.remaining();
        Ok(Some(buffer.copy_to_bytes(length)))
    }
}

/// A stream of raw messages to the peer, and its answer.
async fn raw_link(
    authority: &TestAuthority,
    peer: &Peer,
) -> (tokio::sync::mpsc::Sender<Bytes>, Streaming<Bytes>) {
    let channel = peer.channel(authority.client("mallory")).await;
    let mut client = tonic::client::Grpc::new(channel);
    client.ready().await.unwrap();
    let (sender, messages) = tokio::sync::mpsc::channel(16);
    let messages = tokio_stream::wrappers::ReceiverStream::new(messages);
    let path = http::uri::PathAndQuery::from_static("/sorcha.peer.v1.PeerLink/Stream");
    let answer = client.streaming(Request::new(messages), path, Raw).await.unwrap();
    (sender, answer.into_inner())
}

/// A frame over its bound that gRPC lets through.
fn too_long() -> Bytes {
    let chunk = sorcha_proto::v1::Chunk { data: vec![0; 65 * 1024].into(), ..Default::default() };
    let body = Some(sorcha_proto::v1::frame::Body::Chunk(chunk));
    prost::Message::encode_to_vec(&sorcha_proto::v1::Frame { body, ..Default::default() }).into()
}

#[tokio::test]
async fn an_unreadable_message_is_reported_and_ends_the_link() {
    let authority = TestAuthority::new();
    let mut alice = authority.peer("alice").await;
    for (bytes, part) in [
        (Bytes::from(vec![0; 130 * 1024]), "message length too large"),
        (too_long(), "the maximum is 65536"),
        (Bytes::from_static(&[0xff; 40]), "decode"),
    ] {
        let (sender, _answer) = raw_link(&authority, &alice).await;
        let up = alice.up().await;
        assert_eq!(up.peer.uri, "spiffe://example.org/net/mallory");
        sender.send(bytes).await.unwrap();
        let error = alice.bad_frame().await;
        assert!(error.contains(part), "{error}");
        let reason = alice.down(up.link).await;
        assert!(reason.starts_with("received an invalid frame: "), "{reason}");
    }
}

/// All frames that the peer sends on a raw link.
async fn read_frames(mut answer: Streaming<Bytes>) -> Vec<Frame> {
    let mut frames = Vec::new();
    while let Ok(Ok(Some(bytes))) = timeout(TIMEOUT, answer.message()).await {
        frames.push(sorcha_peer_wire::decode_frame(bytes).unwrap());
    }
    frames
}

#[tokio::test]
async fn the_goodbye_for_an_unreadable_message_arrives_before_the_link_ends() {
    let authority = TestAuthority::new();
    let mut alice = authority.peer("alice").await;
    let goodbye = |detail: &str| Frame {
        message: Message::Goodbye { reason: GoodbyeReason::Unspecified, detail: detail.into() },
        ..ping(7)
    };
    for bytes in [Bytes::from(vec![0; 130 * 1024]), Bytes::from_static(&[0xff; 40]), too_long()] {
        let (sender, answer) = raw_link(&authority, &alice).await;
        let up = alice.up().await;
        sender.send(bytes).await.unwrap();
        // As the core answers it.
        let error = alice.bad_frame().await;
        alice.transport.send(up.link, SendPriority::Control, &goodbye(&error));
        alice.transport.close(up.link, error.clone());
        assert_eq!(read_frames(answer).await, [goodbye(&error)]);
        assert_eq!(alice.down(up.link).await, error);
    }
}

#[tokio::test]
async fn the_last_frame_before_the_end_of_a_stream_is_read() {
    let authority = TestAuthority::new();
    let mut alice = authority.peer("alice").await;
    for number in 1..=30 {
        let (sender, answer) = raw_link(&authority, &alice).await;
        let up = alice.up().await;
        sender.send(sorcha_peer_wire::encode_frame(&ping(number))).await.unwrap();
        // The call ends in order, or is given up.
        drop(sender);
        if number % 2 == 0 {
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
            drop(answer);
        }
        assert_eq!(alice.frame().await, (up.link, ping(number)), "{number}");
        alice.down(up.link).await;
    }
}

#[tokio::test]
async fn an_invalid_frame_is_reported_and_the_link_stays_open() {
    let authority = TestAuthority::new();
    let mut alice = authority.peer("alice").await;
    let (sender, _answer) = raw_link(&authority, &alice).await;
    let up = alice.up().await;
    let short = sorcha_proto::v1::Chunk { id: vec![1, 2, 3].into(), ..Default::default() };
    let bad = sorcha_proto::v1::Frame {
        sequence: 1,
        body: Some(sorcha_proto::v1::frame::Body::Chunk(short)),
        ..Default::default()
    };
    sender.send(prost::Message::encode_to_vec(&bad).into()).await.unwrap();
    let error = alice.bad_frame().await;
    assert!(error.contains("3 bytes"), "{error}");
    sender.send(sorcha_peer_wire::encode_frame(&ping(2))).await.unwrap();
    assert_eq!(alice.frame().await, (up.link, ping(2)));
}

#[tokio::test]
async fn a_slow_reader_is_disconnected() {
    let authority = TestAuthority::new();
    let mut alice = authority.peer("alice").await;
    let (_sender, _answer) = raw_link(&authority, &alice).await;
    let up = alice.up().await;
    // 8 MiB of queue, and the windows: the test does not read the answer.
    for sequence in 0..600 {
        alice.transport.send(up.link, SendPriority::Bulk, &chunk(sequence, 16 * 1024));
    }
    let reason = alice.down(up.link).await;
    assert!(reason.starts_with("the remote peer reads too slowly: "), "{reason}");
}

#[tokio::test]
async fn a_client_without_a_certificate_is_refused() {
    let authority = TestAuthority::new();
    let mut alice = authority.peer("alice").await;
    let mut bare = Arc::unwrap_or_clone(authority.client("bob"));
    bare.client_auth_cert_resolver = Arc::new(NoCertificate);
    let answer = alice.get_identity(&bare).await;
    assert!(answer.starts_with("HTTP/1.1 401"), "{answer}");
    assert!(
        answer.ends_with("the connection has no certificate, which every peer must present\n"),
        "{answer}"
    );

    let channel = alice.channel(Arc::new(bare)).await;
    let mut client = sorcha_proto::v1::peer_link_client::PeerLinkClient::new(channel);
    let error = client.exchange(sorcha_proto::v1::ExchangeRequest::default()).await.unwrap_err();
    assert_eq!(error.code(), tonic::Code::Unauthenticated, "{error}");
    assert!(alice.inputs.try_recv().is_err());
}

#[test]
fn remote_text_is_reduced_to_one_line() {
    let text = crate::transport::printable(&format!("one\ntwo\x1b[2J{}", "x".repeat(9000)));
    assert!(text.starts_with("one two [2Jx") && text.len() == 512, "{text}");
}

#[derive(Debug)]
struct NoCertificate;

impl rustls::client::ResolvesClientCert for NoCertificate {
    fn resolve(&self, _: &[&[u8]], _: &[rustls::SignatureScheme]) -> Option<Arc<rustls::sign::CertifiedKey>> {
        None
    }

    fn has_certs(&self) -> bool {
        false
    }
}

#[tokio::test]
async fn connections_without_tls_do_not_block_peers() {
    let (mut alice, mut bob) = start_pair().await;
    let mut idle = Vec::new();
    for _ in 0..20 {
        let mut garbage = TcpStream::connect(alice.at).await.unwrap();
        garbage.write_all(b"GET / HTTP/1.1\r\n\r\n").await.unwrap();
        idle.push(TcpStream::connect(alice.at).await.unwrap());
    }
    link(&mut bob, &mut alice).await;
}

#[tokio::test]
async fn rest_on_the_peer_port_returns_the_identity_of_the_caller() {
    let authority = TestAuthority::new();
    let alice = authority.peer("alice").await;
    let answer = alice.get_identity(&authority.client("bob")).await;
    assert!(answer.starts_with("HTTP/1.1 200 OK"), "{answer}");
    assert!(answer.contains(r#""uri":"spiffe://example.org/net/bob""#), "{answer}");
    assert!(answer.contains(r#""answeredBy":"spiffe://example.org/net/alice""#), "{answer}");
}

#[tokio::test]
async fn a_second_link_on_one_connection_is_refused() {
    let authority = TestAuthority::new();
    let mut alice = authority.peer("alice").await;
    let channel = alice.channel(authority.client("bob")).await;
    let mut client = sorcha_proto::v1::peer_link_client::PeerLinkClient::new(channel);
    let _first = client.stream(tokio_stream::pending()).await.unwrap();
    alice.up().await;
    let error = client.stream(tokio_stream::pending()).await.unwrap_err();
    assert!(error.message().contains("this connection has a link already"), "{error}");
    let error = client.exchange(sorcha_proto::v1::ExchangeRequest::default()).await.unwrap_err();
    assert!(error.message().contains("a session has 16 bytes"), "{error}");
    assert!(alice.inputs.try_recv().is_err());
}

#[tokio::test]
async fn invalid_tunnel_sessions_are_refused() {
    let authority = TestAuthority::new();
    let mut alice = authority.peer("alice").await;
    let config = Arc::clone(&authority.tls("mallory").current().tunnel_client);
    let post = async |request: sorcha_proto::v1::ExchangeRequest| {
        let mut stream = alice.connect(Arc::clone(&config)).await;
        let body = prost::Message::encode_to_vec(&request);
        let head = format!(
            "POST /v1/exchange HTTP/1.1\r\nhost: peer\r\nconnection: close\r\ncontent-length: {}\r\n\r\n",
            body.len()
        );
        stream.write_all(&[head.as_bytes(), &body].concat()).await.unwrap();
        let mut answer = Vec::new();
        let _ = timeout(TIMEOUT, stream.read_to_end(&mut answer)).await.unwrap();
        String::from_utf8_lossy(&answer).into_owned()
    };
    let request = |session: usize, data: usize| sorcha_proto::v1::ExchangeRequest {
        session: vec![7; session].into(),
        data: vec![1; data].into(),
        opens: true,
        ..Default::default()
    };
    let answer = post(request(15, 0)).await;
    assert!(answer.starts_with("HTTP/1.1 400") && answer.contains("a session has 16 bytes"), "{answer}");
    let answer = post(request(16, 128 * 1024 + 1)).await;
    assert!(answer.starts_with("HTTP/1.1 400") && answer.contains("131073 bytes in a call"), "{answer}");
    let answer = post(request(16, 200 * 1024)).await;
    assert!(answer.starts_with("HTTP/1.1 413"), "{answer}");
    // The data is not TLS: the session ends without a link.
    let answer = post(request(16, 100)).await;
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
    assert!(alice.inputs.try_recv().is_err());
}

#[tokio::test]
async fn a_refusal_reaches_a_client_that_sends_its_whole_request_first() {
    let authority = TestAuthority::new();
    let alice = authority.peer("alice").await;
    let length = 1 << 20;
    for (path, code) in [("/v1/exchange", "413"), ("/v1/nowhere", "404")] {
        let mut stream = alice.connect(authority.client("mallory")).await;
        let head = format!(
            "POST {path} HTTP/1.1\r\nhost: peer\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n"
        );
        stream.write_all(head.as_bytes()).await.unwrap();
        for part in vec![0; length].chunks(64 * 1024) {
            stream.write_all(part).await.expect("the peer keeps reading");
            // As over a network, so that the refusal is there before the end.
            tokio::time::sleep(std::time::Duration::from_millis(2)).await;
        }
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.expect("the answer is not lost");
        assert!(answer.starts_with(&format!("HTTP/1.1 {code}")), "{answer}");
    }
}
