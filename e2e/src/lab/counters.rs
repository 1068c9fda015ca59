//! Counts the packets that a host sends. The kernel counts, so the result does not depend on what a peer
//! reports.

use std::net::Ipv4Addr;

use anyhow::Context as _;

use super::net::{Host, UPLINK};
use crate::programs;

/// What a host has sent since [`Host::start_counters`].
#[derive(Debug, Clone, Copy)]
pub struct SentCounters {
    /// Bytes of all TCP and UDP packets, with their IP headers.
    pub bytes: u64,
    /// SYNs to the peer port.
    pub dial_syns: u64,
    /// SYNs to any other port, which a peer sends to get through a NAT.
    pub punch_syns: u64,
}

impl Host {
    /// Starts to count what the host sends. The counts of SYNs leave out those to `server`.
    pub fn start_counters(&self, server: Ipv4Addr) -> anyhow::Result<()> {
        let syn = format!("oifname {UPLINK} ip daddr != {server} tcp flags & (syn | ack) == syn");
        self.script(&format!(
            "nft 'add table inet sent; add chain inet sent out {{ type filter hook output priority 0; }}
                  add counter inet sent traffic; add counter inet sent dials; add counter inet sent punches
                  add rule inet sent out oifname {UPLINK} meta l4proto {{ tcp, udp }} counter name traffic
                  add rule inet sent out {syn} tcp dport 7450 counter name dials
                  add rule inet sent out {syn} tcp dport != 7450 counter name punches'"
        ))
    }

    /// What the host has sent so far.
    pub fn read_counters(&self) -> anyhow::Result<SentCounters> {
        let listing =
            programs::run(self.command("nft").args(["--json", "list", "counters"]))?.ok()?.json()?;
        let read = |name: &str, unit: &str| {
            let mut entries = listing["nftables"].as_array().into_iter().flatten();
            let entry = entries.find(|entry| entry["counter"]["name"] == name);
            entry
                .and_then(|entry| entry["counter"][unit].as_u64())
                .with_context(|| format!("no counter {name} in {listing}"))
        };
        Ok(SentCounters {
            bytes: read("traffic", "bytes")?,
            dial_syns: read("dials", "packets")?,
            punch_syns: read("punches", "packets")?,
        })
    }
}
