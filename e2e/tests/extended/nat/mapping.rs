//! A router with miniupnpd maps a port on request, until the mapping is released.

use std::io::{BufRead as _, BufReader};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use rustix::process::Signal;
use sorcha_e2e::lab::{self, Host, Lab, Ports};
use sorcha_e2e::process::kill;
use sorcha_e2e::{figure, programs, require, wait};

const PORT: u16 = 7450;
const SOON: Duration = Duration::from_secs(10);

/// Whether a TCP connection from this host to `to` succeeds.
fn connects(from: &Host, to: SocketAddr) -> anyhow::Result<bool> {
    Ok(from.enter(|| TcpStream::connect_timeout(&to, Duration::from_secs(1)))?.is_ok())
}

/// Retries once: on a busy machine the router may respond late, and the peer then correctly falls back to the
/// next protocol.
fn a_port_is_mapped_by(protocol: &str, with_pcp: bool, rules: &str) -> anyhow::Result<()> {
    map_by(protocol, with_pcp, rules).or_else(|error| {
        figure(&format!("{protocol}: tried again after: {error:#}"))?;
        map_by(protocol, with_pcp, rules)
    })
}

fn map_by(protocol: &str, with_pcp: bool, rules: &str) -> anyhow::Result<()> {
    let lab = Lab::new()?;
    let home = lab.public.gateway(Ports::Kept)?;
    home.outside.script(rules)?;
    let (router, address) = lab::miniupnpd(&home, with_pcp)?;
    let alice = home.lan.host()?;
    let stranger = lab.public.host()?;
    let external = SocketAddr::from((address, PORT));
    let listener = alice.enter(|| TcpListener::bind(("0.0.0.0", PORT)))??;
    ensure!(!connects(&stranger, external)?, "{external} is open before it is mapped");

    let began = Instant::now();
    let args = ["nat", "--map", "7450", "--hold", "60s"];
    let mut mapping =
        alice.run(programs::command("sorcha-peer").args(args)).stdout(Stdio::piped()).spawn()?;
    let mut lines = BufReader::new(mapping.stdout.take().context("it is piped")?).lines();
    let line = lines.find(|line| line.as_ref().is_ok_and(|line| line.starts_with("port")));
    let line = line.with_context(|| router.log())??;
    ensure!(line.ends_with(&format!("at {external}, by {protocol}")), "{line}\n{}", router.log());
    figure(&format!("{protocol}: mapped after {:.1} s", began.elapsed().as_secs_f32()))?;
    ensure!(connects(&stranger, external)?, "cannot connect to {external}: {}", router.log());
    listener.accept()?;

    kill(mapping.id().cast_signed(), Signal::TERM);
    let ended = wait::until("it ends", SOON, || mapping.try_wait().ok().flatten())?;
    ensure!(ended.success(), "{ended}");
    ensure!(!connects(&stranger, external)?, "{external} is open though it was released: {}", router.log());
    Ok(())
}

#[test]
fn a_port_is_mapped_reached_and_given_back() -> anyhow::Result<()> {
    require!(lab::check_needs(&["miniupnpd"]));
    a_port_is_mapped_by("PCP", true, "")?;
    // Simulates a router without PCP: it silently drops version 2 messages. NAT-PMP uses the same port with
    // an earlier version.
    let without_pcp = "nft -f - <<'END'
        table inet old {
            chain in {
                type filter hook input priority filter
                udp dport 5351 @th,64,8 2 drop
            }
        }\nEND\n";
    a_port_is_mapped_by("NAT-PMP", true, without_pcp)?;
    a_port_is_mapped_by("UPnP", false, "")
}
