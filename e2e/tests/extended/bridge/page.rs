//! The bridge's own page in a real browser.

use anyhow::ensure;
use serde_json::json;
use sorcha_e2e::browser::Browser;
use sorcha_e2e::require;

use crate::bridge::installation::redis::skip_without_redis;
use crate::bridge::installation::submission;
use crate::bridge::installation::tenant::CLIENT_SECRET;
use crate::bridge::{REGISTER, SOON, site};

/// A name that would be markup, and would run, if it were taken for HTML.
const HOSTILE: &str = "<img src=x onerror=document.title='taken'>";

#[test]
fn the_page_shows_registers_and_submissions_and_texts_stay_texts() -> anyhow::Result<()> {
    skip_without_redis!();
    let browser = require!(Browser::start(1280, 700)?);
    let mut sites = site::prepare(["home"])?;
    let elsewhere = "a".repeat(32);
    sites[0].create(REGISTER, HOSTILE, 3);
    sites[0].bridge.set("REGISTERS", format!("{REGISTER}=home, {elsewhere}=paris"));
    site::launch(&mut sites)?;
    let [home] = &sites;
    home.bridge.await_state(REGISTER, "current")?;
    home.submit(&submission::changed(&elsewhere, &json!({ "transactionId": HOSTILE })))?;

    browser.open(&format!("http://{}/bridge/", home.bridge.http))?;
    let row = |table: &str, text: &str| {
        format!("document.getElementById('{table}').innerText.includes({})", json!(text))
    };
    let sign_in = |secret: &str| {
        browser.until("the form", SOON, "!document.getElementById('sign-in').hidden")?;
        browser.run(&format!(
            "document.getElementById('secret').value = {}; document.getElementById('sign-in').requestSubmit()",
            json!(secret)
        ))
    };
    sign_in("wrong")?;
    browser.until("the refusal", SOON, &row("stale", "services.clientSecret"))?;
    sign_in(CLIENT_SECRET)?;
    browser.until("the register", SOON, &row("registers-table", HOSTILE))?;
    browser.until("its state", SOON, &row("registers-table", "current"))?;
    browser.until("the submission", SOON, &row("submissions-table", HOSTILE))?;
    home.installation.registers.server.stop();
    browser.until("the problem", SOON, &row("problems", "BridgeFailed"))?;
    ensure!(browser.run("return document.title")? == "Sorcha bridge", "a text ran as a script");
    Ok(())
}
