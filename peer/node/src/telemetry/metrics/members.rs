//! Metrics about the members of a network with a roster, so that one scrape of the head office also covers
//! the machines that Prometheus cannot reach. They show what `sorcha-peer members` shows.

use prometheus::{IntGaugeVec, Opts};
use sorcha_metrics::MetricRegistry;
use sorcha_proto::v1::MemberInfo;

/// Reads a value. With `None`, because the value is unknown, the member has no series.
type ReadValue = fn(&MemberInfo) -> Option<u64>;

/// Gauges with only the label `member`: name, help and value.
#[rustfmt::skip]
const GAUGES: &[(&str, &str, ReadValue)] = &[
    ("reported_timestamp_seconds", "When this peer got the member's last report, as Unix time. Problems and disk space are of that time.",
        |member| read_seconds(member.reported_unix_ms)),
    ("undelivered", "Transactions that were submitted to a connected member, and have not reached a peer that is meant to keep them. Counts open \
     registers, and the private registers that the member shares with this peer.",
        |member| member.undelivered),
    ("behind", "Transactions that the member lacks, at least, in the same registers as `sorcha_member_undelivered`. For a member that is away, the \
     transactions published since.",
        |member| (member.reported_unix_ms > 0 || member.state == "away").then_some(member.behind)),
    ("disk_size_bytes", "Size of the file system that holds the member's store.",
        |member| (member.disk_size_bytes > 0).then_some(member.disk_size_bytes)),
    ("disk_free_bytes", "Free space on the file system that holds the member's store, rounded down to two significant digits.",
        |member| (member.disk_size_bytes > 0).then_some(member.disk_free_bytes)),
    ("certificate_expiry_timestamp_seconds", "Expiry of the member's certificate, as Unix time.",
        |member| read_seconds(member.certificate_not_after_unix_ms)),
];

fn read_seconds(unix_ms: u64) -> Option<u64> {
    (unix_ms > 0).then_some(unix_ms / 1000)
}

#[derive(Debug)]
pub(super) struct MemberMetrics {
    gauges: Vec<(IntGaugeVec, ReadValue)>,
    info: IntGaugeVec,
    problems: IntGaugeVec,
}

impl MemberMetrics {
    pub(super) fn new(registry: &mut MetricRegistry) -> Self {
        let mut register = |name: &str, help: &str, labels: &[&str]| {
            registry.add(IntGaugeVec::new(Opts::new(format!("sorcha_member_{name}"), help), labels))
        };
        Self {
            gauges: GAUGES
                .iter()
                .map(|(name, help, read)| (register(name, help, &["member"]), *read))
                .collect(),
            info: register(
                "info",
                "Always 1, for each machine of a network created with `sorcha-peer init`. `version` is empty if it is unknown.",
                &["member", "version"],
            ),
            problems: register(
                "problems",
                "Number of problems in the member's last report, with the labels of `sorcha_peer_problems`. Leaves out what the \
                 member reports about other peers, such as `PeerAway`.",
                &["member", "code", "severity", "muted"],
            ),
        }
    }

    pub(super) fn update(&self, members: &[MemberInfo]) {
        // Removes the series of former members, versions and problems.
        for gauge in self.gauges.iter().map(|(gauge, _)| gauge).chain([&self.info, &self.problems]) {
            gauge.reset();
        }
        for member in members.iter().filter(|member| member.state != "removed") {
            let name = member.name.as_str();
            self.info.with_label_values(&[name, &member.version]).set(1);
            for (gauge, read) in &self.gauges {
                if let Some(value) = read(member) {
                    gauge.with_label_values(&[name]).set(i64::try_from(value).unwrap_or(i64::MAX));
                }
            }
            for problem in &member.problems {
                let muted = if problem.muted { "true" } else { "false" };
                self.problems.with_label_values(&[name, &problem.code, &problem.severity, muted]).inc();
            }
        }
    }
}
