//! Banning peers and lifting bans on a peer's dashboard.

use anyhow::ensure;
use serde_json::json;
use sorcha_e2e::browser::Browser;
use sorcha_e2e::client::{get, items, request};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::peers::{self, bootstrap};
use sorcha_e2e::require;

use super::{
    HOSTILE, NOTICED, SHOWN, await_shown, await_text, click, element_contains, page_contains, press,
};

/// Fills a new dialog, and presses Ban.
fn ban(browser: &Browser, target: &str) -> anyhow::Result<()> {
    browser.run("document.getElementById('ban').close(); document.getElementById('ban-open').click()")?;
    browser.run(&format!("document.getElementById('ban-who').value = '{target}'"))?;
    click(browser, "#ban-do")
}

#[test]
fn a_peer_is_kept_out_and_let_in_again_by_a_person() -> anyhow::Result<()> {
    let browser = require!(Browser::start(1280, 900)?);
    let alice = Solo::prepare("alice")?;
    let bob = alice.beside("bob")?;
    bob.configure(&bootstrap([&alice]))?;
    let _alice = alice.start()?;
    let _bob = bob.start()?;
    browser.open(&format!("http://{}/dashboard/#peers", alice.admin()))?;
    let row = "document.querySelector('#peers-table tbody')?.innerText";
    browser.until("bob as linked", NOTICED, &format!("{row}.includes('stream')"))?;

    browser.run("document.querySelector('#peers-table tbody button').click()")?;
    await_shown(&browser, "how long bob takes to answer", SHOWN, &page_contains("bob answered after"))?;
    browser.until("bytes a second", NOTICED, &format!("/ B\\/s/.test({row})"))?;
    browser.run("document.querySelector('#peers-table tbody td:last-child button').click()")?;
    let ban_target = browser.run("return document.getElementById('ban-who').value")?;
    ensure!(ban_target == "spiffe://solo.test/solo/bob", "{ban_target}");
    browser.run(&format!("document.getElementById('ban-reason').value = {}", serde_json::json!(HOSTILE)))?;
    browser.run("document.getElementById('ban-for').value = '0'")?;
    browser.run("document.getElementById('ban-do').click()")?;
    await_shown(&browser, "who is kept out, and why", SHOWN, &page_contains(HOSTILE))?;
    await_shown(&browser, "that the ban has no end", SHOWN, &element_contains("bans-table", "never"))?;
    await_shown(&browser, "bob as banned", SHOWN, &format!("{row}.includes('banned')"))?;
    let kept = alice.cli(&["bans", "-o", "json"])?.ok()?.text();
    ensure!(kept.contains("\"by\": \"person\"") && kept.contains("onerror"), "{kept}");

    browser.run("document.querySelector('#bans-table tbody button').click()")?;
    await_shown(&browser, "nobody", SHOWN, &page_contains("There are no bans."))?;
    ensure!(alice.cli(&["bans"])?.ok()?.text().contains("there are no bans"));
    browser.run("document.getElementById('ban-open').click()")?;
    browser.run("document.getElementById('ban-who').value = '10.0.0.0/99'")?;
    browser.run("document.getElementById('ban-do').click()")?;
    let fault = "document.getElementById('ban-fault').textContent.includes('is not an IP address or range')";
    await_shown(&browser, "the peer's own sentence", SHOWN, fault)?;
    ensure!(browser.run("return document.images.length")? == 0, "a reason was taken for HTML");
    Ok(())
}

#[test]
fn a_ban_takes_the_names_of_the_command_line_and_a_double_click_lifts_one() -> anyhow::Result<()> {
    let browser = require!(Browser::start(1280, 1100)?);
    let [office, till] = peers::network(["office", "shop-peers-1"])?;
    let _running = peers::start_linked([&office, &till])?;
    browser.open(&format!("http://{}/dashboard/#peers", office.admin()))?;
    await_text(&browser, "peers-table", "linked")?;
    for (mistake, refusal) in [
        ("300.1.1.1", "no peer '300.1.1.1' is known here"),
        ("peers-2", "known: shop-peers-1"),
        ("spiffe://solo.test/solo/peers-1", "If that is mistyped, the ban has no effect."),
    ] {
        ban(&browser, mistake)?;
        await_text(&browser, "ban-fault", refusal)?;
    }
    ensure!(items(&get(&office, "/v1/bans")?["bans"]).is_empty());
    browser.run("document.getElementById('ban-for').value = '0'")?;
    press(&browser, "ban", "Ban anyway")?;
    await_text(&browser, "bans-table", "never")?;

    ban(&browser, "peers-1")?;
    await_text(&browser, "bans-said", "Banned shop-peers-1")?;
    await_text(&browser, "peers-table", "banned")?;
    ensure!(browser.run("return document.activeElement.id")? == "bans-said");
    let bans = get(&office, "/v1/bans")?;
    let has_end = |ban: &serde_json::Value| ban["who"] == till.uri() && ban["untilUnixMs"] != 0;
    ensure!(items(&bans["bans"]).iter().any(has_end), "the dialog has kept the last duration: {bans}");

    request(&office, "POST", "/v1/bans?who=192.0.2.7")?;
    await_text(&browser, "bans-table", "192.0.2.7")?;
    let place = browser.run(
        "const lift = document.querySelector('#bans-table button');
         lift.scrollIntoView({block: 'center'});
         return lift.getBoundingClientRect()",
    )?;
    let [x, y] = ["x", "y"].map(|axis| place[axis].as_f64().unwrap_or_default() + 10.0);
    for count in [1, 2] {
        for stroke in ["mousePressed", "mouseReleased"] {
            let event = json!({"type": stroke, "x": x, "y": y, "button": "left", "clickCount": count});
            browser.devtools("Input.dispatchMouseEvent", &event)?;
        }
        await_text(&browser, "bans-said", "Lifted")?;
        browser.run("document.querySelector('#bans-table button').scrollIntoView({block: 'center'})")?;
    }
    // The answer to this later request shows that no second ban is being lifted.
    press(&browser, "peers-table", "Ping")?;
    await_text(&browser, "ping-said", ": shop-peers-1")?;
    ensure!(items(&get(&office, "/v1/bans")?["bans"]).len() == 2);
    Ok(())
}
