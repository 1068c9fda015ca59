//! Both dashboards with many peers: soon there, and small.

use std::any::Any;
use std::io::{Read as _, Write as _};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use sorcha_e2e::browser::Browser;
use sorcha_e2e::network::Network;
use sorcha_e2e::{figure, programs, require};
use sorcha_stopwatch::Stopwatch;

/// Until all peers are on the page, with optimised programs that have the machine to themselves.
const LOADED: Duration = Duration::from_secs(3);
/// The same for programs as tests build them, beside other tests.
const LOADED_SOMETIME: Duration = Duration::from_secs(20);
/// Until all peers of a network have told the page of themselves: with a thousand on one machine that takes a
/// while.
const ANSWERED_SOMETIME: Duration = Duration::from_secs(60);
const ANSWERED: &str = "!document.getElementById('where')?.textContent.includes('not answered yet')";
/// The number of peers that match the filter.
const COUNTED: &str = "parseInt(document.getElementById('peers-count').textContent.replace(',', ''))";
/// What the page's script holds after collection.
const HEAP_BYTES: f64 = 100e6;

/// More peers than this run in a few processes: the standing links of so many processes are more than a small
/// machine bears.
const APART_MAX: u32 = 300;
/// `ROWS_PER_PAGE` in `common/web/files/table.js`.
const ROWS_PER_PAGE: u32 = 25;
/// A page counts as loaded once its table has so many peers on all its pages.
const ROWS_MAX: u32 = 500;
/// Time limit for the page to handle a user action.
const DONE: Duration = Duration::from_secs(1);

/// How many peers, and until when they are to be there. A measurement: `SORCHA_DASHBOARD_PEERS=200
/// SORCHA_BIN_DIR=target/release cargo test --workspace --test extended
/// dashboard::large`; with 1000 the examples `bench` and `page_of_crowd` must be built too.
fn asked_for() -> (u32, Duration) {
    let peers = std::env::var("SORCHA_DASHBOARD_PEERS").ok().and_then(|text| text.parse().ok());
    // So many that peers no longer link to all others.
    peers.map_or((26, LOADED_SOMETIME), |peers| (peers, LOADED))
}

/// Peers that run, and where they are to be seen.
struct Shown {
    /// The page of all, and that of the last one.
    pages: [String; 2],
    _running: Box<dyn Any>,
}

impl Shown {
    fn start(peers: u32) -> anyhow::Result<Self> {
        if peers > APART_MAX {
            return Self::crowd(peers);
        }
        let mut network = Network::start("large", peers)?;
        network.await_known(peers as usize)?;
        let pages = [network.dashboard()?, network.endpoint("-0")?.admin];
        Ok(Self { pages, _running: Box::new(network) })
    }

    /// A hundred peers in each process.
    fn crowd(peers: u32) -> anyhow::Result<Self> {
        let mut command = programs::command("examples/bench");
        command.args(["thousand", "--hold", "--peers", &peers.to_string(), "--program"]);
        command.arg(programs::directory().join("sorcha-peer")).arg("--directory").arg(std::env::temp_dir());
        let mut crowd = Piped::start(command.process_group(0))?;
        let whereabouts = crowd.line()?;
        // So many peers saturate a small machine; in production they do not share one with the browser.
        let group = crowd.0.id().to_string();
        let gives_way =
            Command::new("renice").args(["-n", "19", "-g", &group]).stdout(Stdio::null()).status()?;
        ensure!(gives_way.success(), "renice failed");
        let mut page = Piped::start(&mut programs::command("examples/page_of_crowd"))?;
        page.write_line(&whereabouts)?;
        let whereabouts: Value = serde_json::from_str(&whereabouts).context("the crowd has ended")?;
        let admin = whereabouts["admin"].as_str().context("an address")?.to_owned();
        Ok(Self { pages: [page.line()?.trim().to_owned(), admin], _running: Box::new((page, crowd)) })
    }
}

/// A program that ends with its standard input.
struct Piped(Child);

impl Piped {
    fn start(command: &mut Command) -> anyhow::Result<Self> {
        Ok(Self(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?))
    }

    fn write_line(&mut self, line: &str) -> anyhow::Result<()> {
        Ok(self.0.stdin.as_mut().context("piped")?.write_all(line.as_bytes())?)
    }

    fn line(&mut self) -> anyhow::Result<String> {
        let mut line = Vec::new();
        let stdout = self.0.stdout.as_mut().context("piped")?;
        // Byte by byte: nothing beyond the line is taken.
        while line.last() != Some(&b'\n') {
            let mut byte = [0];
            ensure!(stdout.read(&mut byte)? == 1, "a program has ended");
            line.push(byte[0]);
        }
        Ok(String::from_utf8(line)?)
    }
}

impl Drop for Piped {
    fn drop(&mut self) {
        drop(self.0.stdin.take());
        let _status = self.0.wait();
    }
}

#[test]
fn many_peers_are_soon_on_the_page() -> anyhow::Result<()> {
    let browser = require!(Browser::start(1280, 900)?);
    let (peers, limit) = asked_for();
    let shown = Shown::start(peers)?;
    let [network, peer] = &shown.pages;
    let pages = [
        ("network", format!("http://{network}/"), peers),
        ("peer", format!("http://{peer}/dashboard/#peers"), peers - 1),
    ];
    let mut missed = Vec::new();
    for (page, address, rows) in pages {
        let began = Stopwatch::start();
        browser.open(&address)?;
        let shown = rows.min(ROWS_PER_PAGE);
        let counted = rows.min(ROWS_MAX);
        let there = format!(
            "document.querySelectorAll('#peers-table tbody tr').length >= {shown} && {COUNTED} >= {counted}"
        );
        browser.until("all peers", ANSWERED_SOMETIME, &there)?;
        let loaded = began.elapsed();
        let is_loaded_soon = began.elapsed_without_load() < limit;
        browser.until("all answers", ANSWERED_SOMETIME, ANSWERED)?;
        let answered = began.elapsed();
        let is_answered_soon = began.elapsed_without_load() < limit;
        let done = filter(&browser, rows)?;
        if peers <= APART_MAX {
            browser.until(
                "that all is well",
                ANSWERED_SOMETIME,
                &super::element_contains("problems", "No problems"),
            )?;
        }
        // It has followed them for a while.
        std::thread::sleep(Duration::from_secs(10));
        browser.devtools("HeapProfiler.collectGarbage", &json!({}))?;
        let heap =
            browser.devtools("Runtime.getHeapUsage", &json!({}))?["usedSize"].as_f64().context("a size")?;
        let summary = format!(
            "{page}: {rows} peers after {:.2} s, with all answers after {:.2} s, filtered after {} ms, heap {:.1} MB",
            loaded.as_secs_f32(),
            answered.as_secs_f32(),
            done.as_millis(),
            heap / 1e6
        );
        figure(&summary)?;
        let is_soon = if peers > APART_MAX { is_loaded_soon } else { is_answered_soon };
        if !(is_soon && done < DONE && heap < HEAP_BYTES) {
            missed.push(summary);
        }
    }
    ensure!(missed.is_empty(), "{missed:#?}");
    Ok(())
}

/// How long it takes, without the machine's load, until a filter shows only the matching peers.
fn filter(browser: &Browser, rows: u32) -> anyhow::Result<Duration> {
    let search = |text: &str| super::filter(browser, "peers-filter", text);
    let shown =
        "[...document.querySelectorAll('#peers-table tbody tr')].filter((row) => row.offsetParent).length";
    let began = Stopwatch::start();
    search("-13")?;
    browser.until(
        "fewer peers",
        LOADED_SOMETIME,
        &format!("{shown} > 0 && Math.max({shown}, {COUNTED}) < {rows} / 4"),
    )?;
    let done = began.elapsed_without_load();
    search("")?;
    Ok(done)
}
