//! What applications may do with `listen.applicationsFile`.

use std::fmt::Write as _;

use http::{Method, header};
use sorcha_peer_core::types::WallTime;
use sorcha_peer_store::CursorState;
use sorcha_proto::v1;
use sorcha_proto::v1::node_client::NodeClient;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tonic::Code;
use tonic::transport::Endpoint;

use super::clients::{column, name, valid_path};
use super::port_fixture::with_token;
use crate::auth::access::Permission;
use crate::auth::token::ApiAuth;
use crate::rest::openapi::document;
use crate::rest::routes;
use crate::testing::{BODY_BYTES_MAX, HttpResponse, TEST_TIMEOUT, TestPeer, get, http};

const APPLICATIONS: &str = "applications:
- {name: shop, token: shop, write: [orders], read: [orders, 'news-*']}
- {name: payroll, token: payroll, write: [salaries], read: [salaries]}
";

/// A peer at which the token of each application is its name.
struct PeerWithApplications {
    peer: TestPeer,
    api: String,
    admin: String,
}

impl PeerWithApplications {
    async fn start() -> Self {
        let peer = TestPeer::start().await;
        let token = peer.state().join("token");
        let applications = peer.state().join("applications.yaml");
        std::fs::write(&token, "admin").expect("written");
        std::fs::write(&applications, APPLICATIONS).expect("written");
        let (api, admin) = peer
            .serve_with(
                ApiAuth::new(Some(token)).with_applications(Some(applications), peer.node.admin_log()),
            )
            .await;
        Self { peer, api, admin }
    }

    async fn call(&self, token: &str, method: Method, path: &str) -> HttpResponse {
        let bearer = format!("Bearer {token}");
        http(method, &self.api, path, &[("Authorization", &bearer), ("Idempotency-Key", "key")], "").await
    }

    /// Sends the head of a request, and returns the first status with the open connection.
    async fn open(&self, token: &str, request: &str, headers: &str) -> (u16, TcpStream) {
        let mut stream = TcpStream::connect(&self.api).await.expect("the peer listens");
        let head = format!(
            "{request} HTTP/1.1\r\nhost: {}\r\nauthorization: Bearer {token}\r\n{headers}\r\n",
            self.api
        );
        stream.write_all(head.as_bytes()).await.expect("sent");
        let mut start = [0; "HTTP/1.1 200".len()];
        stream.read_exact(&mut start).await.expect("an answer");
        (String::from_utf8_lossy(&start[9..]).parse().expect("a status"), stream)
    }

    /// Lets `shop` repeat a request on new connections until it gets 429. `{}` stands for a number.
    async fn leak(&self, request: &str, headers: &str) -> Vec<TcpStream> {
        let mut leaked = Vec::new();
        loop {
            let (status, stream) =
                self.open("shop", &request.replace("{}", &leaked.len().to_string()), headers).await;
            if status == 429 {
                return leaked;
            }
            assert!(status < 300, "{request}: {status}");
            leaked.push(stream);
        }
    }

    fn set_applications(&self, text: &str) {
        std::fs::write(self.peer.state().join("applications.yaml"), text).expect("written");
    }
}

#[tokio::test]
async fn an_application_awaits_the_holders_only_of_what_it_may_write() {
    let fixture = PeerWithApplications::start().await;
    let order = fixture.peer.submit("orders", "a").await.to_string();
    let salary = fixture.peer.submit("salaries", "b").await.to_string();
    let ask = async |ids: Vec<String>| {
        let body = serde_json::json!({"ids": ids}).to_string();
        http(
            Method::POST,
            &fixture.api,
            "/v1/holders?ack=1&wait=1",
            &[("Authorization", "Bearer shop")],
            body,
        )
        .await
    };
    let counted = ask(vec![order.clone(); 1_000]).await.json();
    assert_eq!(counted["results"][999], serde_json::json!({"holders": 0, "pending": true}));
    for (ids, status) in [
        (vec![salary], 404),
        (vec!["0".repeat(64)], 404),
        (vec!["9f".to_owned()], 400),
        (vec![order; 1_001], 400),
    ] {
        let refused = ask(ids).await;
        assert!(refused.code == status && refused.json()["field"] == "ids", "{}", refused.text());
        assert!(!refused.text().contains("salaries"), "{}", refused.text());
    }
}

#[tokio::test]
async fn an_application_reads_and_writes_only_its_registers() {
    let fixture = PeerWithApplications::start().await;
    let salary = fixture.peer.submit("salaries", "a").await;
    fixture.peer.submit("news-1", "b").await;
    for path in ["/v1/transactions", "/v1/transactions?latest=5"] {
        let page = fixture.call("shop", Method::GET, path).await.text();
        assert!(page.contains("news-1") && !page.contains("salaries"), "{page}");
    }
    for part in ["", "/body", "/trace", "/holders"] {
        let answer = fixture.call("shop", Method::GET, &format!("/v1/transactions/{salary}{part}")).await;
        assert!(answer.code == 403 && !answer.text().contains("salaries"), "{}", answer.text());
    }
    let refused = fixture.call("shop", Method::POST, "/v1/transactions?register=news-1").await;
    assert!(refused.code == 403 && refused.text().contains("'shop' may not write register 'news-1'"));
    assert_eq!(fixture.call("shop", Method::GET, "/v1/subscribe?register=salaries").await.code, 403);
}

#[tokio::test]
async fn a_pattern_selects_only_what_the_application_may_read() {
    let fixture = PeerWithApplications::start().await;
    for register in ["orders", "news-1", "news-2", "newsletter", "salaries"] {
        fixture.peer.submit(register, "a").await;
    }
    for (number, (token, query, expected)) in [
        ("admin", "registerPattern=news*", vec!["news-1", "news-2", "newsletter"]),
        ("admin", "register=news*", vec![]),
        ("shop", "registerPattern=news*", vec!["news-1", "news-2"]),
        ("shop", "registerPattern=*", vec!["orders", "news-1", "news-2"]),
        ("shop", "registerPattern=news-*2&register=orders", vec!["orders", "news-2"]),
        ("shop", "registerPattern=news-1&registerPattern=ord*", vec!["orders", "news-1"]),
    ]
    .into_iter()
    .enumerate()
    {
        let page =
            fixture.call(token, Method::GET, &format!("/v1/transactions?latest=9&{query}")).await.json();
        assert_eq!(column(&page["transactions"], "register"), expected, "{token} {query}");
        let mut taken = Vec::new();
        while taken.len() < expected.len() {
            let path = format!("/v1/cursors/c{number}/take?wait=60s&{query}");
            let batch = fixture.call(token, Method::POST, &path).await.json();
            assert_ne!(batch["batch"], "", "{token} {query}");
            taken.extend(column(&batch["events"], "register"));
        }
        assert_eq!(taken, expected, "{token} {query}");
    }
    for (name, patterns) in [("c2", ["news-*"]), ("c4", ["news-*2"])] {
        let cursor = fixture.call("shop", Method::GET, &format!("/v1/cursors/{name}")).await.json();
        assert!(
            cursor["registerPatterns"] == serde_json::json!(patterns) && cursor["behind"] == 2,
            "{cursor}"
        );
    }
    for (pattern, reason) in [
        ("sal*", "may not read register 'sal*'"),
        ("salaries", "may not read"),
        ("*-1", "its right 'news-*'"),
    ] {
        let refused =
            fixture.call("shop", Method::GET, &format!("/v1/subscribe?registerPattern={pattern}")).await;
        refused.assert_says(403, reason);
    }
    let literal = fixture.call("admin", Method::POST, "/v1/cursors/literal/take?register=news*").await.text();
    assert!(literal.contains("give it as a pattern"), "{literal}");
}

#[tokio::test]
async fn an_application_sees_only_the_open_registers_that_it_may_read() {
    let fixture = PeerWithApplications::start().await;
    for register in ["orders", "orders", "Orders", "salaries"] {
        fixture.peer.submit(register, "a").await;
    }
    let all = fixture.call("admin", Method::GET, "/v1/open-registers?sort=transactions").await.json();
    assert!(all["total"] == 3 && all["openRegisters"][0]["looksLike"][0] == "Orders", "{all}");
    let own = fixture.call("shop", Method::GET, "/v1/open-registers").await.json();
    assert!(own["total"] == 1 && own["openRegisters"][0]["transactions"] == 2, "{own}");
    assert!(!own.to_string().contains("Orders"), "{own}");
}

#[tokio::test]
async fn a_cursor_names_the_registers_that_it_reads() {
    let fixture = PeerWithApplications::start().await;
    fixture.peer.submit("orders", "a").await;
    let cursor_of = async |token: &str| {
        fixture.call(token, Method::POST, "/v1/cursors/app/take?wait=30s").await;
        fixture.call(token, Method::GET, "/v1/cursors/app").await.json()
    };
    let shop = cursor_of("shop").await;
    assert!(shop["registers"][0] == "orders" && shop["registerPatterns"][0] == "news-*", "{shop}");
    assert_eq!(cursor_of("admin").await["allRegisters"], true);
}

#[tokio::test]
async fn applications_have_their_own_keys_and_cursors() {
    let fixture = PeerWithApplications::start().await;
    for (token, register) in [("shop", "orders"), ("payroll", "salaries")] {
        let submitted =
            fixture.call(token, Method::POST, &format!("/v1/transactions?register={register}")).await;
        assert_eq!(submitted.code, 201, "{}", submitted.text());
    }
    for (token, register) in [("shop", "orders"), ("payroll", "salaries")] {
        let batch = fixture.call(token, Method::POST, "/v1/cursors/app/take?wait=30s").await.json();
        assert_eq!(batch["events"].as_array().map(Vec::len), Some(1), "{batch}");
        assert_eq!(batch["events"][0]["register"], register);
        let cursors = fixture.call(token, Method::GET, "/v1/cursors").await.json();
        assert_eq!(cursors["cursors"].as_array().map(Vec::len), Some(1), "{cursors}");
        assert_eq!(cursors["cursors"][0]["name"], "app");
    }
    assert!(fixture.call("admin", Method::GET, "/v1/cursors").await.text().contains("payroll:app"));
    assert!(!get(&fixture.admin, "/metrics").await.text().contains("payroll"));
}

#[tokio::test]
async fn a_worker_that_gets_its_own_token_neither_repeats_nor_skips() {
    let fixture = PeerWithApplications::start().await;
    let take = async |token: &str, query: &str| {
        fixture.call(token, Method::POST, &format!("/v1/cursors/billing/take?{query}")).await
    };
    fixture.peer.submit("orders", "billed").await;
    let batch = take("admin", "register=orders&wait=30s").await.json();
    let done = format!("register=orders&max=0&done={}", name(&batch));
    assert_eq!(take("admin", &done).await.json()["acknowledged"], true);
    let waiting = fixture.peer.submit("orders", "waiting").await.to_string();

    assert_eq!(take("shop", "register=orders&from=latest&wait=0").await.code, 409);
    let refusal = take("shop", "register=orders&wait=0").await.text();
    let step = refusal.split(' ').find(|word| word.starts_with("/v1/")).expect(&refusal);
    assert_eq!(take("payroll", "register=salaries&wait=0").await.code, 200, "it reads other registers");

    assert_eq!(fixture.open("shop", &format!("GET {step}"), "").await.0, 200);
    let batch = take("shop", "register=orders&wait=30s").await.json();
    assert_eq!(batch["events"].as_array().map(Vec::len), Some(1), "{batch}");
    assert_eq!(batch["events"][0]["id"], waiting);
}

#[tokio::test]
async fn lag_and_gaps_of_a_wildcard_are_those_of_the_registers_that_it_matches() {
    let fixture = PeerWithApplications::start().await;
    let at = WallTime::from_unix_ms;
    for (register, published) in
        [("news-1", 3_000), ("salaries", 1_000), ("news-2", 5_000), ("salaries", 5_000)]
    {
        fixture
            .peer
            .arrive_in(register, (&format!("{register}-{published}"), 3, 1), at(published), "x")
            .await;
    }
    fixture.call("shop", Method::POST, "/v1/cursors/app/take?wait=30s").await;
    let seen = async || {
        let cursor = fixture.call("shop", Method::GET, "/v1/cursors/app").await.json();
        let page = fixture.call("shop", Method::GET, "/v1/transactions").await.json();
        (cursor["behind"].as_u64(), cursor["gap"] == true, page["gaps"].as_array().map(Vec::len))
    };
    assert_eq!(seen().await, (Some(2), false, Some(0)));
    fixture.peer.expire(at(2_000)).await;
    assert_eq!(seen().await, (Some(2), false, Some(0)), "only a salary is gone");
    fixture.peer.expire(at(4_000)).await;
    let (behind, has_gap, _) = seen().await;
    assert_eq!((behind, has_gap), (Some(1), true));
}

#[tokio::test]
async fn a_cursor_no_longer_counts_a_register_whose_right_was_withdrawn() {
    let fixture = PeerWithApplications::start().await;
    fixture.peer.submit("salaries", "a").await;
    fixture.call("payroll", Method::POST, "/v1/cursors/app/take?wait=30s").await;
    let behind =
        async || fixture.call("payroll", Method::GET, "/v1/cursors/app").await.json()["behind"].as_u64();
    assert_eq!(behind().await, Some(1));
    let withdrawn = APPLICATIONS.replace("read: [salaries]", "read: [orders]");
    std::fs::write(fixture.peer.state().join("applications.yaml"), withdrawn).expect("written");
    assert_eq!(behind().await, Some(0));
}

#[tokio::test]
async fn administration_needs_the_token_of_the_peer_on_both_ports() {
    let fixture = PeerWithApplications::start().await;
    for address in [&fixture.api, &fixture.admin] {
        for (bearer, expected) in [("Bearer wrong", 401), ("Bearer shop", 403), ("Bearer admin", 200)] {
            let answer = http(Method::GET, address, "/v1/outbox", &[("Authorization", bearer)], "").await;
            assert_eq!(answer.code, expected, "{bearer}");
        }
        assert_eq!(get(address, "/v1/transactions").await.code, 401);
    }
    let status = get(&fixture.api, "/v1/status").await.json();
    assert!(status["restricted"] == true && status["outbox"] == 0, "{status}");
    assert_eq!(get(&fixture.admin, "/healthz").await.code, 200);

    let endpoint = Endpoint::from_shared(format!("http://{}", fixture.api)).expect("an address");
    let mut node = NodeClient::new(endpoint.connect().await.expect("the peer listens"));
    let refused = node.list_cursors(v1::ListCursorsRequest {}).await.expect_err("no token");
    assert_eq!(refused.code(), Code::Unauthenticated);
    let request = with_token("shop", v1::ListBansRequest {});
    assert_eq!(node.list_bans(request).await.expect_err("administrative").code(), Code::PermissionDenied);
}

#[test]
fn only_the_listed_routes_are_open_to_callers_without_the_admin_token() {
    let ids = |permission: Permission| {
        let matching = routes::all().into_iter().filter(|route| route.permission == permission);
        matching.map(|route| route.id).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(ids(Permission::Public), "getStatus getOpenapi getPage");
    assert_eq!(
        ids(Permission::Application),
        "submit submitPrivate submitMany ingest awaitHolders \
         listTransactions getTransaction getTransactionBody getHolders traceTransaction searchTransactions subscribe listCursors \
         getCursor deleteCursor acknowledge take extendLease resumeLeases releaseLeases listParked retryParked dropParked parkFailing dropFailing \
         moveCursor listRegisters listOpenRegisters getRegister listErasures listPeers"
    );
}

#[tokio::test]
async fn every_route_refuses_a_caller_without_its_permission() {
    let fixture = PeerWithApplications::start().await;
    let routes = routes::all();
    let document = document(&routes);
    for route in &routes {
        let refused: &[(&str, u16)] = match route.permission {
            Permission::Public => &[],
            Permission::Application => &[("wrong", 401)],
            Permission::Admin => &[("wrong", 401), ("shop", 403)],
        };
        let path = valid_path(&document, route);
        for &(token, code) in refused {
            let method = route.method.to_uppercase().parse().expect("a method");
            let response = fixture.call(token, method, &path).await;
            assert_eq!(response.code, code, "{path}: {}", response.text());
            let has_challenge = code == 401 && route.id != "ingest";
            assert_eq!(response.headers.contains_key(header::WWW_AUTHENTICATE), has_challenge, "{path}");
            assert_eq!(response.text().contains("which is administrative"), code == 403, "{path}");
        }
    }
}

#[tokio::test]
async fn method_path_and_query_are_checked_before_the_permission() {
    let fixture = PeerWithApplications::start().await;
    for (method, path, code) in [
        (Method::PUT, "/v1/outbox", 405),
        (Method::GET, "/v1/cursors/%ff", 400),
        (Method::GET, "/v1/outbox?limit=0", 400),
        (Method::GET, "/v1/transactions/no-id", 401),
        (Method::HEAD, "/v1/outbox", 401),
    ] {
        assert_eq!(fixture.call("wrong", method, path).await.code, code, "{path}");
    }
}

#[tokio::test]
async fn an_open_transaction_is_read_under_a_label_that_no_private_register_has() {
    let peer = TestPeer::start().await;
    // This peer would refuse the label, but a transaction with it may be stored already.
    peer.arrive_in("test.local/orders", ("a", 3, 1), WallTime::from_unix_ms(1_000), "open").await;
    let page = get(&peer.api, "/v1/transactions?latest=5&register=test.local/orders").await.json();
    assert_eq!(page["transactions"].as_array().map(Vec::len), Some(1), "{page}");
    assert_eq!(page["transactions"][0]["private"], false);
}

#[tokio::test]
async fn an_application_that_leaks_streams_leases_or_connections_leaves_room_for_the_others() {
    let files = rustix::process::getrlimit(rustix::process::Resource::Nofile);
    let raised = rustix::process::Rlimit { current: files.maximum.or(Some(10_000)), ..files };
    rustix::process::setrlimit(rustix::process::Resource::Nofile, raised).expect("within the hard limit");
    for (request, limit) in [
        ("GET /v1/subscribe", 256),
        ("POST /v1/cursors/c{}/take?wait=30s&lease=1h", 256),
        ("GET /v1/cursors", 1_024),
    ] {
        let fixture = PeerWithApplications::start().await;
        fixture.peer.submit("orders", "a").await;
        fixture.peer.submit("salaries", "b").await;
        let leaked = fixture.leak(request, "").await;
        assert_eq!(leaked.len(), limit, "alone it has the whole limit: {request}");
        for token in ["payroll", "admin"] {
            assert_eq!(
                fixture.open(token, &request.replace("{}", ""), "").await.0,
                200,
                "{token}: {request}"
            );
        }
    }
}

#[tokio::test]
async fn an_application_that_leaks_cursors_leaves_room_for_the_others() {
    let fixture = PeerWithApplications::start().await;
    let store = &fixture.peer.store;
    let made = (0..4_095).map(|number| async move {
        store.advance_cursor(&format!("shop:{number}"), CursorState::default()).await
    });
    futures::future::try_join_all(made).await.expect("there is room");
    for (token, cursor, status) in [
        ("shop", "last", 200),
        ("shop", "new", 409),
        ("payroll", "new", 200),
        ("admin", "new", 200),
        ("shop", "7", 200),
    ] {
        let request = format!("GET /v1/subscribe?cursor={cursor}");
        assert_eq!(fixture.open(token, &request, "").await.0, status, "{token}: {cursor}");
    }
}

#[tokio::test]
async fn slow_uploads_give_way_once_another_application_was_refused() {
    let fixture = PeerWithApplications::start().await;
    let headers = format!("expect: 100-continue\r\ncontent-length: {}\r\n", BODY_BYTES_MAX / 2);
    let submit = async |token: &str, register: &str| {
        fixture.open(token, &format!("POST /v1/transactions?register={register}"), &headers).await.0
    };
    let mut uploads = fixture.leak("POST /v1/transactions?register=orders", &headers).await;
    assert_eq!(submit("payroll", "salaries").await, 429);
    uploads[0].write_all(b"x").await.expect("sent");
    let mut answer = Vec::new();
    while !answer.ends_with(b"fill its share") {
        let next = tokio::time::timeout(TEST_TIMEOUT, uploads[0].read_u8()).await;
        answer.push(next.expect("the upload is refused").expect("an answer"));
    }
    assert_eq!(submit("shop", "orders").await, 429);
    assert_eq!(submit("payroll", "salaries").await, 100);
}

#[tokio::test]
async fn thousands_of_applications_are_served() {
    let fixture = PeerWithApplications::start().await;
    let mut text = APPLICATIONS.to_owned();
    for number in 0..3_000 {
        writeln!(text, "- {{name: till-{number}, token: till-{number}, read: [orders]}}").expect("a string");
    }
    fixture.set_applications(&text);
    assert_eq!(fixture.call("till-2999", Method::GET, "/v1/cursors").await.code, 200);
}

#[tokio::test]
async fn a_withdrawn_right_ends_leases_and_hides_parked_transactions() {
    let fixture = PeerWithApplications::start().await;
    let post =
        async |path: &str| fixture.call("shop", Method::POST, &format!("/v1/cursors/app/{path}")).await;
    let take = async || {
        let taken = post("take?wait=30s&max=1&parkAfter=1").await.json();
        taken["batch"].as_str().expect("a batch").to_owned()
    };
    let order = fixture.peer.submit("orders", "a").await.to_string();
    fixture.peer.submit("orders", "b").await;
    post(&format!("take?max=0&done={}&processed=0&failed=1&reason=secret", take().await)).await;
    let extend = format!("extend?batch={}", take().await);
    let parked = async || fixture.call("shop", Method::GET, "/v1/cursors/app/parked").await.text();

    fixture.set_applications(&APPLICATIONS.replace("write: [orders]", "write: []"));
    assert_eq!(post(&extend).await.json()["extended"], true, "it may still read");
    assert!(parked().await.contains("secret"));

    fixture.set_applications(&APPLICATIONS.replace("read: [orders, ", "read: ["));
    assert_eq!(post(&extend).await.json()["extended"], false);
    assert!(!parked().await.contains(&order.clone()));
    for verb in ["retry", "drop"] {
        assert_eq!(post(&format!("parked/{verb}?id={order}")).await.code, 404);
        assert!(!post(&format!("parked/{verb}")).await.text().contains("secret"));
    }
    assert!(
        fixture.call("admin", Method::GET, "/v1/cursors/shop:app/parked").await.text().contains("secret")
    );

    fixture.set_applications(APPLICATIONS);
    assert!(parked().await.contains("secret"), "nothing was dropped");
}
