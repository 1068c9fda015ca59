//! Each view of both dashboards, healthy and broken, fits a desk and a phone. It also works with a keyboard,
//! a screen reader and large type: axe-core, which checks WCAG 2.2, finds nothing serious in light and dark.
//!
//! With `SORCHA_SCREENSHOTS=DIRECTORY`, the test saves a picture of each view there.

use std::path::Path;

use anyhow::{Context as _, ensure};
use rustix::process::Signal;
use serde_json::{Value, json};
use sorcha_e2e::browser::Browser;
use sorcha_e2e::network::Network;
use sorcha_e2e::process::kill;
use sorcha_e2e::{apiserver, figure, require};

use super::{NOTICED, page_contains, park_next, problem, submit_to};

/// Views of the network's page, and a text that each shows once it has loaded.
const NETWORK_VIEWS: [(&str, &str); 2] = [("overview", "page-peers-2"), ("details", "page-peers-2")];
/// The same for a peer's page.
const PEER_VIEWS: [(&str, &str); 8] = [
    ("registers", "orders"),
    ("transactions", "orders"),
    ("peers", "stream"),
    ("log", "Administrative actions"),
    ("events", "Kind"),
    ("details", "group 0"),
    ("configuration", "default"),
    ("network", "/s submitted here"),
];

/// Widths of windows, in CSS pixels.
const WIDTHS: [(&str, u32); 2] = [("phone", 390), ("desk", 1280)];
/// Six screens of a phone, in CSS pixels.
const HEIGHT_MAX: u32 = 5_000;

/// Collects the faults of pages, one line each.
struct Inspection {
    browser: Browser,
    /// The script of axe-core.
    axe: String,
    faults: Vec<String>,
}

impl Inspection {
    /// Inspects each view of the page at `url`, after the expression `ready` has become true there.
    fn inspect_views(
        &mut self,
        name: &str,
        url: &str,
        ready: &str,
        views: &[(&str, &str)],
    ) -> anyhow::Result<()> {
        self.browser.open(url)?;
        self.browser.until(name, NOTICED, ready)?;
        for (view, text) in views {
            self.browser.run(&format!("location.hash = '{view}'"))?;
            let is_loaded =
                format!("!document.getElementById('{view}-view').hidden && {}", page_contains(text));
            self.browser.until(view, NOTICED, &is_loaded)?;
            self.inspect(&format!("{name}-{view}"))?;
        }
        Ok(())
    }

    /// Inspects the page as it is now.
    fn inspect(&mut self, name: &str) -> anyhow::Result<()> {
        if self.browser.run("return Boolean(window.axe)")? == false {
            self.browser.run(&self.axe)?;
        }
        for (device, width) in WIDTHS {
            self.browser.resize(width)?;
            let mut found = self.page_faults(width)?;
            for scheme in ["light", "dark"] {
                let media = json!({"features": [{"name": "prefers-color-scheme", "value": scheme}]});
                self.browser.devtools("Emulation.setEmulatedMedia", &media)?;
                if let Some(directory) = std::env::var_os("SORCHA_SCREENSHOTS") {
                    self.browser
                        .picture(&Path::new(&directory).join(format!("{name}-{scheme}-{device}.png")))?;
                }
                // A phone has the same colours as a desk.
                if device == "desk" || scheme == "light" {
                    found.extend(self.axe_faults()?.iter().map(|fault| format!("{scheme}: {fault}")));
                }
            }
            self.faults.extend(found.iter().map(|fault| format!("{name}, {device}: {fault}")));
        }
        Ok(())
    }

    fn page_faults(&self, width: u32) -> anyhow::Result<Vec<String>> {
        let script = format!(
            "const page = document.documentElement;
             const clipped = [...document.querySelectorAll('.wide, dialog')].filter((box) => box.scrollWidth > box.clientWidth);
             const warning = document.getElementById('stale').textContent;
             return [
               /Cannot read properties|is not (a function|defined|iterable)/.test(warning) && 'a script fails: ' + warning,
               page.scrollWidth > {width} && page.scrollWidth + ' pixels wide',
               page.scrollHeight > {HEIGHT_MAX} && page.scrollHeight + ' pixels tall',
               ...clipped.map((box) => box.firstElementChild.id + ' is clipped'),
             ].filter(Boolean)"
        );
        Ok(serde_json::from_value(self.browser.run(&script)?)?)
    }

    fn axe_faults(&self) -> anyhow::Result<Vec<String>> {
        let found = self.browser.run("return axe.run(document).then((found) => found.violations)")?;
        let found = found.as_array().context("a list of faults")?;
        let serious =
            found.iter().filter(|one| ["serious", "critical"].map(Value::from).contains(&one["impact"]));
        let lines = serious.map(|one| {
            let nodes = one["nodes"].as_array().into_iter().flatten().take(3);
            let nodes: Vec<&str> = nodes.filter_map(|node| node["html"].as_str()).collect();
            format!("{}: {}", one["help"].as_str().unwrap_or_default(), nodes.join(" "))
        });
        Ok(lines.collect())
    }
}

/// Gives the first peer problems, long names, and more rows than one page holds.
fn cause_trouble(network: &Network) -> anyhow::Result<()> {
    let api = network.endpoint("-0")?.api;
    park_next(&api, "unknown+customer")?;
    for number in 0..60 {
        submit_to(&api, &format!("orders_of_a_branch_office_with_a_very_long_name_{number}"))?;
    }
    network.cli("0", &["register", "create", "wages"])?.ok()?;
    network
        .cli("0", &["ban", "spiffe://sorcha.local/page/retired", "--reason", "it floods", "--yes"])?
        .ok()?;
    Ok(())
}

/// Inspects the matches of a search and the page of one of them, and returns to the overview.
fn inspect_search(inspection: &mut Inspection, network: &Network) -> anyhow::Result<()> {
    let order = r#"{"order":1001,"customer":"Zoë","paid":true,"lines":[{"item":"tea","cents":450}]}"#;
    network.cli("0", &["submit", "--register", "orders", "--header", "type:order", "--text", order])?.ok()?;
    inspection.browser.run("location.hash = 'transactions?text=1001'")?;
    inspection.browser.until("the match", NOTICED, &page_contains("1 found."))?;
    inspection.inspect("search")?;
    inspection.browser.run("document.querySelector('#latest a').click()")?;
    let is_loaded = format!("{} && {}", page_contains("billing"), page_contains("Download"));
    inspection.browser.until("the transaction", NOTICED, &is_loaded)?;
    inspection.inspect("transaction")?;
    inspection.browser.run("location.hash = 'network'").map(drop)
}

#[test]
fn every_view_fits_the_screen_and_has_no_serious_accessibility_fault() -> anyhow::Result<()> {
    let browser = require!(Browser::start(1280, 900)?);
    let axe =
        apiserver::built("axe-core/package/axe.min.js").and_then(|file| std::fs::read_to_string(file).ok());
    let axe = require!(axe.ok_or("axe-core is not here: run `cargo xtask test --install`"));
    let mut inspection = Inspection { browser, axe, faults: Vec::new() };
    let mut network = Network::start("page", 3)?;
    network.await_linked(3)?;
    network.cli("0", &["submit", "--register", "orders", "--text", "hello"])?.ok()?;
    let network_url = format!("http://{}/", network.dashboard()?);
    let peer_url = format!("http://{}/dashboard/", network.endpoint("-0")?.admin);
    let mut inspect_both = |state: &str, ready: &str| {
        inspection.inspect_views(&format!("{state}-network"), &network_url, ready, &NETWORK_VIEWS)?;
        inspection.inspect_views(&format!("{state}-peer"), &peer_url, ready, &PEER_VIEWS)
    };
    inspect_both("healthy", &page_contains("No problems"))?;

    cause_trouble(&network)?;
    let frozen = network.endpoint("-2")?.pid;
    kill(frozen, Signal::STOP);
    let inspected = inspect_both("broken", "document.querySelector('#problems li')");
    kill(frozen, Signal::CONT);
    inspected?;

    inspect_search(&mut inspection, &network)?;

    inspection
        .browser
        .run(&format!("{}.querySelector('.action').click()", problem("CursorParked", "billing")))?;
    inspection.inspect("dialog-mute")?;
    inspection
        .browser
        .run("for (const id of ['mute-cancel', 'ban-open']) document.getElementById(id).click()")?;
    inspection.inspect("dialog-ban")?;

    inspection.browser.run("document.querySelector('dialog[open]').close()")?;
    let shown = network.endpoint("-0")?.pid;
    kill(shown, Signal::STOP);
    let warned = inspection.browser.until("the warning", NOTICED, "!document.getElementById('stale').hidden");
    let inspected = warned.and_then(|()| inspection.inspect("peer-does-not-answer"));
    kill(shown, Signal::CONT);
    inspected?;
    ensure!(inspection.faults.is_empty(), "{}", inspection.faults.join("\n"));
    let views = NETWORK_VIEWS.len() + PEER_VIEWS.len();
    figure(&format!("axe-core: nothing serious in {views} views, light and dark"))
}
