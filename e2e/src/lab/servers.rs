//! Real servers on machines of a lab: coturn (STUN), miniupnpd (port mapping), dnsmasq (DNS) and squid (HTTP
//! proxy).

use std::net::{IpAddr, Ipv4Addr, TcpStream, UdpSocket};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, ensure};

use super::gateway::Gateway;
use super::net::{BRIDGE, Host, UPLINK};
use crate::process::{Log, Process};

/// A server that runs until this is dropped.
#[derive(Debug)]
pub struct Running {
    process: Process,
    directory: tempfile::TempDir,
}

impl Running {
    fn start(mut command: Command, directory: tempfile::TempDir) -> anyhow::Result<Self> {
        let log = Log::Combined(directory.path().join("log"));
        let process = Process::spawn(command.current_dir(directory.path()), &log)?;
        Ok(Self { process, directory })
    }

    /// The program's output so far.
    pub fn log(&self) -> String {
        self.process.log()
    }

    fn await_answer(self, description: &str, mut answers: impl FnMut() -> bool) -> anyhow::Result<Self> {
        self.process.await_ready(description, Duration::from_secs(60), || answers().then_some(()))?;
        Ok(self)
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // A server that takes longer is killed when its process is dropped.
        let _in_time = self.process.stop_within(Duration::from_secs(3));
    }
}

/// coturn as a STUN server on port 3478 of these addresses of the host; with two of a family it does all
/// tests of RFC 5780.
pub fn turnserver(host: &Host, addresses: &[IpAddr]) -> anyhow::Result<Running> {
    let directory = tempfile::Builder::new().prefix("sorcha-lab-").tempdir()?;
    let mut command = host.command("turnserver");
    command.args(["-n", "--no-auth", "--no-tls", "--no-dtls", "--no-cli", "--log-file", "stdout"]);
    command.arg("--pidfile").arg(directory.path().join("pid"));
    command.arg("--db").arg(directory.path().join("db"));
    for address in addresses {
        command.args(["--listening-ip", &address.to_string()]);
    }
    let at = *addresses.first().context("a server needs an address")?;
    let probe = host.enter(|| {
        let socket = UdpSocket::bind((at, 0))?;
        socket.set_read_timeout(Some(Duration::from_millis(100)))?;
        std::io::Result::Ok(socket)
    })??;
    // A Binding request (RFC 8489 § 5).
    let request = *b"\x00\x01\x00\x00\x21\x12\xa4\x42sorcha-lab-1";
    Running::start(command, directory)?.await_answer("coturn answers", || {
        let sent = probe.send_to(&request, (at, 3478));
        sent.is_ok() && probe.recv(&mut [0; 512]).is_ok()
    })
}

/// miniupnpd on a gateway: maps ports for the hosts behind it by UPnP and, if `with_pcp`, by PCP and NAT-PMP.
/// PCP also opens the gateway's firewall for IPv6. Returns the gateway's new external address.
pub fn miniupnpd(gateway: &Gateway, with_pcp: bool) -> anyhow::Result<(Running, Ipv4Addr)> {
    let address = gateway.take_address()?;
    // miniupnpd writes its rules to these chains. The NAT chains are in `filter`, its default table for them.
    // Its filter chain must be in the gateway's table `firewall`, because a rule can only jump to a chain of
    // its own table.
    gateway.outside.script(
        "nft -f - <<'END'
        table inet filter {
            chain miniupnpd {
            }
            chain prerouting_miniupnpd {
            }
            chain postrouting_miniupnpd {
            }
            chain prerouting {
                type nat hook prerouting priority dstnat
                jump prerouting_miniupnpd
            }
        }
        table inet firewall {
            chain miniupnpd {
            }
        }
        add rule inet firewall forward jump miniupnpd\nEND\n",
    )?;
    let directory = tempfile::Builder::new().prefix("sorcha-lab-").tempdir()?;
    let configuration = directory.path().join("miniupnpd.conf");
    let text = format!(
        "ext_ifname={UPLINK}\next_ip={address}\nlistening_ip={BRIDGE}\nenable_natpmp={}\nenable_upnp=yes\n\
         upnp_table_name=firewall\nupnp_nat_table_name=filter\n\
         allow 1024-65535 0.0.0.0/0 1024-65535\n",
        if with_pcp { "yes" } else { "no" }
    );
    std::fs::write(&configuration, text)?;
    let mut command = gateway.outside.command("miniupnpd");
    command.arg("-d").arg("-f").arg(&configuration).arg("-P").arg(directory.path().join("pid"));
    let running = Running::start(command, directory)?;
    let log = running.directory.path().join("log");
    // This is its last line at startup.
    let running = running.await_answer("miniupnpd listens", || {
        std::fs::read_to_string(&log).is_ok_and(|log| log.contains("HTTP listening"))
    })?;
    Ok((running, address))
}

/// dnsmasq, which becomes the host's only resolver and knows only these records: arguments such as
/// `--srv-host=...`.
pub fn dnsmasq(host: &Host, records: &[String]) -> anyhow::Result<Running> {
    let directory = tempfile::Builder::new().prefix("sorcha-lab-").tempdir()?;
    let mut command = host.command("dnsmasq");
    command.args(["--keep-in-foreground", "--no-resolv", "--no-hosts", "--user=root", "--log-facility=-"]);
    command.args(["--bind-interfaces", "--listen-address=127.0.0.1", "--conf-file=/dev/null"]);
    command.arg(format!("--pid-file={}/pid", directory.path().display())).args(records);
    host.resolve_by("nameserver 127.0.0.1\n")?;
    let probe = host.enter(|| UdpSocket::bind("127.0.0.1:0"))??;
    probe.set_read_timeout(Some(Duration::from_millis(100)))?;
    // A query for the root's name servers (RFC 1035 § 4.1): any answer will do.
    let request = *b"\x00\x01\x01\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x00\x02\x00\x01";
    Running::start(command, directory)?.await_answer("dnsmasq answers", || {
        let sent = probe.send_to(&request, "127.0.0.1:53");
        sent.is_ok() && probe.recv(&mut [0; 512]).is_ok()
    })
}

/// squid as an HTTP proxy on port 3128 of the host. It allows only CONNECT to the port of peers.
pub fn squid(host: &Host) -> anyhow::Result<Running> {
    let directory = tempfile::Builder::new().prefix("sorcha-lab-").tempdir()?;
    let path = directory.path().display();
    let configuration = format!(
        "http_port 3128\npid_filename {path}/pid\ncache_log stdio:{path}/cache.log\naccess_log none\n\
         coredump_dir {path}\nshutdown_lifetime 0 seconds\nacl peers port 7450\nacl connects method CONNECT\n\
         http_access allow connects peers\nhttp_access deny all\ncache deny all\n"
    );
    let file = directory.path().join("squid.conf");
    std::fs::write(&file, configuration)?;
    // squid switches to user `proxy`.
    let owned = host.command("chown").args(["-R", "proxy:"]).arg(directory.path()).status()?;
    ensure!(owned.success(), "chown: {owned}");
    let mut command = host.command("squid");
    // Its shared memory is named after the service.
    command.args(["-N", "-n", &format!("sorchalab{}", std::process::id()), "-f"]).arg(file);
    Running::start(command, directory)?.await_answer("squid listens", || {
        host.enter(|| TcpStream::connect("127.0.0.1:3128").is_ok()).is_ok_and(|connects| connects)
    })
}

/// The Traefik that `cargo xtask test --install` has installed, or that on the PATH. The error is the reason
/// for `skip!`.
pub fn find_traefik() -> Result<std::path::PathBuf, &'static str> {
    let runs = |program: &std::path::PathBuf| Command::new(program).arg("version").output().is_ok();
    let found =
        crate::apiserver::built("traefik/bin/traefik").into_iter().chain(["traefik".into()]).find(runs);
    found.ok_or("Traefik is missing (`cargo xtask test --install=tools`, with micromamba)")
}

/// Traefik on port 443 of the host. It passes TLS through, for each server name of `routes` to its
/// `host:port`.
pub fn traefik(host: &Host, routes: &[(String, String)]) -> anyhow::Result<Running> {
    let directory = tempfile::Builder::new().prefix("sorcha-lab-").tempdir()?;
    let mut config = serde_json::json!({});
    for (index, (name, backend)) in routes.iter().enumerate() {
        let id = format!("peer{index}");
        config["tcp"]["routers"][&id] = serde_json::json!({"rule": format!("HostSNI(`{name}`)"), "service": id, "tls": {"passthrough": true}});
        config["tcp"]["services"][&id] =
            serde_json::json!({"loadBalancer": {"servers": [{"address": backend}]}});
    }
    config["http"]["routers"]["ready"] =
        serde_json::json!({"rule": "Path(`/ready`)", "service": "ping@internal"});
    let file = directory.path().join("routes.yaml");
    std::fs::write(&file, config.to_string())?;
    let program = find_traefik().map_err(anyhow::Error::msg)?;
    let mut command = host.run(&Command::new(program));
    command.args([
        "--entrypoints.peers.address=:443",
        "--global.checknewversion=false",
        "--ping.manualrouting=true",
    ]);
    command.arg(format!("--providers.file.filename={}", file.display()));
    // Traefik listens before it has read its routes.
    Running::start(command, directory)?.await_answer("Traefik has its routes", || {
        host.enter(|| crate::plain::ask("127.0.0.1:443", "/ready"))
            .is_ok_and(|it| matches!(it, Some((200, _))))
    })
}
