//! Tills with small disks keep their shop's sales for a minute, and the office keeps all of them.

use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use sorcha_e2e::client::{SOON, id_of};
use sorcha_e2e::clock::Clock;
use sorcha_e2e::lab::{self, Host};
use sorcha_e2e::office::Office;
use sorcha_e2e::plain::{Answer, Connection};
use sorcha_e2e::random::noise;
use sorcha_e2e::shops::{Nat, Setup, ShopNetwork, await_path};
use sorcha_e2e::small_disk::SmallDisk;
use sorcha_e2e::{programs, require, wait};

const SHOPS: [&str; 3] = ["berlin", "paris", "rome"];
const TILLS_PER_SHOP: usize = 2;
/// The store keeps about 9 MiB of it free.
const DISK_MEGABYTES: u32 = 32;
const SALE_BYTES: usize = 128 * 1024;
/// Together, the tills sell ten times the size of a disk.
const SALES_PER_TILL: usize =
    (10 * DISK_MEGABYTES as usize * 1024 * 1024).div_ceil(SALE_BYTES * SHOPS.len() * TILLS_PER_SHOP);
/// The wall clock gains a second in this time, so that sales grow old sooner. Peers take steps of this size
/// for drift, and go on trusting the clock.
const CLOCK_STEP_INTERVAL: Duration = Duration::from_millis(250);
/// The clock gains no more than this, because the peers' records would expire.
const CLOCK_GAIN_SECONDS_MAX: i64 = 1_800;
/// Longer than the tills keep a sale, by the fast clock.
const OUTAGE: Duration = Duration::from_secs(20);
/// How long a till may refuse a sale. After a start, a till deletes nothing for a minute.
const REFUSAL_MAX: Duration = Duration::from_secs(300);

/// What the tills and the test share while the tills sell.
#[derive(Default)]
struct Trade {
    sold: AtomicUsize,
    is_over: AtomicBool,
}

fn register_of(shop: &str) -> String {
    format!("acme/sales.{shop}")
}

/// The text with which each sale of a shop begins.
fn mark_of(shop: &str) -> String {
    format!("receipt of the shop in {shop}")
}

fn call(host: &Host, method: &str, path: &str, body: &[u8]) -> anyhow::Result<Answer> {
    host.enter(|| Connection::open("127.0.0.1:7451", SOON))??.send(method, path, "", body)
}

/// Adds a shop with its register. Returns the disks of its tills.
fn open_shop(network: &mut ShopNetwork, shop: &str) -> anyhow::Result<Vec<SmallDisk>> {
    let router = Nat::Dropping.install_for_shop(network.add_public_host()?)?;
    let names: Vec<String> = (1..=TILLS_PER_SHOP).map(|number| format!("{shop}-{number}")).collect();
    let mut disks = Vec::new();
    for name in &names {
        let mut till = Office::prepare(&network.office.program, name, router.lan.host()?)?;
        till.environment = network.setup.with_setting("SORCHA_RETENTION_PRIVATE_AGE", "60s").environment;
        let state = till.path("state");
        std::fs::create_dir(&state)?;
        disks.push(SmallDisk::mount(state.as_ref(), DISK_MEGABYTES).context("no tmpfs can be mounted")?);
        let invitation = network.office.invite(name)?;
        till.run(&["join", &invitation, "--config", &till.path("peer.yaml"), "--state", &state])?;
        network.tills.push(till);
    }
    network.routers.push(router);
    let tills = &network.tills[network.tills.len() - TILLS_PER_SHOP..];
    await_path(&tills[0], &tills[1], "local", SOON)?;
    let register = register_of(shop);
    network
        .office
        .cli(&["register", "create", &format!("sales.{shop}"), "--members", &names.join(",")])?
        .ok()?;
    for till in tills {
        let find = || call(&till.host, "GET", &format!("/v1/registers/{register}"), &[]).ok();
        wait::until("the till knows its register", SOON, || find().filter(|answer| answer.code == 200))?;
    }
    Ok(disks)
}

/// Submits sales, and repeats each while the till is full or down. Returns their ids.
fn sell(host: &Host, shop: &str, count: usize, trade: &Trade) -> anyhow::Result<Vec<String>> {
    let path = format!("/v1/transactions?register={}", register_of(shop));
    let body = [mark_of(shop).as_bytes(), &noise(1, SALE_BYTES)].concat();
    let mut ids = Vec::new();
    while ids.len() < count && !trade.is_over.load(Ordering::Relaxed) {
        let accepted = wait::until(&format!("a till in {shop} takes a sale"), REFUSAL_MAX, || {
            let answer = call(host, "POST", &path, &body).ok().filter(|answer| answer.code == 201);
            if answer.is_none() {
                sleep(Duration::from_secs(1));
            }
            answer
        })?;
        ids.push(id_of(&accepted.json())?);
        trade.sold.fetch_add(1, Ordering::Relaxed);
    }
    Ok(ids)
}

fn kill_and_start(machine: &mut Office) -> anyhow::Result<()> {
    machine.peer.take().context("the peer runs")?.kill();
    machine.restart()
}

/// Kills tills and the office, and cuts lines, each after a share of the sales.
fn disturb(network: &mut ShopNetwork, trade: &Trade) -> anyhow::Result<()> {
    let all = SALES_PER_TILL * network.tills.len();
    let await_percent = |percent: usize| {
        let is_reached = || trade.sold.load(Ordering::Relaxed) * 100 >= all * percent;
        wait::until(&format!("{percent} % are sold"), 2 * REFUSAL_MAX, || is_reached().then_some(()))
    };
    for (percent, shop) in [(5, 0), (30, 1), (55, 2)] {
        await_percent(percent)?;
        network.routers[shop].outside.cut_line()?;
        // The till dies with sales that have not left the shop.
        sleep(OUTAGE / 2);
        kill_and_start(&mut network.tills[shop * TILLS_PER_SHOP])?;
        sleep(OUTAGE / 2);
        network.routers[shop].outside.script("nft delete table inet cut")?;
        check_disks(network)?;
    }
    await_percent(80)?;
    kill_and_start(&mut network.office)
}

fn has_sales_on_disk(till: &Office, shop: &str) -> anyhow::Result<bool> {
    // A file may be deleted while it is searched, which changes the exit code but not the list.
    let search = programs::run(Command::new("grep").args(["-rlF", &mark_of(shop), &till.path("state")]))?;
    Ok(!search.text().is_empty())
}

/// Fails if a till knows the register of another shop, or has any of its sales on the disk.
fn check_disks(network: &ShopNetwork) -> anyhow::Result<()> {
    for till in &network.tills {
        for shop in SHOPS.iter().filter(|shop| !till.name.starts_with(**shop)) {
            ensure!(!has_sales_on_disk(till, shop)?, "{} has sales of {shop}", till.name);
            let answer = call(&till.host, "GET", &format!("/v1/registers/{}", register_of(shop)), &[])?;
            ensure!(answer.code == 404, "{} knows the register of {shop}: {answer:?}", till.name);
        }
    }
    Ok(())
}

/// Lets all tills sell while the network is disturbed. Returns the ids of the sales.
fn trade_through_mishaps(network: &mut ShopNetwork, clock: &Clock) -> anyhow::Result<Vec<String>> {
    let trade = &Trade::default();
    let hosts: Vec<Host> = network.tills.iter().map(|till| till.host.clone()).collect();
    std::thread::scope(|scope| {
        let hastening = scope.spawn(|| {
            while !trade.is_over.load(Ordering::Relaxed) && clock.ahead_seconds() < CLOCK_GAIN_SECONDS_MAX {
                clock.shift(1)?;
                sleep(CLOCK_STEP_INTERVAL);
            }
            anyhow::Ok(())
        });
        let mut sellers = Vec::new();
        for (number, host) in hosts.iter().enumerate() {
            sellers
                .push(scope.spawn(move || sell(host, SHOPS[number / TILLS_PER_SHOP], SALES_PER_TILL, trade)));
        }
        let disturbed = disturb(network, trade);
        trade.is_over.store(disturbed.is_err(), Ordering::Relaxed);
        let sales: Vec<_> =
            sellers.into_iter().map(|seller| seller.join().expect("no till panics")).collect();
        trade.is_over.store(true, Ordering::Relaxed);
        hastening.join().expect("the clock does not panic")?;
        let sales = sales.into_iter().collect::<anyhow::Result<Vec<_>>>()?;
        disturbed.map(|()| sales.concat())
    })
}

#[test]
fn three_shops_sell_ten_times_a_disk_and_the_office_has_every_sale() -> anyhow::Result<()> {
    require!(lab::check_needs(&[]));
    let clock = Clock::new()?;
    let mut setup = Setup::default();
    setup.environment.extend(clock.variables());
    ShopNetwork::run(&setup, |network| {
        let mut disks = Vec::new();
        for shop in SHOPS {
            disks.extend(open_shop(network, shop)?);
        }
        let mut sales = trade_through_mishaps(network, &clock)?;
        ensure!(sales.len() == SALES_PER_TILL * disks.len(), "{} sales", sales.len());

        // The search of the disks must find a fresh sale of the till's own shop.
        for (till, shop) in network.tills.iter().step_by(TILLS_PER_SHOP).zip(SHOPS) {
            sales.extend(sell(&till.host, shop, 1, &Trade::default())?);
            ensure!(has_sales_on_disk(till, shop)?, "the search misses the own sales of {}", till.name);
        }
        for id in &sales {
            let find = || call(&network.office.host, "GET", &format!("/v1/transactions/{id}"), &[]).ok();
            wait::until(&format!("the office has {id}"), SOON, || {
                find().filter(|answer| answer.code == 200)
            })?;
        }
        check_disks(network)
    })
}
