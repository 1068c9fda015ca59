//! The ways to say "private or not at all": a route, two methods, an option, a right of an application and a
//! setting.

use anyhow::ensure;
use sorcha_e2e::client::{SOON, create_open, get, id_of, run_register_command, submit, try_submit};
use sorcha_e2e::http_client::call_grpc;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::plain::{self, Answer, Connection};
use sorcha_e2e::programs::ProgramOutput;

use crate::registers::applications::{SHOP, require_tokens, send, start_with_tokens};
use crate::registers::harness::{ORDERS, contains_text, create, ensure_refused};

const PRIVATE_ROUTE: &str = "/v1/private-transactions";
const OPEN_ROUTE: &str = "/v1/transactions";
/// A status code of gRPC.
const FAILED_PRECONDITION: &str = "9";

fn post(peer: &Solo, route: &str, register: &str, key: &str) -> anyhow::Result<Answer> {
    let key = if key.is_empty() { String::new() } else { format!("idempotency-key: {key}\r\n") };
    Connection::open(&peer.api(), SOON)?.send("POST", &format!("{route}?register={register}"), &key, b"text")
}

/// Calls `SubmitPrivate` with an empty body, and returns the status code.
fn call_submit_private(peer: &Solo, register: &str) -> anyhow::Result<String> {
    // A frame of gRPC around field 1 of a `SubmitRequest`.
    let bytes = u8::try_from(register.len())?;
    let message = [&[0x0a, bytes], register.as_bytes()].concat();
    Ok(call_grpc(&peer.api(), "sorcha.peer.v1.Node/SubmitPrivate", &message)?.0)
}

/// `submit --private`, which calls `SubmitPrivateStream`.
fn run_submit_private(peer: &Solo, register: &str) -> anyhow::Result<ProgramOutput> {
    peer.cli(&["submit", "--private", "--register", register, "--text", "text", "-o", "json"])
}

#[test]
fn a_submission_that_must_be_private_is_refused_under_any_other_label() -> anyhow::Result<()> {
    let peer = &Solo::prepare("owner")?;
    peer.configure("registers: {open: [solo.test/listed]}\n")?;
    let _running = peer.start()?;
    create(peer, ORDERS, &[peer])?;
    for label in ["", "orders", "news", "solo.test/listed", "partner.example/orders"] {
        ensure_refused(&post(peer, PRIVATE_ROUTE, label, "")?, 409, "must stay private")?;
        assert_eq!(call_submit_private(peer, label)?, FAILED_PRECONDITION);
        let output = run_submit_private(peer, label)?;
        ensure!(output.code == Some(4) && output.err.contains("must stay private"), "{output:?}");
    }
    assert_eq!(get(peer, "/v1/status")?["transactions"], 0);

    let answer = post(peer, PRIVATE_ROUTE, ORDERS, "")?;
    ensure!(answer.code == 201 && answer.json()["private"] == true, "{answer:?}");
    assert_eq!(call_submit_private(peer, ORDERS)?, "0");
    assert_eq!(run_submit_private(peer, ORDERS)?.ok()?.json()?["private"], true);
    Ok(())
}

#[test]
fn a_retry_succeeds_after_an_erasure_and_a_reused_key_is_refused() -> anyhow::Result<()> {
    let peer = &Solo::launch("owner")?;
    post(peer, OPEN_ROUTE, "news", "open")?;
    create(peer, ORDERS, &[peer])?;
    let id = id_of(&post(peer, OPEN_ROUTE, ORDERS, "private")?.json())?;
    run_register_command(peer, &["erase", ORDERS, &id, "--reason", "test", "--yes"])?;
    for route in [OPEN_ROUTE, PRIVATE_ROUTE] {
        let retry = post(peer, route, ORDERS, "private")?;
        ensure!(retry.code == 200 && retry.json()["private"] == true, "{retry:?}");
        ensure_refused(&post(peer, route, ORDERS, "open")?, 422, "in the register 'news'")?;
    }
    ensure_refused(&post(peer, OPEN_ROUTE, "news", "private")?, 422, ORDERS)?;
    let path = format!("{OPEN_ROUTE}?register={ORDERS}");
    let changed = plain::request(&peer.api(), "POST", &path, Some("private"), b"next", SOON)?;
    ensure_refused(&changed, 422, "another body")
}

#[test]
fn an_application_with_a_private_right_publishes_nothing_open_under_it() -> anyhow::Result<()> {
    let peer = &Solo::prepare("till")?;
    let running = peer.start()?;
    for name in [ORDERS, "solo.test/salaries"] {
        create(peer, name, &[peer])?;
    }
    create_open(&[peer], "news")?;
    running.stop()?;
    require_tokens(peer)?;
    let rights = "write: ['news*', 'solo.tset/*'], writePrivate: ['*/orders', news-internal]";
    let applications = format!("applications:\n- {{name: shop, tokenFile: shop.token, {rights}}}\n");
    std::fs::write(peer.path().join("applications.yaml"), applications)?;
    let _running = start_with_tokens(peer)?;

    let post = |route: &str, label: &str| send(peer, SHOP, &format!("POST {route}?register={label}"), "text");
    for route in [OPEN_ROUTE, PRIVATE_ROUTE] {
        assert_eq!(post(route, ORDERS)?.json()["private"], true);
        for label in ["partner.example/orders", "news-internal"] {
            ensure_refused(&post(route, label)?, 409, "must stay private")?;
        }
        assert_eq!(post(route, "solo.test/salaries")?.code, 403);
    }
    assert_eq!(post(OPEN_ROUTE, "news")?.json()["private"], false);
    let near = post(OPEN_ROUTE, "solo.tset/salaries")?;
    ensure!(
        near.code == 409 && !contains_text(&near.json()["detail"], "solo.test"),
        "it may not know the name: {near:?}"
    );

    let token = peer.path().join("shop.token").display().to_string();
    let run = |label| {
        peer.cli(&["--token-file", &token, "submit", "--private", "--register", label, "--text", "a"])
    };
    assert_eq!((run(ORDERS)?.code, run("news")?.code), (Some(0), Some(4)));
    Ok(())
}

#[test]
fn with_only_listed_registers_every_other_submission_is_private_or_refused() -> anyhow::Result<()> {
    let peer = &Solo::prepare("owner")?;
    peer.configure("registers: {onlyListed: true, open: [news]}\n")?;
    let _running = peer.start()?;
    create(peer, ORDERS, &[peer])?;
    for label in [ORDERS, "news"] {
        submit(peer, label, b"text")?;
    }
    for label in ["", "orders", "News", "partner.example/orders"] {
        ensure_refused(&try_submit(peer, label, b"secret")?, 409, "registers.onlyListed")?;
    }
    Ok(())
}
