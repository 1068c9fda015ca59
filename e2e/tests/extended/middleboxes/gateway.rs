//! Peers that share one address behind Traefik, which passes TLS through and chooses the peer by the server
//! name (SNI).

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, TcpStream};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use serde_json::Value;
use sorcha_e2e::lab::{self, Host, Lab, Running};
use sorcha_e2e::office::Office;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::{require, wait};

use crate::middleboxes::{SETTLES, await_rung, exchange, link};

/// Bob and carol behind a gateway, as `bob.site.test:443` and `carol.site.test:443`.
struct Site {
    servers: Vec<Running>,
    bob: Solo,
    carol: Solo,
    gateway: Ipv4Addr,
    lab: Lab,
}

fn check_needs() -> Result<(), String> {
    lab::check_needs(&["dnsmasq"])?;
    Ok(lab::find_traefik().map(drop)?)
}

impl Site {
    fn new() -> anyhow::Result<Self> {
        let lab = Lab::new()?;
        let gateway = lab.public.host()?;
        let mut bob = Solo::prepare("bob")?.on(lab.public.host()?)?;
        let mut carol = bob.beside("carol")?.on(lab.public.host()?)?;
        let mut routes = Vec::new();
        for (name, peer) in [("bob", &mut bob), ("carol", &mut carol)] {
            peer.configure(&format!("advertise: ['{name}.site.test:443']\n"))?;
            peer.set_environment(vec![("SORCHA_LISTEN_GATEWAYS".into(), "203.0.113.0/24".into())]);
            routes.push((format!("{name}.site.test"), format!("{}:7450", peer.machine()?.ipv4)));
        }
        let servers = vec![lab::traefik(&gateway, &routes)?];
        Ok(Self { servers, bob, carol, gateway: gateway.ipv4, lab })
    }

    /// A host at which every name of the site leads to the gateway, and `bob.ledger.svc` directly to bob.
    fn host(&mut self) -> anyhow::Result<Host> {
        let host = self.lab.public.host()?;
        let records = [
            format!("--address=/site.test/{}", self.gateway),
            format!("--host-record=bob.ledger.svc,{}", self.bob.machine()?.ipv4),
            "--local=/test/svc/".to_owned(),
        ];
        self.servers.push(lab::dnsmasq(&host, &records)?);
        Ok(host)
    }

    /// A peer that dials this address, and that no other peer can dial.
    fn caller(&mut self, name: &str, address: &str, more: &str) -> anyhow::Result<Solo> {
        let host = self.host()?;
        let peer = self.bob.beside(name)?.on(host)?;
        peer.configure(&format!(
            "bootstrap: {{addresses: ['{address}']}}\nadvertise: ['127.0.0.1:1']\n{more}"
        ))?;
        Ok(peer)
    }
}

/// What `peer` knows of the peer with this name.
fn view_of(peer: &Solo, name: &str) -> Option<Value> {
    let peers = peer.cli(&["peers", "-o", "json"]).ok()?.json().ok()?;
    peers["peers"].as_array()?.iter().find(|it| it["name"] == name).cloned()
}

fn is_linked(peer: &Solo, name: &str) -> bool {
    view_of(peer, name).is_some_and(|it| it["transport"].as_str().is_some_and(|it| !it.is_empty()))
}

/// Begins TLS handshakes with bob through the gateway, and never finishes them.
fn begin_handshakes(from: &Host, gateway: Ipv4Addr, count: usize) -> anyhow::Result<Vec<TcpStream>> {
    let config = rustls::ClientConfig::builder_with_provider(Arc::new(sorcha_e2e::rest::crypto_provider()))
        .with_safe_default_protocol_versions()?
        .with_root_certificates(rustls::RootCertStore::empty())
        .with_no_client_auth();
    let mut hello = Vec::new();
    rustls::ClientConnection::new(Arc::new(config), "bob.site.test".try_into()?)?.write_tls(&mut hello)?;
    let begin = |_| {
        let mut stream = TcpStream::connect((gateway, 443))?;
        stream.set_read_timeout(Some(SETTLES))?;
        stream.write_all(&hello)?;
        Ok(stream)
    };
    from.enter(|| (0..count).map(begin).collect())?
}

#[test]
fn each_name_leads_to_its_peer_on_every_transport() -> anyhow::Result<()> {
    require!(check_needs());
    for transport in ["stream", "exchange", "rest"] {
        let mut site = Site::new()?;
        let alice =
            site.caller("alice", "bob.site.test:443", &format!("links: {{rungs: [{transport}]}}\n"))?;
        let dave =
            site.caller("dave", "carol.site.test:443", &format!("links: {{rungs: [{transport}]}}\n"))?;
        let _running = [site.bob.start()?, site.carol.start()?, alice.start()?, dave.start()?];
        for (caller, name) in [(&alice, "bob"), (&dave, "carol")] {
            await_rung(caller, transport)?;
            ensure!(is_linked(caller, name), "{transport}: {:?}", link(caller));
        }
        exchange(&alice, &site.bob, 0, 3)?;
    }
    Ok(())
}

#[test]
fn an_invited_machine_joins_through_the_gateway() -> anyhow::Result<()> {
    require!(check_needs());
    let lab = Lab::new()?;
    let gateway = lab.public.host()?;
    let inside = lab.public.host()?;
    let outside = lab.public.host()?;
    let _traefik = lab::traefik(&gateway, &[("bob.site.test".to_owned(), format!("{}:7450", inside.ipv4))])?;
    let records = [format!("--address=/site.test/{}", gateway.ipv4), "--local=/test/".to_owned()];
    let _names = [lab::dnsmasq(&inside, &records)?, lab::dnsmasq(&outside, &records)?];
    let is_gateway = format!("ip saddr {} accept", gateway.ipv4);
    inside.script(&format!(
        "nft 'add table inet site; add chain inet site input {{ type filter hook input priority 0; }}'
         nft 'add rule inet site input {is_gateway}; add rule inet site input tcp dport 7450 reject'"
    ))?;
    let bob =
        Office::start("bob", inside, &["init", "firm", "--name", "bob", "--advertise", "bob.site.test:443"])?;
    let alice = bob.admit("alice", outside)?;
    alice.await_held(&bob.submit(&[])?)
}

#[test]
fn a_caller_that_exhausts_the_gateways_address_keeps_no_peer_out() -> anyhow::Result<()> {
    require!(check_needs());
    let mut site = Site::new()?;
    let alice = site.caller("alice", "bob.site.test:443", "")?;
    let stranger = site.host()?;
    let _bob = site.bob.start()?;
    let began = Instant::now();
    let mut open = begin_handshakes(&stranger, site.gateway, 600)?;
    let answered = open.iter_mut().filter_map(|stream| stream.read_exact(&mut [0]).ok()).count();
    ensure!(answered > 300, "only {answered} were answered, although one address stands for many callers");
    // One address may have 128 at once. The others start at 200 a second, ten at a time.
    let least = Duration::from_millis(5) * (answered as u32 - 128 - 10);
    ensure!(began.elapsed() >= least, "{answered} handshakes within {:?}", began.elapsed());
    let _alice = alice.start()?;
    await_rung(&alice, "stream")?;
    exchange(&alice, &site.bob, 0, 3)
}

#[test]
fn a_ban_by_address_spares_the_callers_of_a_gateway_and_a_ban_by_name_hits_one() -> anyhow::Result<()> {
    require!(check_needs());
    let mut site = Site::new()?;
    let alice = site.caller("alice", "bob.site.test:443", "")?;
    let dave = site.caller("dave", "bob.site.test:443", "")?;
    // A pod in the gateway's own network, which dials the name inside the cluster.
    let pod = site.caller("pod", "bob.ledger.svc:7450", "")?;
    let bob = &site.bob;
    let await_link = |name: &str, wanted: bool| {
        wait::until(&format!("{name} is linked: {wanted}"), SETTLES, || {
            (is_linked(bob, name) == wanted).then_some(())
        })
        .with_context(|| bob.log())
    };
    let _running = [bob.start()?, alice.start()?, pod.start()?];
    await_link("alice", true)?;
    await_link("pod", true)?;
    let since = || view_of(bob, "alice").map(|it| it["linkedSinceUnixMs"].clone());
    let before = since();
    bob.cli(&["ban", &site.gateway.to_string()])?.ok()?;
    let _dave = dave.start()?;
    await_link("dave", true)?;
    ensure!(since() == before, "the ban has ended alice's link");
    bob.cli(&["ban", "dave"])?.ok()?;
    await_link("dave", false)?;
    ensure!(since() == before, "dave's ban has ended alice's link");
    bob.cli(&["ban", &pod.machine()?.ipv4.to_string()])?.ok()?;
    wait::until("the pod's direct link ends", SETTLES, || {
        // It may come back through the gateway.
        let is_direct = is_linked(bob, "pod") && !view_of(bob, "pod")?.to_string().contains("via gateway");
        (!is_direct).then_some(())
    })
}

#[test]
fn a_peer_advertises_the_addresses_in_its_file_without_a_restart() -> anyhow::Result<()> {
    let bob = Solo::prepare("bob")?;
    bob.configure(&format!("advertise: ['{}']\n", bob.peer_address()))?;
    let _running = bob.start()?;
    let file = bob.config_file().with_file_name("bob.addresses");
    let await_addresses = |more: &[&str]| {
        let wanted = serde_json::json!([&[bob.peer_address().as_str()], more].concat());
        wait::until(&format!("bob advertises {wanted}"), SETTLES, || {
            bob.status().ok().filter(|status| status["addresses"] == wanted)
        })
        .with_context(|| format!("{:?}", bob.status()))
    };
    std::fs::write(&file, "127.0.0.2:1\n")?;
    await_addresses(&["127.0.0.2:1"])?;
    std::fs::write(&file, "no address\n")?;
    wait::until("a warning", SETTLES, || bob.log().contains("stay as they are").then_some(()))?;
    await_addresses(&["127.0.0.2:1"])?;
    std::fs::remove_file(&file)?;
    await_addresses(&[]).map(drop)
}
