//! Scenario files for discovery: the parameters, and the thresholds ("bars") that the results must meet.

use serde::{Deserialize, Serialize};

use crate::scenario::files::{self, default, within};
use crate::world::Settings;

/// The parameters of a run; reports show them as its conditions.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Discovery {
    /// The name of the scenario.
    #[serde(skip_serializing)]
    pub name: String,
    /// Peers at the start, the malicious ones included, 10 to 20,000.
    pub peers: usize,
    /// All peers, and later all newcomers, start within this time in random order, s.
    #[serde(default)]
    pub start_s: f64,
    /// Number of bootstrap addresses, 1 to 256: those of the first peers.
    #[serde(default = "default::<_, 3>")]
    pub addresses: usize,
    /// Mean one-way delay, ms; lognormal, sigma 0.5.
    #[serde(default = "default::<_, 60>")]
    pub delay_ms: f64,
    /// Share of the peers replaced per minute; half of them disappear without notice.
    #[serde(default)]
    pub churn_per_minute: f64,
    /// Share of the peers that is killed at once, 10 s after the last start.
    #[serde(default)]
    pub killed: f64,
    /// Share of the non-bootstrap peers that are behind a NAT.
    #[serde(default)]
    pub nat: f64,
    /// Whether each NAT is a home router, through which peers can link to each other.
    #[serde(default)]
    pub routers: bool,
    /// Share of the non-bootstrap peers that collude to eclipse newcomers.
    #[serde(default)]
    pub malicious: f64,
    /// Share of the bootstrap addresses that belong to colluding peers; these come first in the list.
    #[serde(default)]
    pub malicious_addresses: f64,
    /// Peers that join after the others are linked. If 0, all peers count as newcomers.
    #[serde(default)]
    pub newcomers: usize,
    /// Observation time after the last start, s.
    #[serde(default = "default::<_, 60>")]
    pub watched_s: f64,
    /// Runs, with seeds 1, 2, ...
    #[serde(default = "default::<_, 1>", skip_serializing)]
    pub seeds: u64,
    /// Thresholds that every run must meet.
    #[serde(default, skip_serializing)]
    pub bars: Bars,
    /// The seed of this run.
    #[serde(default = "default::<_, 1>", skip_deserializing)]
    pub seed: u64,
    /// Settings of the world; the fields above override its seed and conditions.
    #[serde(skip, default = "Settings::without_records")]
    pub settings: Settings,
}

/// Thresholds that every run must meet. All but `eclipsed_least` are upper limits.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct Bars {
    /// From a peer's start until it knows 50 others, the slowest, s.
    pub first_known_s: Option<f64>,
    /// From the last start until every peer knows 99 % of all others, s.
    pub most_known_s: Option<f64>,
    /// The same for all others, s.
    pub all_known_s: Option<f64>,
    /// From a newcomer's start until it and every other know each other, the slowest pair, s.
    pub joined_s: Option<f64>,
    /// For how long a living peer is forgotten by another, s.
    pub forgotten_s: Option<f64>,
    /// For how long a peer that is gone is known to another, s.
    pub remembered_s: Option<f64>,
    /// Missing deliveries of transactions.
    pub missing: Option<usize>,
    /// Newcomers that do not know every honest peer, or lack a transaction.
    pub eclipsed: Option<usize>,
    /// Lower limit for eclipsed newcomers, in scenarios where an eclipse is unavoidable; it shows that the
    /// metric detects one.
    pub eclipsed_least: Option<usize>,
    pub dials_per_peer: Option<f64>,
    /// Bytes sent per peer.
    pub bytes_per_peer: Option<f64>,
    /// Bytes sent per peer and second.
    pub bytes_per_s: Option<f64>,
}

/// Parses a file's text, and checks the range of each value.
pub(super) fn parse(text: &str) -> Result<Discovery, String> {
    let read: Discovery = files::parse(text)?;
    within("peers", read.peers as f64, 10.0, 20_000.0)?;
    within("startS", read.start_s, 0.0, 3_600.0)?;
    within("addresses", read.addresses as f64, 1.0, 256.0)?;
    within("delayMs", read.delay_ms, 0.1, 10_000.0)?;
    within("churnPerMinute", read.churn_per_minute, 0.0, 5.0)?;
    within("killed", read.killed, 0.0, 0.9)?;
    within("nat", read.nat, 0.0, 1.0)?;
    within("malicious", read.malicious, 0.0, 1.0)?;
    within("maliciousAddresses", read.malicious_addresses, 0.0, 1.0)?;
    within("newcomers", read.newcomers as f64, 0.0, 10_000.0)?;
    within("watchedS", read.watched_s, 30.0, 86_400.0)?;
    within("seeds", read.seeds as f64, 1.0, 1_000.0)?;
    let addresses = read.addresses;
    let peers = read.peers;
    if addresses + 10 > peers {
        return Err(format!("addresses: {addresses} of {peers} peers leave fewer than 10 others"));
    }
    if read.malicious.max(read.malicious_addresses) > 0.0 && read.newcomers == 0 {
        return Err("malicious peers attack only newcomers: set newcomers to 1 or more".to_owned());
    }
    Ok(read)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bad_file_is_refused_with_a_fix() {
        let good = "name: x\npeers: 100\nmalicious: 0.3\nnewcomers: 5\nbars: { eclipsed: 0 }\n";
        assert_eq!(parse(good).expect("it is good").bars.eclipsed, Some(0));
        for (from, to, expected_text) in [
            ("eclipsed", "eclypsed", "did you mean eclipsed?"),
            ("0.3", "30", "malicious: 30 is not within 0 to 1"),
            ("newcomers: 5", "newcomers: 0", "set newcomers to 1 or more"),
            ("peers: 100", "peers: 12", "leave fewer than 10 others"),
        ] {
            let message = parse(&good.replace(from, to)).expect_err(to);
            assert!(message.contains(expected_text), "{to}: {message}");
        }
    }
}
