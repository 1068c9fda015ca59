//! Partners in local mode: several supervisors on one machine, and released peers as partners.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use sorcha_e2e::network::Network;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::{released_programs, wait};

const SOON: Duration = Duration::from_secs(90);

/// A manifest with these lines, as `partner.yaml` has them, below `partners`.
fn manifest(site: &str, entries: &str) -> String {
    let partners: String = entries.lines().flat_map(|line| ["  ", line, "\n"]).collect();
    format!(
        "apiVersion: sorcha.org/v1alpha1\nkind: SorchaPeerNetwork\nmetadata:\n  name: solo\nspec:\n  replicas: 2\n  site: {site}\n  \
         tls: {{trustDomain: {site}.example}}\n  partners:{}\n{partners}",
        if entries.is_empty() { " []" } else { "" }
    )
}

fn start(site: &str) -> anyhow::Result<Network> {
    let directory = tempfile::tempdir()?;
    std::fs::write(directory.path().join("network.yaml"), manifest(site, ""))?;
    Network::start_in(directory)
}

fn entry_as_printed(network: &Network) -> anyhow::Result<String> {
    let file = std::fs::read_to_string(network.path().join("state/solo/partner.yaml"))?;
    Ok(file.split_once("partners:\n").context("it has a list")?.1.to_owned())
}

fn entry(network: &Network) -> anyhow::Result<String> {
    Ok(entry_as_printed(network)?.replace("shareOpenRegisters: false", "shareOpenRegisters: true"))
}

fn await_state(network: &Network, state: &str) -> anyhow::Result<Value> {
    let has_state = |event: &Value| {
        event["partners"].as_array().is_some_and(|all| all.iter().all(|it| it["state"] == state))
    };
    wait::until(&format!("all partners are {state}"), SOON, || {
        network.events("partners").pop().filter(has_state)
    })
    .with_context(|| format!("{:?} {:?}", network.events("partners"), network.events("manifest-rejected")))
}

/// Every site has a `solo-peers-0`. That of `us` has published the transaction `id`.
fn check_partner_is_named_by_uri(site: &Network, id: &str) -> anyhow::Result<()> {
    let filtered = ["tail", "--no-follow", "--origin", "solo-peers-0"];
    for args in [&["tail", "-n", "1"][..], &["members"], &["peers"], &filtered] {
        wait::until(&format!("{args:?} names the partner's peer"), SOON, || {
            let output = site.cli("peers-1", args).ok()?;
            format!("{}{}", output.text(), output.err)
                .contains("spiffe://us.example/solo/solo-peers-0")
                .then_some(())
        })?;
    }
    wait::until("trace --all has a row for a partner's peer", SOON, || {
        let table = site.cli("peers-1", &["trace", id, "--all"]).ok()?.text();
        table
            .lines()
            .any(|row| row.starts_with("spiffe://uk.example/") && row.contains(" yes "))
            .then_some(())
    })
}

#[test]
fn three_sites_join_by_one_list_without_a_restart() -> anyhow::Result<()> {
    let names = ["us", "uk", "sg"];
    let mut sites = vec![start(names[0])?, start(names[1])?, start(names[2])?];
    let list = sites.iter().map(entry).collect::<anyhow::Result<String>>()?;
    for (site, name) in sites.iter().zip(names) {
        std::fs::write(site.manifest_file(), manifest(name, &list))?;
    }
    for site in &sites {
        let event = await_state(site, "Linked")?;
        ensure!(event["partners"].as_array().map(Vec::len) == Some(2), "the own entry is skipped: {event}");
        ensure!(site.events("started").len() == 2, "a peer has restarted");
    }
    let id = sites[0].submit("peers-0", "to all sites")?;
    sites[2].await_held("peers-1", std::slice::from_ref(&id), SOON)?;
    check_partner_is_named_by_uri(&sites[2], &id)?;

    sites.truncate(1);
    let event = await_state(&sites[0], "NotLinked")?;
    ensure!(event["partners"][0]["lastContact"].is_string(), "{event}");
    ensure!(!event["message"].to_string().contains("kubectl"), "local mode has no cluster: {event}");
    Ok(())
}

#[test]
fn a_released_peer_is_a_partner() -> anyhow::Result<()> {
    let released = released_programs!();
    let site = start("us")?;
    let old = Solo::prepare_in("old.example", "old-0")?.by(&released.peer);
    let trust = old.path().join("tls/ca.crt");
    let root = std::fs::read_to_string(&trust)?;
    std::fs::write(
        trust,
        root.clone() + &std::fs::read_to_string(site.path().join("state/solo/ca/ca.crt"))?,
    )?;
    let _running = old.start()?;
    let entry = json!({ "trustDomain": "old.example", "shareOpenRegisters": true, "addresses": [old.peer_address()], "roots": [root] });
    std::fs::write(site.manifest_file(), manifest("us", &format!("- {entry}")))?;
    await_state(&site, "Linked")?;
    let id =
        old.submit("from a release")?.ok()?.json()?["id"].as_str().context("submit prints an id")?.to_owned();
    site.await_held("peers-1", &[id], SOON)?;
    Ok(())
}

#[test]
fn two_sites_without_a_link_count_as_linked_through_a_third() -> anyhow::Result<()> {
    let us = start("us")?;
    let uk = start("uk")?;
    let sg = start("sg")?;
    let without_addresses = |site: &Network| -> anyhow::Result<String> {
        let entry = entry(site)?;
        Ok(entry.lines().filter(|line| !line.contains("addresses:")).flat_map(|line| [line, "\n"]).collect())
    };
    let list = without_addresses(&us)? + &entry(&uk)? + &without_addresses(&sg)?;
    std::fs::write(uk.manifest_file(), manifest("uk", &list))?;
    // On one machine every peer can be dialled, so bans stand in for the missing route.
    for (site, name, other) in [(&us, "us", "sg"), (&sg, "sg", "us")] {
        let bans = [0, 1].map(|ordinal| format!("spiffe://{other}.example/solo/solo-peers-{ordinal}"));
        std::fs::write(site.manifest_file(), format!("{}  bans: {}\n", manifest(name, &list), json!(bans)))?;
    }
    wait::until("sg is linked through uk", SOON, || {
        let event = us.events("partners").pop()?;
        (event["reason"] == "AllPartnersLinked" && event["partners"][1]["state"] == "LinkedIndirectly")
            .then_some(())
    })
    .with_context(|| format!("{:?}", us.events("partners")))?;
    let id = us.submit("peers-0", "through uk")?;
    sg.await_held("peers-0", &[id], SOON)
}

#[test]
fn new_peers_at_both_sites_get_the_history_of_a_site_that_was_rebuilt() -> anyhow::Result<()> {
    let lost = start("us")?;
    let uk = start("uk")?;
    std::fs::write(lost.manifest_file(), manifest("us", &entry(&uk)?))?;
    std::fs::write(uk.manifest_file(), manifest("uk", &entry(&lost)?))?;
    let ids = [lost.submit("peers-0", "before the loss")?];
    uk.await_held("peers-0", &ids, SOON)?;
    drop(lost);

    let rebuilt = start("us")?;
    std::fs::write(
        uk.manifest_file(),
        manifest("uk", &entry(&rebuilt)?).replace("replicas: 2", "replicas: 3"),
    )?;
    uk.await_held("peers-2", &ids, SOON)?;
    let former = std::fs::read_to_string(uk.path().join("state/solo/replaced-roots.crt"))?;
    let own = json!({ "trustDomain": "us.example", "retiredRoots": [former] });
    std::fs::write(rebuilt.manifest_file(), manifest("us", &format!("{}- {own}", entry(&uk)?)))?;
    rebuilt.await_held("peers-1", &ids, SOON)?;
    ensure!(!entry(&rebuilt)?.contains("retiredRoots: []"), "later partners need the former root too");
    Ok(())
}

#[test]
fn an_entry_that_does_not_say_what_it_shares_makes_no_partner() -> anyhow::Result<()> {
    let us = start("us")?;
    let uk = start("uk")?;
    let silent = entry(&uk)?.replace("  shareOpenRegisters: true\n", "");
    std::fs::write(us.manifest_file(), manifest("us", &silent))?;
    let refusal = wait::until("the manifest is refused", SOON, || us.events("manifest-rejected").pop())?;
    ensure!(refusal.to_string().contains("spec.partners[0].shareOpenRegisters"), "{refusal}");
    let roots = std::fs::read_to_string(us.path().join("state/solo/solo-peers-0/tls/ca.crt"))?;
    ensure!(roots.matches("-----BEGIN").count() == 1, "the partner's root is trusted");
    Ok(())
}

#[test]
fn a_partner_shares_a_private_register_and_gets_open_ones_only_when_its_entry_says_so() -> anyhow::Result<()>
{
    let us = start("us")?;
    let uk = start("uk")?;
    let submit = |site: &Network, register: &str| -> anyhow::Result<String> {
        let args = ["submit", "--register", register, "--text", "text", "--ack", "1", "--yes"];
        Ok(site.cli("peers-0", &args)?.ok()?.text().trim().to_owned())
    };
    let has =
        |site: &Network, peer: &str, id: &str| site.cli(peer, &["get", id]).is_ok_and(|got| got.ok().is_ok());
    let await_stored = |site: &Network, id: &str| {
        wait::until(&format!("{id} arrives"), SOON, || has(site, "peers-1", id).then_some(()))
    };
    let payroll = submit(&us, "payroll")?;
    let prices = submit(&uk, "prices")?;
    let register = "  registers: [{name: orders, members: ['solo-*', 'spiffe://uk.example/solo/*']}]\n";
    std::fs::write(us.manifest_file(), manifest("us", &entry_as_printed(&uk)?) + register)?;
    // The restriction of one side is enough.
    std::fs::write(uk.manifest_file(), manifest("uk", &entry(&us)?))?;
    for site in [&us, &uk] {
        await_state(site, "Linked")?;
    }
    for (from, to) in [(&us, &uk), (&uk, &us)] {
        let order = wait::until("the register exists", SOON, || submit(from, "us.example/orders").ok())?;
        await_stored(to, &order)?;
    }
    let later = submit(&us, "payroll")?;
    for peer in ["peers-0", "peers-1"] {
        for site in [&us, &uk] {
            site.cli(peer, &["wait", "--synced", "--timeout", "60s"])?.ok()?;
        }
        ensure!(!has(&uk, peer, &payroll) && !has(&uk, peer, &later), "the partner has an open register");
        ensure!(!has(&us, peer, &prices), "the partner has written to an open register");
    }
    for site in [&us, &uk] {
        wait::until("no problem is left", SOON, || {
            site.status("peers-0").ok()?["problems"].as_array().is_none_or(Vec::is_empty).then_some(())
        })
        .with_context(|| format!("{:?}", site.status("peers-0")))?;
    }

    let starts = us.events("started").len();
    std::fs::write(us.manifest_file(), manifest("us", &entry(&uk)?) + register)?;
    await_stored(&uk, &payroll)?;
    await_stored(&us, &prices)?;
    ensure!(us.events("started").len() == starts, "a peer has restarted");
    Ok(())
}

#[test]
fn a_released_peer_does_not_trust_a_root_whose_restriction_it_cannot_enforce() -> anyhow::Result<()> {
    let released = released_programs!();
    let site = start("us")?;
    let old = Solo::prepare_in("old.example", "old-0")?.by(&released.peer);
    let trust = old.path().join("tls/ca.crt");
    let root = std::fs::read_to_string(&trust)?;
    let ours = std::fs::read_to_string(site.path().join("state/solo/ca/ca.crt"))?;
    std::fs::write(trust, root.clone() + &ours.replace("CERTIFICATE", "RESTRICTED CERTIFICATE"))?;
    let running = old.start()?;
    let entry = json!({ "trustDomain": "old.example", "shareOpenRegisters": true, "addresses": [old.peer_address()], "roots": [root] });
    std::fs::write(site.manifest_file(), manifest("us", &format!("- {entry}")))?;
    wait::until("the released peer refuses the root", SOON, || {
        running.log().contains("trust domain without a root").then_some(())
    })
    .with_context(|| running.log())?;
    Ok(())
}
