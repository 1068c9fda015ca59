//! Who may use the port for applications, and how changes of its files take effect.

use std::time::Duration;

use http::{Method, header};
use http_body_util::BodyExt as _;
use serde_json::json;
use sha2::{Digest as _, Sha256};
use sorcha_peer_cursors::failover::ServingPeers;
use sorcha_pki::applications::{ApplicationRoot, SERVER_VALIDITY};
use sorcha_proto::v1;
use sorcha_service_accounts::testing::TokenSigner;
use tonic::Code;

use super::clients::{column, name, valid_path};
use super::port_fixture::{
    APPLICATIONS, AUDIENCE, PeerWithPort, RestConnection, account_token, until, with_token,
};
use crate::auth::ApiAuth;
use crate::auth::access::Permission;
use crate::rest::openapi::document;
use crate::rest::routes;
use crate::testing::{TEST_TIMEOUT, get, http, post, read_response};

const ORDERS: &str = "/v1/transactions?register=orders";

fn order() -> v1::SubmitRequest {
    v1::SubmitRequest { register: "orders".to_owned(), ..v1::SubmitRequest::default() }
}

#[tokio::test]
async fn an_application_submits_over_rest_and_grpc_with_both_versions_of_tls() {
    let port = PeerWithPort::start().await;
    let token = port.shop_token();
    for version in [&rustls::version::TLS12, &rustls::version::TLS13] {
        let stream = port.try_connect(version, "http/1.1").await.expect("a handshake");
        let response = RestConnection::over(stream).await.call(&token, Method::POST, ORDERS, &[]).await;
        assert_eq!(response.code, 201, "{}", response.text());
    }
    let mut grpc = port.grpc().await;
    // More than is read of a connection before its token is verified.
    let large = v1::SubmitRequest { body: vec![7; 2 << 20].into(), ..order() };
    grpc.submit(with_token(&port.shop_token(), large)).await.expect("accepted");
    assert_eq!(port.metric("application_submissions_total{application=\"shop\"}").await, Some(3.0));
    assert_eq!(
        port.metric("application_requests_total{application=\"shop\",result=\"ok\"}").await,
        Some(3.0)
    );
    until("one connection is left", async || port.metric("application_connections").await == Some(1.0)).await;
    let plain = get(&port.address.to_string(), "/v1/status").await;
    plain.assert_says(400, "use https://");
}

#[tokio::test]
async fn each_refusal_says_what_is_wrong_with_the_token() {
    let port = PeerWithPort::start().await;
    let forger = TokenSigner::new("first", "P-256");
    let cases = [
        (String::new(), 401, "no_token", "has no token"),
        ("guess".to_owned(), 401, "unknown_token", "the token is unknown"),
        (account_token(&port.cluster, "web", "other", 60), 401, "wrong_audience", "wrong audience, 'other'"),
        (account_token(&port.cluster, "web", AUDIENCE, -1), 401, "expired", "has expired"),
        (account_token(&forger, "web", AUDIENCE, 60), 401, "not_signed", "not signed by the cluster"),
        (
            account_token(&port.cluster, "db", AUDIENCE, 60),
            403,
            "unknown_account",
            "service account 'shop/db'",
        ),
    ];
    for (token, code, reason, message) in cases {
        let response = port.call(&token, Method::GET, "/v1/status").await;
        assert!(response.code == code && response.text().contains(message), "{reason}: {}", response.text());
        assert!(!response.text().contains("listen."), "{}", response.text());
        let challenge = response.headers.get(header::WWW_AUTHENTICATE);
        assert_eq!(challenge.map(|it| it.to_str().expect("ASCII")), (code == 401).then_some("Bearer"));
        let status = port.grpc().await.submit(with_token(&token, order())).await.expect_err(reason);
        assert_eq!(status.code(), if code == 401 { Code::Unauthenticated } else { Code::PermissionDenied });
        if !token.is_empty() {
            assert!(status.message().contains(message), "{status}");
            let series = format!("application_refusals_total{{reason=\"{reason}\"}}");
            assert_eq!(port.metric(&series).await, Some(2.0), "{reason}");
        }
    }
    // ":payroll", as a browser would send the token.
    let basic = [("Authorization", "Basic OnBheXJvbGw=")];
    assert_eq!(port.rest().await.call("", Method::GET, "/v1/status", &basic).await.code, 401);
}

#[tokio::test]
async fn nothing_administrative_is_served() {
    let port = PeerWithPort::start().await;
    let routes = routes::all();
    let mut connection = port.rest().await;
    let document = document(&routes);
    for route in routes.iter().filter(|route| route.permission == Permission::Admin) {
        let path = valid_path(&document, route);
        let method = route.method.to_uppercase().parse().expect("a method");
        let response = connection.call("payroll", method, &path, &[]).await;
        assert!(response.code == 403 && response.text().contains("local API"), "{path}: {}", response.text());
    }
    for path in ["/metrics", "/dashboard/"] {
        assert_eq!(connection.call("payroll", Method::GET, path, &[]).await.code, 404);
    }
    let drain = port.grpc().await.drain(with_token("payroll", v1::DrainRequest::default())).await;
    assert_eq!(drain.expect_err("administrative").code(), Code::PermissionDenied);
}

#[tokio::test]
async fn a_withdrawn_right_ends_streams_and_is_refused_on_open_connections() {
    let port = PeerWithPort::start().await;
    let token = port.shop_token();
    let mut connection = port.rest().await;
    assert_eq!(connection.call(&token, Method::POST, ORDERS, &[]).await.code, 201);
    let stream = port.rest().await.send(&token, Method::GET, "/v1/subscribe", &[], "").await;
    port.swap_files(&APPLICATIONS.replace("write: [orders, invoices], ", ""));
    let events = read_response(stream).await.text();
    assert!(events.contains("application 'shop' has changed in the network's applications"), "{events}");
    let refused = connection.call(&token, Method::POST, ORDERS, &[]).await;
    assert_eq!(refused.code, 403);
    assert!(
        refused.text().contains("may not write register 'orders'")
            && refused.text().contains("spec.applications")
    );
    let denied = "application_requests_total{application=\"shop\",result=\"denied\"}";
    assert_eq!(port.metric(denied).await, Some(1.0));

    port.swap_files("applications: []");
    until("the connection of a removed application ends", async || connection.0.is_closed()).await;
    assert_eq!(port.metric(denied).await, None);
}

#[tokio::test]
async fn a_stream_ends_with_its_token_but_a_shared_cursor_outlives_it() {
    let port = PeerWithPort::start().await;
    port.peer.submit("orders", "first").await;
    let short = account_token(&port.cluster, "web", AUDIENCE, 10);
    let stream = port.rest().await.send(&short, Method::GET, "/v1/subscribe", &[], "").await;
    let batch = port.call(&short, Method::POST, "/v1/cursors/work/take?from=earliest&wait=20s").await.json();
    let events = read_response(stream).await.text();
    assert!(events.contains("the token of application 'shop' has expired"), "{events}");
    assert_eq!(port.call(&short, Method::GET, "/v1/status").await.code, 401, "also from the cache");
    // Time for the cursor's subscription to end, if it did.
    tokio::time::sleep(Duration::from_millis(1_200)).await;
    let done = format!("/v1/cursors/work/take?done={}", name(&batch));
    let next = port.call(&port.shop_token(), Method::POST, &done).await.json();
    assert_eq!(next["acknowledged"], true, "{next}");
}

#[tokio::test]
async fn a_token_is_replaced_without_ending_leases_or_the_streams_of_the_other_token() {
    let port = PeerWithPort::start().await;
    let subscribe =
        async |token: &str| port.rest().await.send(token, Method::GET, "/v1/subscribe", &[], "").await;
    let status_with = async |token: &str| port.call(token, Method::GET, "/v1/status").await.code;
    port.peer.submit("salaries", "first").await;
    let batch = port.call("payroll", Method::POST, "/v1/cursors/work/take?wait=20s&lease=10m").await.json();
    let mut old_stream = subscribe("payroll").await;

    port.swap_files(&APPLICATIONS.replace("token: payroll", "token: [payroll, next]"));
    until("the new token is accepted", async || status_with("next").await == 200).await;
    assert_eq!(status_with("payroll").await, 200);
    assert_delivers(&port, old_stream.body_mut()).await;
    let mut new_stream = subscribe("next").await;

    port.swap_files(&APPLICATIONS.replace("token: payroll", "token: next"));
    read_response(old_stream).await;
    assert_eq!(status_with("payroll").await, 401);
    assert_delivers(&port, new_stream.body_mut()).await;
    let done = format!("/v1/cursors/work/take?max=0&done={}", name(&batch));
    assert_eq!(port.call("next", Method::POST, &done).await.json()["acknowledged"], true);

    // A token that now belongs to another application does not keep its stream.
    port.swap_files(&APPLICATIONS.replace("token: slow", "token: next"));
    read_response(new_stream).await;
}

/// Submits a salary, and reads the stream until it arrives.
async fn assert_delivers(port: &PeerWithPort, stream: &mut hyper::body::Incoming) {
    let receipt = post(&port.local, "/v1/transactions?register=salaries", "").await.json();
    let mut events = String::new();
    while !events.contains(receipt["id"].as_str().expect("an id")) {
        let frame = tokio::time::timeout(TEST_TIMEOUT, stream.frame()).await.expect("in time");
        let data = frame.expect("the stream is open").expect("a frame").into_data().expect("data");
        events.push_str(&String::from_utf8_lossy(&data));
    }
}

#[tokio::test]
async fn status_warns_of_a_certificate_that_expires_while_the_peer_runs() {
    let install = |port: &PeerWithPort, seconds_left: i64| {
        let issued = jiff::Timestamp::now() - SERVER_VALIDITY + jiff::SignedDuration::from_secs(seconds_left);
        let root = ApplicationRoot::generate("old", issued).expect("a root");
        let certificate = root.issue(&["localhost".to_owned()], issued).expect("a certificate");
        std::fs::write(port.directory.join("tls.key"), certificate.key_pem.as_bytes()).expect("written");
        std::fs::write(port.directory.join("tls.crt"), certificate.certificate_pem).expect("written");
    };
    let port = PeerWithPort::start().await;
    let warnings = async || get(&port.local, "/v1/status").await.json()["configWarnings"].to_string();
    install(&port, 86_400);
    until("it expires soon", async || warnings().await.contains("tls.crt expires at")).await;
    install(&port, 4);
    until("it has expired", async || warnings().await.contains("tls.crt expired at")).await;
    port.swap_files(APPLICATIONS);
    until("it is renewed", async || !warnings().await.contains("certificate")).await;
}

#[tokio::test]
async fn a_key_that_the_cluster_withdraws_ends_its_tokens_and_streams() {
    let mut port = PeerWithPort::start().await;
    let old = port.shop_token();
    let stream = port.rest().await.send(&old, Method::GET, "/v1/subscribe", &[], "").await;
    assert_eq!(stream.status(), 200);
    port.cluster = TokenSigner::new("second", "P-384");
    port.swap_files(APPLICATIONS);
    read_response(stream).await;
    assert!(port.call(&old, Method::GET, "/v1/status").await.text().contains("not signed"));
    assert_eq!(port.call(&port.shop_token(), Method::GET, "/v1/status").await.code, 200);
}

#[tokio::test]
async fn the_port_waits_for_its_files_and_keeps_the_last_good_certificate() {
    let port = PeerWithPort::start_on(|_| {}, |_| {}).await;
    let certificate = async || {
        let stream = port.try_connect(&rustls::version::TLS13, "http/1.1").await.ok()?;
        Some(stream.get_ref().1.peer_certificates()?[0].clone())
    };
    let expiry = "applications_certificate_not_after_timestamp_seconds";
    assert_eq!((certificate().await, port.metric(expiry).await), (None, None));
    port.swap_files(APPLICATIONS);
    until("a certificate", async || certificate().await.is_some()).await;
    assert!(port.metric(expiry).await > Some(jiff::Timestamp::now().as_second() as f64));
    let first = certificate().await;

    let other = port.root.issue(&["localhost".to_owned()], jiff::Timestamp::now()).expect("a certificate");
    std::fs::write(port.directory.join("tls.crt"), other.certificate_pem).expect("written");
    std::fs::write(port.directory.join("applications.yaml"), "applications: [").expect("written");
    until("all are refused", async || port.call("payroll", Method::GET, "/v1/status").await.code == 503)
        .await;
    assert_eq!(certificate().await, first, "the new one does not fit the key");

    port.swap_files(APPLICATIONS);
    until("a new certificate", async || certificate().await != first).await;
    until("served again", async || port.call("payroll", Method::GET, "/v1/status").await.code == 200).await;
}

#[tokio::test]
async fn an_unavailable_peer_closes_the_connection() {
    let port = PeerWithPort::start().await;
    let response = port.rest().await.send("payroll", Method::POST, ORDERS, &[], "draining").await;
    assert_eq!(response.status(), 503);
    assert_eq!(response.headers()[header::CONNECTION], "close");
    let local = post(&port.local, ORDERS, "draining").await;
    assert!(local.code == 503 && !local.headers.contains_key(header::CONNECTION));
}

#[tokio::test]
async fn a_key_is_shared_as_its_keyed_hash_and_refused_in_another_register() {
    let failover = "failover: {keyFile: failover.key, peers: {'test-peers-{ordinal}': 'p{ordinal}:7453'}}";
    let port = PeerWithPort::start_on(|_| {}, |it| it.swap_files(&format!("{APPLICATIONS}{failover}"))).await;
    let shop = port.shop_token();
    let key = [("Idempotency-Key", "1001")];
    let mut connection = port.rest().await;
    let first = connection.call(&shop, Method::POST, ORDERS, &key).await.json();
    let again = connection.call(&shop, Method::POST, ORDERS, &key).await.json();
    assert_eq!(again["id"], first["id"], "{again}");
    let invoice =
        connection.call(&shop, Method::POST, "/v1/transactions?register=invoices", &key).await.json();
    assert_eq!((&invoice["status"], &invoice["firstTransaction"]), (&json!(422), &first["id"]), "{invoice}");
    assert_eq!(connection.call("payroll", Method::POST, ORDERS, &key).await.code, 201, "another application");
    assert_eq!(port.metric("application_duplicates_total{application=\"shop\"}").await, Some(1.0));

    // printf shop:1001 | openssl dgst -sha256 -hmac 0123456789abcdef0123456789abcdef
    let hash = hex::decode("f64fc3366fe7e41dd205678882a93210").expect("digits").try_into().expect("16 bytes");
    let peers = vec![("test-peers-{ordinal}".to_owned(), "p:1".to_owned())];
    let stored = ServingPeers::new(&port.peer.node.identity().uri, peers)
        .expect("valid")
        .shared_key(hash)
        .stored_key();
    let known =
        port.peer.node.transactions().submit("orders".to_owned(), "".into(), stored).await.expect("accepted");
    assert_eq!(known.id.to_string(), first["id"].as_str().expect("an id"));
}

#[tokio::test]
async fn consumers_get_the_time_of_a_shared_key_by_the_clock_of_its_application() {
    let failover = "failover: {keyFile: failover.key, peers: {'test-peers-{ordinal}': 'p{ordinal}:7453'}}";
    let port = PeerWithPort::start_on(|_| {}, |it| it.swap_files(&format!("{APPLICATIONS}{failover}"))).await;
    let mut connection = port.rest().await;
    for (key, time, expected) in [
        ("1", "4000000000000", json!(4_000_000_000_000_u64)),
        ("2", "noon", json!(null)),
        ("", "4000000000000", json!(null)),
    ] {
        let headers = [("Idempotency-Key", key), ("Sorcha-Time", time)];
        let submit = format!("/v1/transactions?register=r{key}");
        assert_eq!(connection.call("payroll", Method::POST, &submit, &headers).await.code, 201);
        let take = format!("/v1/cursors/c{key}/take?from=earliest&register=r{key}&wait=20s");
        let batch = post(&port.local, &take, "").await.json();
        assert_eq!(batch["events"][0]["event"], "transaction", "{batch}");
        assert_eq!(batch["events"][0]["submittedUnixMs"], expected, "{batch}");
    }
}

#[tokio::test]
async fn the_two_ports_keep_their_cursors_apart_and_the_local_file_takes_the_new_keys() {
    let port = PeerWithPort::start().await;
    let digest = hex::encode(Sha256::digest("hashed"));
    let list = APPLICATIONS.replace("token: payroll", &format!("tokenSha256: '{digest}'"));
    let file = port.peer.state().join("local.yaml");
    std::fs::write(&file, list.replace("jwks.json", "applications/jwks.json")).expect("written");
    let (api, admin) = port
        .peer
        .serve_with(ApiAuth::default().with_applications(Some(file), port.peer.node.admin_log()))
        .await;
    let local = async |token: &str, method, path| {
        http(method, &api, path, &[("Authorization", &format!("Bearer {token}"))], "").await
    };
    let shop = port.shop_token();
    assert_eq!(local("hashed", Method::POST, ORDERS).await.code, 201);
    assert_eq!(local(&shop, Method::POST, "/v1/cursors/near/take?from=earliest").await.code, 200);
    assert_eq!(port.call(&shop, Method::POST, "/v1/cursors/far/take?from=earliest").await.code, 200);
    let names = |list: serde_json::Value| column(&list["cursors"], "name");
    assert_eq!(names(local(&shop, Method::GET, "/v1/cursors").await.json()), ["near"]);
    assert_eq!(names(port.call(&shop, Method::GET, "/v1/cursors").await.json()), ["far"]);
    assert_eq!(names(get(&port.local, "/v1/cursors").await.json()), ["shop/far", "shop:near"]);
    assert_eq!(port.metric("application_behind_transactions{application=\"shop\"}").await, Some(2.0));
    assert!(
        !get(&admin, "/metrics").await.text().contains("shop"),
        "hidden from callers without the admin's token"
    );
}
