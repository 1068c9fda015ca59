//! Early refusals reach clients that send their whole request before they read.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use crate::testing::{BODY_BYTES_MAX, TEST_TIMEOUT, TestPeer};

/// More than a kernel takes for a client that does not read (`net.ipv4.tcp_wmem`, `tcp_rmem`: 10 MB by
/// default).
const LARGE: usize = 24 << 20;

/// What a client gets that reads nothing before it has sent everything, as those of most languages do.
async fn send_first(address: &str, head: String, body: usize) -> String {
    let address = address.to_owned();
    let sending = tokio::task::spawn_blocking(move || {
        let mut stream = TcpStream::connect(address).expect("the peer listens");
        stream.set_read_timeout(Some(TEST_TIMEOUT)).expect("a time");
        stream.write_all(head.as_bytes()).expect("the head is sent");
        let part = vec![b'x'; 64 * 1024];
        for at in (0..body).step_by(part.len()) {
            stream.write_all(&part[..part.len().min(body - at)]).expect("the peer reads on");
        }
        let mut answer = String::new();
        stream.read_to_string(&mut answer).expect("the answer is not lost");
        answer
    });
    sending.await.expect("no panic")
}

fn head(address: &str, line: &str, headers: &str, length: usize) -> String {
    format!(
        "{line} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n{headers}Content-Length: {length}\r\n\r\n"
    )
}

#[tokio::test]
async fn every_early_refusal_reaches_a_client_that_sends_first() {
    let peer = TestPeer::start().await;
    for (address, line, headers, code) in [
        (&peer.api, "POST /v1/transactions", "", "413 Payload Too Large"),
        (&peer.api, "POST /v1/transactions?ack=bogus", "", "400 Bad Request"),
        (&peer.api, "POST /v1/transactions?registry=r", "", "400 Bad Request"),
        (&peer.api, "POST /v1/transaction", "", "404 Not Found"),
        (&peer.api, "PUT /v1/transactions", "", "405 Method Not Allowed"),
        (&peer.api, "POST /v1/transactions", "Origin: https://evil.example\r\n", "403 Forbidden"),
        (&peer.admin, "POST /metrics", "", "405 Method Not Allowed"),
        (&peer.admin, "POST /nowhere", "", "404 Not Found"),
        (&peer.admin, "POST /v1/ping", "", "400 Bad Request"),
    ] {
        let answer = send_first(address, head(address, line, headers, LARGE), LARGE).await;
        assert!(answer.starts_with(&format!("HTTP/1.1 {code}\r\n")), "{line}: {answer}");
        assert!(answer.contains("\"detail\":"), "the whole answer: {answer}");
    }
    assert_eq!(*peer.store.head().borrow(), 0);
}

#[tokio::test]
async fn a_body_that_grows_too_large_gets_an_error_response() {
    let peer = TestPeer::start().await;
    // One chunk: its length alone says nothing of the body's.
    let length = BODY_BYTES_MAX as usize + LARGE;
    let sent = format!(
        "POST /v1/transactions HTTP/1.1\r\nHost: {}\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\r\n{length:x}\r\n",
        peer.api
    );
    let answer = send_first(&peer.api, format!("{sent}{}\r\n0\r\n\r\n", "x".repeat(length)), 0).await;
    assert!(answer.starts_with("HTTP/1.1 413 "), "{answer}");
}

#[tokio::test]
async fn a_refused_connection_serves_the_next_request() {
    let peer = TestPeer::start().await;
    let address = &peer.api;
    let refused = format!("POST /nowhere HTTP/1.1\r\nHost: {address}\r\nContent-Length: {LARGE}\r\n\r\n");
    let body = "x".repeat(LARGE);
    let next = head(address, "GET /v1/status", "", 0);
    let answers = send_first(address, format!("{refused}{body}{next}"), 0).await;
    let codes: Vec<&str> = answers.matches("HTTP/1.1 404").chain(answers.matches("HTTP/1.1 200")).collect();
    assert_eq!(codes.len(), 2, "{answers}");
}

#[tokio::test]
async fn a_client_that_expects_100_continue_gets_the_refusal_instead() {
    let peer = TestPeer::start().await;
    let address = &peer.api;
    let asks = head(address, "POST /v1/transactions?ack=bogus", "Expect: 100-continue\r\n", LARGE);
    let address = address.clone();
    let asking = tokio::task::spawn_blocking(move || {
        let mut stream = TcpStream::connect(address).expect("the peer listens");
        stream.write_all(asks.as_bytes()).expect("sent");
        stream.set_read_timeout(Some(TEST_TIMEOUT)).expect("a time");
        stream.peek(&mut [0]).expect("the answer begins");
        // The peer waits for the body for longer than this.
        stream.set_read_timeout(Some(Duration::from_secs(1))).expect("a time");
        let mut answer = Vec::new();
        let more = stream.read_to_end(&mut answer).expect_err("it waits");
        assert_eq!(more.kind(), std::io::ErrorKind::WouldBlock);
        String::from_utf8(answer).expect("text")
    });
    let answer = asking.await.expect("no panic");
    assert!(answer.starts_with("HTTP/1.1 400 ") && !answer.contains("100 Continue"), "{answer}");
}
