//! What a head office sees of its shops, in `members`, in its metrics and in Prometheus.

use std::fs;

use anyhow::{Context as _, ensure};
use serde_json::Value;
use sorcha_e2e::client::{SOON, await_answer, await_register, get, items, run_register_command, submit};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::peers::await_linked;
use sorcha_e2e::process::Process;
use sorcha_e2e::prometheus::{self, Prometheus, dashboard, queries};
use sorcha_e2e::small_disk::SmallDisk;
use sorcha_e2e::worker::Worker;
use sorcha_e2e::{plain, programs, released_programs, require, wait};

use crate::joining::{manage, prepare_machine, set_up};

const PRICES: &str = "solo/prices";

fn start_office() -> anyhow::Result<(Solo, Process)> {
    let office = prepare_machine("office")?;
    set_up(&office, &["init", "solo", "--name", "office"])?.ok()?;
    let running = office.start()?;
    Ok((office, running))
}

/// Lets a machine join, without starting its peer.
fn admit(office: &Solo, machine: &Solo) -> anyhow::Result<()> {
    let invitation = manage(office, &["invite", name_of(&machine.uri()), "--yes"])?.ok()?.text();
    set_up(machine, &["join", invitation.trim()])?.ok().map(drop)
}

fn start_shop(office: &Solo, name: &str) -> anyhow::Result<(Solo, Process)> {
    let shop = prepare_machine(name)?;
    admit(office, &shop)?;
    let running = shop.start()?;
    Ok((shop, running))
}

fn name_of(uri: &str) -> &str {
    uri.rsplit('/').next().unwrap_or_default()
}

/// Creates a private register, and waits until its members know it.
fn create(owner: &Solo, register: &str, members: &[&Solo]) -> anyhow::Result<()> {
    let uris: Vec<String> = members.iter().map(|member| member.uri()).collect();
    run_register_command(owner, &["create", register, "--members", &uris.join(",")])?;
    members.iter().try_for_each(|member| await_register(member, register, |_| true).map(drop))
}

/// Runs a program that fails on every price, until the shop reports that.
fn jam_cursor(office: &Solo, shop: &Solo) -> anyhow::Result<Worker> {
    submit(office, PRICES, b"a price")?;
    let mut consume = programs::command("sorcha-peer");
    consume.args(["--api", &shop.api(), "consume", "price-tags", "--register", PRICES]);
    let worker = Worker::start(consume.args(["--exec", "false", "--backoff", "100ms"]))?;
    await_problem(shop, "CursorStuck")?;
    Ok(worker)
}

fn await_problem(peer: &Solo, code: &str) -> anyhow::Result<()> {
    await_answer(peer, "/v1/problems", |list| has_code(list, code)).map(drop)
}

fn has_code(holder: &Value, code: &str) -> bool {
    items(&holder["problems"]).iter().any(|problem| problem["code"] == code)
}

/// Waits until `peer` lists a member as wanted.
fn await_member(peer: &Solo, name: &str, is_wanted: impl Fn(&Value) -> bool) -> anyhow::Result<Value> {
    let find = |list: &Value| items(&list["members"]).iter().find(|member| member["name"] == name).cloned();
    let list = await_answer(peer, "/v1/members", |list| find(list).is_some_and(|member| is_wanted(&member)))?;
    find(&list).context("it was listed")
}

/// Waits until the metrics have a line that begins like this, and returns them.
fn await_series(peer: &Solo, start: &str) -> anyhow::Result<String> {
    let scrape = || Ok(plain::request(&peer.admin(), "GET", "/metrics", None, &[], SOON)?.body);
    wait::for_answer(start, SOON, scrape, |text| text.lines().any(|line| line.starts_with(start)))
}

#[test]
fn only_the_owner_of_a_register_learns_which_cursor_of_it_is_stuck() -> anyhow::Result<()> {
    let (office, _office_runs) = start_office()?;
    let (shop, _shop_runs) = start_shop(&office, "shop")?;
    let (neighbour, _neighbour_runs) = start_shop(&office, "neighbour")?;
    await_linked([&office, &shop, &neighbour])?;
    create(&office, PRICES, &[&shop, &neighbour])?;
    let _worker = jam_cursor(&office, &shop)?;

    // The scrape alone asks the shop.
    let stuck =
        r#"sorcha_member_problems{code="CursorStuck",member="shop",muted="false",severity="warning"} 1"#;
    let metrics = await_series(&office, stuck)?;
    let version = env!("CARGO_PKG_VERSION");
    for series in [
        format!(r#"sorcha_member_info{{member="shop",version="{version}"}} 1"#),
        r#"sorcha_member_undelivered{member="shop"} 0"#.to_owned(),
        r#"sorcha_member_certificate_expiry_timestamp_seconds{member="shop"} "#.to_owned(),
        r#"sorcha_member_disk_free_bytes{member="shop"} "#.to_owned(),
    ] {
        ensure!(metrics.contains(&series), "{series} is not in {metrics}");
    }
    ensure!(!metrics.contains("price"), "{metrics}");
    // Each shop sees that the network has one issuer, but that is no problem of the shop.
    ensure!(!metrics.contains(r#"code="TooFewIssuers",member"#), "{metrics}");

    await_member(&office, "shop", |member| member["problem"].to_string().contains("price-tags"))?;
    await_answer(&office, "/v1/problems?all=true", |list| has_code(list, "CursorStuck"))?;
    let seen = await_member(&neighbour, "shop", |member| has_code(member, "LocalProblem"))?;
    let all = format!("{seen}{}", get(&neighbour, "/v1/problems?all=true")?);
    ensure!(!all.contains("price") && !all.contains("CursorStuck"), "{all}");

    office.cli(&["status", "mute", "CursorStuck", "price-tags"])?.ok()?;
    await_series(&office, &stuck.replace("false", "true")).map(drop)
}

#[test]
fn scrapes_ask_a_shop_seldom_and_keep_its_last_report_while_it_is_away() -> anyhow::Result<()> {
    let (office, _office_runs) = start_office()?;
    let (_shop, shop_runs) = start_shop(&office, "shop")?;
    let reported = r#"sorcha_member_reported_timestamp_seconds{member="shop"}"#;
    let clock = "sorcha_member_reported_timestamp_seconds{member=\"office\"}";
    let read = |series| plain::metric(&office.admin(), series);
    await_series(&office, reported)?;
    let first = read(reported).context("the shop has reported")?;
    wait::until("some scrapes have passed", SOON, || read(clock).filter(|now| *now > first + 2))?;
    assert_eq!(read(reported), Some(first));

    shop_runs.stop()?;
    let away = await_member(&office, "shop", |member| member["state"] == "away")?;
    ensure!(away["version"] == env!("CARGO_PKG_VERSION") && away["undelivered"].is_null(), "{away}");
    ensure!(read(reported) >= Some(first));
    Ok(())
}

#[test]
fn a_shop_is_behind_in_the_private_registers_that_the_asking_peer_shares() -> anyhow::Result<()> {
    let (office, _office_runs) = start_office()?;
    let (shop, shop_runs) = start_shop(&office, "shop")?;
    let (outsider, _outsider_runs) = start_shop(&office, "outsider")?;
    await_linked([&office, &shop, &outsider])?;
    create(&office, PRICES, &[&shop])?;
    shop_runs.stop()?;
    await_member(&office, "shop", |member| member["state"] == "away")?;
    let mut id = String::new();
    for _ in 0..3 {
        id = submit(&office, PRICES, b"a price")?;
    }
    await_member(&office, "shop", |member| member["behind"] == 3)?;
    await_series(&office, r#"sorcha_member_behind{member="shop"} 3"#)?;
    await_member(&office, "office", |member| member["undelivered"] == 3)?;
    let seen = await_member(&outsider, "office", |member| member["reported"] == true)?;
    ensure!(seen["undelivered"] == 0 && seen["outbox"] == 0, "{seen}");
    assert_eq!(await_member(&outsider, "shop", |member| member["state"] == "away")?["behind"], 0);

    let trace = || anyhow::Ok(office.cli(&["trace", &id, "--all"])?.ok()?.text());
    let table = trace()?;
    ensure!(table.contains("it is away") && !table.contains("outsider"), "{table}");

    let _shop_runs = shop.start()?;
    await_member(&office, "shop", |member| member["reported"] == true && member["behind"] == 0)?;
    let has_arrived =
        |table: &String| table.lines().any(|row| row.starts_with("shop") && row.contains("yes"));
    wait::for_answer("the trace shows the shop's copy", SOON, trace, has_arrived).map(drop)
}

#[test]
fn a_shop_of_the_last_release_shows_what_it_can_report() -> anyhow::Result<()> {
    let released = released_programs!();
    let (office, _office_runs) = start_office()?;
    let shop = prepare_machine("shop")?;
    admit(&office, &shop)?;
    // That release has no admin token by default, and takes `none` for a path.
    fs::write(shop.config_file(), fs::read_to_string(shop.config_file())?.replace(", tokenFile: none", ""))?;
    let shop = shop.by(&released.peer);
    let _shop_runs = shop.start()?;
    await_linked([&office, &shop])?;
    create(&office, PRICES, &[&shop])?;
    let _worker = jam_cursor(&office, &shop)?;

    let metrics = await_series(&office, r#"sorcha_member_problems{code="LocalProblem",member="shop""#)?;
    for unknown in ["undelivered", "disk_free_bytes"] {
        ensure!(!metrics.contains(&format!(r#"sorcha_member_{unknown}{{member="shop"}}"#)), "{metrics}");
    }
    let seen = await_member(&office, "shop", |member| member["reported"] == true)?;
    ensure!(seen["version"] != "" && seen["behind"] == 0, "{seen}");
    await_member(&shop, "office", |member| member["reported"] == true).map(drop)
}

#[test]
fn prometheus_at_two_offices_alerts_once_for_a_stuck_cursor_and_a_full_disk() -> anyhow::Result<()> {
    require!(prometheus::check_installed());
    let full = prepare_machine("full")?;
    fs::create_dir_all(full.state())?;
    let disk = require!(SmallDisk::mount(&full.state(), 64));
    let (office, _office_runs) = start_office()?;
    let (second, _second_runs) = start_shop(&office, "second-office")?;
    let (stuck, _stuck_runs) = start_shop(&office, "stuck")?;
    admit(&office, &full)?;
    let _full_runs = full.start()?;
    await_linked([&office, &second, &stuck, &full])?;
    create(&office, PRICES, &[&second, &stuck, &full])?;
    run_register_command(&office, &["add", PRICES, "second-office", "--owner", "--yes"])?;
    await_register(&stuck, PRICES, |known| items(&known["owners"]).len() == 2)?;
    disk.fill(1 << 20)?;
    let _worker = jam_cursor(&office, &stuck)?;
    await_problem(&full, "StoreRefuses")?;

    let prometheus = Prometheus::start(&[("offices", office.admin()), ("offices", second.admin())])?;
    for (alert, member, code) in
        [("SorchaMemberFailing", "full", "StoreRefuses"), ("SorchaMemberProblem", "stuck", "CursorStuck")]
    {
        let labels = format!(r#"member="{member}",code="{code}""#);
        prometheus.finds(&format!("count(sorcha_member_problems{{{labels}}})"), "2")?;
        prometheus.fires(alert, "member", member, SOON)?;
        prometheus.finds(&format!(r#"count(ALERTS{{alertstate="firing",{labels}}})"#), "1")?;
    }
    // The shop is connected, but has no room for the price.
    prometheus.finds(r#"sorcha_member_behind{member="full"}"#, "1")?;
    for (title, query) in queries(&dashboard("machines")?, &[("namespace", ".*"), ("network", "solo")]) {
        prometheus.has_data(&query).context(title)?;
    }
    Ok(())
}
