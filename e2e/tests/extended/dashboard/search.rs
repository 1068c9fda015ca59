//! Finding a transaction in a peer's dashboard, paging through all of them, and many tabs at once.

use anyhow::{Context as _, ensure};
use serde_json::json;
use sorcha_e2e::browser::Browser;
use sorcha_e2e::client::{run_register_command, submit};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::{peers, require};

use super::{HOSTILE, NOTICED, await_text, click, element_contains, page_contains};

const NEXT: &str = "#transaction-list .pager button:last-child";
const SHOWN_BODY: &str = "document.querySelector('#found pre')?.textContent";

/// Fills one field of the search form, and searches.
fn search(browser: &Browser, field: &str, value: &str) -> anyhow::Result<()> {
    let fill = format!("document.getElementById('search-{field}').value = {}", json!(value));
    browser.run(&format!("{fill}; document.querySelector('#search button').click()")).map(drop)
}

/// Chooses an option of a list in the search form.
fn choose(browser: &Browser, field: &str, value: &str) -> anyhow::Result<()> {
    let list = format!("document.getElementById('search-{field}')");
    browser.run(&format!("{list}.value = '{value}'; {list}.dispatchEvent(new Event('change'))")).map(drop)
}

/// Loads the page again, and waits until it shows `text`.
fn reload(browser: &Browser, text: &str) -> anyhow::Result<()> {
    browser.run("window.isOld = true; location.reload()")?;
    browser.until(text, NOTICED, &format!("!window.isOld && {}", page_contains(text)))
}

#[test]
fn an_order_is_found_and_shown_with_its_numbers_unchanged_and_its_cursors() -> anyhow::Result<()> {
    let browser = require!(Browser::start(1280, 900)?);
    let peer = Solo::launch("alice")?;
    let order = format!(r#"{{"order":1001,"2":12345678901234567890.10,"1":[ ],"by":"Zo\u00eb {HOSTILE}"}}"#);
    let id = submit(&peer, "orders&header=type:order", order.as_bytes())?;
    submit(&peer, "orders&header=type:refund", b"refund of 1001")?;
    submit(&peer, "orders", b"\xff\x00A")?;
    peer.cli(&["tail", "--cursor", "billing", "--yes", "--count", "1"])?.ok()?;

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
    ensure!(
        browser.run("return location.hash")? == format!("#transactions/{id}?text=1001&header=type%3Aorder")
    );
    browser.until("the cursor", NOTICED, &element_contains("passed-table", "billinghas passed it"))?;
    browser.run("document.querySelector('.choices button:nth-child(2)').click()")?;
    browser.until("the text as it is", NOTICED, &format!("{SHOWN_BODY} === {}", json!(order)))?;
    ensure!(browser.run("return document.images.length")? == 0, "a body was taken for HTML");
    browser.run("history.back()")?;
    browser.until("the search again", NOTICED, &page_contains("1 found."))?;
    ensure!(browser.run("return document.title")? == "Search 1001, type:order · alice: Sorcha peer");

    click(&browser, "#latest a")?;
    reload(&browser, "Download")?;
    ensure!(
        browser.run("return document.title")? == format!("Transaction {} · alice: Sorcha peer", &id[..8])
    );
    click(&browser, "#found-back")?;
    browser.until("the search after a reload", NOTICED, &page_contains("1 found."))?;

    browser.run(&format!("location.hash = 'transactions/{id}?text=\"order\":1001'"))?;
    let marked =
        "[...document.querySelectorAll('#found [data-format=JSON] mark')].map((mark) => mark.textContent)";
    browser.until("a match across tokens", NOTICED, &format!("{marked}.join('') === '\"order\":1001'"))
}

#[test]
fn lists_are_understood_and_a_mistaken_search_gets_a_hint() -> anyhow::Result<()> {
    let browser = require!(Browser::start(1280, 900)?);
    let peer = Solo::launch("alice")?;
    let id = submit(&peer, "orders&header=type:refund&header=batch:b1", b"the refund")?;
    submit(&peer, "orders&header=type:refund&header=batch:b2", b"x")?;
    submit(&peer, "scans&header=order-id:1001", b"the scan")?;
    submit(&peer, "a,b", b"the comma")?;
    let open = |query: &str, text: &str| {
        browser.open("about:blank")?;
        browser.open(&format!("http://{}/dashboard/#transactions?{query}", peer.admin()))?;
        browser.until(query, NOTICED, &page_contains(text))
    };
    let follow_hint = |text: &str| {
        click(&browser, "#search-hints a")?;
        browser.until(text, NOTICED, &page_contains(text))
    };
    open("header=type:+refund,+batch:b1", "1 found.")?;
    open("register=a,b", "the comma")?;
    open("registers=order,+scans", "Did you mean orders?")?;
    follow_hint("3 found.")?;
    open("text=order-id:+1001", "0 found.")?;
    follow_hint("the scan")?;
    open(&format!("text={}", &id[..8]), "0 found.")?;
    follow_hint("the refund")
}

#[test]
fn times_are_in_the_zone_of_the_browser_and_a_day_begins_at_its_midnight() -> anyhow::Result<()> {
    let browser = require!(Browser::start(1280, 900)?);
    let peer = Solo::launch("alice")?;
    submit(&peer, "orders", b"x")?;
    browser.devtools("Emulation.setTimezoneOverride", &json!({"timezoneId": "Asia/Tokyo"}))?;
    browser.open(&format!("http://{}/dashboard/#transactions", peer.admin()))?;
    browser.until("the zone", NOTICED, &page_contains("GMT+9"))?;
    choose(&browser, "minutes", "between")?;
    search(&browser, "until", "2020-01-04")?;
    browser.until("nothing so early", NOTICED, &page_contains("0 found."))?;
    ensure!(browser.run("return location.hash")? == "#transactions?until=2020-01-03T15%3A00%3A00.000Z");
    choose(&browser, "minutes", "15")?;
    browser.until("the recent transaction", NOTICED, &page_contains("1 found."))?;

    let listed =
        browser.run("return document.querySelector('#latest td:nth-child(2)').textContent.slice(-14)")?;
    click(&browser, "#latest a")?;
    let same_time = element_contains("found-facts", listed.as_str().context("a time")?);
    browser.until("the same time on its page", NOTICED, &same_time)?;

    browser.run("const later = Date.now() + 16 * 60_000; Date.now = () => later")?;
    browser.run("location.hash = 'transactions?minutes=15&oldestFirst=true'")?;
    browser.until("nothing recent after 16 minutes", NOTICED, &page_contains("0 found."))
}

#[test]
fn a_long_body_opens_at_its_match_and_a_download_has_an_extension() -> anyhow::Result<()> {
    let browser = require!(Browser::start(1280, 900)?);
    let peer = Solo::launch("alice")?;
    let report = submit(&peer, "reports", format!("{}needle", "lorem ipsum ".repeat(25_000)).as_bytes())?;
    let scan = submit(&peer, "scans", b"%PDF-1.4\n\xff\x00")?;
    browser.open(&format!("http://{}/dashboard/#transactions/{report}", peer.admin()))?;
    browser.until("the beginning", NOTICED, &page_contains("The first 256 KiB"))?;
    click(&browser, "#found-body .tools > button:last-child")?;
    browser.until("the end", NOTICED, &format!("{SHOWN_BODY}.endsWith('needle')"))?;

    browser.run("location.hash = 'transactions?text=needle'")?;
    browser.until("the match", NOTICED, &page_contains("1 found."))?;
    click(&browser, "#latest a")?;
    let bottom =
        |selector: &str| format!("document.querySelector('{selector}').getBoundingClientRect().bottom");
    let is_in_view = format!("{} < {}", bottom("#found pre mark"), bottom("#found pre"));
    browser.until("the match in view", NOTICED, &is_in_view)?;

    browser.run(&format!("location.hash = 'transactions/{scan}'"))?;
    browser.until("the file's name", NOTICED, "document.querySelector('[download$=\".pdf\"]')")?;

    let svg = b"<svg xmlns='http://www.w3.org/2000/svg'><script>document.title = 'taken'</script></svg>";
    let picture = submit(&peer, "scans&header=content-type:image/svg%2Bxml", svg)?;
    browser.run(&format!("location.hash = 'transactions/{picture}'"))?;
    await_text(&browser, "found-body", "taken")?;
    let file = peer.path().join(
        browser.run("return document.querySelector('[download]').download")?.as_str().context("a name")?,
    );
    let long = submit(&peer, "reports", format!("{}needle", "lorem ipsum ".repeat(400_000)).as_bytes())?;
    browser.run(&format!("location.hash = 'transactions/{long}?text=needle'"))?;
    browser.until(
        "a match beyond what is shown",
        NOTICED,
        "document.querySelector('#found-body code mark')",
    )?;

    std::fs::write(&file, svg)?;
    browser.open(&format!("file://{}", file.display()))?;
    ensure!(browser.run("return document.title")? != "taken", "the script in {} has run", file.display());
    Ok(())
}

#[test]
fn a_phone_shows_the_rarer_fields_on_request_or_when_they_are_filled() -> anyhow::Result<()> {
    let browser = require!(Browser::start(390, 800)?);
    let peer = Solo::launch("alice")?;
    let is_shown = "document.getElementById('search-header').checkVisibility()";
    browser.open(&format!("http://{}/dashboard/#transactions?header=type", peer.admin()))?;
    browser.until("the filled field", NOTICED, is_shown)?;
    browser.run("location.hash = 'transactions?text=1001'")?;
    browser.until("the folded form", NOTICED, &format!("!{is_shown}"))?;
    click(&browser, "#search-more")?;
    browser.until("the unfolded form", NOTICED, is_shown)
}

#[test]
fn an_erased_body_leaves_its_open_page_and_the_list() -> anyhow::Result<()> {
    const WAGES: &str = "solo.test/wages";
    let browser = require!(Browser::start(390, 800)?);
    let peer = Solo::launch("alice")?;
    run_register_command(&peer, &["create", "wages"])?;
    let of_carol = submit(&peer, WAGES, b"wage of Carol")?;
    let of_bob = submit(&peer, WAGES, b"wage of Bob")?;
    browser.open(&format!("http://{}/dashboard/#transactions?text=wage", peer.admin()))?;
    click(&browser, "#latest a")?;
    browser.until("the body", NOTICED, &format!("{SHOWN_BODY} === 'wage of Bob'"))?;
    run_register_command(&peer, &["erase", WAGES, &of_bob, "--reason=request 1"])?;
    browser.until(
        "the erasure",
        NOTICED,
        &format!("{} && !{SHOWN_BODY}", page_contains("erased the body")),
    )?;

    browser.run(
        "new MutationObserver(() => (window.hasLeaked ||= document.body.innerText.includes('Bob')))
                     .observe(document.body, {subtree: true, childList: true, attributes: true})",
    )?;
    click(&browser, "#found-back")?;
    browser.until(
        "the list",
        NOTICED,
        &format!("{} && {}", page_contains("Carol"), page_contains("erased")),
    )?;
    ensure!(browser.run("return Boolean(window.hasLeaked)")? == false, "the list has shown the erased body");
    run_register_command(&peer, &["erase", WAGES, &of_carol, "--reason=request 2"])?;
    browser.until("the erasure in the open list", NOTICED, &format!("!{}", page_contains("Carol")))
}

#[test]
fn a_peer_that_holds_only_some_registers_says_so() -> anyhow::Result<()> {
    let browser = require!(Browser::start(1280, 900)?);
    let [office, till] = peers::network(["office", "till"])?;
    till.configure(&(peers::bootstrap([&office]) + "registers: {hold: [prices]}\n"))?;
    let _running = peers::start_linked([&office, &till])?;
    let id = submit(&office, "orders", b"order 1001")?;
    browser.open(&format!("http://{}/dashboard/#transactions/{id}", office.admin()))?;
    await_text(&browser, "holders-table", "tillholds only some registers")?;
    browser.open(&format!("http://{}/dashboard/#transactions?text=1001", till.admin()))?;
    await_text(&browser, "search-warnings", "this peer holds only some open registers (prices)")
}

#[test]
fn pages_reach_all_transactions_of_one_batch_and_a_search_can_be_cancelled() -> anyhow::Result<()> {
    let browser = require!(Browser::start(1280, 900)?);
    let peer = Solo::launch("alice")?;
    let batch = vec![json!({"register": "orders", "body": "eA=="}); 300];
    let batch = json!({ "submissions": batch }).to_string();
    let answer =
        sorcha_e2e::plain::request(&peer.api(), "POST", "/v1/submissions", None, batch.as_bytes(), NOTICED)?;
    ensure!(answer.code < 300, "{}", answer.body);

    browser.open(&format!("http://{}/dashboard/#transactions?register=orders", peer.admin()))?;
    browser.run("window.seen = new Set()")?;
    for first in (1..300).step_by(25) {
        browser.until("the next page", NOTICED, &page_contains(&format!("{first} to {} of", first + 24)))?;
        ensure!(
            browser.run("return document.getElementById('latest').getBoundingClientRect().top > -1")? == true
        );
        browser.run(
            "for (const link of document.querySelectorAll('#latest a')) seen.add(link.href.split('?')[0])",
        )?;
        browser.run("scrollTo(0, document.body.scrollHeight)")?;
        let is_last = first + 25 > 300;
        click(&browser, &format!("{NEXT}[aria-disabled={is_last}]"))?;
    }
    ensure!(browser.run("return seen.size")? == 300);
    let rows = "return document.querySelector('#latest tbody').textContent";
    let before = browser.run(rows)?;
    submit(&peer, "orders", b"a later order")?;
    reload(&browser, "276 to 300 of 300")?;
    ensure!(browser.run(rows)? == before, "a new transaction has moved the rows");
    click(&browser, "#transaction-list .pager button")?;
    browser.until("the previous page", NOTICED, &page_contains("251 to 275 of"))?;
    click(&browser, NEXT)?;
    browser.until("the last page", NOTICED, &page_contains("276 to 300 of"))?;
    ensure!(browser.run(rows)? == before, "the way back leads to other rows");
    choose(&browser, "size", "100")?;
    browser.until("the longer page", NOTICED, &page_contains("201 to 300 of"))?;
    reload(&browser, "201 to 300 of 300")?;

    // The peer cannot answer between two clicks of one script.
    browser.run(
        "document.getElementById('search-text').value = 'y';
         document.querySelector('#search button').click();
         document.getElementById('search-cancel').click()",
    )?;
    browser.until("that it is cancelled", NOTICED, &page_contains("Cancelled."))?;
    browser.run("document.getElementById('search-continue').click()")?;
    browser.until("its end", NOTICED, &page_contains("0 found. Searched 301 transactions."))
}

#[test]
fn seven_tabs_of_one_peer_all_work() -> anyhow::Result<()> {
    let browser = require!(Browser::start(1280, 900)?);
    let peer = Solo::launch("alice")?;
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
