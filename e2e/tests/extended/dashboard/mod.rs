//! The dashboards in a real browser, against real peers.

mod accessible;
mod bans;
mod cursors;
mod forwarded;
mod health;
mod large;
mod partners;
mod peer;
mod search;

use std::time::Duration;

use anyhow::{Context as _, ensure};
use rustix::process::Signal;
use sorcha_e2e::browser::Browser;
use sorcha_e2e::client::submit;
use sorcha_e2e::network::Network;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::peers::bootstrap;
use sorcha_e2e::plain::ask;
use sorcha_e2e::process::kill;
use sorcha_e2e::{require, skip, wait};
use sorcha_stopwatch::Stopwatch;

/// What has happened is shown within this.
const SHOWN: Duration = Duration::from_secs(2);
/// Timeout in real time, also for what takes the peers some time to notice.
const NOTICED: Duration = Duration::from_secs(60);
/// An absent member, and lag, are shown within this.
const ABSENCE_SHOWN: Duration = Duration::from_secs(5);
/// A text that would be markup, and would run, if it were taken for HTML.
const HOSTILE: &str = "<img src=x onerror=document.title='taken'>";

/// A JavaScript expression that is true if the open view contains `text`.
fn page_contains(text: &str) -> String {
    format!("document.querySelector('main').innerText.includes({})", serde_json::json!(text))
}

/// A JavaScript expression that is true if the element with this id contains `text`.
fn element_contains(id: &str, text: &str) -> String {
    format!("document.getElementById('{id}').textContent.includes({})", serde_json::json!(text))
}

/// A JavaScript expression for a problem's item in the list; null if the problem is not listed.
fn problem(code: &str, subject: &str) -> String {
    format!("document.querySelector('#problems [data-code={code}][data-subject=\"{subject}\"]')")
}

/// Enters `text` into the search field with this id.
fn filter(browser: &Browser, id: &str, text: &str) -> anyhow::Result<()> {
    let input = format!("document.getElementById('{id}')");
    browser.run(&format!("{input}.value = '{text}'; {input}.dispatchEvent(new Event('input'))")).map(drop)
}

/// Clicks the first element that the CSS selector matches, once there is one.
fn click(browser: &Browser, selector: &str) -> anyhow::Result<()> {
    let element = format!("document.querySelector({})", serde_json::json!(selector));
    browser.until(selector, NOTICED, &element)?;
    browser.run(&format!("{element}.click()")).map(drop)
}

/// Clicks the first button with this label in the element with this id, once there is one.
fn press(browser: &Browser, id: &str, label: &str) -> anyhow::Result<()> {
    let button = format!(
        "[...document.querySelectorAll('#{id} button')].find((one) => one.textContent === '{label}')"
    );
    browser.until(label, NOTICED, &button)?;
    browser.run(&format!("window.confirm = () => true; {button}.click()")).map(drop)
}

/// Waits until the element with this id contains `text`.
fn await_text(browser: &Browser, id: &str, text: &str) -> anyhow::Result<()> {
    browser.until(text, NOTICED, &element_contains(id, text))
}

/// Submits a transaction. `register` is encoded for a URL.
fn submit_to(api: &str, register: &str) -> anyhow::Result<()> {
    let path = format!("/v1/transactions?register={register}");
    let answer = sorcha_e2e::plain::request(api, "POST", &path, None, b"x", NOTICED)?;
    ensure!(answer.code < 300, "{register}: {}", answer.body);
    Ok(())
}

/// Makes the cursor `billing` park the one transaction that waits for it. `reason` is encoded for a URL.
fn park_next(api: &str, reason: &str) -> anyhow::Result<()> {
    let take = |query: &str| {
        let path = format!("/v1/cursors/billing/take?parkAfter=1&{query}");
        sorcha_e2e::plain::request(api, "POST", &path, None, &[], NOTICED * 2).map(|answer| answer.json())
    };
    let batch = take("wait=20s")?["batch"].as_str().context("a batch")?.to_owned();
    take(&format!("max=0&processed=0&done={batch}&reason={reason}"))?;
    Ok(())
}

/// Waits until an expression is true in the page. The time that the machine's load costs does not count
/// towards `limit`.
fn await_shown(
    browser: &Browser,
    description: &str,
    limit: Duration,
    expression: &str,
) -> anyhow::Result<()> {
    let script = format!("return Boolean({expression})");
    let began = Stopwatch::start();
    let is_shown = wait::until(description, NOTICED, || {
        let is_late = began.elapsed_without_load() >= limit;
        let is_shown = browser.run(&script).is_ok_and(|value| value == true);
        (is_shown || is_late).then_some(is_shown)
    })?;
    ensure!(is_shown, "{description}: not within {limit:?}\n{}", browser.text()?);
    Ok(())
}

/// The list of members and the problem give the same time since when a peer is away.
fn check_away_time(browser: &Browser, network: &Network, name: &str) -> anyhow::Result<()> {
    browser.open(&format!("http://{}/dashboard/", network.endpoint("-0")?.admin))?;
    let find_time = "textContent.match(/since ([^·]*?\\d\\d:\\d\\d:\\d\\d)/)[1]";
    let of_member = format!("document.getElementById('members-table').{find_time}");
    let of_problem = format!("{}.querySelector('small').{find_time}", problem("PeerAway", name));
    browser.until("one time since when it is away", NOTICED, &format!("{of_member} === {of_problem}"))
}

#[test]
fn a_network_is_on_one_page_and_a_test_reaches_all_of_it() -> anyhow::Result<()> {
    let browser = require!(Browser::start(1280, 1100)?);
    let mut network = Network::start("page", 3)?;
    network.await_linked(3)?;
    let address = network.dashboard()?;
    browser.open(&format!("http://{address}/"))?;
    browser.until("that all are online", NOTICED, &element_contains("where", "3 of 3 peers are online"))?;
    browser.until(
        "who is linked to whom",
        NOTICED,
        &element_contains("picture-about", "3 links between 3 peers"),
    )?;
    let link = "document.querySelector('#peers-table a')?.href";
    let admin = network.endpoint("-0")?.admin;
    browser.until("the way to a peer", NOTICED, &format!("{link} === 'http://{admin}/dashboard/'"))?;
    browser.run("document.getElementById('test-do').click()")?;
    browser.until("when all have the test", NOTICED, &element_contains("test-said", "all 3 after"))?;

    let frozen = network.endpoints()?.into_iter().next_back().context("a peer")?;
    kill(frozen.pid, Signal::STOP);
    let others_work = element_contains("where", "2 of 3 peers are online");
    let stages = [
        ("that a peer is silent", element_contains("peers-table", "unreachable")),
        ("that degraded peers count as online", element_contains("peers-table", "degraded")),
        ("which peer is away", problem("PeerAway", &frozen.name)),
    ];
    let silent = stages.iter().try_for_each(|(description, expression)| {
        browser.until(description, NOTICED * 3, &format!("{expression} && {others_work}"))
    });
    let silent = silent
        .and_then(|()| await_text(&browser, "problems", &format!("kill -CONT {}", frozen.pid)))
        .and_then(|()| check_away_time(&browser, &network, &frozen.name));
    kill(frozen.pid, Signal::CONT);
    silent?;
    browser.open(&format!("http://{address}/"))?;
    browser.until("that it is back", NOTICED, &element_contains("where", "3 of 3 peers are online"))?;
    let (code, body) = ask(&address, "/v1/networks/local/another").context("it answers")?;
    ensure!(code == 404 && body.contains("there is no network local/another"), "{code}: {body}");
    Ok(())
}

#[test]
fn any_peer_shows_which_members_are_away_and_how_far_they_are_behind() -> anyhow::Result<()> {
    let browser = require!(Browser::start(1280, 900)?);
    let alice = Solo::prepare("alice")?;
    let bob = alice.beside("bob")?;
    let carol = alice.beside("carol")?;
    for peer in [&bob, &carol] {
        peer.configure(&bootstrap([&alice]))?;
    }
    let _alice = alice.start()?;
    let _bob = bob.start()?;
    let running = carol.start()?;
    browser.open(&format!("http://{}/", alice.admin()))?;
    let row = |name: &str, text: &str| {
        let rows = "[...document.querySelectorAll('#members-table tbody tr')]";
        format!("{rows}.find((row) => row.cells[0].textContent === '{name}')?.innerText.includes('{text}')")
    };
    browser.until(
        "all members",
        NOTICED,
        &format!("{} && {}", page_contains("3 of 3"), row("carol", "up to date")),
    )?;
    await_shown(&browser, "that there is no problem", SHOWN, &page_contains("No problems"))?;
    let link = "document.querySelector('#members-table a[href]')?.href";
    browser.until("the link to bob", NOTICED, &format!("{link} === 'http://{}/dashboard/'", bob.admin()))?;

    running.stop()?;
    await_shown(&browser, "that carol is away", ABSENCE_SHOWN, &row("carol", "away since"))?;
    for text in ["one", "two", "three"] {
        bob.submit(text)?.ok()?;
    }
    await_shown(&browser, "what carol lacks", ABSENCE_SHOWN, &row("carol", "3 behind"))?;
    let _carol = carol.start()?;
    browser.until("that carol has caught up", NOTICED, &row("carol", "up to date"))?;

    let _subscriber = sorcha_e2e::plain::request(
        &alice.api(),
        "POST",
        "/v1/cursors/billing/take?max=1",
        None,
        &[],
        NOTICED,
    )?;
    await_shown(&browser, "the lag of a subscriber", ABSENCE_SHOWN, &page_contains("billing is 3 behind"))?;
    browser.run("location.hash = 'registers'")?;
    let cursor = "document.querySelector('#cursors-table tbody tr')?.lastChild.textContent === 'connected'";
    await_shown(&browser, "that the cursor is in use", ABSENCE_SHOWN, cursor)
}

#[test]
fn activity_is_shown_and_hostile_texts_stay_texts() -> anyhow::Result<()> {
    let browser = require!(Browser::start(1280, 900)?);
    let alice = Solo::prepare("alice")?;
    let bob = alice.beside("bob")?;
    bob.configure(&format!("bootstrap: {{addresses: ['{}']}}\nsite: \"{HOSTILE}\"\n", alice.peer_address()))?;
    let _alice = alice.start()?;
    let running = bob.start()?;
    browser.open(&format!("http://{}/", alice.admin()))?;
    let state = "document.getElementById('where').textContent.startsWith('online')";
    browser.until("the state in the title line", NOTICED, state)?;

    browser.run("location.hash = 'peers'")?;
    let row = "document.querySelector('#peers-table tbody')?.innerText";
    browser.until("bob as linked", NOTICED, &format!("{row}.includes('bob') && {row}.includes('stream')"))?;
    await_shown(&browser, "bob's site as it is written", SHOWN, &page_contains(HOSTILE))?;

    browser.run("location.hash = 'transactions'")?;
    let output = bob.cli(&["submit", "--text", HOSTILE, "--register", HOSTILE])?.ok()?;
    let id = String::from_utf8(output.out)?.trim().to_owned();
    await_shown(&browser, "the transaction in the list", SHOWN, &page_contains(&id[..16]))?;
    // The list is written anew every second.
    std::thread::sleep(Duration::from_millis(2_500));
    await_shown(&browser, "the transaction in the list still", SHOWN, &page_contains(&id[..16]))?;
    browser.run("document.querySelector('#latest a').click()")?;
    let holders = "document.querySelector('#holders-table tbody').textContent";
    browser.until(
        "who holds it",
        NOTICED,
        &format!("{holders} === 'aliceholds it (this peer)bobholds it'"),
    )?;
    let at_bob = format!("http://{}/dashboard/#transactions/{id}", bob.admin());
    let link = format!("document.querySelector('#passed-note a')?.href === '{at_bob}'");
    browser.until("the way to bob's cursors", NOTICED, &link)?;
    let body = "document.querySelector('#found pre')?.textContent";
    await_shown(
        &browser,
        "its body as it is written",
        SHOWN,
        &format!("{body} === {}", serde_json::json!(HOSTILE)),
    )?;
    browser.run("document.getElementById('found-back').click()")?;
    browser.until("the list", NOTICED, "!document.getElementById('transaction-list').hidden")?;
    // A search is not repeated, so alice must hold the transaction by then.
    bob.cli(&["submit", "--text", "x", "--register", "orders", "--ack", "1"])?.ok()?;
    let search = |register: &str, found: &str| {
        let register = serde_json::json!(register);
        browser.run(&format!("document.getElementById('search-registers').value = {register}"))?;
        browser.run("document.querySelector('#search button').click()")?;
        let rows = "document.querySelectorAll('#latest tbody tr').length";
        await_shown(&browser, "what a search finds", SHOWN, &format!("{rows} === {found}"))
    };
    search("orders", "1")?;
    search("nothing", "0")?;
    search("", "2")?;
    ensure!(browser.text()?.contains(HOSTILE), "the register as it is written: {}", browser.text()?);

    browser.run("location.hash = 'configuration'")?;
    filter(&browser, "settings-filter", "admin")?;
    await_shown(&browser, "where a value comes from", SHOWN, &page_contains("listen.admin"))?;
    browser.run("location.hash = 'events'")?;
    running.stop()?;
    browser.until("that bob has gone", NOTICED, &page_contains("link.down"))?;

    let images = browser.run("return document.images.length + document.title.includes('taken')")?;
    ensure!(images == 0, "a text of another peer was taken for HTML");
    let asked = browser.run("return performance.getEntriesByType('resource').map((one) => one.name)")?;
    let asked = asked.as_array().context("a list")?;
    let own = format!("http://{}/", alice.admin());
    let foreign: Vec<_> =
        asked.iter().filter(|url| !url.as_str().unwrap_or_default().starts_with(&own)).collect();
    ensure!(!asked.is_empty() && foreign.is_empty(), "the page asked others: {foreign:?}");
    Ok(())
}

#[test]
fn a_page_that_is_opened_late_shows_how_it_began_and_names_as_they_are() -> anyhow::Result<()> {
    let browser = require!(Browser::start(1280, 900)?);
    let alice = Solo::prepare("alice")?;
    let bob = alice.beside("bob")?;
    bob.configure(&bootstrap([&alice]))?;
    let _alice = alice.start()?;
    let running = bob.start()?;
    wait::until("a link", NOTICED, || {
        alice.cli(&["status", "-o", "json"]).ok()?.json().ok().filter(|status| status["peersLinked"] == 1)
    })?;
    running.stop()?;
    // Seen as `report.exe`, were the mark obeyed; and accents that would cover the lines around.
    let registers = [
        "report\u{202e}gpj.exe".to_owned(),
        format!("a{}b", "\u{301}".repeat(30)),
        "\u{5e9}\u{5dc}".to_owned(),
    ];
    let mut ids = Vec::new();
    for register in &registers {
        let output = alice.cli(&["submit", "--text", "x", "--register", register])?.ok()?;
        ids.push(output.text().trim().to_owned());
    }

    browser.open(&format!("http://{}/dashboard/#events", alice.admin()))?;
    await_shown(
        &browser,
        "that bob came and went",
        SHOWN,
        &format!("{} && {}", page_contains("link.up"), page_contains("link.down")),
    )?;
    let times = "[...document.querySelectorAll('#events-table tbody td:first-child')].map((cell) => cell.textContent)";
    let ordered = format!("{times}.every((time, at, all) => at === 0 || time <= all[at - 1])");
    await_shown(&browser, "the newest first", SHOWN, &ordered)?;

    browser.run("location.hash = 'transactions'")?;
    await_shown(
        &browser,
        "the direction mark, written out",
        SHOWN,
        &page_contains("report\\u{202e}gpj.exe"),
    )?;
    await_shown(
        &browser,
        "accents beyond the third, written out",
        SHOWN,
        &page_contains("\\u{301}\\u{301}b"),
    )?;
    await_shown(
        &browser,
        "a name of letters that run from right to left",
        SHOWN,
        &page_contains(&registers[2]),
    )?;
    for (id, digits) in [(&ids[0], 8), (&ids[1], 9), (&ids[2], 64)] {
        browser.run(&format!("document.getElementById('find-id').value = '{}'", &id[..digits]))?;
        browser.run("document.querySelector('#find button').click()")?;
        let whole = format!("document.querySelector('#found code')?.textContent === '{id}'");
        await_shown(&browser, "the transaction that begins so", SHOWN, &whole)?;
    }
    let text = browser.text()?;
    ensure!(!text.contains('\u{202e}'), "a text of others turned the page");
    Ok(())
}

#[test]
fn a_peer_that_has_ended_leaves_no_figures_that_look_new() -> anyhow::Result<()> {
    let browser = require!(Browser::start(390, 800)?);
    let alice = Solo::prepare("alice")?;
    let running = alice.start()?;
    browser.open(&format!("http://{}/dashboard/", alice.admin()))?;
    browser.until("the peer's name", NOTICED, "document.getElementById('name').textContent === 'alice'")?;
    let wide = browser.run("return document.documentElement.scrollWidth - innerWidth")?;
    ensure!(wide.as_i64().is_some_and(|beyond| beyond <= 0), "wider than a phone by {wide}");
    let id = submit(&alice, "orders", b"an order")?;
    running.stop()?;
    await_text(&browser, "stale", "The peer does not answer: the connection failed.")?;
    let is_unknown = ["state", "problems"].map(|id| element_contains(id, "unknown")).join(" && ");
    browser.until("that its health is unknown", NOTICED, &is_unknown)?;
    browser.run(&format!("location.hash = 'transactions/{id}'"))?;
    await_text(&browser, "found-fault", "The transaction cannot be read")?;
    let _running = alice.start()?;
    await_text(&browser, "found-body", "an order")?;
    browser.until("that it answers again", NOTICED, "document.getElementById('stale').hidden")
}

#[test]
fn a_page_that_has_stood_still_does_not_blame_the_peer() -> anyhow::Result<()> {
    let browser = require!(Browser::start(390, 800)?);
    let alice = Solo::launch("alice")?;
    browser.open(&format!("http://{}/dashboard/", alice.admin()))?;
    browser.until("the peer's name", NOTICED, "document.getElementById('name').textContent === 'alice'")?;
    // The loop stops the page as a laptop's sleep does. Overdue timers run before the new one.
    let was_stale = browser.run(
        "const warning = document.getElementById('stale');
         const shown = new Promise((done) => new MutationObserver(() => done(true)).observe(warning, {childList: true}));
         for (const end = Date.now() + 5000; Date.now() < end; );
         return Promise.race([shown, new Promise((done) => setTimeout(done, 100, false))])",
    )?;
    ensure!(was_stale == false, "the page said that the peer does not answer");
    Ok(())
}

#[test]
fn other_machines_see_metrics_and_no_dashboard() -> anyhow::Result<()> {
    let alice = Solo::prepare("alice")?;
    let port = alice.admin().rsplit(':').next().context("a port")?.to_owned();
    // Another address of this machine stands for another machine: it is not loopback.
    let own = std::net::UdpSocket::bind("0.0.0.0:0").and_then(|socket| {
        socket.connect("192.0.2.1:9")?;
        socket.local_addr()
    });
    let Some(own) = own.ok().filter(|own| !own.ip().is_loopback()) else {
        skip!("this machine has no address but loopback");
    };
    let text = std::fs::read_to_string(alice.config_file())?;
    std::fs::write(alice.config_file(), text.replace(&alice.admin(), &format!("0.0.0.0:{port}")))?;
    let _alice = alice.start()?;
    let from_outside = |path| ask(&format!("{}:{port}", own.ip()), path).context("no answer");
    ensure!(from_outside("/metrics")?.0 == 200);
    for path in ["/dashboard/", "/dashboard/settings", "/v1/status", "/v1/transactions"] {
        let (code, body) = from_outside(path)?;
        ensure!(code == 403 && body.contains("kubectl port-forward"), "{path}: {code} {body}");
    }
    ensure!(ask(&format!("127.0.0.1:{port}"), "/v1/status").is_some_and(|(code, _)| code == 200));
    Ok(())
}
