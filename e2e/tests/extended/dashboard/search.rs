//! Finding a transaction in a peer's dashboard, paging through all of them, and many tabs at once.

use anyhow::ensure;
use serde_json::json;
use sorcha_e2e::browser::Browser;
use sorcha_e2e::client::{run_register_command, submit};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::skip;

use super::{HOSTILE, NO_BROWSER, NOTICED, element_contains, page_contains};

const SHOWN_BODY: &str = "document.querySelector('#found pre')?.textContent";

/// Fills one field of the search form, and searches.
fn search(browser: &Browser, field: &str, value: &str) -> anyhow::Result<()> {
    let fill = format!("document.getElementById('search-{field}').value = {}", json!(value));
    browser.run(&format!("{fill}; document.querySelector('#search button').click()")).map(drop)
}

#[test]
fn an_order_is_found_and_shown_with_its_numbers_unchanged_and_its_cursors() -> anyhow::Result<()> {
    let Some(browser) = Browser::start(1280, 900)? else {
        skip!("dashboard", NO_BROWSER);
    };
    let peer = Solo::prepare("alice")?;
    let _running = peer.start()?;
    let order = format!(r#"{{"order":1001,"2":12345678901234567890.10,"1":[ ],"by":"Zo\u00eb {HOSTILE}"}}"#);
    let id = submit(&peer, "orders&header=type:order", order.as_bytes())?;
    submit(&peer, "orders&header=type:refund", b"refund of 1001")?;
    submit(&peer, "orders", b"\xff\x00A")?;
    peer.cli(&["tail", "--cursor", "billing", "--count", "1"])?.ok()?;

    browser.open(&format!("http://{}/dashboard/#transactions", peer.admin()))?;
    browser.until("the latest", NOTICED, &page_contains("binary data"))?;
    browser.until("their latency", NOTICED, &element_contains("latest", "Latency"))?;
    search(&browser, "text", "1001")?;
    browser.until("both", NOTICED, &page_contains("2 found. Searched 3 transactions."))?;
    search(&browser, "header", "type:order")?;
    browser.until("the order", NOTICED, &page_contains("1 found."))?;
    ensure!(browser.run("return location.hash")? == "#transactions?text=1001&header=type%3Aorder");
    ensure!(browser.run("return document.querySelector('#latest mark').textContent")? == "1001");

    browser.run("document.querySelector('#latest a').click()")?;
    let formatted = format!(
        "{{\n  \"order\": 1001,\n  \"2\": 12345678901234567890.10,\n  \"1\": [],\n  \"by\": \"Zoë {HOSTILE}\"\n}}"
    );
    browser.until("formatted JSON", NOTICED, &format!("{SHOWN_BODY} === {}", json!(formatted)))?;
    ensure!(browser.run("return location.hash")? == format!("#transactions/{id}"));
    browser.until("the cursor", NOTICED, &element_contains("passed-table", "billinghas passed it"))?;
    browser.run("document.querySelector('.choices button:nth-child(2)').click()")?;
    browser.until("the text as it is", NOTICED, &format!("{SHOWN_BODY} === {}", json!(order)))?;
    ensure!(browser.run("return document.images.length")? == 0, "a body was taken for HTML");
    browser.run("history.back()")?;
    browser.until("the search again", NOTICED, &page_contains("1 found."))
}

#[test]
fn an_erased_body_leaves_its_open_page() -> anyhow::Result<()> {
    const WAGES: &str = "solo.test/wages";
    let Some(browser) = Browser::start(390, 800)? else {
        skip!("dashboard", NO_BROWSER);
    };
    let peer = Solo::prepare("alice")?;
    let _running = peer.start()?;
    run_register_command(&peer, &["create", "wages"])?;
    let id = submit(&peer, WAGES, b"wage of Bob")?;
    browser.open(&format!("http://{}/dashboard/#transactions/{}", peer.admin(), &id[..8]))?;
    browser.until("the body", NOTICED, &format!("{SHOWN_BODY} === 'wage of Bob'"))?;
    run_register_command(&peer, &["erase", WAGES, &id, "--reason=request 1"])?;
    browser.until("the erasure", NOTICED, &format!("{} && !{SHOWN_BODY}", page_contains("erased the body")))
}

#[test]
fn pages_reach_all_transactions_of_one_batch_and_a_search_can_be_cancelled() -> anyhow::Result<()> {
    let Some(browser) = Browser::start(1280, 900)? else {
        skip!("dashboard", NO_BROWSER);
    };
    let peer = Solo::prepare("alice")?;
    let _running = peer.start()?;
    let batch = vec![json!({"register": "orders", "body": "eA=="}); 300];
    let batch = json!({ "submissions": batch }).to_string();
    let answer =
        sorcha_e2e::plain::request(&peer.api(), "POST", "/v1/submissions", None, batch.as_bytes(), NOTICED)?;
    ensure!(answer.code < 300, "{}", answer.body);

    browser.open(&format!("http://{}/dashboard/#transactions?register=orders", peer.admin()))?;
    browser.run("window.seen = new Set()")?;
    for first in (1..300).step_by(25) {
        browser.until("the next page", NOTICED, &page_contains(&format!("{first} to {} of", first + 24)))?;
        browser.run(
            "for (const link of document.querySelectorAll('#latest a')) seen.add(link.href);
             document.querySelector('#transaction-list .pager button:last-child').click()",
        )?;
    }
    ensure!(browser.run("return seen.size")? == 300);

    // The peer cannot answer between two clicks of one script.
    browser.run(
        "document.getElementById('search-text').value = 'y';
         document.querySelector('#search button').click();
         document.getElementById('search-cancel').click()",
    )?;
    browser.until("that it is cancelled", NOTICED, &page_contains("Cancelled."))?;
    browser.run("document.getElementById('search-continue').click()")?;
    browser.until("its end", NOTICED, &page_contains("0 found. Searched 300 transactions."))
}

#[test]
fn seven_tabs_of_one_peer_all_work() -> anyhow::Result<()> {
    let Some(browser) = Browser::start(1280, 900)? else {
        skip!("dashboard", NO_BROWSER);
    };
    let peer = Solo::prepare("alice")?;
    let _running = peer.start()?;
    browser.open(&format!("http://{}/dashboard/#events", peer.admin()))?;
    // Windows stay visible, so all of them keep reading.
    browser.run("window.tabs = [window]")?;
    let shows = |id: &str, text: &str| {
        format!("tabs.every((tab) => tab.document.getElementById('{id}')?.textContent.includes('{text}'))")
    };
    for _ in 1..7 {
        browser.run("tabs.push(open(location.href, '_blank', 'popup'))")?;
        browser.until("the new tab", NOTICED, &shows("name", "alice"))?;
    }
    run_register_command(&peer, &["create", "wages"])?;
    browser.until("a new event in each tab", NOTICED, &shows("events-table", "wages"))?;
    ensure!(browser.run("return tabs.every((tab) => tab.document.getElementById('stale').hidden)")? == true);
    Ok(())
}
