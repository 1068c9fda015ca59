//! A peer's place in the lab: its host and ports, and the firewall rules that cut it off.
//!
//! The bank's peers share one host, so an address does not identify a peer. Each peer therefore runs with a
//! group id of its own, and the firewall marks the connections of that group.

use anyhow::Result;
use sorcha_e2e::lab::Host;

use crate::cast::{Firm, Peer};

/// The default port of the local API. The admin port and the port for applications follow it.
const API_PORT: usize = 7451;
/// The distance between the ports of two peers in local mode.
const PORT_STEP: usize = 20;
/// Arbitrary, because no such group has to exist.
const FIRST_GROUP_ID: u32 = 7000;

/// A peer's connection to the other peers.
pub(super) struct Line {
    peer: Peer,
    pub(super) host: Host,
}

impl Line {
    /// Starts to mark the peer's connections, except those of its applications and administrators.
    pub(super) fn connect(peer: Peer, host: Host) -> Result<Self> {
        let line = Self { peer, host };
        let group = line.group_id();
        let mark = line.mark();
        let first = line.api_port();
        let last = line.applications_port();
        line.host.script(&format!(
            "nft 'add table inet marks; add chain inet marks out {{ type filter hook output priority -10; }}
                  add rule inet marks out meta skgid {group} th sport != {first}-{last} ct mark set ct mark | {mark}'"
        ))?;
        Ok(line)
    }

    pub(super) fn group_id(&self) -> u32 {
        FIRST_GROUP_ID + self.peer as u32
    }

    /// One bit for each peer, because a connection within a host belongs to two peers.
    fn mark(&self) -> u32 {
        1 << (self.peer as u32)
    }

    pub(super) fn api_port(&self) -> usize {
        API_PORT + PORT_STEP * Firm::Bank.peers().position(|peer| peer == self.peer).unwrap_or(0)
    }

    pub(super) fn applications_port(&self) -> usize {
        self.api_port() + 2
    }

    pub(super) fn applications_address(&self) -> String {
        format!("{}:{}", self.host.ipv4, self.applications_port())
    }

    /// Drops all packets between this peer and other peers.
    pub(super) fn cut(&self) -> Result<Cut> {
        let rule = format!("ct mark & {} != 0 drop;", self.mark());
        self.add_filter(format!("cut-{}", self.peer), &rule)
    }

    /// Drops all packets between this peer's host and that of another peer.
    pub(super) fn cut_from(&self, other: &Self) -> Result<Cut> {
        let rules = other.host.addresses().into_iter().map(|address| {
            let family = if address.is_ipv4() { "ip" } else { "ip6" };
            format!("{family} saddr {address} drop; {family} daddr {address} drop;")
        });
        self.add_filter(format!("cut-from-{}", other.peer), &rules.collect::<Vec<_>>().join(" "))
    }

    fn add_filter(&self, table: String, rules: &str) -> Result<Cut> {
        self.host.script(&format!(
            "nft 'add table inet {table}
                  add chain inet {table} in {{ type filter hook input priority 0; {rules} }}
                  add chain inet {table} out {{ type filter hook output priority 0; {rules} }}'"
        ))?;
        Ok(Cut { host: self.host.clone(), table })
    }
}

/// Firewall rules that drop packets.
pub(super) struct Cut {
    host: Host,
    table: String,
}

impl Cut {
    /// Drops all packets between a router and the public network. The router's LAN keeps working.
    pub(super) fn of_router(router: &Host) -> Result<Self> {
        router.cut_line()?;
        // That call has added a table of this name.
        Ok(Self { host: router.clone(), table: "cut".to_owned() })
    }

    pub(super) fn heal(self) -> Result<()> {
        self.host.script(&format!("nft delete table inet {}", self.table))
    }
}
