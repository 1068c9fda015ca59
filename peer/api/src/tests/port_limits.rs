//! Callers without a token cannot exhaust the port for applications, and one application cannot starve
//! another.

use std::time::Duration;

use axum::body::{Body, Bytes};
use futures::StreamExt as _;
use futures::future::join_all;
use http::{Method, header};
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use sorcha_proto::v1;
use sorcha_proto::v1::submit_part::Part;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::{Instant, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Code;

use super::clients::stream_of;
use super::port_fixture::{PeerWithPort, RestConnection, until, with_token};
use crate::testing::{BODY_BYTES_MAX, TEST_TIMEOUT, post, read_response};

const STATUS: &str = "/v1/status";
const SUBMIT: &str = "/v1/transactions?register=orders";

/// What the peer sends until it closes the connection.
async fn read_until_closed(mut stream: impl AsyncRead + Unpin) -> String {
    let mut bytes = Vec::new();
    let _reset = timeout(TEST_TIMEOUT, stream.read_to_end(&mut bytes)).await.expect("closed in time");
    String::from_utf8_lossy(&bytes).into_owned()
}

fn submission_head(token: &str, length: u64) -> String {
    format!(
        "POST {SUBMIT} HTTP/1.1\r\nHost: p\r\nAuthorization: Bearer {token}\r\nContent-Length: {length}\r\n\r\n"
    )
}

#[tokio::test]
async fn a_flood_of_silent_connections_evicts_only_its_own() {
    let port = PeerWithPort::start_with(|limits| {
        limits.anonymous_connections = 8;
        limits.authentication_timeout = 2 * TEST_TIMEOUT;
    })
    .await;
    let mut established = port.rest().await;
    assert_eq!(established.call("payroll", Method::GET, STATUS, &[]).await.code, 200);
    // The oldest anonymous connection, from another address than the flood.
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.bind(([127, 0, 0, 2], 0).into()).expect("loopback");
    let slow_caller = socket.connect(port.address).await.expect("connected");
    let mut flood = Vec::new();
    for _ in 0..100 {
        flood.push(TcpStream::connect(port.address).await.expect("connected"));
    }
    let evicted = "application_refusals_total{reason=\"evicted\"}";
    until("all but 7 are evicted", async || port.metric(evicted).await == Some(93.0)).await;
    read_until_closed(flood.remove(0)).await;
    let stream = port.handshake(slow_caller, &rustls::version::TLS13, "http/1.1").await.expect("not evicted");
    assert_eq!(RestConnection::over(stream).await.call("payroll", Method::GET, STATUS, &[]).await.code, 200);
    assert_eq!(established.call("payroll", Method::GET, STATUS, &[]).await.code, 200);
    assert_eq!(port.call("payroll", Method::GET, STATUS).await.code, 200, "from the flood's address");
}

#[tokio::test]
async fn a_connection_without_a_token_ends_at_its_deadline() {
    let port =
        PeerWithPort::start_with(|limits| limits.authentication_timeout = Duration::from_secs(3)).await;
    let mut application = port.rest().await;
    assert_eq!(application.call("payroll", Method::GET, STATUS, &[]).await.code, 200);
    let silent = TcpStream::connect(port.address).await.expect("connected");
    let idle = port.connect().await;
    let mut unfinished = port.connect().await;
    let mut http2 = port.connect().await;
    unfinished.write_all(b"GET /v1/status HTTP/1.1\r\nHost: p\r\n").await.expect("sent");
    http2.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await.expect("sent");
    read_until_closed(silent).await;
    for stream in [idle, unfinished, http2] {
        read_until_closed(stream).await;
    }
    assert_eq!(port.metric("application_refusals_total{reason=\"timeout\"}").await, Some(4.0));
    assert_eq!(application.call("payroll", Method::GET, STATUS, &[]).await.code, 200);
}

#[tokio::test]
async fn a_connection_that_guesses_tokens_is_closed() {
    let port = PeerWithPort::start().await;
    let mut connection = port.rest().await;
    for attempt in 1..=8 {
        let response = connection.call("guess", Method::GET, STATUS, &[]).await;
        assert_eq!(response.headers.contains_key(header::CONNECTION), attempt == 8);
    }
    until("closed", async || connection.0.is_closed()).await;
}

#[tokio::test]
async fn without_a_token_a_small_body_gets_its_refusal_and_a_huge_one_is_not_read() {
    let port =
        PeerWithPort::start_with(|limits| limits.authentication_timeout = Duration::from_secs(5)).await;
    let part = vec![b'x'; 512 * 1024];
    let mut small = port.connect().await;
    small.write_all(submission_head("guess", part.len() as u64).as_bytes()).await.expect("sent");
    small.write_all(&part).await.expect("discarded");
    small
        .write_all(submission_head("payroll", 0).replace("Host", "Connection: close\r\nHost").as_bytes())
        .await
        .expect("sent");
    let answers = read_until_closed(small).await;
    assert!(answers.starts_with("HTTP/1.1 401") && answers.contains("HTTP/1.1 201"), "{answers}");

    let mut huge = port.connect().await;
    let mut sent = 0;
    huge.write_all(submission_head("guess", 1 << 30).as_bytes()).await.expect("sent");
    while huge.write_all(&part).await.is_ok() {
        sent += part.len();
        // The kernel's buffers take some.
        assert!(sent < 32 << 20);
    }
}

#[tokio::test]
async fn an_early_refusal_over_http2_does_not_reset_its_stream() {
    let port = PeerWithPort::start().await;
    let stream = port.try_connect(&rustls::version::TLS13, "h2").await.expect("a handshake");
    let (mut sender, connection) =
        http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await.expect("HTTP/2");
    tokio::spawn(connection);
    let (parts, body) = tokio::sync::mpsc::channel::<Result<Bytes, std::io::Error>>(1);
    let request = http::Request::post("https://localhost/v1/transactions?register=salaries")
        .header(header::AUTHORIZATION, format!("Bearer {}", port.shop_token()))
        .body(Body::from_stream(ReceiverStream::new(body)));
    let response = sender.send_request(request.expect("a request")).await.expect("a response");
    assert_eq!(read_response(response).await.code, 403);
    // More than the window of the stream.
    for _ in 0..64 {
        parts.send(Ok(vec![0; 64 * 1024].into())).await.expect("the stream is still read");
    }
}

#[tokio::test]
async fn an_application_with_its_share_of_connections_leaves_room_for_another() {
    let port = PeerWithPort::start_with(|limits| limits.connections = 4).await;
    let mut open = [port.rest().await, port.rest().await];
    for connection in &mut open {
        assert_eq!(connection.call("payroll", Method::GET, STATUS, &[]).await.code, 200);
    }
    let refused = port.call("payroll", Method::GET, STATUS).await;
    refused.assert_says(429, "'payroll' has 2 connections");
    assert_eq!(port.call(&port.shop_token(), Method::GET, STATUS).await.code, 200);
    drop(open);
    until("room again", async || port.call("payroll", Method::GET, STATUS).await.code == 200).await;
}

#[tokio::test]
async fn open_streams_count_as_requests_in_progress() {
    let port = PeerWithPort::start_with(|limits| limits.requests = 4).await;
    let mut streams = Vec::new();
    for _ in 0..2 {
        streams.push(port.rest().await.send("payroll", Method::GET, "/v1/subscribe", &[], "").await);
    }
    let refused = port.grpc().await.get_status(with_token("payroll", v1::GetStatusRequest {})).await;
    let refused = refused.expect_err("at its limit");
    assert!(
        refused.code() == Code::ResourceExhausted && refused.message().contains("2 requests"),
        "{refused}"
    );
    assert_eq!(
        port.metric("application_requests_total{application=\"payroll\",result=\"limited\"}").await,
        Some(1.0)
    );
    assert_eq!(port.call(&port.shop_token(), Method::GET, STATUS).await.code, 200);
    drop(streams);
    until("room again", async || port.call("payroll", Method::GET, STATUS).await.code == 200).await;
}

#[tokio::test]
async fn stalled_uploads_take_only_half_of_the_body_budget() {
    let port = PeerWithPort::start().await;
    let mut uploads = Vec::new();
    // The budget is 16 of the largest bodies.
    for _ in 0..16 {
        let mut upload = port.connect().await;
        upload.write_all(submission_head("payroll", BODY_BYTES_MAX).as_bytes()).await.expect("sent");
        uploads.push(upload);
    }
    let limited = "application_requests_total{application=\"payroll\",result=\"limited\"}";
    until("half are refused", async || port.metric(limited).await == Some(8.0)).await;
    let refused =
        read_response(port.rest().await.send("payroll", Method::POST, SUBMIT, &[], "x").await).await;
    refused.assert_says(429, "has bodies of 128");
    let unary = v1::SubmitRequest { body: "x".into(), ..v1::SubmitRequest::default() };
    let refused = port.grpc().await.submit(with_token("payroll", unary)).await.expect_err("at its limit");
    assert!(refused.message().contains("has bodies of"), "{refused}");
    assert_eq!(
        port.rest().await.send(&port.shop_token(), Method::POST, SUBMIT, &[], "x").await.status(),
        201
    );
    assert_eq!(post(&port.local, SUBMIT, "x").await.code, 201);
}

/// Empty transactions for `SubmitStream`.
fn parts(count: usize, holders: Option<u32>) -> impl futures::Stream<Item = v1::SubmitPart> {
    let start = v1::SubmitStart {
        register: "orders".to_owned(),
        holders,
        wait_ms: 600_000,
        ..v1::SubmitStart::default()
    };
    stream_of(std::iter::repeat_n([Part::Start(start), Part::End(v1::SubmitEnd {})], count).flatten())
}

#[tokio::test]
async fn waits_for_holders_are_shared_too() {
    let port = PeerWithPort::start().await;
    let mut streams = Vec::new();
    let submitted = "application_submissions_total{application=\"payroll\"}";
    let mut grpc = port.grpc().await;
    // Half of the 4,096 waits, within the share of submissions in progress. The test peer finds no holders.
    for round in 1..=64 {
        streams.push(grpc.submit_stream(with_token("payroll", parts(32, Some(1)))).await.expect("open"));
        until("they wait", async || port.metric(submitted).await == Some(f64::from(round * 32))).await;
    }
    let waiting = format!("{SUBMIT}&ack=1&wait=1");
    let refused = port.call("payroll", Method::POST, &waiting).await;
    refused.assert_says(429, "2048 submissions that are waiting");
    assert_eq!(port.call("payroll", Method::POST, SUBMIT).await.code, 201, "it does not wait");
    assert_eq!(port.call(&port.shop_token(), Method::POST, &waiting).await.code, 202);
}

#[tokio::test]
async fn a_rate_refuses_single_submissions_and_slows_a_stream() {
    /// Submissions that are sent at once. One by one, a slow disk could keep them within the rate.
    const BURST: usize = 10;
    let port = PeerWithPort::start().await;
    let mut connections = Vec::new();
    for _ in 0..BURST {
        let mut connection = port.rest().await;
        connection.call("slow", Method::GET, STATUS, &[]).await;
        connections.push(connection);
    }
    let burst = connections.iter_mut().map(|connection| connection.call("slow", Method::POST, SUBMIT, &[]));
    let refused = join_all(burst).await.into_iter().find(|response| response.code != 201).expect("refused");
    refused.assert_says(429, "may submit 2 transactions per second");
    assert_eq!(refused.headers[header::RETRY_AFTER], "1");
    assert_eq!(port.call("payroll", Method::POST, SUBMIT).await.code, 201);

    let mut grpc = port.grpc().await;
    // The allowance refills from the refusal on, so the time counts from before the burst.
    let began = Instant::now();
    let burst = std::iter::repeat_n(grpc.clone(), BURST).map(|mut client| async move {
        client.submit(with_token("slow", v1::SubmitRequest::default())).await.is_err()
    });
    let refusals = timeout(TEST_TIMEOUT, join_all(burst)).await.expect("answered");
    assert!(refusals.contains(&true), "no submission was refused");
    let answers = grpc.submit_stream(with_token("slow", parts(5, None))).await.expect("open").into_inner();
    let accepted = answers.filter(|answer| std::future::ready(answer.is_ok())).count().await;
    assert!(
        accepted == 5 && began.elapsed() >= Duration::from_millis(1_400),
        "{accepted} in {:?}",
        began.elapsed()
    );
}
