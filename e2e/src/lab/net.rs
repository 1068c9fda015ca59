//! A lab network and its hosts.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::process::Command;
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::ensure;

use super::namespace::{Namespace, ip};

/// The bridge of a network, in the namespace of its router.
pub(super) const BRIDGE: &str = "lan";
/// The only interface of a host, and the outer one of a gateway.
pub(super) const UPLINK: &str = "wan";

/// A network: a router, whose addresses end in 1, and the hosts attached to it.
#[derive(Debug)]
pub struct Net {
    pub(super) router: Arc<Namespace>,
    prefix: Prefix,
    next: AtomicU8,
    /// Keeps the hosts' namespaces alive as long as the network, even if a `Host` is dropped.
    hosts: Mutex<Vec<Arc<Namespace>>>,
    pub(super) gateways: AtomicU8,
}

/// The base addresses of a network.
#[derive(Debug, Clone, Copy)]
pub(super) struct Prefix {
    /// Base of a /24.
    pub(super) ipv4: Ipv4Addr,
    /// Base of a /64; `None` for an IPv4-only network.
    pub(super) ipv6: Option<Ipv6Addr>,
}

impl Prefix {
    fn ipv4(self, number: u8) -> Ipv4Addr {
        let [a, b, c, _] = self.ipv4.octets();
        Ipv4Addr::new(a, b, c, number)
    }

    fn ipv6(self, number: u8) -> Option<Ipv6Addr> {
        self.ipv6.map(|first| Ipv6Addr::from(u128::from(first) | u128::from(number)))
    }
}

impl Net {
    /// 203.0.113.0/24 and 2001:db8::/64 (RFC 5737, RFC 3849).
    pub(super) fn public() -> anyhow::Result<Self> {
        let prefix = Prefix {
            ipv4: Ipv4Addr::new(203, 0, 113, 0),
            ipv6: Some(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 0)),
        };
        let public = Self::around(Arc::new(Namespace::new()?), prefix)?;
        // It stands for the internet, so its hosts must not hear each other's beacons.
        public.block_multicast()?;
        Ok(public)
    }

    /// Creates a network with this namespace as its router.
    pub(super) fn around(router: Arc<Namespace>, prefix: Prefix) -> anyhow::Result<Self> {
        router.script(&format!(
            "ip link add {BRIDGE} type bridge; ip addr add {}/24 dev {BRIDGE}; ip link set {BRIDGE} up
             echo 1 > /proc/sys/net/ipv4/ip_forward",
            prefix.ipv4(1)
        ))?;
        if let Some(ipv6) = prefix.ipv6(1) {
            router.script(&format!(
                "echo 1 > /proc/sys/net/ipv6/conf/all/forwarding; ip addr add {ipv6}/64 dev {BRIDGE}"
            ))?;
        }
        Ok(Self {
            router,
            prefix,
            next: AtomicU8::new(2),
            hosts: Mutex::default(),
            gateways: AtomicU8::new(1),
        })
    }

    /// Adds a host to the network.
    pub fn host(&self) -> anyhow::Result<Host> {
        let namespace = Arc::new(Namespace::new()?);
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        ensure!(number < 255, "a network has room for 253 hosts");
        self.hosts.lock().unwrap_or_else(PoisonError::into_inner).push(Arc::clone(&namespace));
        let port = format!("p{number}");
        let here = self.router.name();
        let there = namespace.name();
        ip(&["link", "add", &port, "netns", here, "type", "veth", "peer", "name", UPLINK, "netns", there])?;
        self.router.script(&format!("ip link set {port} master {BRIDGE} up"))?;
        let ipv4 = self.prefix.ipv4(number);
        let router = self.prefix.ipv4(1);
        namespace.script(&format!(
            "ip link set {UPLINK} up; ip addr add {ipv4}/24 dev {UPLINK}; ip route add default via {router}"
        ))?;
        let ipv6 = self.prefix.ipv6(number);
        if let (Some(ipv6), Some(router)) = (ipv6, self.prefix.ipv6(1)) {
            namespace.script(&format!(
                "ip addr add {ipv6}/64 dev {UPLINK}; ip -6 route add default via {router}"
            ))?;
        }
        Ok(Host { namespace, router: Arc::clone(&self.router), ipv4, ipv6 })
    }

    /// Drops UDP multicasts and broadcasts between the hosts from now on.
    pub fn block_multicast(&self) -> anyhow::Result<()> {
        self.router.script(
            "nft 'add table bridge lab; add chain bridge lab forward { type filter hook forward priority 0; }
                  add rule bridge lab forward meta l4proto udp meta pkttype { broadcast, multicast } drop'",
        )
    }

    /// Adds another IPv4 address to a host of this network.
    pub fn another_address(&self, host: &Host) -> anyhow::Result<Ipv4Addr> {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        ensure!(number < 255, "a network has room for 253 addresses");
        let address = self.prefix.ipv4(number);
        host.script(&format!("ip addr add {address}/24 dev {UPLINK}"))?;
        Ok(address)
    }

    /// Replaces a host's IPv4 address with a new one, as when a machine moves.
    pub fn readdress(&self, host: &Host) -> anyhow::Result<Ipv4Addr> {
        let before = host.ipv4;
        let address = self.another_address(host)?;
        host.script(&format!(
            "echo 1 > /proc/sys/net/ipv4/conf/{UPLINK}/promote_secondaries\nip addr del {before}/24 dev {UPLINK}"
        ))?;
        Ok(address)
    }
}

/// A machine with one interface.
#[derive(Debug, Clone)]
pub struct Host {
    pub(super) namespace: Arc<Namespace>,
    /// The other end of its interface, which exists at least as long as the host.
    pub(super) router: Arc<Namespace>,
    pub ipv4: Ipv4Addr,
    /// The IPv6 address; `None` behind two gateways.
    pub ipv6: Option<Ipv6Addr>,
}

impl Host {
    /// A command that runs `program` on this host. For the programs under test, use [`Self::run`].
    pub fn command(&self, program: &str) -> Command {
        self.namespace.command(program)
    }

    /// Wraps a command from [`crate::programs::command`] so that it runs on this host.
    pub fn run(&self, prepared: &Command) -> Command {
        let mut command = self.namespace.command(prepared.get_program());
        command.args(prepared.get_args());
        for (key, value) in prepared.get_envs() {
            match value {
                Some(value) => command.env(key, value),
                None => command.env_remove(key),
            };
        }
        command
    }

    /// Runs a shell script on this host and fails at the first failing command.
    pub fn script(&self, lines: &str) -> anyhow::Result<()> {
        self.namespace.script(lines)
    }

    /// Runs `work` on a thread in this host's namespace. Sockets that it opens stay in the namespace,
    /// whichever thread uses them.
    pub fn enter<T: Send>(&self, work: impl FnOnce() -> T + Send) -> anyhow::Result<T> {
        self.namespace.enter(work)
    }

    /// Sets `/etc/resolv.conf` for programs that start on this host from now on.
    pub fn resolve_by(&self, settings: &str) -> anyhow::Result<()> {
        self.namespace.set_etc_file("resolv.conf", settings)
    }

    /// Lets programs that start on this host from now on resolve these names, and no others.
    pub fn resolve_only(&self, names: &[(Ipv4Addr, String)]) -> anyhow::Result<()> {
        let lines: Vec<String> = names.iter().map(|(address, name)| format!("{address} {name}\n")).collect();
        self.namespace.set_etc_file("hosts", &lines.concat())?;
        self.resolve_by("nameserver 127.0.0.1\n")
    }

    /// The file that stands for its network namespace.
    pub fn namespace_file(&self) -> std::path::PathBuf {
        self.namespace.file()
    }

    /// Drops all incoming packets from now on, so that connections time out instead of being refused.
    pub fn fall_silent(&self) -> anyhow::Result<()> {
        self.script("nft add table inet silent; nft 'add chain inet silent in { type filter hook input priority 0; policy drop; }'")
    }

    /// Silently drops all packets on its line from now on. Loopback and the network behind a gateway keep
    /// working.
    pub fn cut_line(&self) -> anyhow::Result<()> {
        self.script(&format!(
            "nft 'add table inet cut
                  add chain inet cut in {{ type filter hook prerouting priority 0; iifname {UPLINK} drop; }}
                  add chain inet cut out {{ type filter hook postrouting priority 0; oifname {UPLINK} drop; }}'"
        ))
    }

    /// Ends [`Self::cut_line`].
    pub fn mend_line(&self) -> anyhow::Result<()> {
        self.script("nft delete table inet cut")
    }

    /// Removes the host's IPv4 address.
    pub fn only_ipv6(&self) -> anyhow::Result<()> {
        self.script(&format!("ip -4 addr flush dev {UPLINK}"))
    }

    /// All its addresses.
    pub fn addresses(&self) -> Vec<IpAddr> {
        [Some(self.ipv4.into()), self.ipv6.map(IpAddr::V6)].into_iter().flatten().collect()
    }
}
