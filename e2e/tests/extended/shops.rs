//! Peers behind real NATs link over their LAN and through the NATs, and go on without the head office.
//! `cargo xtask bench shops` measures how quickly and how reliably.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use sorcha_e2e::client::{SOON, text};
use sorcha_e2e::office::Office;
use sorcha_e2e::shops::{
    Nat, OPEN_REGISTER, PRIVATE_REGISTER, Setup, ShopNetwork, await_connected, await_path,
    check_no_penalties, create_private_register, deliver_order, find_peer, list_peers,
};
use sorcha_e2e::{lab, require, wait};

/// How long a test waits for something that must not happen. Guess: longer than peers take to try a link.
const OBSERVATION: Duration = Duration::from_secs(5);

/// Runs a scenario on lines with this delay, or skips the test.
fn run(delay_ms: u64, scenario: impl FnOnce(&mut ShopNetwork) -> anyhow::Result<()>) -> anyhow::Result<()> {
    require!(lab::check_needs(&[]));
    ShopNetwork::run(&Setup::default().with_delay_ms(delay_ms), scenario)
}

/// Each till submits an order, which must reach all the others.
fn exchange_orders(tills: &[Office], register: &str) -> anyhow::Result<()> {
    tills.iter().try_for_each(|till| deliver_order(till, tills, register, SOON).map(drop))
}

#[test]
fn two_tills_go_on_without_their_line_and_find_each_other_at_new_addresses() -> anyhow::Result<()> {
    run(0, |network| {
        network.add_shop(Nat::Dropping, &["till-1", "till-2"])?;
        let router = &network.routers[0];
        let tills = &mut network.tills;
        await_path(&tills[0], &tills[1], "local", SOON)?;
        create_private_register(&tills[0], &tills[1])?;
        let at_office = find_peer(&network.office, &tills[0])?;
        ensure!(!at_office.to_string().contains("192.168."), "the office shows a local address: {at_office}");

        router.outside.cut_line()?;
        exchange_orders(tills, OPEN_REGISTER)?;
        exchange_orders(tills, PRIVATE_REGISTER)?;

        for till in &mut *tills {
            till.stop()?;
            router.lan.readdress(&till.host)?;
        }
        tills.iter_mut().try_for_each(Office::restart)?;
        await_path(&tills[0], &tills[1], "local", SOON)?;
        exchange_orders(tills, PRIVATE_REGISTER)
    })
}

#[test]
fn without_multicast_tills_meet_through_the_office_and_remember_each_other() -> anyhow::Result<()> {
    run(0, |network| {
        let router = Nat::Random.install_for_shop(network.add_public_host()?)?;
        router.lan.block_multicast()?;
        network.add_till("till-1", router.lan.host()?)?;
        network.add_till("till-2", router.lan.host()?)?;
        let tills = &mut network.tills;
        await_path(&tills[0], &tills[1], "local", SOON)?;

        router.outside.cut_line()?;
        tills.iter_mut().try_for_each(Office::stop)?;
        tills.iter_mut().try_for_each(Office::restart)?;
        await_path(&tills[0], &tills[1], "local", SOON)?;
        exchange_orders(tills, OPEN_REGISTER)
    })
}

/// Paris and Rome share their provider's public address, so they take each other for neighbours. In each of
/// the two shops, a third machine has the local address of the other shop's till.
fn meet_wrong_machines(network: &mut ShopNetwork, are_members: bool) -> anyhow::Result<()> {
    let provider = Nat::Dropping.install_for_provider(network.add_public_host()?)?;
    let first = Nat::Dropping.install_for_shop(provider.lan.host()?)?;
    let second = Nat::Dropping.install_for_shop(provider.lan.host()?)?;
    let paris = first.lan.host()?;
    let beside_paris = first.lan.host()?;
    let beside_rome = second.lan.host()?;
    let rome = second.lan.host()?;
    ensure!(beside_paris.ipv4 == rome.ipv4 && beside_rome.ipv4 == paris.ipv4);
    let mut strangers = Vec::new();
    for (name, host) in [("paris-2", beside_paris), ("rome-2", beside_rome)] {
        if are_members {
            network.add_till(name, host)?;
        } else {
            strangers.push(network.setup.init("other", host, provider.outside.ipv4)?);
        }
    }
    network.add_till("paris", paris)?;
    network.add_till("rome", rome)?;

    let tills = &network.tills;
    let has_dialled = |till: &Office| till.host.read_counters().is_ok_and(|sent| sent.dial_syns > 0);
    wait::until("a till dials a local address", SOON, || tills.iter().any(has_dialled).then_some(()))?;
    std::thread::sleep(OBSERVATION);
    if are_members {
        await_path(&tills[0], &tills[2], "local", SOON)?;
        await_path(&tills[1], &tills[3], "local", SOON)?;
    }
    exchange_orders(tills, OPEN_REGISTER)?;
    for machine in tills.iter().chain(&strangers) {
        check_no_penalties(machine)?;
        let log = machine.output("err");
        let warning = log.lines().find(|line| line.contains("WARN") && line.contains("192.168."));
        ensure!(warning.is_none(), "{} warns: {warning:?}", machine.name);
        for peer in list_peers(machine)? {
            ensure!(text(&peer["lastError"]).is_empty(), "{} shows an error: {peer}", machine.name);
        }
    }
    Ok(())
}

#[test]
fn a_stranger_at_a_members_local_address_causes_no_ban_and_no_warning() -> anyhow::Result<()> {
    run(0, |network| meet_wrong_machines(network, false))
}

#[test]
fn another_member_at_a_members_local_address_causes_no_ban_and_no_warning() -> anyhow::Result<()> {
    run(0, |network| meet_wrong_machines(network, true))
}

#[test]
fn shops_link_through_their_nats_and_go_on_without_the_office() -> anyhow::Result<()> {
    run(0, |network| {
        for name in ["paris", "rome", "oslo", "berlin", "madrid", "vienna"] {
            network.add_shop(Nat::Dropping, &[name])?;
        }
        await_connected(&network.tills)?;
        network.office.host.cut_line()?;
        exchange_orders(&network.tills, OPEN_REGISTER)
    })
}

#[test]
fn a_private_register_needs_no_relay_behind_two_nats_in_a_row_on_long_lines() -> anyhow::Result<()> {
    run(100, |network| {
        network.add_shop_behind_two_nats(Nat::Dropping, &["paris"])?;
        network.add_shop_behind_two_nats(Nat::Dropping, &["rome"])?;
        let tills = &network.tills;
        create_private_register(&tills[0], &tills[1])?;
        await_path(&tills[0], &tills[1], "nat", SOON)?;
        ensure!(tills[0].cli(&["peers"])?.ok()?.text().contains("through NAT"));
        network.office.stop()?;
        exchange_orders(tills, PRIVATE_REGISTER)
    })
}

#[test]
fn the_next_till_confirms_one_copy_but_only_another_shop_confirms_a_site() -> anyhow::Result<()> {
    run(0, |network| {
        let usual = network.setup.clone();
        network.setup = usual.with_setting("SORCHA_SITE", "paris");
        network.add_shop(Nat::Dropping, &["till-1", "till-2"])?;
        network.setup = usual.with_setting("SORCHA_SITE", "rome");
        network.add_shop(Nat::Dropping, &["rome"])?;
        let tills = &network.tills;
        await_path(&tills[0], &tills[1], "local", SOON)?;
        await_connected(tills)?;
        let is_pending = |till: &Office, ack: &str, timeout: &str| {
            let output =
                till.cli(&["submit", "--text", "sale", "--ack", ack, "--wait", timeout, "-o", "json"])?;
            output.json()?["pending"].as_bool().with_context(|| format!("{output:?}"))
        };

        network.office.host.cut_line()?;
        exchange_orders(tills, OPEN_REGISTER)?;
        ensure!(!is_pending(&tills[2], "site", "60s")?);
        network.routers[0].outside.cut_line()?;
        ensure!(!is_pending(&tills[0], "1", "60s")?);
        ensure!(is_pending(&tills[0], "site", "1s")?);
        Ok(())
    })
}

#[test]
fn an_idle_link_outlasts_the_timeout_of_its_nats() -> anyhow::Result<()> {
    /// Longer than the nine heartbeat intervals between two pings on a quiet link.
    const NAT_TIMEOUT: Duration = Duration::from_secs(12);
    run(20, |network| {
        network.setup = network.setup.with_setting("SORCHA_DISCOVERY_HEARTBEAT_INTERVAL", "1s");
        network.add_shop(Nat::Dropping, &["paris"])?;
        network.add_shop(Nat::Dropping, &["rome"])?;
        network.routers.iter().try_for_each(|router| router.set_idle_timeout(NAT_TIMEOUT))?;
        await_connected(&network.tills)?;
        exchange_orders(&network.tills, OPEN_REGISTER)?;
        std::thread::sleep(2 * NAT_TIMEOUT + OBSERVATION);
        network.office.host.cut_line()?;
        exchange_orders(&network.tills, OPEN_REGISTER)
    })
}

#[test]
fn behind_random_ports_the_relay_stays_and_peers_says_what_to_do() -> anyhow::Result<()> {
    run(0, |network| {
        network.add_shop(Nat::Random, &["paris"])?;
        network.add_shop(Nat::Random, &["rome"])?;
        let paris = &network.tills[0];
        let rome = &network.tills[1];
        create_private_register(paris, rome)?;
        wait::for_answer(
            "the path to rome",
            SOON,
            || find_peer(paris, rome),
            |peer| {
                peer["path"] == "relayed"
                    && peer["via"] == "office"
                    && text(&peer["pathAdvice"]).contains("forward TCP")
            },
        )?;
        exchange_orders(&network.tills, PRIVATE_REGISTER)
    })
}

#[test]
fn nats_that_reset_early_syns_get_few_of_them_and_orders_still_arrive() -> anyhow::Result<()> {
    /// The most that one attempt sends.
    const SYNS_MAX: u64 = 9;
    run(0, |network| {
        network.add_shop(Nat::Resetting, &["paris"])?;
        network.add_shop(Nat::Resetting, &["rome"])?;
        let tills = &network.tills;
        create_private_register(&tills[0], &tills[1])?;
        let count_syns = || tills[0].host.read_counters().map(|sent| sent.punch_syns);
        wait::for_answer("the number of SYNs", SOON, count_syns, |syns| *syns > 0)?;
        std::thread::sleep(3 * OBSERVATION);
        let syns = count_syns()?;
        ensure!(syns <= SYNS_MAX, "paris has sent {syns} SYNs");
        exchange_orders(tills, PRIVATE_REGISTER)
    })
}

#[test]
fn settings_turn_off_local_links_and_links_through_nats() -> anyhow::Result<()> {
    run(0, |network| {
        let usual = network.setup.clone();
        network.setup = usual
            .with_setting("SORCHA_DISCOVERY_LAN", "false")
            .with_setting("SORCHA_NAT_HOLE_PUNCHING", "false");
        network.add_shop(Nat::Dropping, &["restricted"])?;
        network.setup = usual;
        let beside = network.routers[0].lan.host()?;
        network.add_till("paris", beside)?;
        network.add_shop(Nat::Dropping, &["rome"])?;
        await_connected(&network.tills[1..])?;
        std::thread::sleep(OBSERVATION);

        let restricted = &network.tills[0];
        let sent = restricted.host.read_counters()?;
        ensure!((restricted.links(), sent.dial_syns, sent.punch_syns) == (1, 0, 0), "{sent:?}");
        exchange_orders(&network.tills, OPEN_REGISTER)
    })
}
