//! Detects each kind of NAT that Linux can implement, using coturn on two addresses.

use std::net::IpAddr;

use anyhow::{Context as _, ensure};
use serde_json::Value;
use sorcha_e2e::lab::{self, Gateway, Host, Lab, Ports, Running};
use sorcha_e2e::transcript::stable;
use sorcha_e2e::{figure, programs, require};

use crate::nat::look;

/// A lab with coturn on two addresses of each family. Also returns the server's primary IPv4 and IPv6
/// addresses.
fn lab_with_server() -> anyhow::Result<(Lab, Running, [String; 2])> {
    let lab = Lab::new()?;
    let host = lab.public.host()?;
    let ipv6 = host.ipv6.context("the public network has IPv6")?;
    let second: IpAddr = lab.public.another_address(&host)?.into();
    host.script("ip addr add 2001:db8::ffff/64 dev wan")?;
    let addresses = [host.ipv4.into(), second, ipv6.into(), "2001:db8::ffff".parse()?];
    let server = lab::turnserver(&host, &addresses)?;
    Ok((lab, server, [host.ipv4.to_string(), ipv6.to_string()]))
}

fn check(name: &str, host: &Host, server: &str, expected: [&str; 3]) -> anyhow::Result<Value> {
    let (report, took) = look(host, &[server.to_owned()])?;
    let outside = report["outside"][0].clone();
    let found = ["kind", "mapping", "filtering"].map(|key| outside[key].as_str().unwrap_or("not known"));
    ensure!(found == expected, "{name}: {expected:?} was expected: {report:#}");
    figure(&format!("{name}: {} in {:.1} s", found[0], took.as_secs_f32()))?;
    Ok(outside)
}

const ANYONE: &str = "endpoint-independent";
const ADDRESS: &str = "address-dependent";
const ASKED: &str = "address-and-port-dependent";

#[test]
fn each_kind_of_nat_is_detected_and_named() -> anyhow::Result<()> {
    require!(lab::check_needs(&["turnserver"]));
    let (lab, _server, [ipv4, _]) = lab_with_server()?;
    let seen_at = |outside: &Value, gateway: &Gateway| {
        let address = outside["address"].as_str();
        let expected = gateway.outside.ipv4.to_string();
        ensure!(address == Some(&expected), "{outside} at {expected}");
        Ok(())
    };

    let home = lab.public.gateway(Ports::Kept)?;
    let behind = home.lan.host()?;
    seen_at(&check("ports kept", &behind, &ipv4, [ANYONE, ANYONE, ASKED])?, &home)?;
    home.forward("1024-65535", &behind)?;
    check("all ports forwarded", &behind, &ipv4, [ANYONE, ANYONE, ANYONE])?;

    let by_address = lab.public.gateway(Ports::PerAddress)?;
    seen_at(
        &check("a port for each address", &by_address.lan.host()?, &ipv4, [ADDRESS, ADDRESS, ASKED])?,
        &by_address,
    )?;

    let carrier = lab.public.gateway(Ports::Random)?;
    let behind = carrier.lan.host()?;
    seen_at(&check("random ports", &behind, &ipv4, [ASKED, ASKED, ASKED])?, &carrier)?;
    let output =
        programs::run(&mut behind.run(programs::command("sorcha-peer").args(["nat", "--stun", &ipv4])))?
            .ok()?;
    let mut text = stable(&output.text());
    let outside = carrier.outside.ipv4.to_string();
    let inside = behind.ipv6.context("it has IPv6")?.to_string();
    let words = [
        (&ipv4, "SERVER"),
        (&outside, "ROUTER"),
        (&behind.ipv4.to_string(), "MACHINE"),
        (&inside, "MACHINE"),
    ];
    for (address, word) in words {
        text = text.replace(address, word);
    }
    let text = regex::Regex::new("ROUTER:[0-9]+")?.replace(&text, "ROUTER:PORT");
    insta::assert_snapshot!(text);

    let flat = carrier.lan.gateway(Ports::Kept)?;
    seen_at(&check("a NAT behind a NAT", &flat.lan.host()?, &ipv4, [ASKED, ASKED, ASKED])?, &carrier)?;
    let flat = home.lan.gateway(Ports::Kept)?;
    seen_at(&check("two that keep ports", &flat.lan.host()?, &ipv4, [ANYONE, ANYONE, ASKED])?, &home)
}

#[test]
fn without_a_nat_a_firewall_makes_the_difference() -> anyhow::Result<()> {
    require!(lab::check_needs(&["turnserver"]));
    let (lab, _server, [ipv4, ipv6]) = lab_with_server()?;
    let open = lab.public.host()?;
    check("a public address", &open, &ipv4, ["open", ANYONE, ANYONE])?;
    check("a public IPv6 address", &open, &ipv6, ["open", ANYONE, ANYONE])?;
    open.script(
        "nft add table inet own; nft 'add chain inet own in { type filter hook input priority 0; policy drop; }'
         nft add rule inet own in ct state established accept; nft add rule inet own in icmpv6 type 130-137 accept",
    )?;
    check("a firewall", &open, &ipv4, ["firewalled", ANYONE, ASKED])?;
    let home = lab.public.gateway(Ports::Kept)?.lan.host()?;
    check("IPv6 at home", &home, &ipv6, ["firewalled", ANYONE, ASKED])?;
    home.only_ipv6()?;
    check("IPv6 alone", &home, &ipv6, ["firewalled", ANYONE, ASKED])?;
    Ok(())
}
