//! The dashboards of a network and of its peers agree about its health and its mutes.

use anyhow::ensure;
use rustix::process::Signal;
use sorcha_e2e::browser::Browser;
use sorcha_e2e::client::{await_answer, submit};
use sorcha_e2e::network::{Network, manifest};
use sorcha_e2e::process::kill;
use sorcha_e2e::{peers, require};

use super::{NOTICED, await_text, click, element_contains, park_next, press, problem};

/// Waits until an expression is true on each of the pages. The last one stays open.
fn await_on_all(browser: &Browser, pages: &[String], expression: &str) -> anyhow::Result<()> {
    pages.iter().try_for_each(|page| {
        browser.open(page)?;
        browser.until(expression, NOTICED, expression)
    })
}

#[test]
fn all_dashboards_show_the_same_problems_and_mutes() -> anyhow::Result<()> {
    let browser = require!(Browser::start(1280, 1100)?);
    let mut network = Network::start("same", 2)?;
    let pages = [network.dashboard()?, network.endpoint("-1")?.admin, network.endpoint("-0")?.admin]
        .map(|address| format!("http://{address}/"));
    std::fs::write(network.manifest_file(), manifest("same", 2).replace("replicas", "replcas"))?;
    let invalid = problem("NetworkDegraded", "InvalidManifest");
    await_on_all(&browser, &pages, &format!("{invalid}.textContent.includes('replcas')"))?;
    press(&browser, "problems", "Mute…")?;
    click(&browser, "#mute-do")?;
    await_text(&browser, "mutes-said", "Muted NetworkDegraded")?;
    await_on_all(&browser, &pages, &format!("{invalid}.hasAttribute('data-muted')"))?;

    std::fs::write(network.manifest_file(), manifest("same", 2))?;
    let is_listed = ["InvalidManifest", "same-peers-0"].map(|text| element_contains("mutes-table", text));
    await_on_all(&browser, &pages, &format!("!{invalid} && {}", is_listed.join(" && ")))?;
    press(&browser, "mutes-table", "Unmute")?;
    browser.until("no mutes", NOTICED, "document.getElementById('mutes').hidden")?;

    // Peers do not share the mutes of cursors.
    network.cli("0", &["status", "mute", "CursorParked"])?.ok()?;
    network.submit("1", "a bad order")?;
    park_next(&network.endpoint("-1")?.api, "no")?;
    let parked = problem("CursorParked", "billing");
    await_on_all(&browser, &pages, &format!("!{parked}.hasAttribute('data-muted')"))?;
    ensure!(browser.run(&format!("return {parked}.querySelector('.action').hidden"))? == true);
    let listed = network.cli("0", &["status", "--all"])?.text();
    ensure!(listed.starts_with("same: working, 1 problem\n"), "{listed}");
    Ok(())
}

#[test]
fn a_network_whose_peers_do_not_answer_is_not_shown_as_working() -> anyhow::Result<()> {
    let browser = require!(Browser::start(1280, 1100)?);
    let mut network = Network::start("cold", 2)?;
    browser.open(&format!("http://{}/", network.dashboard()?))?;
    await_text(&browser, "problems", "No problems")?;
    click(&browser, "#test-do")?;
    await_text(&browser, "test-said", "all 2 after")?;

    let frozen = network.endpoint("-1")?;
    let check = || {
        browser.run(&format!(
            "document.getElementById('test-from').value = '{}'; document.getElementById('test-do').click()",
            frozen.name
        ))?;
        ensure!(browser.run(&format!("return {}", element_contains("test-said", "all 2")))? == false);
        await_text(&browser, "test-said", &format!("The test failed: {}", frozen.name))?;
        let is_unknown =
            element_contains("problems", "is unknown, because no report has come from cold-peers-1.");
        browser.until(
            "the network's health",
            NOTICED,
            &format!("{is_unknown} && {}", element_contains("state", "unknown")),
        )?;
        browser.open(&format!("http://{}/dashboard/#overview", network.endpoint("-0")?.admin))?;
        browser.until(
            "the same at a peer",
            NOTICED,
            &format!("{is_unknown} && !document.getElementById('network-view').hidden"),
        )
    };
    kill(frozen.pid, Signal::STOP);
    let checked = check();
    kill(frozen.pid, Signal::CONT);
    checked
}

#[test]
fn a_peer_that_the_others_have_forgotten_is_still_shown_as_away() -> anyhow::Result<()> {
    let browser = require!(Browser::start(1280, 1100)?);
    let [alice, bob, carol] = peers::network(["alice", "bob", "carol"])?;
    peers::configure(&[&alice, &bob, &carol], "discovery: {heartbeatInterval: 2s, forgetAfter: 8s}\n")?;
    let [_alice, _bob, running] = peers::start_linked([&alice, &bob, &carol])?;
    running.stop()?;
    await_answer(&alice, "/v1/status", |status| status["peersKnown"] == 1)?;
    browser.open(&format!("http://{}/", alice.admin()))?;
    await_text(&browser, "members-table", "carolaway since")?;
    await_text(&browser, "problems", "carol")?;
    browser.run(&format!("location.hash = 'transactions/{}'", submit(&alice, "orders", b"an order")?))?;
    await_text(&browser, "holders-table", "bobholds itcarolaway")
}
