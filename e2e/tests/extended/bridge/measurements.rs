//! How soon a sealed docket is at a copy, and what bridges cost at rest.
//!
//! With `SORCHA_MEASURE` set, the bounds are in real time, and the released bridge is measured too.

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use sorcha_e2e::client::items;
use sorcha_e2e::figure;
use sorcha_stopwatch::Stopwatch;

use crate::bridge::installation::docket::unique;
use crate::bridge::installation::redis::skip_without_redis;
use crate::bridge::site::{self, Sharing, Site};
use crate::bridge::{A_WHILE, REGISTER};

const DOCKETS: usize = 60;
/// From the write of a docket at the home to its write at a copy.
const DELAY_MAX: Duration = Duration::from_millis(300);
const REGISTERS_MAX: usize = 64;
/// To a Register Service at rest.
const REQUESTS_PER_SECOND_MAX: f64 = 2.0;
/// MiB of a bridge, as while it copies.
const MEMORY_MAX: u64 = 64;
/// Twice the longest interval of a bridge's periodic tasks.
const REST: Duration = Duration::from_secs(10);

struct Delays {
    median: Duration,
    p95: Duration,
    p95_without_load: Duration,
}

fn measure_delays([home, copy]: &[Site; 2]) -> anyhow::Result<Delays> {
    let mut real = Vec::new();
    let mut without_load = Vec::new();
    for index in 0..DOCKETS as u64 {
        // Spread over the second in which a bridge polls.
        std::thread::sleep(Duration::from_millis(index * 37 % 100));
        let number = home.height(REGISTER);
        let stopwatch = Stopwatch::start();
        home.seal(REGISTER, 1);
        copy.await_height(REGISTER, number + 1)?;
        let speed = stopwatch.elapsed_without_load().div_duration_f64(stopwatch.elapsed()).min(1.0);
        let stored_at = |site: &Site| {
            site.installation
                .registers
                .with(REGISTER, |register| register.stored_at[&number])
                .context("it exists")
        };
        let delay = stored_at(copy)?.duration_since(stored_at(home)?);
        real.push(delay);
        without_load.push(delay.mul_f64(speed));
    }
    real.sort();
    without_load.sort();
    let p95 = (DOCKETS * 95).div_ceil(100) - 1;
    Ok(Delays { median: real[DOCKETS / 2], p95: real[p95], p95_without_load: without_load[p95] })
}

#[test]
fn a_sealed_docket_is_at_a_copy_within_300_ms() -> anyhow::Result<()> {
    skip_without_redis!();
    let report = |what: &str, Delays { median, p95, .. }: &Delays| {
        let text = format!("{what}: median {median:.0?}, p95 {p95:.0?} of {DOCKETS} dockets");
        figure(&text)
    };
    for sharing in [Sharing::Public, Sharing::Private] {
        let delays = measure_delays(&site::start_sharing(sharing, ["home", "copy"])?)?;
        report(&format!("{sharing:?}"), &delays)?;
        ensure!(delays.p95_without_load < DELAY_MAX, "{sharing:?}: p95 is {:?}", delays.p95_without_load);
    }
    Ok(())
}

/// What a home and a copy do in a second at rest.
#[derive(Debug)]
struct Rates {
    /// To each Register Service.
    requests: [f64; 2],
    /// That the home's peer stores, in open and private registers.
    transactions: f64,
}

fn count_transactions(site: &Site) -> anyhow::Result<u64> {
    site.peer
        .status()
        .and_then(|status| status["transactions"].as_u64())
        .context("the peer counts transactions")
}

fn measure_rest(sites: &[Site; 2]) -> anyhow::Result<Rates> {
    // The last notes are published, and blueprints searched for.
    std::thread::sleep(2 * A_WHILE);
    let requests = || sites.each_ref().map(|site| site.installation.registers.server.requests());
    let began = Instant::now();
    let requests_before = requests();
    let transactions_before = count_transactions(&sites[0])?;
    std::thread::sleep(REST);
    let requests = requests();
    let transactions = count_transactions(&sites[0])? - transactions_before;
    let rate = |count: u64| count as f64 / began.elapsed().as_secs_f64();
    Ok(Rates {
        requests: [0, 1].map(|site| rate(requests[site] - requests_before[site])),
        transactions: rate(transactions),
    })
}

/// Shares new registers, and waits until the copy has them all. `how`: the options of `share`.
fn add_registers([home, copy]: &[Site; 2], count: usize, how: &[&str]) -> anyhow::Result<()> {
    let ids: Vec<String> = (0..count).map(|_| unique()).collect();
    for id in &ids {
        home.create(id, "Orders", 2);
        home.bridge.cli(&[&["share", id], how].concat())?;
    }
    ids.iter().try_for_each(|id| copy.subscribe(id))?;
    ids.iter().try_for_each(|id| copy.await_copy_of(home, id))?;
    // A late report of the copy would count as a transaction at rest.
    home.bridge.await_answer("/bridge/registers", |registers| {
        items(registers).iter().all(|register| register["copies"][0]["dockets"] == 2)
    })?;
    Ok(())
}

fn check_cost_at_rest(how: &[&str]) -> anyhow::Result<()> {
    let mut sites = site::prepare(["home", "copy"])?;
    site::launch(&mut sites)?;
    add_registers(&sites, 1, how)?;
    let one = measure_rest(&sites)?;
    add_registers(&sites, REGISTERS_MAX - 1, how)?;
    let all = measure_rest(&sites)?;
    let [home, copy] = &sites;
    let memory = home.bridge.process.peak_memory()?.max(copy.bridge.process.peak_memory()?);
    let text = format!(
        "{REGISTERS_MAX} registers cost the Register Services of home and copy {:.1?} requests a second ({:.1?} with one), the peer \
         {:.1} transactions a heartbeat ({:.1} with one), and a bridge {memory} MiB",
        all.requests, one.requests, all.transactions, one.transactions
    );
    figure(&text)?;
    ensure!(all.requests.iter().all(|rate| *rate <= REQUESTS_PER_SECOND_MAX), "{text}");
    // A heartbeat a second, which the ends of the measurement may cut. A busy machine only sends fewer.
    let heartbeats = ..=1.0 + 1.0 / REST.as_secs_f64();
    ensure!(
        [one, all].iter().all(|it| it.transactions > 0.0 && heartbeats.contains(&it.transactions)),
        "{text}"
    );
    ensure!(memory < MEMORY_MAX, "{text}");

    let extra = unique();
    home.create(&extra, "One too many", 1);
    let refused = home.bridge.try_cli(&[&["share", &extra], how].concat())?;
    let is_clear = refused.err.contains(&format!(" {REGISTERS_MAX} ")) && refused.err.contains("unshare");
    ensure!(refused.code == Some(4) && is_clear, "{refused:?}");
    for site in &sites {
        let registers = site.bridge.await_answer("/bridge/registers", |registers| {
            items(registers).iter().all(|register| register["state"] == "current")
        })?;
        ensure!(items(&registers).len() == REGISTERS_MAX, "{}: {registers}", site.name);
    }
    Ok(())
}

#[test]
fn at_rest_64_public_registers_cost_as_much_as_one_and_the_next_is_refused() -> anyhow::Result<()> {
    skip_without_redis!();
    check_cost_at_rest(&["--public"])
}

#[test]
fn at_rest_64_private_registers_cost_as_much_as_one_and_the_next_is_refused() -> anyhow::Result<()> {
    skip_without_redis!();
    check_cost_at_rest(&["--with", "copy"])
}
