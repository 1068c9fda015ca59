//! Requests to the REST API.

use std::fmt::Write as _;

use bytes::Bytes;
use http::Request;
use http_body_util::Full;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use sorcha_e2e::all_released_programs;
use sorcha_e2e::http_client;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::released::Released;

use super::comparison::{Comparison, Outcome};
use super::generator::{
    COLUMNS, CURSORS, Generator, HEADERS, IDS, Input, PEERS, PROBLEMS, REGISTERS, STARTS, Slot,
};
use super::known::Area;
use super::twins::{FAILING_CURSORS, Twins};

const CHROME: &str =
    "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/143.0.0.0 Safari/537.36";
const NUMBERS: &[&str] =
    &["1", "0", "2", "+3", "007", "64", "65", "1000", "1001", "18446744073709551615", "", "1.0"];
/// Waits that end soon.
const WAITS: &[&str] = &["1", "+2", "003", "5ms", "1,500ms"];
const FLAGS: &[&str] = &["false", "no", "0", "FALSE"];

/// Method and path, required slots, optional slots. A slot is a part of the path (`:id`), a header (capital
/// first letter), the `body`, or a parameter of the query. Requests that change nothing come first.
const ROUTES: &[(&str, &[Slot], &[Slot])] = &[
    // The exception: these two cursors change with time, so they are used and deleted at once.
    ("POST /v1/cursors/to-park/failing/park", &[("id", IDS)], &[]),
    ("POST /v1/cursors/to-drop/failing/drop", &[], &[("id", IDS)]),
    ("DELETE /v1/cursors/:name", &[(":name", FAILING_CURSORS)], &[]),
    (
        "GET /v1/transactions",
        &[],
        &[
            ("after", &["0", "{position}", "+{position}", "{head}", "18446744073709551615"]),
            ("limit", NUMBERS),
            ("latest", &["1", "3", "1000"]),
        ],
    ),
    ("GET /v1/transactions", &[("latest", &["5"])], &[("register", REGISTERS), ("until", STARTS)]),
    ("GET /v1/transactions/:id", &[(":id", IDS)], &[("unknown", &["1"])]),
    ("GET /v1/transactions/:id/body", &[(":id", IDS)], &[("unknown", &["1"])]),
    ("GET /v1/transactions/:id/holders", &[(":id", IDS)], &[("wanted", NUMBERS), ("wait", WAITS)]),
    (
        "GET /v1/transactions/:id/trace",
        &[(":id", IDS)],
        &[("wait", &["0", "1", "3600001", "18446744073709551615"])],
    ),
    (
        "GET /v1/subscribe",
        &[],
        &[
            ("from", STARTS),
            ("register", REGISTERS),
            ("origin", PEERS),
            ("bodies", &["none", "base64"]),
            ("Last-Event-ID", &["0", "{position}", "{head}"]),
            ("Sec-Fetch-Site", &["none", "same-origin", "same-site", "cross-site"]),
        ],
    ),
    (
        "GET /v1/subscribe",
        &[
            ("cursor", &["billing"]),
            (
                "User-Agent",
                &[
                    "Mozilla/5.0",
                    "Mozilla/5.0 (compatible; Monitor/1.0)",
                    "Mozilla/4.0",
                    "curl/8.5.0",
                    CHROME,
                ],
            ),
            (
                "Accept",
                &[
                    "*/*",
                    "application/json",
                    "text/event-stream",
                    "text/html, image/gif, image/jpeg, */*; q=.2",
                ],
            ),
        ],
        &[("Sec-Fetch-Site", &["none", "same-origin", "cross-site"])],
    ),
    (
        "GET /v1/subscribe",
        &[("cursor", &["billing"]), ("User-Agent", &[CHROME]), ("Accept", &["*/*"])],
        &[("Accept-Language", &["*", "en-US,en;q=0.9"])],
    ),
    ("GET /v1/cursors", &[], &[("unknown", &["1"])]),
    ("GET /v1/cursors/:name", &[(":name", CURSORS)], &[]),
    ("GET /v1/cursors/:name/parked", &[(":name", &["retried", "billing"])], &[]),
    ("GET /v1/registers/solo.test/payroll/erasures", &[], &[("limit", NUMBERS)]),
    ("GET /v1/outbox", &[], &[("limit", NUMBERS)]),
    ("GET /v1/quarantine", &[], &[]),
    ("GET /v1/bans", &[], &[]),
    ("GET /v1/status", &[], &[("unknown", &["1"]), ("Accept", &["text/html"])]),
    ("GET /v1/peers", &[], &[]),
    ("GET /v1/members", &[], &[]),
    ("GET /v1/registers", &[], &[("limit", NUMBERS)]),
    ("GET /v1/registers/solo.test/payroll", &[], &[]),
    ("GET /v1/events", &[("follow", FLAGS)], &[("recent", &["0", "+0"])]),
    ("GET /v1/events/admin", &[], &[("recent", NUMBERS), ("kind", &["ban", "absent"])]),
    ("GET /v1/problems", &[], &[("all", &["true", "false"])]),
    (
        "GET /v1/open-registers",
        &[],
        &[("search", REGISTERS), ("sort", COLUMNS), ("offset", NUMBERS), ("limit", NUMBERS)],
    ),
    (
        "POST /v1/problems/mutes",
        &[("code", PROBLEMS)],
        &[("subject", &["other"]), ("duration", &["1h", "3600000"])],
    ),
    ("DELETE /v1/problems/mutes?code=CursorParked&subject=other", &[], &[]),
    ("DELETE /v1/problems/mutes", &[("code", PROBLEMS)], &[("subject", &["other"])]),
    ("POST /v1/store/accept-loss", &[], &[]),
    ("POST /v1/ping", &[("who", PEERS)], &[("wait", WAITS)]),
    ("POST /v1/quarantine/retry", &[], &[]),
    ("POST /v1/outbox/retry", &[], &[("id", IDS)]),
    (
        "GET /v1/subscribe",
        &[("cursor", CURSORS)],
        &[("from", &["latest", "{position}"]), ("bodies", &["none"])],
    ),
    // Waits until the cursor's subscription has read the store; the next requests wait only 50 ms.
    ("POST /v1/cursors/shared/take?max=1&lease=1h&wait=30000", &[], &[]),
    (
        "POST /v1/cursors/:name/take",
        &[(":name", &["shared", "Upper"])],
        &[("max", &["0", "1"]), ("lease", &["1h", "3600000"])],
    ),
    ("POST /v1/cursors/shared/extend?batch=1-1", &[], &[("lease", &["1h"]), ("processed", NUMBERS)]),
    ("POST /v1/cursors/shared/extend?batch=1-1", &[("results", &["a", "-f"])], &[("reason", &["grüße"])]),
    ("POST /v1/cursors/shared/take?max=0&done=1-1", &[("results", &["a", "-f"])], &[]),
    ("POST /v1/cursors/ordered/take?max=1&lease=1h&wait=30000&ordered=true", &[], &[]),
    ("POST /v1/cursors/moved/move", &[("to", STARTS)], &[]),
    ("POST /v1/cursors/shared/release", &[], &[]),
    ("POST /v1/cursors/ordered/release", &[], &[]),
    ("POST /v1/cursors/retried/parked/retry", &[], &[("id", IDS)]),
    ("POST /v1/cursors/dropped/parked/drop", &[], &[("id", IDS)]),
    ("DELETE /v1/cursors/:name", &[(":name", CURSORS)], &[]),
    (
        "POST /v1/transactions",
        &[("wait", WAITS)],
        &[
            ("register", REGISTERS),
            ("ack", &["local", "1", "+1", "01", "64"]),
            ("Idempotency-Key", &["stored", "new", "new", "", "a b", "\"quoted\"", "{long}"]),
            (
                "Content-Type",
                &["application/json", "application/x-www-form-urlencoded", "multipart/form-data"],
            ),
            ("Content-Encoding", &["gzip"]),
            ("Authorization", &["Bearer unasked", "Basic YTpi"]),
            ("body", &["text", "{long}"]),
        ],
    ),
    ("POST /v1/transactions", &[("header", HEADERS)], &[]),
    (
        "POST /v1/submissions",
        &[
            (
                "body",
                &[
                    r#"{"submissions": [{"body": "YQ==", "register": "orders", "headers": {"A": "1"}}]}"#,
                    r#"{"submissions": [{"body": "", "register": "orders", "key": "stored"}, {"body": "?"}]}"#,
                    r#"{"submissions": [{"body": "YQ==", "register": "solo.test/payroll", "private": true}]}"#,
                    r#"{"submissions": []}"#,
                ],
            ),
            ("wait", WAITS),
        ],
        &[("ack", &["local", "1"])],
    ),
    (
        "POST /v1/private-transactions",
        &[("register", &["solo.test/payroll"]), ("wait", WAITS)],
        &[("ack", &["local", "1"])],
    ),
    (
        "POST /v1/registers",
        &[(
            "body",
            &[
                r#"{"name": "one", "members": ["spiffe://solo.test/solo/other"]}"#,
                r#"{"name": "solo.test/two", "retentionAge": "90"}"#,
            ],
        )],
        &[],
    ),
    (
        "POST /v1/registers/solo.test/one/add",
        &[("body", &[r#"{"peers": ["spiffe://solo.test/solo/third"]}"#])],
        &[],
    ),
    (
        "POST /v1/registers/solo.test/one/retention",
        &[("body", &[r#"{"age": "30d"}"#, r#"{"age": "90"}"#, r#"{"age": "none"}"#])],
        &[],
    ),
    (
        "POST /v1/registers/solo.test/one/remove",
        &[("body", &[r#"{"peers": ["third"], "force": true}"#])],
        &[],
    ),
    (
        "POST /v1/registers/solo.test/one/leave",
        &[("body", &[r#"{"dryRun": true}"#, r#"{"force": true}"#])],
        &[],
    ),
    ("POST /v1/registers/solo.test/one/rejoin", &[], &[]),
    (
        "POST /v1/bans",
        &[("who", PEERS)],
        &[("reason", &["", "grüße"]), ("duration", &["0", "3600000", "1h", "18446744073709551615"])],
    ),
    ("DELETE /v1/bans", &[("who", PEERS)], &[]),
    ("POST /v1/outbox/discard", &[], &[("id", IDS)]),
    ("POST /v1/drain", &[], &[("wait", WAITS), ("leave", FLAGS)]),
    ("POST /v1/resume", &[], &[]),
    // The effects of all of the above.
    ("GET /v1/subscribe", &[], &[]),
    ("GET /v1/cursors", &[], &[]),
    ("GET /v1/bans", &[], &[]),
    ("GET /v1/registers", &[], &[]),
    // Last, because only one twin accepts it.
    ("POST /v1/transactions", &[("register", &["solo.test/undeclared"])], &[]),
];

#[test]
fn requests_to_the_first_release_have_the_same_effect_today() -> anyhow::Result<()> {
    compare(all_released_programs!("requests_to_the_first_release_have_the_same_effect_today")[0])
}

#[test]
fn requests_to_the_second_release_have_the_same_effect_today() -> anyhow::Result<()> {
    compare(all_released_programs!("requests_to_the_second_release_have_the_same_effect_today")[1])
}

#[test]
fn requests_to_the_third_release_have_the_same_effect_today() -> anyhow::Result<()> {
    compare(all_released_programs!("requests_to_the_third_release_have_the_same_effect_today")[2])
}

#[test]
fn requests_to_the_fourth_release_have_the_same_effect_today() -> anyhow::Result<()> {
    compare(all_released_programs!("requests_to_the_fourth_release_have_the_same_effect_today")[3])
}

fn compare(programs: &Released) -> anyhow::Result<()> {
    let twins = Twins::prepare(programs)?;
    let _running = twins.start()?;
    let mut generator = Generator::new();
    let mut comparison = Comparison::new(Area::Rest, programs.release)?;
    for (route, required, optional) in ROUTES {
        for input in generator.inputs(required, optional) {
            let send = |peer: &Solo| send(&twins, peer, route, &input);
            comparison
                .compare(&format!("{route} {input:?}"), send(&twins.released)?, || send(&twins.today))?;
        }
        if required.iter().any(|(name, _)| *name == "cursor") {
            twins.await_unsubscribed();
        }
    }
    comparison.finish(200)
}

fn send(twins: &Twins, peer: &Solo, route: &str, input: &Input) -> anyhow::Result<Outcome> {
    let (method, path) = route.split_once(' ').unwrap_or_default();
    let mut target = path.to_owned();
    let mut body = String::new();
    let mut request = Request::builder().method(method).header("host", peer.api());
    for (name, value) in input {
        let value = twins.expand(value);
        if name.starts_with(':') {
            target = target.replace(name, &percent_encode(&value));
        } else if name.starts_with(char::is_uppercase) {
            request = request.header(*name, value);
        } else if *name == "body" {
            body = value;
        } else {
            let separator = if target.contains('?') { '&' } else { '?' };
            write!(target, "{separator}{name}={}", percent_encode(&value))?;
        }
    }
    let has_caught_up = |body: &[u8]| {
        let end = String::from_utf8_lossy(&body[body.len().saturating_sub(200)..]);
        end.ends_with("\n\n") && end.contains("event: caught-up")
    };
    let response = http_client::send(
        &peer.api(),
        request.uri(target).body(Full::new(Bytes::from(body)))?,
        has_caught_up,
    )?;
    let text = String::from_utf8_lossy(&response.body);
    if response.status >= 400 {
        return Ok(Err(format!("{} {text}", response.status)));
    }
    let media =
        response.headers.get("content-type").and_then(|media| media.to_str().ok()).unwrap_or_default();
    let content = match media {
        "application/json" => serde_json::from_str(&text)?,
        "text/event-stream" => text.split("\n\n").filter_map(parse_event).collect(),
        _ => hex::encode(Sha256::digest(&response.body)).into(),
    };
    Ok(Ok(json!({ "status": response.status, "media": media, "content": twins.normalize(content) })))
}

fn parse_event(lines: &str) -> Option<Value> {
    let field = |name: &str| lines.lines().find_map(|line| line.strip_prefix(name));
    Some(json!({ field("event: ")?: serde_json::from_str::<Value>(field("data: ")?).ok()? }))
}

fn percent_encode(text: &str) -> String {
    let encode = |byte: u8| {
        if byte.is_ascii_alphanumeric() { char::from(byte).to_string() } else { format!("%{byte:02X}") }
    };
    text.bytes().map(encode).collect()
}
