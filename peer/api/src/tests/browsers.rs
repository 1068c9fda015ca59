//! What a web page can make a browser ask for, without its reader knowing.

use std::time::Duration;

use http::{Method, StatusCode};
use http_body_util::BodyExt as _;
use sorcha_proto::v1::SubscribeOpen;

use super::clients::{END, Reader, column, cursor};
use crate::testing::{TEST_TIMEOUT, TestPeer, get, http, read_response, send_request};

const CHROME: &str =
    "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/143.0.0.0 Safari/537.36";
const IMAGE: &str = "image/avif,image/webp,image/apng,image/svg+xml,image/*,*/*;q=0.8";
const PAGE: &str = "text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8";

type Headers<'a> = &'a [(&'a str, &'a str)];

/// Headers as Chromium, Firefox and Safari send them, for each way by which a page gets a browser to ask.
const BY_A_PAGE: &[(&str, Headers<'_>)] = &[
    (
        "an image",
        &[
            ("sec-fetch-site", "cross-site"),
            ("sec-fetch-mode", "no-cors"),
            ("sec-fetch-dest", "image"),
            ("accept", IMAGE),
            ("user-agent", CHROME),
        ],
    ),
    (
        "a link",
        &[
            ("sec-fetch-site", "cross-site"),
            ("sec-fetch-mode", "navigate"),
            ("sec-fetch-user", "?1"),
            ("accept", PAGE),
            ("user-agent", CHROME),
        ],
    ),
    (
        "a page at another port",
        &[
            ("sec-fetch-site", "same-site"),
            ("sec-fetch-mode", "no-cors"),
            ("accept", "*/*"),
            ("user-agent", CHROME),
        ],
    ),
    (
        "a fetch without an answer",
        &[
            ("sec-fetch-site", "cross-site"),
            ("sec-fetch-mode", "no-cors"),
            ("accept", "text/event-stream"),
            ("user-agent", CHROME),
        ],
    ),
    (
        "an event source",
        &[("origin", "http://evil.example"), ("accept", "text/event-stream"), ("user-agent", CHROME)],
    ),
    // To plain HTTP addresses of a local network browsers say nothing of where a request comes from.
    (
        "an image, by plain HTTP",
        &[("accept", IMAGE), ("user-agent", CHROME), ("referer", "http://evil.example/")],
    ),
    ("an image, by plain HTTP and without a referrer", &[("accept", IMAGE), ("user-agent", CHROME)]),
    ("a frame, by plain HTTP", &[("accept", PAGE), ("user-agent", CHROME)]),
    (
        "a script, by plain HTTP",
        &[("accept", "*/*"), ("user-agent", CHROME), ("accept-language", "en-US,en;q=0.9")],
    ),
];

/// What programs send that were written against any version, and pages of the peer's own origin, such as
/// behind a proxy.
const BY_AN_APPLICATION: &[(&str, Headers<'_>)] = &[
    ("nothing at all", &[]),
    ("curl", &[("user-agent", "curl/7.88.1"), ("accept", "*/*")]),
    ("a program that calls itself Mozilla", &[("user-agent", "Mozilla/5.0"), ("accept", "*/*")]),
    ("a robot", &[("user-agent", "Mozilla/5.0 (compatible; Monitor/1.0)"), ("accept", "application/json")]),
    ("Python", &[("accept-encoding", "identity")]),
    (
        "Java",
        &[("user-agent", "Java/17.0.15"), ("accept", "text/html, image/gif, image/jpeg, *; q=.2, */*; q=.2")],
    ),
    (
        "Node",
        &[("user-agent", "node"), ("accept", "*/*"), ("accept-language", "*"), ("sec-fetch-mode", "cors")],
    ),
    (
        "PowerShell",
        &[("user-agent", "Mozilla/5.0 (Windows NT; Windows NT 10.0; en-US) WindowsPowerShell/5.1")],
    ),
    (
        "an own page",
        &[
            ("sec-fetch-site", "same-origin"),
            ("sec-fetch-mode", "cors"),
            ("accept", "text/event-stream"),
            ("user-agent", CHROME),
        ],
    ),
    (
        "an own page, by plain HTTP",
        &[("accept", "text/event-stream"), ("user-agent", CHROME), ("referer", "http://app.lan/")],
    ),
    (
        "a person",
        &[
            ("sec-fetch-site", "none"),
            ("sec-fetch-mode", "navigate"),
            ("accept", PAGE),
            ("user-agent", CHROME),
        ],
    ),
];

async fn cursors(peer: &TestPeer) -> Vec<serde_json::Value> {
    column(&get(&peer.api, "/v1/cursors").await.json()["cursors"], "name")
}

#[tokio::test]
async fn a_foreign_page_neither_takes_over_nor_creates_a_cursor() {
    let peer = TestPeer::start().await;
    peer.submit("r", "a").await;
    let mut application = Reader::open(&peer, cursor()).await;
    assert_eq!(application.some(2).await, ["1", END]);
    for (way, headers) in BY_A_PAGE {
        for path in ["/v1/subscribe?cursor=app", "/v1/subscribe?cursor=new&register=r"] {
            let refused = http(Method::GET, &peer.api, path, headers, "").await;
            assert_eq!(refused.code, StatusCode::FORBIDDEN, "{way}: {path}: {}", refused.text());
        }
    }
    assert_eq!(cursors(&peer).await, ["app"]);
    application.ack(1).await;
    assert_eq!(application.next().await, "acknowledged", "it still has its subscription");
}

/// An `EventSource` of a page behind a proxy, and what a page of another site can send in the same words: as
/// Chromium 156 does to plain HTTP addresses.
const BY_ANY_PAGE: Headers<'_> = &[
    ("pragma", "no-cache"),
    ("cache-control", "no-cache"),
    ("user-agent", CHROME),
    ("accept", "text/event-stream"),
    ("accept-encoding", "gzip, deflate"),
    ("accept-language", "en-US,en;q=0.9"),
];

#[tokio::test]
async fn a_page_of_unknown_origin_cannot_take_over_the_cursor_of_a_program() {
    let peer = TestPeer::start().await;
    peer.submit("r", "a").await;
    let path = "/v1/subscribe?cursor=app";
    let subscribe = || send_request(Method::GET, &peer.api, path, BY_ANY_PAGE, "");
    let mut application = Reader::open(&peer, cursor()).await;
    assert_eq!(application.some(2).await, ["1", END]);
    let refused = read_response(subscribe().await).await;
    assert_eq!(refused.code, StatusCode::FORBIDDEN, "{}", refused.text());
    assert!(refused.text().contains("a program reads cursor 'app'"), "{}", refused.text());
    application.ack(1).await;
    assert_eq!(application.next().await, "acknowledged", "it still has its subscription");
    drop(application);
    // Pages take over from one another, such as after a reload whose old connection a proxy still holds.
    let accepted = async {
        loop {
            let response = subscribe().await;
            if response.status() != StatusCode::FORBIDDEN {
                return response;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    let first = tokio::time::timeout(TEST_TIMEOUT, accepted).await.expect("the program has left the cursor");
    let second = subscribe().await;
    assert_eq!((first.status(), second.status()), (StatusCode::OK, StatusCode::OK));
    // This returns when the first page's subscription has ended.
    read_response(first).await;
    let ended = tokio::time::timeout(Duration::from_secs(2), second.into_body().collect()).await;
    assert!(ended.is_err(), "the second page's subscription goes on");
}

#[tokio::test]
async fn programs_are_not_mistaken_for_foreign_pages() {
    let peer = TestPeer::start().await;
    for (number, (way, headers)) in BY_AN_APPLICATION.iter().enumerate() {
        // The peer may not have noticed yet that the previous subscriber has left its cursor.
        let path = format!("/v1/subscribe?cursor=app-{number}");
        let response = send_request(Method::GET, &peer.api, &path, headers, "").await;
        assert_eq!(response.status(), StatusCode::OK, "{way}");
        // A stream that was accepted has no end.
        let ended = tokio::time::timeout(Duration::from_millis(200), response.into_body().collect()).await;
        assert!(ended.is_err(), "{way}: the subscription has ended");
    }
}

#[tokio::test]
async fn links_between_pages_work() {
    let peer = TestPeer::start().await;
    let (_, link) = BY_A_PAGE[1];
    for (address, path) in [(&peer.api, "/"), (&peer.api, "/openapi.json"), (&peer.admin, "/dashboard/")] {
        let answer = http(Method::GET, address, path, link, "").await;
        assert_eq!(answer.code, StatusCode::OK, "{path}: {}", answer.text());
    }
}

#[tokio::test]
async fn a_head_request_starts_no_subscription() {
    let peer = TestPeer::start().await;
    let mut application = Reader::open(&peer, cursor()).await;
    assert_eq!(application.next().await, END);
    for (path, code) in [
        ("/v1/subscribe?cursor=app", 200),
        ("/v1/subscribe?cursor=new", 200),
        ("/v1/subscribe", 200),
        ("/v1/subscribe?cursor=new&filter=x", 400),
    ] {
        let answer = http(Method::HEAD, &peer.api, path, &[], "").await;
        assert_eq!(answer.code.as_u16(), code, "{path}");
        let kind = if code == 200 { "text/event-stream" } else { "application/problem+json" };
        assert_eq!(answer.headers["content-type"], kind, "{path}");
    }
    assert_eq!(cursors(&peer).await, ["app"]);
    peer.submit("r", "a").await;
    assert_eq!(application.next().await, "1", "it still has its subscription");
    assert_eq!(Reader::open(&peer, SubscribeOpen::default()).await.next().await, "1");
}
