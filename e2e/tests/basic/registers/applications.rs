//! Application tokens: each application writes and reads only the registers that `listen.applicationsFile`
//! gives it.

use anyhow::{Context as _, ensure};
use sorcha_e2e::client::{SOON, create_open, items, run_register_command};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::plain::{Answer, Connection};
use sorcha_e2e::process::Process;
use sorcha_e2e::wait;

use crate::registers::harness::{ORDERS, ensure_refused};

const INVOICES: &str = "solo.test/invoices";
const ADMIN: &str = "token-of-the-administrator";
pub(crate) const SHOP: &str = "token-of-the-application-shop";

fn write_applications(peer: &Solo, read: &str) -> anyhow::Result<()> {
    let text = format!(
        "applications:\n- {{name: shop, tokenFile: shop.token, write: [{ORDERS}], read: [{read}]}}\n"
    );
    Ok(std::fs::write(peer.path().join("applications.yaml"), text)?)
}

/// Gives a peer the application `shop` and a token that may do everything, from its next start.
pub(crate) fn require_tokens(peer: &Solo) -> anyhow::Result<()> {
    std::fs::write(peer.path().join("admin.token"), ADMIN)?;
    std::fs::write(peer.path().join("shop.token"), SHOP)?;
    write_applications(peer, &format!("{INVOICES}, 'news-*'"))?;
    peer.require_tokens()
}

/// Sends `METHOD PATH` with a token; an empty one is left out.
pub(crate) fn send(peer: &Solo, token: &str, request: &str, body: &str) -> anyhow::Result<Answer> {
    let (method, path) = request.split_once(' ').context("a method and a path")?;
    let token = if token.is_empty() { String::new() } else { format!("authorization: Bearer {token}\r\n") };
    let headers = format!("connection: close\r\ncontent-type: application/json\r\n{token}");
    Connection::open(&peer.api(), SOON)?.send(method, path, &headers, body.as_bytes())
}

/// Starts a peer that requires tokens, and waits until it answers.
pub(crate) fn start_with_tokens(peer: &Solo) -> anyhow::Result<Process> {
    let running = peer.spawn()?;
    let answers = || send(peer, ADMIN, "GET /v1/status", "").ok().filter(|answer| answer.code == 200);
    running.await_ready("the peer answers", SOON, answers)?;
    Ok(running)
}

#[test]
fn an_application_writes_orders_and_reads_invoices_and_nothing_else() -> anyhow::Result<()> {
    let peer = &Solo::prepare("till")?;
    let running = peer.start()?;
    for name in [ORDERS, INVOICES] {
        run_register_command(peer, &["create", name, "--members", "till"])?;
    }
    create_open(&[peer], "news-local")?;
    create_open(&[peer], "salaries")?;
    running.stop()?;
    require_tokens(peer)?;
    let _running = start_with_tokens(peer)?;

    let try_submit =
        |token, name| send(peer, token, &format!("POST /v1/transactions?register={name}"), "text");
    let submit = |token, name| {
        let answer = try_submit(token, name)?;
        Ok::<_, anyhow::Error>(answer.json()["id"].as_str().with_context(|| answer.body.clone())?.to_owned())
    };
    let [order, invoice, news] =
        [submit(SHOP, ORDERS)?, submit(ADMIN, INVOICES)?, submit(ADMIN, "news-local")?];
    submit(ADMIN, "salaries")?;
    for token in ["", "a-token-that-is-not-listed"] {
        assert_eq!(try_submit(token, ORDERS)?.code, 401, "also on the peer's machine");
    }
    let refused = try_submit(SHOP, INVOICES)?;
    for expected in ["shop", INVOICES] {
        ensure_refused(&refused, 403, expected)?;
    }

    let read = |id: &str| send(peer, SHOP, &format!("GET /v1/transactions/{id}/body"), "");
    assert_eq!(read(&invoice)?, Answer { code: 200, body: "text".to_owned() });
    ensure_refused(&read(&order)?, 403, "shop")?;
    ensure_refused(&send(peer, SHOP, &format!("GET /v1/subscribe?register={ORDERS}"), "")?, 403, ORDERS)?;
    let page = send(peer, SHOP, "GET /v1/transactions", "")?.json();
    let listed: Vec<_> = items(&page["transactions"]).iter().filter_map(|one| one["id"].as_str()).collect();
    assert_eq!(listed, [invoice.as_str(), news.as_str()]);
    let add = send(peer, SHOP, &format!("POST /v1/registers/{ORDERS}/add"), r#"{"peers": ["friend"]}"#)?;
    ensure!(add.code == 403, "an application changes no register: {add:?}");

    write_applications(peer, ORDERS)?;
    wait::until("the changed file applies", SOON, || read(&order).ok().filter(|answer| answer.code == 200))?;
    ensure_refused(&read(&invoice)?, 403, "shop")
}
