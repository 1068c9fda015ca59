//! Slow lines between shops and their head office: a rate for each direction, a router's buffer, a delay and
//! outages.
//!
//! ```text
//! shop -- router (NAT, tbf in both directions) == Lines (delay, outages) == office
//! ```
//!
//! Rates and counts are of IP packets. Call `lab::check_needs(&["tc"])` first.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};

use super::gateway::{Gateway, Ports};
use super::lines::Lines;
use super::namespace;
use super::net::{BRIDGE, Host, UPLINK};

const OFFICE_SITE: usize = 1;
const ETHERNET_HEADER_BYTES: u64 = 14;
/// Two full packets. With only one, every late timer would lower the rate.
const BURST_BYTES: u32 = 3000;
/// Keeps ARP entries for a day. Their renewal would count as traffic, and could time out in a deep buffer.
const KEEP_NEIGHBOURS: &str =
    "for each in /proc/sys/net/ipv4/neigh/*; do echo 86400000 > $each/base_reachable_time_ms; done";

/// What a shop's line carries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Shape {
    /// From the shop, in kbit/s.
    pub up_kbit: u32,
    /// To the shop, in kbit/s.
    pub down_kbit: u32,
    /// The router queues two packets, and what the line carries in this time. It drops further packets.
    pub buffer: Duration,
}

/// The bytes of IP packets that have left a router's queues. During an outage, `up` includes what is then
/// lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LineBytes {
    /// From the shop.
    pub up: u64,
    /// To the shop.
    pub down: u64,
}

/// A head office with a public address and an unlimited rate, to which shops are added.
#[derive(Debug)]
pub struct ShapedNetwork {
    pub office: Host,
    lines: Arc<Lines>,
    last_site: usize,
    congestion_control: String,
}

impl ShapedNetwork {
    /// `round_trip` applies between any two sites. All hosts use TCP's `congestion_control`, such as `cubic`.
    pub fn new(round_trip: Duration, congestion_control: &str) -> anyhow::Result<Self> {
        ensure!(
            congestion_control.chars().all(|letter| letter.is_ascii_alphanumeric()),
            "'{congestion_control}' is no congestion control: give a name such as cubic"
        );
        namespace::sweep()?;
        let lines = Arc::new(Lines::start(move |_, _| round_trip / 2)?);
        let office = lines.host(OFFICE_SITE)?;
        configure_host(&office, congestion_control)?;
        Ok(Self { office, lines, last_site: OFFICE_SITE, congestion_control: congestion_control.to_owned() })
    }

    /// Adds a shop behind a NAT. Two shops with [`Ports::Random`] reach each other only through a relay.
    pub fn add_shop(&mut self, shape: Shape, ports: Ports) -> anyhow::Result<ShapedLine> {
        self.last_site += 1;
        let outside = self.lines.host(self.last_site)?;
        outside.script("echo 1 > /proc/sys/net/ipv6/conf/all/disable_ipv6")?;
        let router = Gateway::for_network(outside, ports, [192, 168, 1, 0].into())?;
        router.drop_unsolicited()?;
        router.outside.script(KEEP_NEIGHBOURS)?;
        router.outside.router.script(KEEP_NEIGHBOURS)?;
        let shop = router.lan.host()?;
        configure_host(&shop, &self.congestion_control)?;
        let line = ShapedLine { shop, router, lines: Arc::clone(&self.lines), site: self.last_site };
        line.set_shape(shape)?;
        Ok(line)
    }
}

/// Also turns off segmentation offload, so that the router queues and counts single packets.
fn configure_host(host: &Host, congestion_control: &str) -> anyhow::Result<()> {
    host.script(&format!(
        "{KEEP_NEIGHBOURS}; ip link set {UPLINK} gso_max_segs 1
         ip route change $(ip route show default | cut -d' ' -f1-3) congctl {congestion_control}"
    ))
}

/// The line of one shop.
#[derive(Debug)]
pub struct ShapedLine {
    /// A host behind the router.
    pub shop: Host,
    /// Traffic between the hosts of its `lan` is not shaped.
    pub router: Gateway,
    lines: Arc<Lines>,
    site: usize,
}

impl ShapedLine {
    /// Changes the rates and the buffer. Connections stay open.
    pub fn set_shape(&self, shape: Shape) -> anyhow::Result<()> {
        // The queues are in the router: TCP would notice a queue on its own host, and would not fill it.
        for (interface, kbit) in [(UPLINK, shape.up_kbit), (BRIDGE, shape.down_kbit)] {
            let limit = u128::from(BURST_BYTES) + u128::from(kbit) * shape.buffer.as_millis() / 8;
            self.router.outside.script(&format!(
                "tc qdisc replace dev {interface} root handle 1: stab overhead -{ETHERNET_HEADER_BYTES} \
                 tbf rate {kbit}kbit burst {BURST_BYTES} limit {limit}"
            ))?;
        }
        Ok(())
    }

    /// Silently drops all packets, or carries them again.
    pub fn set_cut(&self, is_cut: bool) {
        self.lines.set_cut(self.site, is_cut);
    }

    /// What the line has carried so far. It starts no program, so it is cheap enough to poll.
    pub fn count_bytes(&self) -> anyhow::Result<LineBytes> {
        let table = self.router.outside.enter(|| std::fs::read_to_string("/proc/thread-self/net/dev"))??;
        let count = |interface| {
            parse_sent_bytes(&table, interface).with_context(|| format!("no {interface} in {table}"))
        };
        Ok(LineBytes { up: count(UPLINK)?, down: count(BRIDGE)? })
    }
}

fn parse_sent_bytes(table: &str, interface: &str) -> Option<u64> {
    let row = table.lines().find_map(|row| row.trim_start().strip_prefix(interface)?.strip_prefix(':'))?;
    // The first eight columns are about received packets; see proc_net(5).
    let mut columns = row.split_whitespace().skip(8);
    let bytes: u64 = columns.next()?.parse().ok()?;
    let packets: u64 = columns.next()?.parse().ok()?;
    bytes.checked_sub(packets * ETHERNET_HEADER_BYTES)
}
