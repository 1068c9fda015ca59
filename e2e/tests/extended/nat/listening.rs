//! The addresses that a peer listens on if its configuration names none.

use std::net::{IpAddr, SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::ensure;
use sorcha_e2e::lab_or_skip;
use sorcha_e2e::peer::Solo;

#[test]
fn without_an_address_a_peer_listens_on_every_available_ip_version() -> anyhow::Result<()> {
    let lab = lab_or_skip!();
    let stranger = lab.public.host()?;
    let all = "/proc/sys/net/ipv6";
    for (setting, listen, open) in [
        ("", "", [true, true]),
        // Some distributions make IPv6 sockets IPv6-only by default.
        (&*format!("echo 1 > {all}/bindv6only"), "", [true, true]),
        (&*format!("echo 1 > {all}/conf/all/disable_ipv6"), "", [true, false]),
        // An explicit IPv4 address still means IPv4 only.
        ("", "peer: '0.0.0.0:7450', ", [true, false]),
    ] {
        let host = lab.public.host()?;
        host.script(setting)?;
        let addresses = host.addresses();
        let peer = Solo::prepare("alice")?.on(host)?;
        let text = std::fs::read_to_string(peer.config_file())?;
        std::fs::write(peer.config_file(), text.replace("peer: '[::]:7450', ", listen))?;
        let _running = peer.start()?;
        let connects = |address: &IpAddr| {
            let at = SocketAddr::new(*address, 7450);
            stranger.enter(|| TcpStream::connect_timeout(&at, Duration::from_secs(1)).is_ok())
        };
        let found = addresses.iter().map(connects).collect::<anyhow::Result<Vec<_>>>()?;
        ensure!(found == open, "'{setting}' '{listen}': {found:?}\n{}", peer.log());
    }
    Ok(())
}
