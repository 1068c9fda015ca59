//! Whether two peers reach each other is a fact about that pair: LAN addresses that work only for some peers,
//! lines that drop, IPv6 in some shops, and routers that get a new address.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use sorcha_e2e::client::{SOON, text};
use sorcha_e2e::lab::{self, Gateway, Host, Lab, Ports};
use sorcha_e2e::office::Office;
use sorcha_e2e::shops::{
    Nat, OPEN_REGISTER, Setup, ShopNetwork, await_connected, await_path, deliver_order, find_peer,
};
use sorcha_e2e::{lab_or_skip, require, wait};

/// Starts the head office at 192.168.1.2, behind a router that forwards its port only from outside.
fn start_office_behind_router(lab: &Lab) -> anyhow::Result<(Gateway, Office)> {
    let router = Nat::Dropping.install_for_shop(lab.public.host()?)?;
    let host = router.lan.host()?;
    router.forward("7450", &host)?;
    let office = Setup::default().init("acme", host, router.outside.ipv4)?;
    Ok((router, office))
}

/// Has a machine join with an invitation that lists only `address`.
fn join_at(office: &Office, name: &str, host: Host, address: &str) -> anyhow::Result<Office> {
    let invitation = office.manage(&["invite", name, "--address", address])?.ok()?.text();
    Office::start(name, host, &["join", invitation.trim()])
}

fn await_status(machine: &Office, description: &str, holds: impl Fn(&Value) -> bool) -> anyhow::Result<()> {
    wait::for_answer(description, SOON, || machine.status().context("no status"), holds).map(drop)
}

#[test]
fn a_second_pc_in_the_office_is_not_away_and_links_through_the_nats() -> anyhow::Result<()> {
    let lab = lab_or_skip!();
    let (router, mut office) = start_office_behind_router(&lab)?;
    let host = router.lan.host()?;
    let address = json!([format!("{}:7450", host.ipv4)]);
    let accounts = office.admit("accounts", host)?;
    await_status(&accounts, "the LAN address", |status| status["addresses"] == address)?;
    let shop = Nat::Dropping.install_for_shop(lab.public.host()?)?;
    let berlin = office.admit("berlin", shop.lan.host()?)?;

    await_path(&berlin, &accounts, "nat", SOON).with_context(|| berlin.output("err"))?;
    ensure!(text(&find_peer(&berlin, &accounts)?["lastError"]).is_empty());
    await_status(&berlin, "the state online", |status| status["state"] == "online")?;
    office.stop()?;
    deliver_order(&berlin, [&accounts], OPEN_REGISTER, SOON).map(drop)
}

#[test]
fn tills_link_to_other_shops_although_one_has_the_lan_address_of_the_office() -> anyhow::Result<()> {
    let lab = lab_or_skip!();
    let (_router, mut office) = start_office_behind_router(&lab)?;
    let mut shops = Vec::new();
    let mut tills = Vec::new();
    for names in [["berlin-1", "berlin-2"].as_slice(), &["paris-1", "paris-2", "paris-3"]] {
        let shop = Nat::Dropping.install_for_shop(lab.public.host()?)?;
        for name in names {
            tills.push(office.admit(name, shop.lan.host()?)?);
        }
        shops.push(shop);
    }
    ensure!(tills[0].host.ipv4 == office.host.ipv4);
    let is_punched = |from: &Office, to: &Office| find_peer(from, to).is_ok_and(|peer| peer["path"] == "nat");
    let (berlin, paris) = tills.split_at(2);
    wait::until("a link between the shops", SOON, || {
        berlin.iter().any(|from| paris.iter().any(|to| is_punched(from, to))).then_some(())
    })?;
    for till in berlin {
        await_status(till, "no advertised address", |status| status["reach"]["state"] == "unreachable")?;
    }
    office.stop()?;
    tills.iter().try_for_each(|till| deliver_order(till, &tills, OPEN_REGISTER, SOON).map(drop))
}

#[test]
fn without_the_office_a_shop_returns_after_a_drop_of_its_line_and_after_a_restart() -> anyhow::Result<()> {
    require!(lab::check_needs(&[]));
    ShopNetwork::run(&Setup::default(), |network| {
        network.add_shop(Nat::Dropping, &["paris"])?;
        network.add_shop(Nat::Dropping, &["rome"])?;
        await_connected(&network.tills)?;
        network.office.stop()?;
        let line = &network.routers[1].outside;
        let tills = &mut network.tills;
        line.cut_line()?;
        for till in &*tills {
            till.submit(&[])?;
        }
        wait::until("both shops are alone", SOON, || {
            tills.iter().all(|till| till.links() == 0).then_some(())
        })?;
        line.mend_line()?;
        deliver_order(&tills[1], [&tills[0]], OPEN_REGISTER, SOON)?;
        tills[1].restart()?;
        deliver_order(&tills[1], [&tills[0]], OPEN_REGISTER, SOON).map(drop)
    })
}

#[test]
fn a_shop_that_reaches_the_office_over_ipv6_links_to_one_without_ipv6() -> anyhow::Result<()> {
    let lab = lab_or_skip!();
    let host = lab.public.host()?;
    let ipv4 = format!("{}:7450", host.ipv4);
    let ipv6 = format!("[{}]:7450", host.ipv6.context("the public network has IPv6")?);
    let init = ["init", "acme", "--name", "office", "--advertise", &ipv6, "--advertise", &ipv4];
    let mut office = Office::start("office", host, &init)?;
    let both = lab.public.gateway(Ports::Kept)?;
    both.drop_unsolicited()?;
    let only_ipv4 = Nat::Dropping.install_for_shop(lab.public.host()?)?;
    let berlin = join_at(&office, "berlin", both.lan.host()?, &ipv6)?;
    let paris = join_at(&office, "paris", only_ipv4.lan.host()?, &ipv4)?;

    await_path(&berlin, &paris, "nat", SOON).with_context(|| berlin.output("err"))?;
    ensure!(find_peer(&berlin, &office)?["address"] == ipv6);
    office.stop()?;
    deliver_order(&berlin, [&paris], OPEN_REGISTER, SOON).map(drop)
}

#[test]
fn a_port_that_is_forwarded_later_and_a_new_public_address_are_noticed() -> anyhow::Result<()> {
    /// After this long, reading the status has the port tested again.
    const STATUS_PAUSE: Duration = Duration::from_secs(31);
    let lab = lab_or_skip!();
    let host = lab.public.host()?;
    let address = host.ipv4;
    let office = Setup::default().init("acme", host, address)?;
    let router = Nat::Resetting.install_for_shop(lab.public.host()?)?;
    let berlin = office.admit("berlin", router.lan.host()?)?;
    await_status(&berlin, "a failed dial-back", |status| status["reach"]["state"] == "unreachable")?;
    std::thread::sleep(STATUS_PAUSE);

    router.forward("7450", &berlin.host)?;
    let first = json!([format!("{}:7450", router.outside.ipv4)]);
    await_status(&berlin, "the forwarded port", |status| status["addresses"] == first)?;
    let second = json!([format!("{}:7450", lab.public.readdress(&router.outside)?)]);
    await_status(&berlin, "the new public address", |status| status["addresses"] == second)
}

#[test]
fn the_status_names_the_shop_that_would_be_alone_without_the_office() -> anyhow::Result<()> {
    require!(lab::check_needs(&[]));
    ShopNetwork::run(&Setup::default(), |network| {
        network.add_shop(Nat::Dropping, &["paris"])?;
        network.add_shop(Nat::Dropping, &["rome"])?;
        network.add_shop(Nat::Random, &["oslo-1", "oslo-2"])?;
        let read_status = || anyhow::Ok(network.office.cli(&["status", "--all"])?.text());
        let expected = "Without office, these would reach no other site: oslo-1, oslo-2.";
        wait::for_answer("the warning", SOON, read_status, |status| status.contains(expected)).map(drop)
    })
}
