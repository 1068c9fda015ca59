//! `POST /v1/ingest`: CloudEvents, JSON Lines, gzip and Basic authentication.

use std::io::Write as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use http::{Method, header};
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::port_fixture::PeerWithPort;
use crate::testing::{BODY_BYTES_MAX, HttpResponse, TEST_TIMEOUT, TestPeer, get, http, read_response};

const PATH: &str = "/v1/ingest?register=orders";
const LINES: (&str, &str) = ("Content-Type", "application/x-ndjson");
const STRUCTURED: (&str, &str) = ("Content-Type", "Application/CloudEvents+JSON; charset=utf-8");
const BATCH: (&str, &str) = ("Content-Type", "application/cloudevents-batch+json");
const GZIP: (&str, &str) = ("Content-Encoding", "gzip");
const TRACE: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

async fn post(peer: &TestPeer, headers: &[(&str, &str)], body: impl Into<Bytes>) -> HttpResponse {
    http(Method::POST, &peer.api, PATH, headers, body).await
}

/// Posts with Basic authentication to the port for applications.
async fn post_as(port: &PeerWithPort, token: &str, headers: &[(&str, &str)], body: String) -> HttpResponse {
    let basic = format!("Basic {}", STANDARD.encode(format!("any name:{token}")));
    let headers = [headers, &[("Authorization", basic.as_str())]].concat();
    read_response(port.rest().await.send("", Method::POST, PATH, &headers, body).await).await
}

/// The status, and the numbers of new transactions and of duplicates.
fn counts(response: &HttpResponse) -> (u16, u64, u64) {
    let count = |name: &str| response.json()[name].as_u64().unwrap_or_else(|| panic!("{}", response.text()));
    (response.code.as_u16(), count("stored"), count("duplicates"))
}

/// The body and the headers of each stored transaction.
async fn stored(peer: &TestPeer) -> Vec<(String, Value)> {
    let page = get(&peer.api, "/v1/transactions").await.json();
    let mut found = Vec::new();
    for transaction in page["transactions"].as_array().expect("a list") {
        let path = format!("/v1/transactions/{}/body", transaction["id"].as_str().expect("an id"));
        found.push((get(&peer.api, &path).await.text(), transaction["headers"].clone()));
    }
    found
}

/// An event in the JSON format, with these members besides the required ones.
fn event(id: &str, members: &Value) -> Value {
    let mut event = json!({ "specversion": "1.0", "id": id, "source": "/till", "type": "sale" });
    event.as_object_mut().expect("an object").extend(members.as_object().expect("an object").clone());
    event
}

fn compress(body: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(body).expect("in memory");
    encoder.finish().expect("in memory")
}

#[tokio::test]
async fn a_cloud_event_keeps_its_attributes_and_is_stored_once_in_whichever_mode_it_is_repeated() {
    let peer = TestPeer::start().await;
    let binary = [
        ("CE-SpecVersion", "1.0"),
        ("ce-id", "1"),
        ("ce-source", "%2Ftill"),
        ("ce-type", r#""a \"sale\"""#),
        ("ce-subject", "Euro%20%e2%82%AC 100%"),
        ("Content-Type", "text/plain"),
        ("traceparent", TRACE),
        ("Cookie", "secret"),
    ];
    assert_eq!(counts(&post(&peer, &binary, "tea").await), (201, 1, 0));
    let headers = json!({
        "ce-specversion": "1.0", "ce-id": "1", "ce-source": "/till", "ce-type": "a \"sale\"",
        "ce-subject": "Euro € 100%", "content-type": "text/plain", "traceparent": TRACE,
    });
    assert_eq!(stored(&peer).await, [("tea".to_owned(), headers)]);

    let same = event("1", &json!({ "data": "tea", "datacontenttype": "text/plain" }));
    assert_eq!(counts(&post(&peer, &binary, "tea").await), (200, 0, 1));
    assert_eq!(counts(&post(&peer, &[STRUCTURED], same.to_string()).await), (200, 0, 1));
    let other_source = event("1", &json!({ "source": "/shop" }));
    let batch = json!([same, other_source, other_source]).to_string();
    assert_eq!(counts(&post(&peer, &[BATCH], batch).await), (201, 1, 2));
    assert_eq!(counts(&post(&peer, &[BATCH], "[]").await), (200, 0, 0));
    let elsewhere = http(Method::POST, &peer.api, "/v1/ingest?register=audit", &binary, "tea").await;
    assert_eq!(counts(&elsewhere), (201, 1, 0));
}

#[tokio::test]
async fn a_broker_that_expects_an_event_in_reply_gets_no_body() {
    let peer = TestPeer::start().await;
    let response = post(&peer, &[STRUCTURED, ("Prefer", "reply")], event("1", &json!({})).to_string()).await;
    assert_eq!((response.code.as_u16(), response.text()), (201, String::new()));
}

#[tokio::test]
async fn the_data_of_a_structured_event_is_decoded_by_its_content_type() {
    let peer = TestPeer::start().await;
    let cases = [
        (json!({ "data": { "n": 1 } }), r#"{"n":1}"#, json!("application/json")),
        (json!({ "data": "text" }), r#""text""#, json!("application/json")),
        (json!({ "data": null, "datacontenttype": "a/b+json" }), "null", json!("a/b+json")),
        (json!({ "data": "<a b=\"c\"/>", "datacontenttype": "text/xml" }), "<a b=\"c\"/>", json!("text/xml")),
        (json!({ "data_base64": "dGVh" }), "tea", Value::Null),
        (json!({ "count": 5, "urgent": true, "subject": null }), "", Value::Null),
    ];
    let events: Vec<Value> =
        cases.iter().enumerate().map(|(id, case)| event(&id.to_string(), &case.0)).collect();
    assert_eq!(counts(&post(&peer, &[BATCH], json!(events).to_string()).await), (201, 6, 0));
    let stored = stored(&peer).await;
    for ((_, body, content_type), (stored_body, headers)) in cases.iter().zip(&stored) {
        assert_eq!((stored_body.as_str(), &headers["content-type"]), (*body, content_type));
    }
    let last = &stored[5].1;
    assert!(last["ce-count"] == "5" && last["ce-urgent"] == "true" && last["ce-subject"].is_null(), "{last}");
}

#[tokio::test]
async fn a_malformed_request_names_its_fault_and_stores_nothing() {
    let peer = TestPeer::start().await;
    let second = |members: Value| json!([event("1", &json!({})), event("2", &members)]).to_string();
    let cases = [
        (BATCH, second(json!({ "id": "" })), 400, "event 2 of the batch: the CloudEvent has no 'id'"),
        (BATCH, second(json!({ "specversion": "0.3" })), 400, "specversion '0.3'"),
        (BATCH, second(json!({ "time": "noon" })), 400, "time 'noon'"),
        (BATCH, second(json!({ "data": 1, "data_base64": "" })), 400, "both data and data_base64"),
        (BATCH, second(json!({ "data_base64": "?" })), 400, "base64"),
        (BATCH, second(json!({ "tags": [] })), 400, "attribute 'tags'"),
        (BATCH, second(json!({ "subject": "x".repeat(1024) })), 400, "more than 1024 bytes"),
        (STRUCTURED, "[]".to_owned(), 400, "expected an event as an object"),
        (STRUCTURED, json!("{}").to_string(), 400, "encoded it twice"),
        (("ce-id", "1"), String::new(), 400, "no 'specversion'"),
        (("ce-id", "%C0%A0"), String::new(), 400, "not percent-encoded UTF-8"),
        (("Content-Type", "application/cloudevents+avro"), String::new(), 415, "event format"),
        (("Content-Encoding", "zstd"), String::new(), 415, "'zstd'"),
        (GZIP, "plain text, and no gzip".to_owned(), 400, "not valid gzip"),
        (LINES, "1\n\n{\n".to_owned(), 400, "line 3 "),
        (LINES, "1\n".repeat(100_001), 413, "more than 100000 lines"),
    ];
    for (header, body, code, expected) in cases {
        let response = post(&peer, &[header], body).await;
        assert!(
            response.code == code && response.text().contains(expected),
            "{expected}: {}",
            response.text()
        );
    }
    let private = http(Method::POST, &peer.api, &format!("{PATH}&private=true"), &[], "x").await;
    assert_eq!(private.code, 409, "{}", private.text());
    assert_eq!(*peer.store.head().borrow(), 0);
}

#[tokio::test]
async fn a_url_without_a_register_is_refused_with_an_example() {
    let peer = TestPeer::start().await;
    for path in ["/v1/ingest", "/v1/ingest?register=", "/v1/ingest?ack=local"] {
        let response = http(Method::POST, &peer.api, path, &[LINES], "1").await;
        assert!(response.code == 400 && response.text().contains(PATH), "{path}: {}", response.text());
    }
    assert_eq!(*peer.store.head().borrow(), 0);
}

#[tokio::test]
async fn an_export_is_refused_as_lines_and_as_one_body() {
    let peer = TestPeer::start().await;
    let line =
        json!({ "origin": "spiffe://acme/net/till", "register": "acme/pay", "private": true, "text": "7" });
    for (header, body, subject) in [
        (LINES, format!("1\n{line}\n"), "line 2"),
        (("Content-Type", "application/json"), format!("{line}\n{line}\n"), "the body"),
    ] {
        let response = post(&peer, &[header], body).await;
        let expected = format!("{subject} was written by `export`");
        response.assert_says(400, &expected);
    }
    assert_eq!(*peer.store.head().borrow(), 0);
}

#[tokio::test]
async fn json_lines_are_read_as_windows_saves_them_and_a_key_covers_each_line() {
    let peer = TestPeer::start().await;
    let text = "\u{feff}{\"a\": \"ö\"}\r\n\r\n1\r\n1";
    let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let headers = [LINES, ("Idempotency-Key", "monday")];
    assert_eq!(counts(&post(&peer, &headers, utf16).await), (201, 3, 0));
    assert_eq!(counts(&post(&peer, &headers, text).await), (200, 0, 3));
    let json = json!({ "content-type": "application/json" });
    assert_eq!(stored(&peer).await, ["{\"a\": \"ö\"}", "1", "1"].map(|body| (body.to_owned(), json.clone())));
}

#[tokio::test]
async fn a_request_that_reuses_a_key_for_other_content_stores_nothing() {
    let peer = TestPeer::start().await;
    let lines = [LINES, ("Idempotency-Key", "sensors")];
    let opaque = [("Idempotency-Key", "sensors")];
    let sale = |id: &str, data: u8| event(id, &json!({ "data": data }));
    let events = [json!([sale("1", 1)]).to_string(), json!([sale("2", 2), sale("1", 3)]).to_string()];
    for (headers, first, second) in [
        (&lines[..], "1\n2\n", "1\n4\n5\n"),
        (&opaque[..], "tea", "rum"),
        (&[BATCH][..], events[0].as_str(), events[1].as_str()),
    ] {
        let last = post(&peer, headers, first.to_owned()).await.json();
        let refused = post(&peer, headers, second.to_owned()).await;
        assert_eq!(refused.code, 422, "{}", refused.text());
        assert_eq!(refused.json()["firstTransaction"], last["id"]);
    }
    assert_eq!(*peer.store.head().borrow(), 4);
}

#[tokio::test]
async fn gzip_is_decompressed_up_to_the_largest_body() {
    let peer = TestPeer::start().await;
    let two_members = [compress(b"1\n"), compress(b"2\n")].concat();
    assert_eq!(counts(&post(&peer, &[LINES, GZIP], two_members.clone()).await), (201, 2, 0));
    assert!(post(&peer, &[LINES], two_members.clone()).await.text().contains("Content-Encoding: gzip"));
    assert_eq!(post(&peer, &[GZIP], two_members[..two_members.len() - 1].to_vec()).await.code, 400);
    let too_large = compress(&vec![0; 1 << 20]).repeat((BODY_BYTES_MAX >> 20) as usize + 1);
    assert_eq!(post(&peer, &[GZIP], too_large).await.code, 413);
    assert_eq!(*peer.store.head().borrow(), 2);
}

#[tokio::test]
async fn lines_and_plain_bodies_are_accepted_with_basic_authentication() {
    let port = PeerWithPort::start().await;
    for (content_type, body, count) in [
        ("application/x-ndjson", "{\"message\":\"a\"}\n{\"message\":\"b\"}", 2),
        ("text/plain; charset=utf-8", "cpu,host=a idle=99 1800000000000000000\n", 1),
        ("application/octet-stream", "21.5", 1),
    ] {
        let response = post_as(&port, "payroll", &[("Content-Type", content_type)], body.to_owned()).await;
        assert_eq!(counts(&response), (201, count, 0), "{content_type}");
    }
    let last = stored(&port.peer).await.pop();
    assert_eq!(last, Some(("21.5".to_owned(), json!({ "content-type": "application/octet-stream" }))));
}

#[tokio::test]
async fn basic_authentication_gets_no_challenge_and_is_refused_from_a_web_page() {
    let port = PeerWithPort::start().await;
    let wrong = post_as(&port, "wrong", &[], String::new()).await;
    assert_eq!((wrong.code.as_u16(), wrong.headers.get(header::WWW_AUTHENTICATE)), (401, None));
    for origin in ["https://other.example", "null"] {
        assert_eq!(post_as(&port, "payroll", &[("Origin", origin)], String::new()).await.code, 403);
        assert_eq!(post(&port.peer, &[("Origin", origin)], "").await.code, 403);
    }
    assert_eq!(*port.peer.store.head().borrow(), 0);
}

#[tokio::test]
async fn a_batch_beyond_the_rate_and_the_share_is_stored_whole_and_in_order_and_delays_the_next() {
    let port = PeerWithPort::start().await;
    let lines: Vec<String> = (0..100).map(|number| number.to_string()).collect();
    assert_eq!(counts(&post_as(&port, "slow", &[LINES], lines.join("\n")).await), (201, 100, 0));
    assert_eq!(post_as(&port, "slow", &[LINES], "1".to_owned()).await.code, 429);
    let bodies: Vec<String> = stored(&port.peer).await.into_iter().map(|(body, _)| body).collect();
    assert_eq!(bodies, lines);
}

#[tokio::test]
async fn more_lines_than_may_wait_for_holders_are_stored_and_reported_as_pending() {
    let peer = TestPeer::start().await;
    let path = format!("{PATH}&ack=1&wait=50ms");
    let response = http(Method::POST, &peer.api, &path, &[LINES], "1\n".repeat(4_200)).await;
    assert_eq!(counts(&response), (202, 4_200, 0));
    assert_eq!(response.json()["pending"], 4_200);
}

#[tokio::test]
async fn a_webhook_keeps_the_named_headers_and_its_redelivery_is_a_duplicate() {
    let peer = TestPeer::start().await;
    let send = async |query: &str, headers: &[(&str, &str)]| {
        http(Method::POST, &peer.api, &format!("{PATH}&{query}"), headers, "{}").await
    };
    let query = "keepHeader=X-Event&keepHeader=X-Absent&keyHeader=X-Delivery";
    for (delivery, expected) in [("1", (201, 1, 0)), ("1", (200, 0, 1)), ("2", (201, 1, 0))] {
        let headers = [("x-event", "issues"), ("x-delivery", delivery), ("x-other", "dropped")];
        assert_eq!(counts(&send(query, &headers).await), expected);
    }
    assert_eq!(stored(&peer).await[0].1, json!({ "x-event": "issues", "x-delivery": "1" }));
    send(query, &[]).await.assert_says(400, "no header 'X-Delivery'");
    send("keepHeader=Authorization", &[]).await.assert_says(400, "holds credentials");
    send("keepHeader=a,b", &[]).await.assert_says(400, "one name in each");
}

#[tokio::test]
async fn the_handshake_of_a_webhook_is_answered() {
    let peer = TestPeer::start().await;
    let response =
        http(Method::OPTIONS, &peer.api, PATH, &[("WebHook-Request-Origin", "grid.example")], "").await;
    assert_eq!(response.code, 200);
    assert_eq!(response.headers["webhook-allowed-origin"], "grid.example");
}

#[tokio::test]
async fn an_event_that_is_derived_from_a_forwarded_one_is_no_copy() {
    let peer = TestPeer::start().await;
    let first = peer.submit("orders", "1").await.to_string();
    let attributes = json!({ "sorchaorigin": "south", "sorchafirstid": first, "data": 1 });
    for (id, expected) in [("9f".repeat(32), (200, 0, 1)), ("invoice-1".to_owned(), (201, 1, 0))] {
        assert_eq!(counts(&post(&peer, &[STRUCTURED], event(&id, &attributes).to_string()).await), expected);
    }
}

#[tokio::test]
async fn a_request_that_has_arrived_is_stored_whole_although_its_sender_hangs_up() {
    let peer = TestPeer::start().await;
    let body = "1\n".repeat(5_000);
    let request = format!(
        "POST {PATH} HTTP/1.1\r\nHost: localhost\r\nContent-Type: {}\r\nContent-Length: {}\r\n\r\n{body}",
        LINES.1,
        body.len()
    );
    let mut sender = TcpStream::connect(&peer.api).await.expect("the peer listens");
    sender.write_all(request.as_bytes()).await.expect("the peer reads");
    let mut head = peer.store.head();
    head.wait_for(|position| *position > 0).await.expect("the store runs");
    drop(sender);
    let whole = timeout(TEST_TIMEOUT, head.wait_for(|position| *position == 5_000)).await;
    assert!(whole.is_ok_and(|position| position.is_ok()));
}
