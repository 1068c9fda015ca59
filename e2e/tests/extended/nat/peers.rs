//! Real peers behind real NATs: they detect their own reachability, and every transaction reaches every peer.

use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use serde_json::Value;
use sorcha_e2e::client::{SOON, items};
use sorcha_e2e::lab::{self, Gateway, Host, Lab, Ports};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::{figure, lab_or_skip, released_programs, require, wait};

fn status(peer: &Solo) -> Option<Value> {
    peer.cli(&["status", "-o", "json"]).ok()?.ok().ok()?.json().ok()
}

/// Waits until the peer's status satisfies `holds`, and returns it.
fn await_status(peer: &Solo, description: &str, holds: impl Fn(&Value) -> bool) -> anyhow::Result<Value> {
    wait::until(description, SOON, || status(peer).filter(&holds))
        .with_context(|| format!("{:#}\n{}", status(peer).unwrap_or_default(), peer.log()))
}

/// Waits until the peer's reachability is `state`, and returns the addresses that it advertises.
fn await_reach(peer: &Solo, state: &str) -> anyhow::Result<Value> {
    // The advertised addresses change shortly after the state does.
    let has_addresses =
        |status: &Value| status["addresses"].as_array().is_some_and(|addresses| !addresses.is_empty());
    let found = await_status(peer, &format!("reach '{state}'"), |status| {
        status["reach"]["state"] == state && has_addresses(status) == (state == "reachable")
    })?;
    Ok(found["addresses"].clone())
}

/// Prepares the peer carol on `first`, and other peers that bootstrap from `address`.
fn network(first: Host, address: &str, others: Vec<(&str, Host)>) -> anyhow::Result<Vec<Solo>> {
    let mut peers = vec![Solo::prepare("carol")?.on(first)?];
    for (name, host) in others {
        let peer = peers[0].beside(name)?.on(host)?;
        peer.configure(&format!("bootstrap: {{addresses: ['{address}']}}\n"))?;
        peers.push(peer);
    }
    Ok(peers)
}

/// Prepares carol on a public host, and alice and bob behind two kinds of NAT. Bob's random ports prevent a
/// direct link between them. Also returns the gateways, which exist until they are dropped, and carol's
/// address.
fn network_behind_two_nats(lab: &Lab) -> anyhow::Result<([Gateway; 2], String, Vec<Solo>)> {
    let home = lab.public.gateway(Ports::Kept)?;
    let carrier = lab.public.gateway(Ports::Random)?;
    let public = lab.public.host()?;
    let address = format!("{}:7450", public.ipv4);
    let behind = vec![("alice", home.lan.host()?), ("bob", carrier.lan.host()?)];
    let peers = network(public, &address, behind)?;
    Ok(([home, carrier], address, peers))
}

/// Each peer submits ten transactions. Returns how long it then takes until all peers hold them all.
fn exchange(peers: &[Solo]) -> anyhow::Result<Duration> {
    const EACH: usize = 10;
    for number in 0..EACH {
        for peer in peers {
            peer.submit(&format!("{number}"))?.ok()?;
        }
    }
    let began = Instant::now();
    for peer in peers {
        await_status(peer, "all transactions", |status| status["transactions"] == EACH * peers.len())?;
    }
    Ok(began.elapsed())
}

#[test]
fn peers_behind_two_nats_exchange_through_a_public_one() -> anyhow::Result<()> {
    let lab = lab_or_skip!();
    let (_gateways, address, peers) = network_behind_two_nats(&lab)?;
    let began = Instant::now();
    let _running = peers.iter().map(Solo::start).collect::<anyhow::Result<Vec<_>>>()?;
    ensure!(await_reach(&peers[0], "reachable")? == serde_json::json!([address]));
    for peer in &peers[1..] {
        ensure!(await_reach(peer, "unreachable")? == serde_json::json!([]));
        let output = peer.cli(&["status"])?.ok()?;
        ensure!(output.text().contains("only by the links that it dials"), "{}", output.text());
        let looked = |status: &Value| status["reach"]["outside"][0]["nat"] == "translated";
        await_status(peer, "the kind of NAT, as the public peer sees it", looked)?;
        await_status(peer, "all peers", |status| status["peersKnown"] == 2)?;
    }
    let known = began.elapsed();
    let took = exchange(&peers)?;
    figure(&format!("all is known after {known:.1?}; 30 transactions everywhere after {took:.1?}"))
}

#[test]
fn members_behind_nats_exchange_a_private_register_through_a_peer_that_cannot_read_it() -> anyhow::Result<()>
{
    const NAME: &str = "confidential-orders";
    const BODY: &str = "forty crates of saffron";
    let lab = lab_or_skip!();
    let (_gateways, _, peers) = network_behind_two_nats(&lab)?;
    let _running = peers.iter().map(Solo::start).collect::<anyhow::Result<Vec<_>>>()?;
    let carol = &peers[0];
    let members = &peers[1..];
    for peer in members {
        await_status(peer, "all peers", |status| status["peersKnown"] == 2)?;
    }

    members[0].cli(&["register", "create", NAME, "--members", "bob"])?.ok()?;
    let began = Instant::now();
    let register = format!("solo.test/{NAME}");
    for (peer, other) in members.iter().zip(["bob", "alice"]) {
        let is_relayed = || {
            let peers = peer.cli(&["peers", "-o", "json"]).ok()?.json().ok()?;
            let link = peers["peers"].as_array()?.iter().find(|peer| peer["name"] == other)?.clone();
            (link["transport"] == "relayed" && link["address"] == "via carol").then_some(())
        };
        wait::until(&format!("a relayed link to {other}"), SOON, is_relayed).with_context(|| peer.log())?;
        // Bob is refused until the declaration has reached him.
        let submit = || peer.cli(&["submit", "--register", &register, "--text", BODY]).ok()?.ok().ok();
        wait::until("an accepted submission", SOON, submit).with_context(|| peer.log())?;
    }
    for peer in members {
        await_status(peer, "both transactions", |status| status["transactions"] == 2)?;
    }
    let took = began.elapsed();

    ensure!(contains_text(&members[1].state(), NAME)?, "the search finds the name at a member");
    ensure!(carol.status()?["transactions"] == 0);
    for secret in [NAME, BODY] {
        ensure!(!contains_text(&carol.state(), secret)?, "the relay has stored '{secret}'");
        ensure!(!carol.log().contains(secret), "the relay has logged '{secret}'");
    }
    figure(&format!("both members hold both transactions after {took:.1?}"))
}

/// Whether any file at or below this path contains the text.
fn contains_text(path: &Path, text: &str) -> anyhow::Result<bool> {
    if path.is_file() {
        return Ok(std::fs::read(path)?.windows(text.len()).any(|part| part == text.as_bytes()));
    }
    if path.is_dir() {
        for entry in std::fs::read_dir(path)? {
            if contains_text(&entry?.path(), text)? {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

#[test]
fn a_released_peer_behind_a_nat_takes_part_beside_peers_that_link_through_nats() -> anyhow::Result<()> {
    require!(lab::check_needs(&[]));
    let released = released_programs!();
    let lab = Lab::new()?;
    let public = lab.public.host()?;
    let homes = [lab.public.gateway(Ports::Kept)?, lab.public.gateway(Ports::Kept)?];
    homes.iter().try_for_each(Gateway::drop_unsolicited)?;
    let address = format!("{}:7450", public.ipv4);
    let mut peers =
        network(public, &address, vec![("alice", homes[0].lan.host()?), ("bob", homes[1].lan.host()?)])?;
    let old = peers[0].beside("released")?.by(&released.peer).on(homes[0].lan.host()?)?;
    old.configure(&format!("bootstrap: {{addresses: ['{address}']}}\n"))?;
    peers.push(old);
    let _running = peers.iter().map(Solo::start).collect::<anyhow::Result<Vec<_>>>()?;
    let list_peers = |peer: &Solo| peer.cli(&["peers", "-o", "json"])?.ok()?.json();
    let has_link =
        |list: &Value| items(&list["peers"]).iter().any(|it| it["name"] == "bob" && it["path"] == "nat");
    wait::for_answer("alice's link to bob", SOON, || list_peers(&peers[1]), has_link)
        .with_context(|| peers[1].log())?;
    exchange(&peers)?;
    for peer in &peers {
        let list = list_peers(peer)?;
        ensure!(items(&list["peers"]).iter().all(|it| it["points"].as_u64().unwrap_or(0) == 0), "{list:#}");
    }
    Ok(())
}

#[test]
fn a_forwarded_port_lets_others_in() -> anyhow::Result<()> {
    let lab = lab_or_skip!();
    let home = lab.public.gateway(Ports::Kept)?;
    let behind = home.lan.host()?;
    let public = lab.public.host()?;
    home.forward("7450", &behind)?;
    let address = format!("{}:7450", public.ipv4);
    let peers = network(public, &address, vec![("alice", behind)])?;
    let _running = peers.iter().map(Solo::start).collect::<anyhow::Result<Vec<_>>>()?;
    let addresses = await_reach(&peers[1], "reachable")?;
    ensure!(addresses == serde_json::json!([format!("{}:7450", home.outside.ipv4)]), "{addresses}");
    figure(&format!("told: {addresses}"))
}

#[test]
fn peers_with_ipv6_alone_find_each_other() -> anyhow::Result<()> {
    let lab = lab_or_skip!();
    let hosts = [lab.public.host()?, lab.public.host()?, lab.public.host()?];
    for host in &hosts {
        host.only_ipv6()?;
    }
    let [first, second, third] = hosts;
    let address = format!("[{}]:7450", first.ipv6.context("the public network has IPv6")?);
    let peers = network(first, &address, vec![("alice", second), ("bob", third)])?;
    let _running = peers.iter().map(Solo::start).collect::<anyhow::Result<Vec<_>>>()?;
    for peer in &peers {
        let own = format!("[{}]:7450", peer.machine()?.ipv6.context("an address")?);
        ensure!(await_reach(peer, "reachable")? == serde_json::json!([own]));
        await_status(peer, "links to both others", |status| status["peersLinked"] == 2)?;
    }
    let took = exchange(&peers)?;
    figure(&format!("30 transactions everywhere after {took:.1?}"))
}

#[test]
fn the_name_of_a_service_leads_to_its_peers() -> anyhow::Result<()> {
    let lab = lab_or_skip!("dnsmasq");
    let first = lab.public.host()?;
    let second = lab.public.host()?;
    let records = [
        "--srv-host=_sorcha._tcp.lab.test,alice.lab.test,7450,10".to_owned(),
        "--srv-host=_sorcha._tcp.lab.test,carol.lab.test,7450,20".to_owned(),
        format!("--host-record=carol.lab.test,{}", first.ipv4),
        // This is alice's own address, so she tries the next record.
        format!("--host-record=alice.lab.test,{}", second.ipv4),
    ];
    let _names = lab::dnsmasq(&second, &records)?;
    let peers = network(first, "_sorcha._tcp.lab.test", vec![("alice", second)])?;
    let began = Instant::now();
    let _running = peers.iter().map(Solo::start).collect::<anyhow::Result<Vec<_>>>()?;
    await_status(&peers[1], "a link", |status| status["peersLinked"] == 1)?;
    figure(&format!("linked after {:.1?}", began.elapsed()))
}

#[test]
fn two_unreachable_peers_report_how_to_fix_their_network() -> anyhow::Result<()> {
    let lab = lab_or_skip!();
    let home = lab.public.gateway(Ports::Kept)?;
    let other = lab.public.gateway(Ports::Kept)?;
    let address = format!("{}:7450", home.outside.ipv4);
    let peers = network(home.lan.host()?, &address, vec![("alice", other.lan.host()?)])?;
    let _running = peers.iter().map(Solo::start).collect::<anyhow::Result<Vec<_>>>()?;
    let failed = |status: &Value| status["bootstrap"][0]["failures"].as_u64() > Some(0);
    await_status(&peers[1], "a failed dial", failed)?;
    let output = peers[1].cli(&["status"])?.ok()?;
    for part in ["offline", "a network needs at least one peer that others can dial", &address] {
        ensure!(output.text().contains(part), "{part} is missing:\n{}", output.text());
    }
    Ok(())
}

#[test]
fn a_router_that_maps_ports_lets_others_in_as_long_as_the_peer_runs() -> anyhow::Result<()> {
    let lab = lab_or_skip!("miniupnpd");
    let home = lab.public.gateway(Ports::Kept)?;
    let (router, outside) = lab::miniupnpd(&home, true)?;
    let public = lab.public.host()?;
    let address = format!("{}:7450", public.ipv4);
    let peers = network(public, &address, vec![("alice", home.lan.host()?)])?;
    peers[1].configure(&format!("bootstrap: {{addresses: ['{address}']}}\nnat: {{portMapping: true}}\n"))?;
    let _carol = peers[0].start()?;
    let alice = peers[1].start()?;
    let addresses = await_reach(&peers[1], "reachable")?;
    ensure!(addresses == serde_json::json!([format!("{outside}:7450")]), "{addresses}");
    let let_in = || home.outside.command("nft").args(["list", "ruleset"]).output();
    let mapped = |rules: &std::process::Output| String::from_utf8_lossy(&rules.stdout).contains("dnat ip to");
    ensure!(mapped(&let_in()?), "the router says that it lets others in");
    // After a crash, the router keeps the mapping for a client that presents the same PCP nonce.
    drop(alice);
    ensure!(mapped(&let_in()?), "nothing has given it back");
    let alice = peers[1].start()?;
    let is_mapped = |status: &Value| status["reach"]["mapped"] == format!("{outside}:7450");
    let again = await_status(&peers[1], "the same port", is_mapped).with_context(|| router.log())?;
    ensure!(again["reach"]["mappingFault"].as_str().unwrap_or_default().is_empty(), "{again:#}");
    ensure!(!router.log().contains("NOT_AUTHORIZED"), "{}", router.log());
    alice.stop()?;
    ensure!(!mapped(&let_in()?), "the port is still mapped after the peer stopped");
    figure(&format!("told: {addresses}"))
}

#[test]
fn a_router_lets_others_in_over_ipv6_where_the_peer_asks_for_it() -> anyhow::Result<()> {
    let lab = lab_or_skip!("miniupnpd");
    let home = lab.public.gateway(Ports::Kept)?;
    let (router, _) = lab::miniupnpd(&home, true)?;
    let behind = home.lan.host()?;
    let stranger = lab.public.host()?;
    let address = SocketAddr::from((behind.ipv6.context("IPv6 at home")?, 7450));
    let connects = |limit: Duration| stranger.enter(|| TcpStream::connect_timeout(&address, limit).is_ok());
    let alice = Solo::prepare("alice")?.on(behind)?;
    for (setting, lets_in) in [("", false), ("nat: {portMapping: true}\n", true)] {
        alice.configure(setting)?;
        // The second run follows a crash that the router has not noticed.
        for run in 1..=2 {
            let _running = alice.start()?;
            let openings = || alice.log().matches("opened its IPv6 firewall").count();
            let is_opened = || (openings() == run).then_some(());
            if lets_in {
                wait::until("the router has answered", SOON, is_opened).with_context(|| router.log())?;
            }
            let limit = if lets_in { SOON } else { Duration::from_millis(500) };
            ensure!(connects(limit)? == lets_in, "'{setting}': {}\n{}", alice.log(), router.log());
        }
    }
    Ok(())
}

#[test]
fn a_machine_that_moves_advertises_its_new_address() -> anyhow::Result<()> {
    let lab = lab_or_skip!();
    let first = lab.public.host()?;
    let second = lab.public.host()?;
    let address = format!("{}:7450", first.ipv4);
    let before = second.ipv4;
    let peers = network(first, &address, vec![("alice", second)])?;
    let _running = peers.iter().map(Solo::start).collect::<anyhow::Result<Vec<_>>>()?;
    ensure!(await_reach(&peers[1], "reachable")? == serde_json::json!([format!("{before}:7450")]));
    let now = lab.public.readdress(peers[1].machine()?)?;
    let began = Instant::now();
    let addresses = serde_json::json!([format!("{now}:7450")]);
    await_status(&peers[1], "the new address is told", |status| status["addresses"] == addresses)?;
    figure(&format!("the new address is told after {:.1?}", began.elapsed()))
}

#[test]
fn calls_and_a_proxy_carry_links_over_ipv6_alone() -> anyhow::Result<()> {
    let lab = lab_or_skip!("squid");
    let names = ["carol", "exchange", "rest", "dave", "proxy"];
    let hosts = names.iter().map(|_| lab.public.host()).collect::<anyhow::Result<Vec<_>>>()?;
    for host in &hosts {
        host.only_ipv6()?;
    }
    let [first, exchange_host, rest_host, dave, proxy]: [Host; 5] =
        hosts.try_into().map_err(|_| anyhow::anyhow!("five hosts"))?;
    let carol = first.ipv6.context("IPv6")?;
    let squid = proxy.ipv6.context("IPv6")?;
    // Dave can reach other peers only through the proxy.
    dave.script(
        "nft add table inet own; nft 'add chain inet own out { type filter hook output priority 0; }'
         nft add rule inet own out tcp dport 7450 ip6 daddr != ::1 reject",
    )?;
    let _squid = lab::squid(&proxy)?;
    let address = format!("[{carol}]:7450");
    let others = vec![("exchange", exchange_host), ("rest", rest_host), ("dave", dave)];
    let peers = network(first, &address, others)?;
    let bootstrap = format!("bootstrap: {{addresses: ['{address}']}}\n");
    peers[1].configure(&format!("{bootstrap}links: {{rungs: [exchange]}}\n"))?;
    peers[2].configure(&format!("{bootstrap}links: {{rungs: [rest]}}\n"))?;
    peers[3].configure(&format!("{bootstrap}proxy: {{url: 'http://[{squid}]:3128'}}\n"))?;
    let _running = peers.iter().map(Solo::start).collect::<anyhow::Result<Vec<_>>>()?;
    for (peer, rung) in peers[1..].iter().zip(["exchange", "rest", "stream"]) {
        let to_carol = || {
            let peers = peer.cli(&["peers", "-o", "json"]).ok()?.json().ok()?;
            let carol = peers["peers"].as_array()?.iter().find(|peer| peer["name"] == "carol")?.clone();
            (carol["transport"] == rung).then_some(())
        };
        wait::until(&format!("a link to carol on '{rung}'"), SOON, to_carol).with_context(|| peer.log())?;
    }
    let took = exchange(&peers)?;
    figure(&format!("40 transactions everywhere after {took:.1?}"))
}
