//! What a peer's dashboard shows an administrator: problems, registers, and the history in its charts.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use sorcha_e2e::browser::{Browser, ENTER, TAB};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::plain::ask;
use sorcha_e2e::{programs, require, wait};

use super::{
    NOTICED, await_text, click, element_contains, filter, page_contains, park_next, problem, submit_to,
};

/// More controls than lie before any that a test uses.
const TABS_MAX: usize = 30;

/// Presses Tab until the control with this label has the focus, and then Enter.
fn choose_by_keyboard(browser: &Browser, label: &str) -> anyhow::Result<()> {
    for _ in 0..TABS_MAX {
        if browser.run("return document.activeElement.textContent")? == label {
            return browser.press(ENTER);
        }
        browser.press(TAB)?;
    }
    anyhow::bail!("the keyboard does not reach '{label}': {}", browser.text()?)
}

#[test]
fn a_problem_is_shown_copied_muted_and_unmuted_by_keyboard() -> anyhow::Result<()> {
    let browser = require!(Browser::start(1280, 900)?);
    let peer = Solo::launch("alice")?;
    peer.submit("a bad order")?.ok()?;
    browser.open(&format!("http://{}/dashboard/", peer.admin()))?;
    browser.until("that all is well", NOTICED, &page_contains("No problems"))?;

    park_next(&peer.api(), "unknown+customer")?;
    let parked = problem("CursorParked", "billing");
    let await_state = |headline: &str, action: &str| {
        let has_action = format!("{parked}?.querySelector('.action').textContent === '{action}'");
        browser.until(headline, NOTICED, &format!("{} && {has_action}", element_contains("state", headline)))
    };
    await_state("working, 1 problem", "Mute…")?;
    ensure!(!browser.text()?.contains("No problems"));

    browser.run("navigator.clipboard.writeText = async (text) => { window.copied = text; }")?;
    choose_by_keyboard(&browser, "Copy")?;
    let command = format!("sorcha-peer --api {} cursors parked billing", peer.api());
    browser.until("a command for this peer", NOTICED, &format!("window.copied === '{command}'"))?;

    choose_by_keyboard(&browser, "Mute…")?;
    choose_by_keyboard(&browser, "Mute")?;
    await_state("working, 1 muted", "Unmute")?;
    choose_by_keyboard(&browser, "Unmute")?;
    await_state("working, 1 problem", "Mute…")?;
    browser.run("location.hash = 'log'")?;
    browser.until("the mute in the log", NOTICED, &element_contains("actions-table", "problem.muted"))
}

#[test]
fn registers_are_listed_in_pages_with_their_cursors() -> anyhow::Result<()> {
    let browser = require!(Browser::start(1280, 900)?);
    let peer = Solo::launch("alice")?;
    for number in 0..25 {
        submit_to(&peer.api(), &format!("news-{number}"))?;
    }
    for register in ["orders", "orders%20"] {
        submit_to(&peer.api(), register)?;
    }
    let take = "/v1/cursors/billing/take?register=orders";
    sorcha_e2e::plain::request(&peer.api(), "POST", take, None, &[], NOTICED)?;

    browser.open(&format!("http://{}/dashboard/#registers", peer.admin()))?;
    browser.until("the first page", NOTICED, &page_contains("1 to 25 of 27"))?;
    browser
        .run("document.querySelector('#registers-view .pager:not([hidden]) button:last-child').click()")?;
    let rows = "[...document.querySelectorAll('#open-table tbody tr')]";
    let cursors =
        format!("{rows}.map(({{ cells }}) => cells[0].textContent + ':' + cells[4].textContent).join()");
    let expected = json!("orders:billing,\"orders \":");
    browser.until("which register the cursor reads", NOTICED, &format!("{cursors} === {expected}"))?;

    filter(&browser, "open-filter", "news-17")?;
    browser.until("one register", NOTICED, &format!("{cursors} === 'news-17:'"))?;
    browser.run("document.querySelector('#open-table a').click()")?;
    browser.until("its transaction", NOTICED, &page_contains("1 found."))
}

#[test]
fn charts_have_axes_and_show_what_happened_before_the_page_was_opened() -> anyhow::Result<()> {
    let browser = require!(Browser::start(1280, 900)?);
    let peer = Solo::launch("alice")?;
    peer.submit("early")?.ok()?;
    wait::until("a sample with the transaction", NOTICED, || {
        let samples: Vec<Value> = serde_json::from_str(&ask(&peer.admin(), "/dashboard/history")?.1).ok()?;
        samples.into_iter().find(|sample| sample["submittedPerSecond"].as_f64() > Some(0.0))
    })?;

    browser.open(&format!("http://{}/dashboard/", peer.admin()))?;
    browser.until(
        "the peak",
        NOTICED,
        "document.querySelector('.chart svg').ariaLabel.includes('at most 0.1/s')",
    )?;
    let chart = browser.run("return document.querySelector('.chart').innerText")?;
    let chart = chart.as_str().context("a text")?;
    ensure!(["2/s", "0/s", "4 min ago", "now"].iter().all(|label| chart.contains(label)), "{chart}");
    Ok(())
}

#[test]
fn open_gives_the_browser_the_token_without_showing_it() -> anyhow::Result<()> {
    let browser = require!(Browser::start(1280, 900)?);
    let peer = Solo::prepare("alice")?;
    peer.set_token_file(None)?;
    let _running = peer.start()?;
    let opener = peer.path().join("xdg-open");
    std::fs::write(&opener, "#!/bin/sh\necho \"$1\" >\"$0.argument\"\n")?;
    std::fs::set_permissions(&opener, Permissions::from_mode(0o755))?;
    let mut command = programs::command("sorcha-peer");
    command.envs([("PATH", peer.path()), ("XDG_RUNTIME_DIR", peer.path())]);
    command.env("SORCHA_STATE_DIRECTORY", peer.state()).env("SORCHA_LISTEN_ADMIN", peer.admin());
    programs::run(command.args(["dashboard", "--open", "--admin", &peer.admin()]))?.ok()?;

    let read_argument = || {
        std::fs::read_to_string(opener.with_extension("argument")).ok().filter(|text| text.ends_with('\n'))
    };
    let page = wait::until("the opener has run", NOTICED, read_argument)?;
    assert_eq!(std::fs::metadata(page.trim())?.permissions().mode() & 0o777, 0o600);
    browser.open(&format!("file://{}", page.trim()))?;
    browser.until("the peer is shown", NOTICED, "document.body.innerText.includes('alice')")?;
    assert_eq!(browser.run("return document.URL")?, format!("http://{}/dashboard/", peer.admin()));
    assert_eq!(browser.run("return fetch('/v1/transactions').then(answer => answer.status)")?, 200);

    // The browser also sends the token when the page searches, reads a body or changes something.
    let token_file = peer.state().join("admin.token");
    peer.cli(&["submit", "--text", "order 1001", "--token-file", &token_file.to_string_lossy()])?.ok()?;
    browser.run("location.hash = 'transactions?text=1001'")?;
    click(&browser, "#latest a")?;
    await_text(&browser, "found-body", "order 1001")?;
    browser.run("location.hash = 'peers'; document.getElementById('ban-open').click()")?;
    browser.run("document.getElementById('ban-who').value = '192.0.2.7'")?;
    click(&browser, "#ban-do")?;
    await_text(&browser, "bans-table", "192.0.2.7")?;

    // The browser holds the page's requests back while it asks for the new token.
    std::fs::write(token_file, "another-token-of-the-administrator")?;
    await_text(&browser, "stale", "This page shows the state at")?;
    await_text(&browser, "state", "unknown")
}
