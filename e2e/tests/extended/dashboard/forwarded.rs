//! The network dashboard at a forwarded port, with several networks as the operator of a cluster has them.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};

use anyhow::{Context as _, ensure};
use serde_json::json;
use sorcha_e2e::browser::Browser;
use sorcha_e2e::network::Network;
use sorcha_e2e::require;

use super::{NOTICED, await_text, click, page_contains};

/// The name of each network, and the address of its dashboard.
type Dashboards = [(&'static str, String); 2];

/// Serves the dashboards of two local networks as one, at another port. Returns its address.
fn forward(dashboards: Dashboards) -> anyhow::Result<String> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = listener.local_addr()?.to_string();
    std::thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let dashboards = dashboards.clone();
            std::thread::spawn(move || forward_request(&client, &dashboards));
        }
    });
    Ok(address)
}

/// Passes on one request without a body. Its `Host` and `Origin` stay those of the forwarded port.
fn forward_request(mut client: &TcpStream, dashboards: &Dashboards) -> anyhow::Result<()> {
    let lines = BufReader::new(client).lines().map_while(Result::ok).take_while(|line| !line.is_empty());
    let head: Vec<String> = lines.filter(|line| !line.starts_with("Connection:")).collect();
    let path = head.first().and_then(|line| line.split(' ').nth(1)).context("a request")?;
    if path == "/v1/networks" {
        let networks = dashboards.each_ref().map(|(name, _)| json!({"namespace": "local", "name": name}));
        return Ok(write!(client, "HTTP/1.0 200 OK\r\n\r\n{}", json!({ "networks": networks }))?);
    }
    let (_, address) = dashboards.iter().find(|(name, _)| path.contains(name)).unwrap_or(&dashboards[0]);
    let mut server = TcpStream::connect(address)?;
    write!(server, "{}\r\nConnection: close\r\n\r\n", head.join("\r\n"))?;
    Ok(std::io::copy(&mut server, &mut client).map(drop)?)
}

#[test]
fn nothing_of_one_network_is_shown_under_the_name_of_another() -> anyhow::Result<()> {
    let browser = require!(Browser::start(1280, 1100)?);
    let mut ledger = Network::start("ledger", 1)?;
    let mut orders = Network::start("orders", 1)?;
    let address = forward([("ledger", ledger.dashboard()?), ("orders", orders.dashboard()?)])?;
    let choose = |network: &str| {
        let list = "document.getElementById('which')";
        browser
            .run(&format!("{list}.value = 'local/{network}'; {list}.dispatchEvent(new Event('change'))"))?;
        browser.text()
    };

    browser.open(&format!("http://{address}/?network=local/deleted"))?;
    await_text(&browser, "where", "there is no network local/deleted")?;
    ensure!(!browser.text()?.contains("-peers-0"));

    choose("orders")?;
    browser.until("its peer", NOTICED, &page_contains("orders-peers-0"))?;
    click(&browser, "#test-do")?;
    await_text(&browser, "test-said", "all 1 after")?;
    ensure!(!choose("ledger")?.contains("orders-peers-0"));
    browser.until("the other peer", NOTICED, &page_contains("ledger-peers-0"))?;
    ensure!(!browser.text()?.contains("all 1 after"));
    ensure!(browser.run("return location.search")? == "?network=local%2Fledger");
    Ok(())
}
