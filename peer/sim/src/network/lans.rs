//! LANs behind NAT routers: the addresses of their machines, and what each router does to a TCP connection.
//!
//! Every LAN is 192.168.1.0/24, so the same local address leads to a different machine in each. No router
//! forwards a port, accepts a connection that no machine has asked for, or passes packets from its own LAN
//! back in (hairpinning).

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::ops::Range;

use crate::queue::Micros;

/// The prefix length of every LAN.
pub const PREFIX: u8 = 24;
/// One-way delay within a LAN. Guess: Wi-Fi.
pub const DELAY: Micros = 1_000;
/// The port at which every peer listens.
const PEER_PORT: u16 = 7450;
/// The last bytes of the addresses that DHCP hands out, in this order.
const DHCP_POOL: Range<u8> = 11..255;
/// The first public address of a router, from the range for benchmarks (RFC 2544).
const FIRST_PUBLIC: Ipv4Addr = Ipv4Addr::new(198, 18, 0, 1);

/// The public port that a NAT gives an outgoing connection (RFC 5382 § 4.1).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Ports {
    /// The local port.
    #[default]
    Preserved,
    /// Another port, which is the same for all destinations.
    Translated,
    /// A new port for each connection.
    Random,
}

/// A router with a NAT. The default is a usual home router.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Router {
    pub ports: Ports,
    /// It resets a SYN that arrives before its own machine has sent one, like bare masquerading. Otherwise it
    /// drops that SYN.
    pub resets_early_syn: bool,
    /// It silently forgets a connection that has been idle for longer than this.
    pub idle_timeout: Option<Micros>,
    /// Its LAN passes neither multicast nor broadcast.
    pub blocks_beacons: bool,
    /// It is behind a second NAT, which preserves ports. All routers of one carrier have the same public
    /// address.
    pub carrier: Option<u8>,
}

#[derive(Debug)]
struct Lan {
    router: Router,
    /// The last byte of each machine's address.
    hosts: BTreeMap<usize, u8>,
}

/// All LANs of a run.
#[derive(Debug, Default)]
pub struct Lans {
    all: Vec<Lan>,
    /// For each machine that is in a LAN, the index into `all`.
    of_machine: BTreeMap<usize, usize>,
}

impl Lans {
    /// Adds a LAN. Its machines get 192.168.1.11, 192.168.1.12 and so on.
    pub fn add(&mut self, router: Router, machines: &[usize]) {
        let index = self.all.len();
        self.of_machine.extend(machines.iter().map(|machine| (*machine, index)));
        self.all.push(Lan { router, hosts: machines.iter().copied().zip(DHCP_POOL).collect() });
    }

    fn lan(&self, machine: usize) -> Option<&Lan> {
        self.of_machine.get(&machine).map(|index| &self.all[*index])
    }

    /// The router in front of a machine.
    pub fn router(&self, machine: usize) -> Option<Router> {
        self.lan(machine).map(|lan| lan.router)
    }

    /// Whether two machines are in one LAN.
    pub fn are_neighbours(&self, one: usize, other: usize) -> bool {
        self.lan(one).is_some_and(|lan| lan.hosts.contains_key(&other))
    }

    /// The machines that hear the beacons of `sender`.
    pub fn listeners(&self, sender: usize) -> Vec<usize> {
        let lan = self.lan(sender).filter(|lan| !lan.router.blocks_beacons);
        lan.into_iter().flat_map(|lan| lan.hosts.keys().copied()).filter(|other| *other != sender).collect()
    }

    /// Where a machine listens in its LAN.
    pub fn local_address(&self, machine: usize) -> Option<SocketAddr> {
        self.lan(machine).map(|lan| SocketAddr::from(([192, 168, 1, lan.hosts[&machine]], PEER_PORT)))
    }

    /// The machine that `dialler` reaches at a local address.
    pub fn find(&self, dialler: usize, address: SocketAddr) -> Option<usize> {
        self.lan(dialler)?.hosts.keys().copied().find(|other| self.local_address(*other) == Some(address))
    }

    /// Gives a machine the next free address of its LAN.
    pub fn renumber(&mut self, machine: usize) {
        let Some(index) = self.of_machine.get(&machine) else { return };
        let hosts = &mut self.all[*index].hosts;
        let mut pool = (hosts[&machine]..DHCP_POOL.end).chain(DHCP_POOL);
        if let Some(free) = pool.find(|host| hosts.values().all(|taken| taken != host)) {
            hosts.insert(machine, free);
        }
    }

    /// The address at which the internet sees a machine of a LAN.
    pub fn public_ip(&self, machine: usize) -> Option<IpAddr> {
        let index = *self.of_machine.get(&machine)?;
        Some(match self.all[index].router.carrier {
            Some(carrier) => IpAddr::from([203, 0, 113, carrier]),
            None => Ipv4Addr::from_bits(FIRST_PUBLIC.to_bits() + index as u32).into(),
        })
    }

    /// The source that the internet sees for a connection from `local`. `draw` is a random number for this
    /// connection.
    pub fn translate(&self, machine: usize, local: SocketAddr, draw: u64) -> SocketAddr {
        let Some((router, ip)) = self.router(machine).zip(self.public_ip(machine)) else { return local };
        // Changed ports lie below the ephemeral ports, so that none looks preserved by chance.
        let changed = |number: u64| 1024 + (number % 30_000) as u16;
        let port = match router.ports {
            Ports::Preserved => local.port(),
            Ports::Translated => changed(u64::from(local.port())),
            Ports::Random => changed(draw),
        };
        SocketAddr::new(ip, port)
    }

    /// The shortest idle timeout of the routers between two machines.
    pub(super) fn idle_timeout(&self, one: usize, other: usize) -> Option<Micros> {
        let timeouts = [one, other].into_iter().filter_map(|machine| self.router(machine)?.idle_timeout);
        timeouts.min().filter(|_| !self.are_neighbours(one, other))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_local_address_leads_to_a_different_machine_in_each_lan() {
        let mut lans = Lans::default();
        lans.add(Router::default(), &[1, 2]);
        lans.add(Router { blocks_beacons: true, ..Router::default() }, &[3, 4]);
        let address = "192.168.1.12:7450".parse().unwrap();
        assert_eq!([0, 1, 3].map(|dialler| lans.find(dialler, address)), [None, Some(2), Some(4)]);
        assert_eq!((lans.listeners(1), lans.listeners(3).len()), (vec![2], 0));
        lans.renumber(2);
        assert_eq!(lans.find(1, address), None);
    }

    #[test]
    fn each_kind_of_nat_chooses_its_ports() {
        let local = "192.168.1.11:40000".parse().unwrap();
        for (ports, expected) in [
            (Ports::Preserved, [40_000, 40_000]),
            (Ports::Translated, [11_024, 11_024]),
            (Ports::Random, [1025, 1026]),
        ] {
            let mut lans = Lans::default();
            lans.add(Router { ports, ..Router::default() }, &[1]);
            assert_eq!([1, 2].map(|draw| lans.translate(1, local, draw).port()), expected, "{ports:?}");
        }
    }
}
