//! Sorcha's routes for peers do what they say, with Sorcha's answers and rights, and unknown routes are not
//! found.

use anyhow::ensure;
use serde_json::{Value, json};
use sorcha_e2e::client::items;

use crate::bridge::REGISTER;
use crate::bridge::installation::redis::skip_without_redis;
use crate::bridge::installation::tenant::ORGANISATION;
use crate::bridge::site::{self, Sharing};

#[test]
fn a_peer_is_banned_unbanned_and_reset_by_members_of_an_organisation() -> anyhow::Result<()> {
    skip_without_redis!();
    let [home, copy] = &site::start_sharing(Sharing::Listed, ["home", "copy"])?;
    home.bridge.await_answer("/api/peers/copy", |_| true)?;
    let call = |method, path: &str, token: Option<&str>| {
        let body = if path.ends_with("ban") && method == "POST" {
            json!({ "reason": "a test" })
        } else {
            Value::Null
        };
        home.bridge
            .send(method, &format!("/api/peers/{path}"), token, &body)
            .map(|answer| (answer.code, answer.json()))
    };
    let bans = || anyhow::Ok(home.peer.solo.cli(&["bans", "-o", "json"])?.ok()?.text());
    let member = home.tokens().user(Some(ORGANISATION), &["Member"]);
    let service = home.tokens().service();
    for (method, action) in [("POST", "ban"), ("DELETE", "ban"), ("POST", "reset")] {
        let refused = [
            (None, 401),
            (Some(copy.tokens().administrator()), 401),
            (Some(home.tokens().user(None, &[])), 403),
        ];
        for (token, code) in refused {
            ensure!(
                call(method, &format!("copy/{action}"), token.as_deref())?.0 == code,
                "{method} {action}: not {code}"
            );
        }
        let (code, answer) = call(method, &format!("unknown-peer/{action}"), Some(&member))?;
        ensure!(code == 404 && answer["error"].is_string(), "{method} {action}: {code} {answer}");
    }
    ensure!(!bans()?.contains(&copy.uri()) && call("DELETE", "copy/ban", Some(&member))?.0 == 409);

    let (code, answer) = call("POST", "copy/ban", Some(&member))?;
    ensure!(code == 200 && answer["peerId"] == "copy" && answer["isBanned"] == true, "{code} {answer}");
    ensure!(
        answer["banReason"] == "a test" && answer["bannedAt"].is_string() && bans()?.contains(&copy.uri()),
        "{answer}"
    );
    ensure!(call("POST", "copy/ban", Some(&member))?.0 == 409);
    home.bridge
        .await_answer("/api/peers/copy", |peer| peer["isBanned"] == true && peer["banReason"] == "a test")?;

    let (code, answer) = call("DELETE", "copy/ban", Some(&service))?;
    ensure!(code == 200 && answer["isBanned"] == false && !bans()?.contains(&copy.uri()), "{code} {answer}");
    let (code, answer) = call("POST", "copy/reset", Some(&service))?;
    ensure!(code == 200 && answer["peerId"] == "copy" && answer["failureCount"] == 0, "{code} {answer}");
    ensure!(answer["previousFailureCount"].is_u64(), "{answer}");
    home.bridge.await_answer("/api/peers/copy", |peer| peer["isBanned"] == false).map(drop)
}

#[test]
fn unknown_routes_are_not_found_and_nothing_is_counted_that_did_not_happen() -> anyhow::Result<()> {
    skip_without_redis!();
    let [home, _copy] = &site::start_sharing(Sharing::Listed, ["home", "copy"])?;
    let token = home.tokens().administrator();
    let below_register = format!("/api/registers/{REGISTER}/nothing");
    for path in
        ["/api/no-such-route", "/api/peers/copy/nothing", &below_register, "/bridge/nothing/more", "/nothing"]
    {
        for method in ["GET", "POST", "PUT", "DELETE"] {
            let answer = home.bridge.send(method, path, Some(&token), &json!({ "a": 1 }))?;
            ensure!(answer.code == 404, "{method} {path}: {answer:?}");
        }
    }
    ensure!(home.bridge.send("DELETE", "/api/peers", Some(&token), &Value::Null)?.code == 405);

    let quality = home.bridge.await_answer("/api/peers/quality", |listed| !items(listed).is_empty())?;
    let counts = ["totalRequests", "successfulRequests", "failedRequests", "successRate"]
        .map(|name| quality[0][name].as_f64());
    ensure!(counts == [Some(0.0); 4], "{quality}");
    Ok(())
}
