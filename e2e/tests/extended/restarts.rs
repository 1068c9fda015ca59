//! A restarted peer accepts transactions even if its network, DNS and certificate are all broken.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::{lab_or_skip, programs};
use sorcha_stopwatch::Stopwatch;

/// Time limit to accept a transaction, and to stop. Well below the 5 s timeout of one query to an
/// unresponsive name server (resolv.conf(5)).
const WITHIN: Duration = Duration::from_secs(3);

/// The environment variable of each configuration key, from `config reference`.
fn variables_by_key() -> anyhow::Result<BTreeMap<String, String>> {
    let page = programs::peer(&["config", "reference"])?.ok()?.text();
    let row = |line: &str| {
        let cells: Vec<&str> = line.split(" | ").map(|cell| cell.trim_matches(['|', ' ', '`'])).collect();
        let variable = cells.iter().find(|cell| cell.starts_with("SORCHA_"))?;
        Some((cells[0].to_owned(), (*variable).to_owned()))
    };
    Ok(page.lines().filter_map(row).collect())
}

/// Every effective setting, as the environment variable that would set it.
fn all_variables(solo: &Solo) -> anyhow::Result<Vec<(String, String)>> {
    let variables = variables_by_key()?;
    let file = solo.config_file().display().to_string();
    let settings = programs::peer(&["config", "show", "-o", "json", &file])?.ok()?.json()?;
    let variable = |setting: &serde_json::Value| {
        let name = variables.get(setting["key"].as_str()?)?;
        Some((name.clone(), setting["value"].as_str()?.to_owned()))
    };
    let settings = settings.as_array().context("a list")?;
    let found: Vec<_> = settings.iter().filter_map(variable).collect();
    ensure!(found.len() == settings.len() && found.len() > 30, "some keys have no variable: {variables:?}");
    let proxy =
        [("HTTPS_PROXY", "http://al:p%40@proxy.test:3128"), ("NO_PROXY", "localhost,.svc,10.0.0.0/8")];
    Ok(found.into_iter().chain(proxy.map(|(name, value)| (name.to_owned(), value.to_owned()))).collect())
}

#[test]
fn without_network_names_and_certificate_and_with_every_variable_quoted_it_accepts() -> anyhow::Result<()> {
    let lab = lab_or_skip!();
    let machine = lab.public.host()?;
    machine.script(
        "ip link del wan
         nft add table inet names; nft 'add chain inet names in { type filter hook input priority 0; }'
         nft add rule inet names in udp dport 53 drop",
    )?;
    machine.resolve_by("nameserver 127.0.0.53\n")?;
    let mut solo = Solo::prepare("alone")?.on(machine)?;
    solo.configure(
        "bootstrap: {addresses: ['bob.example.org:7450', _sorcha._tcp.example.org]}\n\
         nat: {stunServers: ['stun.example.org:3478'], portMapping: true}\n\
         traces: {collector: 'http://collector.example.org'}\n",
    )?;
    let running = solo.start()?;
    solo.submit("0")?.ok()?;
    running.stop()?;

    solo.issue("ca", &["--not-before", "2020-01-01", "--not-after", "2020-02-01"])?;
    let variables = all_variables(&solo)?;
    // Empty the file, so that a variable that is not understood has no fallback there.
    std::fs::write(solo.config_file(), "configVersion: 1\n")?;
    let forms =
        [("", ""), ("\"", "\""), ("'", "'"), ("", "\n"), (" \"", "\" \r\n"), ("\u{201c}", "\u{201d}")];
    for (index, (before, after)) in forms.iter().enumerate() {
        let quoted = variables.iter().map(|(name, value)| (name.clone(), format!("{before}{value}{after}")));
        solo.set_environment(quoted.collect());
        let began = Stopwatch::start();
        let running = solo.start()?;
        solo.submit(&(index + 1).to_string())?.ok().with_context(|| solo.log())?;
        let took = began.elapsed();
        ensure!(
            began.elapsed_without_load() < WITHIN,
            "it accepted after {took:?} with {before}VALUE{after}"
        );
        let status = solo.cli(&["status"])?.ok()?.text();
        ensure!(status.contains("expired"), "it says so: {status}");
        let began = Stopwatch::start();
        running.stop()?;
        ensure!(began.elapsed_without_load() < WITHIN, "it stopped after {:?}", began.elapsed());
    }
    let _running = solo.start()?;
    let held = solo.cli(&["tail", "--from", "earliest", "--no-follow", "--raw"])?.ok()?.text();
    let held: String = held.split_whitespace().collect();
    ensure!(held == "0123456", "all of them are in one store: {held}");
    Ok(())
}
