//! Results of a `reach` run: a table as text, or all data as JSON or YAML.

use std::collections::BTreeMap;
use std::fmt;

use serde::Serialize;

use super::Reach;
use crate::report::{Quantiles, mebibytes, percent, write_evidence};

/// Frames of one kind, per peer and transaction.
#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct KindReport {
    pub kind: String,
    /// Frames per live peer and transaction.
    pub frames_per_peer: f64,
    /// Bytes per live peer and transaction.
    pub bytes_per_peer: f64,
}

/// The results of `reach`.
#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ReachReport {
    /// The parameters of the run.
    pub conditions: Reach,
    /// Transactions accepted.
    pub accepted: usize,
    /// When the links had settled, virtual seconds; with a warm start, when the warm start ended.
    pub linked_after_s: f64,
    /// Submission until 90 % of live peers hold it durably, ms.
    pub reach_90_ms: Quantiles,
    /// The delay of the network alone to 90 % of them, if the origin sent to each, ms.
    pub direct_90_ms: Quantiles,
    /// Body copies per transaction that went from one region to another.
    pub copies_between_regions: f64,
    /// Submission until the last live peer holds it durably, ms; complete transactions only.
    pub reach_last_ms: Quantiles,
    /// Transactions that had not reached every live peer at the end.
    pub incomplete: usize,
    /// Peers that are no members of the private register, and have stored any of its transactions or
    /// declarations.
    pub outsiders_holding: usize,
    /// Share of live peers that hold a transaction 3 s after its submission.
    pub reach_3_s: f64,
    /// The same at the end, after the rounds of reconciliation that were asked for.
    pub reach_repaired: f64,
    /// Share of live peers that hold a transaction by then, over time: ms, share.
    pub reach_over_time: Vec<(f64, f64)>,
    /// Peers that were replaced while transactions were measured.
    pub replaced: usize,
    /// Body copies sent per live peer and transaction.
    pub copies_sent: f64,
    /// Of these, the copies that arrived.
    pub copies_arrived: f64,
    /// Body copies that the origin sent per transaction.
    pub copies_of_origin: f64,
    /// Announce and fetch frames per live peer and transaction.
    pub notice_frames: f64,
    /// Their bytes.
    pub notice_bytes: f64,
    /// Estimated bytes of IP packets per byte of a body that is delivered, with frames of all kinds.
    pub wire_per_body_byte: f64,
    /// Mean hops of first copies.
    pub hops_mean: f64,
    /// Most hops of a first copy.
    pub hops_max: u32,
    /// Mean links of a live peer.
    pub links_mean: f64,
    /// Most links of a live peer.
    pub links_max: usize,
    /// Most gossip frames that one peer sent for one transaction.
    pub egress_frames_max: u64,
    /// Share of frames saved against flooding over the same links.
    pub saved: f64,
    /// Frames by kind.
    pub kinds: Vec<KindReport>,
    /// Evidence that peers reported, by kind.
    pub evidence: BTreeMap<&'static str, u64>,
    /// How often a peer was woken per virtual second, by reason.
    pub wakes: BTreeMap<String, f64>,
    /// Events in the trace.
    pub events: u64,
    /// Duration in the simulation, s.
    pub virtual_s: f64,
    /// Duration on this machine, s.
    pub real_s: f64,
    /// Peak memory of this process so far, bytes; 0 if the system does not report it.
    pub memory_peak_bytes: u64,
    /// Hash over the trace.
    pub trace: String,
}

impl fmt::Display for ReachReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let c = &self.conditions;
        writeln!(
            f,
            "{} peers, {} transactions of {} B after {} for warming up; one-way delay lognormal, mean {} ms, sigma {}; \
             dead {} %, behind NAT {} %, TCP loss {} %, missing in each view {} %, withholding {} %, \
             replaced {} % a minute, newcomers {} %; seed {}\n",
            c.peers,
            c.transactions,
            c.body_bytes,
            c.warm_up,
            c.delay_ms,
            c.sigma,
            percent(c.faults.dead),
            percent(c.faults.nat),
            percent(c.faults.tcp_loss),
            percent(c.faults.views),
            percent(c.faults.withholding),
            percent(c.faults.churn_per_minute),
            percent(c.faults.newcomers),
            c.seed,
        )?;
        if c.members > 0 {
            let members = c.members;
            let outsiders = self.outsiders_holding;
            writeln!(
                f,
                "in a private register; the figures are of its {members} members; {outsiders} other peers hold any of it\n"
            )?;
        }
        writeln!(f, "{:<44}{:>9}{:>9}{:>9}{:>9}", "", "p50", "p95", "p99", "max")?;
        writeln!(f, "{:<44}{}", "to 90 % of live peers, ms", self.reach_90_ms)?;
        writeln!(f, "{:<44}{}", "the same if the origin sent to all, ms", self.direct_90_ms)?;
        writeln!(f, "{:<44}{}\n", "to the last live peer, ms", self.reach_last_ms)?;
        let (linked, when) = if c.warm_start {
            ("linked at the start", "yes, a warm start".to_owned())
        } else {
            ("links settled after", format!("{:.1} s", self.linked_after_s))
        };
        let rows = [
            (
                "transactions accepted / incomplete at the end",
                format!("{} / {}", self.accepted, self.incomplete),
            ),
            ("reach at 3 s", format!("{:.3} %", self.reach_3_s * 100.0)),
            ("reach after rounds of repair", format!("{:.3} %", self.reach_repaired * 100.0)),
            (
                "payload copies per peer, sent / arrived",
                format!("{:.3} / {:.3}", self.copies_sent, self.copies_arrived),
            ),
            ("payload copies between regions", format!("{:.1}", self.copies_between_regions)),
            ("payload copies that the origin sent", format!("{:.2}", self.copies_of_origin)),
            (
                "announce and fetch per peer and transaction",
                format!("{:.1} frames, {:.0} B", self.notice_frames, self.notice_bytes),
            ),
            ("bytes of packets per body byte, estimated", format!("{:.2}", self.wire_per_body_byte)),
            ("hops, mean / most", format!("{:.2} / {}", self.hops_mean, self.hops_max)),
            ("links per peer, mean / most", format!("{:.1} / {}", self.links_mean, self.links_max)),
            ("largest egress for one transaction", format!("{} frames", self.egress_frames_max)),
            ("frames saved against flooding", format!("{:.1} %", self.saved * 100.0)),
            (linked, when),
            ("duration, virtual / real", format!("{:.1} s / {:.1} s", self.virtual_s, self.real_s)),
            ("memory at most", format!("{:.0} MiB", mebibytes(self.memory_peak_bytes))),
            ("trace", format!("{} over {} events", self.trace, self.events)),
        ];
        for (name, value) in rows {
            writeln!(f, "{name:<48}{value}")?;
        }
        writeln!(f, "\n{:<20}{:>16}{:>16}", "per peer and transaction", "frames", "bytes")?;
        for kind in &self.kinds {
            writeln!(f, "{:<24}{:>16.2}{:>16.1}", kind.kind, kind.frames_per_peer, kind.bytes_per_peer)?;
        }
        let wakes: Vec<String> = self.wakes.iter().map(|(why, rate)| format!("{why} {rate:.2}")).collect();
        writeln!(f, "\nwake-ups per peer and virtual second: {}", wakes.join(", "))?;
        write_evidence(f, &self.evidence)
    }
}
