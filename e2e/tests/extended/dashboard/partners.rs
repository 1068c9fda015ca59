//! Both dashboards with a partner whose peer has the same name as the own one.

use anyhow::ensure;
use sorcha_e2e::browser::Browser;
use sorcha_e2e::network::{Network, manifest};
use sorcha_e2e::require;

use super::{NOTICED, await_text, click, element_contains};

fn start(site: &str) -> anyhow::Result<Network> {
    let directory = tempfile::tempdir()?;
    let text = format!("{}  tls: {{trustDomain: {site}.example}}\n", manifest("ledger", 1));
    std::fs::write(directory.path().join("network.yaml"), text)?;
    Network::start_in(directory)
}

fn add_partner(network: &Network, partner: &Network) -> anyhow::Result<()> {
    let entry = std::fs::read_to_string(partner.path().join("state/ledger/partner.yaml"))?;
    let mut text = std::fs::read_to_string(network.manifest_file())?;
    let entry = entry.replace("shareOpenRegisters: false", "shareOpenRegisters: true");
    text.extend(entry.lines().flat_map(|line| ["  ", line, "\n"]));
    Ok(std::fs::write(network.manifest_file(), text)?)
}

#[test]
fn a_partner_is_in_the_picture_and_its_peers_have_their_full_names() -> anyhow::Result<()> {
    let browser = require!(Browser::start(1280, 900)?);
    let mut us = start("us")?;
    let uk = start("uk")?;
    add_partner(&us, &uk)?;
    add_partner(&uk, &us)?;
    let network_url = format!("http://{}/", us.dashboard()?);
    for url in [network_url, format!("http://{}/dashboard/#peers", us.endpoint("-0")?.admin)] {
        browser.open(&url)?;
        browser.until(
            "the link to the partner",
            NOTICED,
            &element_contains("picture-about", "1 to 1 partner"),
        )?;
        let label = browser.run("return document.querySelector('#picture .partner text').textContent")?;
        ensure!(label == "uk.example", "{url}: {label}");
    }

    uk.submit("0", "from the partner")?;
    for (view, table) in [("peers", "peers-table"), ("network", "members-table"), ("transactions", "latest")]
    {
        browser.run(&format!("location.hash = '{view}'"))?;
        browser.until(
            view,
            NOTICED,
            &element_contains(table, "spiffe://uk.example/ledger/ledger-peers-0"),
        )?;
        ensure!(!browser.text()?.contains("spiffe://us.example"), "{view}: the own peer has a short name");
    }
    click(&browser, "#latest a")?;
    await_text(&browser, "holders-table", "spiffe://uk.example/ledger/ledger-peers-0holds it")?;

    // The problems of a partner are not this network's, so its missing report leaves the health known.
    browser.run("location.hash = 'network'")?;
    await_text(&browser, "problems", "No problems at any peer.")?;
    browser.run("location.hash = 'peers'")?;
    click(&browser, "#peers-table td:last-child button")?;
    click(&browser, "#ban-do")?;
    await_text(&browser, "bans-said", "Banned spiffe://uk.example/ledger/ledger-peers-0")
}
