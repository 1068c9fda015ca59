//! REST: every route, right and wrong.

use std::time::Duration;

use bytes::Bytes;
use http::{Method, StatusCode, header};
use http_body_util::BodyExt as _;
use sorcha_peer_core::types::WallTime;

use super::port_fixture::until;
use crate::rest::openapi::document;
use crate::rest::routes;
use crate::testing::{BODY_BYTES_MAX, TEST_TIMEOUT, TestPeer, get, http, noise, send_request};

#[tokio::test]
async fn a_submitted_transaction_is_read_back_unchanged() {
    let peer = TestPeer::start().await;
    let body = noise(1_000_000);
    let path = "/v1/transactions?register=orders%2Fnew";
    let answer = http(Method::POST, &peer.api, path, &[], body.clone()).await;
    assert_eq!(answer.code, StatusCode::CREATED, "{}", answer.text());
    let id = answer.json()["id"].as_str().expect("an id").to_owned();
    assert_eq!(answer.headers[header::LOCATION], format!("/v1/transactions/{id}"));

    let held = get(&peer.api, &format!("/v1/transactions/{id}")).await.json();
    assert_eq!(held["register"], "orders/new");
    assert_eq!(held["bodyBytes"], 1_000_000);
    assert_eq!(held["position"], 1);
    assert_eq!(held["publishedUnixMs"], answer.json()["publishedUnixMs"]);

    let read = get(&peer.api, &format!("/v1/transactions/{id}/body")).await;
    assert_eq!(read.headers[header::CONTENT_TYPE], "application/octet-stream");
    assert_eq!(read.headers[header::CONTENT_LENGTH], "1000000");
    assert!(read.body == body, "the body is not the one submitted");
}

#[tokio::test]
async fn an_empty_body_is_a_body() {
    let peer = TestPeer::start().await;
    let answer = http(Method::POST, &peer.api, "/v1/transactions", &[], Bytes::new()).await;
    let id = answer.json()["id"].as_str().expect("an id").to_owned();
    let read = get(&peer.api, &format!("/v1/transactions/{id}/body")).await;
    assert_eq!((read.code, read.body.len()), (StatusCode::OK, 0));
}

#[tokio::test]
async fn a_retry_with_the_same_key_answers_with_the_first_id() {
    let peer = TestPeer::start().await;
    let headers = [("Idempotency-Key", "order 4711")];
    let first = http(Method::POST, &peer.api, "/v1/transactions", &headers, "a").await;
    let again = http(Method::POST, &peer.api, "/v1/transactions", &headers, "a").await;
    assert_eq!((first.code, again.code), (StatusCode::CREATED, StatusCode::OK));
    assert_eq!(first.json()["id"], again.json()["id"]);
    assert_eq!(again.json()["duplicate"], true);
}

#[tokio::test]
async fn other_spellings_of_the_header_give_the_same_key() {
    let peer = TestPeer::start().await;
    let first = http(Method::POST, &peer.api, "/v1/transactions", &[("Idempotency-Key", "7")], "a").await;
    for name in ["X-Idempotency-Key", "Idempotency_Key", "IdempotencyKey"] {
        let again = http(Method::POST, &peer.api, "/v1/transactions", &[(name, "7")], "a").await;
        assert_eq!(again.json()["id"], first.json()["id"], "{name}");
    }
}

#[tokio::test]
async fn a_key_with_another_body_or_register_is_refused_with_the_first_id() {
    let peer = TestPeer::start().await;
    let headers = [("Idempotency-Key", "4711")];
    let first = http(Method::POST, &peer.api, "/v1/transactions?register=orders", &headers, "a").await.json();
    for (register, body, cause) in
        [("orders", "b", "another body"), ("orders", "longer", "another body"), ("invoices", "a", "'orders'")]
    {
        let path = format!("/v1/transactions?register={register}");
        let refused = http(Method::POST, &peer.api, &path, &headers, body).await;
        refused.assert_says(422, cause);
        assert_eq!(refused.json()["firstTransaction"], first["id"]);

        let request = sorcha_proto::v1::SubmitRequest {
            register: register.to_owned(),
            body: body.into(),
            idempotency_key: "4711".to_owned(),
            ..Default::default()
        };
        let status = peer.client().await.submit(request).await.expect_err("refused");
        let id = status.metadata().get("sorcha-first-transaction").and_then(|id| id.to_str().ok());
        assert_eq!((status.code(), id), (tonic::Code::FailedPrecondition, first["id"].as_str()));
    }
    assert_eq!(*peer.store.head().borrow(), 1);
}

#[tokio::test]
async fn pages_follow_one_another_without_gap_or_overlap() {
    let peer = TestPeer::start().await;
    let mut ids = Vec::new();
    for number in 0..5 {
        ids.push(peer.submit("r", format!("{number}")).await.to_string());
    }
    let mut after = 0;
    let mut seen = Vec::new();
    loop {
        let page = get(&peer.api, &format!("/v1/transactions?after={after}&limit=2")).await.json();
        assert_eq!(page["head"], 5);
        let transactions = page["transactions"].as_array().expect("a list").clone();
        if transactions.is_empty() {
            break;
        }
        seen.extend(transactions.iter().map(|it| it["id"].as_str().expect("an id").to_owned()));
        after = page["next"].as_u64().expect("a position");
    }
    assert_eq!(seen, ids);
}

#[tokio::test]
async fn a_page_reports_the_head_and_its_gaps() {
    let peer = TestPeer::start().await;
    let page = async |query: &str| {
        let page = get(&peer.api, &format!("/v1/transactions?{query}")).await.json();
        let transactions = page["transactions"].as_array().expect("a list");
        let positions: Vec<_> =
            transactions.iter().map(|it| it["position"].as_u64().expect("a number")).collect();
        let number = |name: &str| page[name].as_u64().expect("a number");
        (positions, number("next"), number("head"), page["gaps"].to_string())
    };
    let none = || "[]".to_owned();
    let gap = |from: u64, to: u64| format!("[{{\"from\":{from},\"to\":{to}}}]");
    assert_eq!(page("").await, (vec![], 0, 0, none()));
    assert_eq!(page("after=999999").await, (vec![], 999_999, 999_999, gap(1, 999_999)));
    let old = WallTime::from_unix_ms(1_000);
    let young = WallTime::from_unix_ms(3_000);
    for (at, published) in [old, young, old, old, young].into_iter().enumerate() {
        peer.arrive_from((&format!("{at}"), 3, 1), published, "x").await;
    }
    assert_eq!(page("after=5").await, (vec![], 5, 5, none()));
    assert_eq!(page("after=6").await, (vec![], 6, 6, gap(6, 6)), "nothing comes again");
    let warning = get(&peer.api, "/v1/transactions?after=6").await.json()["warning"].to_string();
    assert!(warning.contains("beyond the end of this store, 5"), "{warning}");
    assert_eq!(page("latest=2").await, (vec![4, 5], 5, 5, none()));
    assert_eq!(page("latest=1000").await.0, [1, 2, 3, 4, 5]);
    peer.expire(WallTime::from_unix_ms(2_000)).await;
    assert_eq!(page("").await, (vec![2, 5], 5, 5, gap(3, 4)), "none before the earliest");
    assert_eq!(page("after=2&limit=1").await, (vec![5], 5, 5, gap(3, 4)));
    assert_eq!(page("latest=3").await.0, [2, 5]);
    assert_eq!(get(&peer.api, "/v1/transactions?latest=3&after=1").await.code, StatusCode::BAD_REQUEST);
    assert_eq!(page("latest=3&register=nothing").await.0, [0; 0]);
    assert_eq!(page("latest=3&until=1970-01-02T00:00:00Z").await.0, [0; 0]);
    assert_eq!(page("latest=3&until=2999-01-01").await.0, [2, 5]);
    for query in ["register=r", "until=2026-01-01", "latest=3&until=soon"] {
        let refused = get(&peer.api, &format!("/v1/transactions?{query}")).await;
        assert_eq!(refused.code, StatusCode::BAD_REQUEST, "{query}");
    }
}

#[tokio::test]
async fn an_id_prefix_of_eight_or_more_digits_finds_the_transaction() {
    let peer = TestPeer::start().await;
    for number in 0..20 {
        peer.submit("r", format!("{number}")).await;
    }
    let id = peer.submit("orders", "the one").await.to_string();
    for digits in [8, 9, 13, 63, 64] {
        let beginning = &id[..digits];
        let found = get(&peer.api, &format!("/v1/transactions/{beginning}")).await.json();
        assert_eq!(found["id"], id.as_str(), "{digits} digits: {found}");
        let body = get(&peer.api, &format!("/v1/transactions/{}/body", beginning.to_uppercase())).await;
        assert_eq!(body.text(), "the one", "{digits} digits");
        let holders = get(&peer.api, &format!("/v1/transactions/{beginning}/holders")).await.json();
        assert_eq!(holders["id"], id.as_str(), "{digits} digits");
    }
    // The last digit of nine differs: it counts, though it is half a byte.
    let other = format!("{}{:x}", &id[..8], u8::from_str_radix(&id[8..9], 16).expect("a digit") ^ 1);
    assert_eq!(get(&peer.api, &format!("/v1/transactions/{other}")).await.code, StatusCode::NOT_FOUND);
}

#[tokio::test]
async fn an_invalid_request_gets_a_problem_that_names_the_field() {
    let peer = TestPeer::start().await;
    let unknown = format!("/v1/transactions/{}", "0".repeat(64));
    let unknown_body = format!("{unknown}/body");
    let long_register = format!("/v1/transactions?register={}", "x".repeat(129));
    let submit = "/v1/transactions";
    let check =
        async |method: Method, path: &str, body: &'static str, code: u16, field: &str, message: &str| {
            let answer = http(method, &peer.api, path, &[], body).await;
            assert_eq!(answer.headers[header::CONTENT_TYPE], "application/problem+json", "{path}");
            let problem = answer.json();
            assert_eq!(answer.code.as_u16(), code, "{path}: {problem}");
            assert_eq!(problem["status"], code);
            assert!(!problem["title"].as_str().expect("a title").is_empty());
            assert_eq!(problem["field"].as_str().unwrap_or(""), field, "{path}: {problem}");
            assert!(problem["detail"].as_str().expect("a message").contains(message), "{path}: {problem}");
        };
    let get = Method::GET;
    let post = Method::POST;
    check(get.clone(), "/v1/transactions/xyz", "", 400, "id", "'xyz' is not an id").await;
    check(get.clone(), &unknown, "", 404, "", "is not held here").await;
    check(get.clone(), &unknown_body, "", 404, "", "is not held here").await;
    check(
        get.clone(),
        "/v1/transactions?limit=0",
        "",
        400,
        "limit",
        "limit 0 is out of range: use 1 to 1000",
    )
    .await;
    check(get.clone(), "/v1/transactions?limit=1001", "", 400, "limit", "out of range").await;
    check(get.clone(), "/v1/transactions?after=-1", "", 400, "after", "after '-1' is not a number").await;
    check(get.clone(), "/v1/transactions/abcdefg1", "", 400, "id", "the first 8 or more").await;
    check(get.clone(), "/v1/transactions/abcdef1", "", 400, "id", "the first 8 or more").await;
    check(
        get.clone(),
        "/v1/transactions?before=1",
        "",
        400,
        "query",
        "'before' is not known here; known: after, limit, latest, register, until",
    )
    .await;
    check(get.clone(), "/v1/transactions?after=%zz", "", 400, "query", "not percent-encoded").await;
    check(get.clone(), "/v1/transactions?after=1&after=2", "", 400, "after", "given twice").await;
    check(get.clone(), "/nowhere", "", 404, "", "there is no route '/nowhere'").await;
    check(Method::DELETE, submit, "", 405, "", "/v1/transactions does not accept DELETE").await;
    check(post.clone(), "/v1/transactions?registry=r", "a", 400, "query", "'registry' is not known").await;
    check(post.clone(), &long_register, "a", 400, "register", "at most 128 characters").await;
    check(post.clone(), submit, "busy", 429, "", "submissions are under way").await;
    check(post.clone(), submit, "full", 507, "", "the state directory is full").await;
    check(post.clone(), submit, "failed", 503, "", "input/output error").await;
    check(post.clone(), submit, "unsigned", 503, "", "could not be signed").await;
    check(post, submit, "draining", 503, "", "shutting down").await;
}

#[tokio::test]
async fn a_temporary_error_has_a_retry_after_header() {
    let peer = TestPeer::start().await;
    let busy = http(Method::POST, &peer.api, "/v1/transactions", &[], "busy").await;
    assert_eq!(busy.headers[header::RETRY_AFTER], "2", "1.5 s, rounded up");
    let full = http(Method::POST, &peer.api, "/v1/transactions", &[], "full").await;
    assert_eq!(full.headers[header::RETRY_AFTER], "5");
}

#[tokio::test]
async fn a_body_beyond_the_bound_is_refused_by_its_length_alone() {
    let peer = TestPeer::start().await;
    let answer =
        http(Method::POST, &peer.api, "/v1/transactions", &[], vec![0; BODY_BYTES_MAX as usize + 1]).await;
    assert_eq!(answer.code, StatusCode::PAYLOAD_TOO_LARGE);
    let detail = answer.json()["detail"].as_str().expect("a message").to_owned();
    assert!(detail.contains("16777217 bytes") && detail.contains("at most 16777216"), "{detail}");
    let most = http(Method::POST, &peer.api, "/v1/transactions", &[], vec![0; BODY_BYTES_MAX as usize]).await;
    assert_eq!(most.code, StatusCode::CREATED);
}

#[tokio::test]
async fn status_and_peers_are_shown_in_json() {
    let peer = TestPeer::start().await;
    let linked = peer.add_linked_peer("test-peers-1").await;
    peer.submit("r", "a").await;
    let status = get(&peer.api, "/v1/status").await.json();
    assert_eq!(status["name"], "test-peers-0");
    assert_eq!(status["state"], "online");
    assert_eq!((&status["transactions"], &status["position"]), (&1.into(), &1.into()));
    assert!(status["certificateNotAfterUnixMs"].as_u64().expect("a time") > 0);
    peer.node.network().ping(linked.parts.node.identity().id).await.expect("it runs").expect("a round trip");
    let peers = get(&peer.api, "/v1/peers").await.json();
    assert_eq!(peers["peers"][0]["transport"], "stream");
    assert_eq!(peers["peers"][0]["path"], "direct");
    assert!(peers["peers"][0]["rttUs"].as_u64() > Some(0), "{peers}");
    linked.parts.transport.shutdown(Duration::ZERO).await;
    until("the reason why the link has ended", async || {
        let peers = get(&peer.api, "/v1/peers").await.json();
        peers["peers"][0]["lastError"].as_str().is_some_and(|error| !error.is_empty())
    })
    .await;
}

#[tokio::test]
async fn events_are_pushed_until_the_peer_stops() {
    let peer = TestPeer::start().await;
    let mut answer = send_request(Method::GET, &peer.api, "/v1/events", &[], "").await;
    assert_eq!(answer.headers()[header::CONTENT_TYPE], "text/event-stream");
    let _linked = peer.add_linked_peer("test-peers-1").await;
    let mut text = String::new();
    while let Some(frame) = tokio::time::timeout(TEST_TIMEOUT, answer.frame()).await.expect("in time") {
        text += &String::from_utf8_lossy(&frame.expect("no error").into_data().expect("data"));
        if text.contains("event: link.up") {
            peer.shutdown.cancel();
        }
    }
    assert!(text.contains("\"kind\":\"link.up\""), "{text}");
}

#[tokio::test]
async fn a_leave_request_ends_the_main_loop() {
    let mut peer = TestPeer::start().await;
    let answer = http(Method::POST, &peer.api, "/v1/leave", &[], "").await;
    assert_eq!(answer.code, StatusCode::ACCEPTED);
    peer.running.await_end().await;
}

#[tokio::test]
async fn every_operation_of_the_document_is_served_and_every_route_is_in_it() {
    let peer = TestPeer::start().await;
    let served = get(&peer.api, "/openapi.json").await.json();
    let routes = routes::all();
    assert_eq!(served, document(&routes));
    let mut operations = 0;
    for (path, methods) in served["paths"].as_object().expect("paths") {
        for (method, described) in methods.as_object().expect("methods") {
            let known = routes.iter().find(|it| it.path == path && it.method == method);
            assert_eq!(described["operationId"], known.expect("an operation").id);
            operations += 1;
            if path == "/v1/events" || path == "/v1/subscribe" {
                continue;
            }
            let method: Method = method.to_uppercase().parse().expect("a method");
            let concrete = path.replace("{id}", &"0".repeat(64));
            // These two would leave the peer unable to answer the others.
            let own_peer = if ["/v1/leave", "/v1/drain"].contains(&path.as_str()) {
                Some(TestPeer::start().await)
            } else {
                None
            };
            let answer = http(method, &own_peer.as_ref().unwrap_or(&peer).api, &concrete, &[], "x").await;
            let code = answer.code.as_u16().to_string();
            assert!(described["responses"].get(&code).is_some(), "{path} answers {code}: {}", answer.text());
        }
    }
    // The router is made from the same list, so nothing is served that is not in it.
    assert_eq!(operations, routes.len());
}

#[tokio::test]
async fn foreign_origins_and_rebound_host_names_are_refused() {
    let peer = TestPeer::start().await;
    let check = async |headers: &[(&str, &str)], expected: u16, field: &str| {
        let answer = http(Method::POST, &peer.api, "/v1/transactions", headers, "a").await;
        assert_eq!(answer.code.as_u16(), expected, "{headers:?}: {}", answer.text());
        if expected == 403 {
            assert_eq!(answer.json()["field"], field);
        }
    };
    let own = format!("http://{}", peer.api);
    check(&[("Origin", &own)], 201, "").await;
    check(&[("Origin", "https://evil.example")], 403, "Origin").await;
    check(&[("Origin", "null")], 403, "Origin").await;
    check(&[("Host", "evil.example")], 403, "Host").await;
    check(&[("Host", "localhost:1")], 201, "").await;
    assert_eq!(*peer.store.head().borrow(), 2, "what was refused was not stored");
}

#[tokio::test]
async fn the_reference_page_has_a_strict_content_security_policy() {
    let peer = TestPeer::start().await;
    let page = get(&peer.api, "/").await;
    assert_eq!(page.code, StatusCode::OK);
    assert!(
        page.headers[header::CONTENT_SECURITY_POLICY]
            .to_str()
            .expect("text")
            .starts_with("default-src 'none'")
    );
    assert!(page.text().contains("Submit a transaction"));
}

#[tokio::test]
async fn values_outside_the_documented_limits_are_refused() {
    let peer = TestPeer::start().await;
    let id = peer.submit("r", "a").await.to_string();
    let served = get(&peer.api, "/openapi.json").await.json();
    let mut checked = 0;
    for route in routes::all() {
        let described = &served["paths"][route.path][route.method];
        let parameters = described["parameters"].as_array().cloned().unwrap_or_default();
        let in_query = || parameters.iter().filter(|it| it["in"] == "query");
        let path = route.path.replace("{id}", &id).replace("{name}", "app");
        let method: Method = route.method.to_uppercase().parse().expect("a method");
        // With everything that the route needs, so that only one value is wrong.
        let needed = |but: &str| {
            let needed = in_query().filter(|it| it["required"] == true && it["name"] != but);
            needed
                .map(|it| format!("&{}=1", it["name"].as_str().expect("a name")))
                .collect::<Vec<_>>()
                .concat()
        };
        let refuses = async |name: &str, query: String| {
            let answer = http(method.clone(), &peer.api, &format!("{path}?{query}"), &[], "").await;
            assert_eq!(answer.code, StatusCode::BAD_REQUEST, "{path}?{query}: {}", answer.text());
            assert_eq!(answer.json()["field"], name, "{path}?{query}");
            assert!(described["responses"].get("400").is_some(), "{path}");
        };
        for parameter in in_query() {
            let name = parameter["name"].as_str().expect("a name");
            let schema = &parameter["schema"];
            let mut wrong: Vec<String> = Vec::new();
            if let Some(minimum) = schema["minimum"].as_u64() {
                wrong.extend(["x".to_owned(), "-1".to_owned(), "1.5".to_owned()]);
                wrong.extend(minimum.checked_sub(1).map(|below| below.to_string()));
                wrong.extend(schema["maximum"].as_u64().map(|maximum| (maximum + 1).to_string()));
            }
            if let Some(longest) = schema["maxLength"].as_u64() {
                wrong.push("a".repeat(longest as usize + 1));
            }
            if schema["minLength"] == 1 {
                wrong.push(String::new());
            }
            if schema["type"] == "boolean" || schema["enum"].is_array() {
                wrong.push("perhaps".to_owned());
            }
            for value in wrong {
                refuses(name, format!("{name}={value}{}", needed(name))).await;
                checked += 1;
            }
            if parameter["required"] == true {
                refuses(name, needed(name).trim_start_matches('&').to_owned()).await;
            }
            if schema["type"] != "array" {
                refuses(name, format!("{name}=1&{name}=1{}", needed(name))).await;
            }
        }
    }
    assert!(checked > 40, "{checked}");
    // More than are kept may be asked for, as the document has no maximum there.
    let events = get(&peer.api, "/v1/events?recent=99999999999&follow=false").await;
    assert_eq!(events.code, StatusCode::OK, "{}", events.text());
}
