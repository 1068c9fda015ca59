//! Bootstrap by DNS name, when some name servers and addresses do not respond.

use std::time::{Duration, Instant};

use anyhow::Context as _;
use sorcha_e2e::lab;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::{figure, lab_or_skip, wait};

/// Two unresponsive name servers take 10 s (resolv.conf(5), `timeout`).
const LINKED_WITHIN: Duration = Duration::from_secs(30);

#[test]
fn dead_name_servers_and_dead_addresses_keep_no_peer_offline() -> anyhow::Result<()> {
    let lab = lab_or_skip!("dnsmasq");
    let public = lab.public.host()?;
    let dead = lab.public.host()?;
    dead.fall_silent()?;
    let carol = public.ipv4;
    let silent = dead.ipv4;
    let records = [
        "--srv-host=_sorcha._tcp.lab.test,carol.lab.test,7450,10".to_owned(),
        format!("--host-record=carol.lab.test,{carol}"),
        format!("--host-record=many.lab.test,{carol}"),
        "--host-record=many.lab.test,2001:db8::dead:1".to_owned(),
        "--host-record=many.lab.test,2001:db8::dead:2".to_owned(),
        "--host-record=many.lab.test,2001:db8::dead:3".to_owned(),
        "--host-record=many.lab.test,2001:db8::dead:4".to_owned(),
    ];
    let here = "nameserver 127.0.0.1\n";
    let down = format!("nameserver {silent}\n");
    let cases = [
        ("one", "carol.lab.test:7450", format!("{down}{here}")),
        ("two", "carol.lab.test:7450", format!("{down}{down}{here}")),
        // The resolver tries each search domain first, which takes longer than one dial.
        (
            "search",
            "carol.lab.test:7450",
            format!("{down}{here}search a.test b.test c.test\noptions ndots:5\n"),
        ),
        ("service", "_sorcha._tcp.lab.test", format!("{down}{down}{here}")),
        ("unnamed", "_sorcha._tcp.lab.test", "# no server: this machine\n".to_owned()),
        ("addresses", "many.lab.test:7450", here.to_owned()),
    ];
    let mut servers = Vec::new();
    let mut peers = vec![Solo::prepare("carol")?.on(public)?];
    for (name, address, settings) in &cases {
        let host = lab.public.host()?;
        servers.push(lab::dnsmasq(&host, &records)?);
        host.resolve_by(settings)?;
        let peer = peers[0].beside(name)?.on(host)?;
        peer.configure(&format!("bootstrap: {{addresses: ['{address}']}}\n"))?;
        peers.push(peer);
    }
    let _running = peers.iter().map(Solo::start).collect::<anyhow::Result<Vec<_>>>()?;
    let began = Instant::now();
    let mut took = Vec::new();
    for (peer, (name, ..)) in peers[1..].iter().zip(&cases) {
        let is_linked = || {
            let status = peer.cli(&["status", "-o", "json"]).ok()?.json().ok()?;
            status["peersLinked"].as_u64().filter(|linked| *linked > 0)
        };
        wait::until(&format!("a link of '{name}'"), LINKED_WITHIN * 2, is_linked)
            .with_context(|| peer.log())?;
        took.push(format!("{name} {:.1?}", began.elapsed()));
    }
    figure(&format!("linked after {}", took.join(", ")))
}
