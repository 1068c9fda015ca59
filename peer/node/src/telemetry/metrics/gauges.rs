//! Metrics whose values are read at each scrape: from the driver, the store, the certificate and the clock.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use prometheus::{Counter, Gauge, IntGaugeVec};
use sorcha_metrics::MetricRegistry;
use sorcha_peer_core::address::Reachability;
use sorcha_peer_core::types::WallTime;
use sorcha_peer_core::view::{RegisterCounts, State, StatusView};
use sorcha_peer_store::{CursorLag, DiskSpace, StoreStats};
use sorcha_problems::Problem;
use sorcha_proto::v1::{BackupReport, MembersResponse};

use crate::handle::{Identity, find_most_overdue};
use crate::telemetry::readiness::Certificate;

/// Cursors with a series of their own: a peer keeps up to 4,096.
const CURSORS_SHOWN_MAX: usize = 100;

/// The values at the time of a scrape.
#[derive(Debug, Clone, Copy)]
pub struct Snapshot<'a> {
    pub identity: &'a Identity,
    pub now: WallTime,
    /// `None` where the driver does not answer.
    pub status: Option<&'a StatusView>,
    /// For how long the oldest transaction has been in the outbox; zero where it is empty.
    pub outbox_age: Duration,
    /// Whether the configuration gives the peer's address. Otherwise `reach` says what the peer has found
    /// out.
    pub has_configured_address: bool,
    /// Whether other peers can dial this one.
    pub reach: Reachability,
    pub store: StoreStats,
    pub cursors: &'a [CursorLag],
    /// The file system of the store; `None` where the system does not say.
    pub disk_space: Option<DiskSpace>,
    /// The members of a network without an operator.
    pub members: &'a MembersResponse,
    /// Transactions that retention removed from all peers before this one got them.
    pub missed: u64,
    /// The last report for each backup location, the worst first.
    pub backups: &'a [Arc<BackupReport>],
    /// `None` where none is loaded.
    pub certificate: Option<Certificate>,
    pub problems: &'a [Problem],
}

impl Snapshot<'_> {
    /// The highest count among the backup locations.
    fn count_in_worst_backup(&self, count: fn(&BackupReport) -> usize) -> f64 {
        self.backups.iter().map(|report| count(report.as_ref())).max().unwrap_or(0) as f64
    }

    fn has_valid_certificate(&self) -> bool {
        self.certificate.is_some_and(|it| (it.not_before..=it.not_after).contains(&self.now))
    }
}

/// Reads a value. With `None`, because the driver does not answer, the metric keeps the last one.
type ReadValue = fn(&Snapshot<'_>) -> Option<f64>;

/// Gauges without labels: name, help and value.
#[rustfmt::skip]
const GAUGES: &[(&str, &str, ReadValue)] = &[
    ("incarnation", "A number that increases each time the peer starts, even if its disk was replaced.",
        |snapshot| Some(snapshot.identity.incarnation as f64)),
    ("clock_timestamp_seconds", "Current time on the peer's clock, as Unix time. Compare it with the scrape time to detect a wrong clock.",
        |snapshot| Some(snapshot.now.as_unix_ms() as f64 / 1e3)),
    ("clock_offset_seconds", "Median difference between this peer's clock and the clocks of connected peers. Positive if this peer is ahead, negative \
     if it is behind, and NaN if unknown.",
        |snapshot| Some(snapshot.status?.clock.offset_ms.map_or(f64::NAN, |ms| ms as f64 / 1e3))),
    ("driver_up", "1 if the peer's main loop is responding. 0 if the loop is stuck, in which case most other metrics stop updating.",
        |snapshot| Some(f64::from(snapshot.status.is_some()))),
    ("identity_shared", "1 if another process has been detected using this peer's identity.",
        |snapshot| Some(f64::from(snapshot.status?.duplicate.is_some()))),
    ("peers_known", "Number of other peers that this peer knows about.",
        |snapshot| Some(snapshot.status?.peers_known as f64)),
    ("peers_linked", "Number of other peers connected to this peer.",
        |snapshot| Some(snapshot.status?.peers_linked as f64)),
    ("grid_rows", "Number of forwarding groups. In a large network, a transaction is sent to one peer in each group, which forwards it within the group. A value of 1 means that each peer sends directly to all others.",
        |snapshot| Some(snapshot.status?.rows.into())),
    ("submissions_pending", "Submissions that are waiting for a response.",
        |snapshot| Some(snapshot.status?.submissions_pending as f64)),
    ("outbox_transactions", "Transactions in the outbox. These were submitted to this peer, and no other peer has confirmed storing them yet.",
        |snapshot| Some(snapshot.status?.outbox as f64)),
    ("undelivered_transactions", "Transactions that were submitted to this peer, and have not reached a peer that is meant to keep them. They include the outbox.",
        |snapshot| Some(snapshot.status?.undelivered as f64)),
    ("outbox_oldest_age_seconds", "How long the oldest transaction has waited in the outbox. The time resets when the peer restarts. 0 if the outbox is empty.",
        |snapshot| snapshot.status.map(|_| snapshot.outbox_age.as_secs_f64())),
    ("caught_up", "1 if this peer has caught up with its connected peers. The value can be 1 even if this peer has refused some of their transactions.",
        |snapshot| Some(f64::from(snapshot.status?.caught_up))),
    ("quarantine_transactions", "Transactions currently in quarantine because this peer does not trust their signers.",
        |snapshot| Some(snapshot.status?.quarantined as f64)),
    ("held_back_transactions", "Received transactions that this peer cannot accept yet, because they are dated more than 5 minutes ahead of its clock. The count stops at 1,024.",
        |snapshot| Some(snapshot.status?.held_back as f64)),
    ("bans_in_force", "Active bans on peers and IP ranges.",
        |snapshot| Some(snapshot.status?.bans as f64)),
    ("fetches_pending", "Bodies of transactions that are being fetched from other peers.",
        |snapshot| Some(snapshot.status?.fetches_pending as f64)),
    ("cursors", "Number of cursors stored on this peer.",
        |snapshot| Some(snapshot.cursors.len() as f64)),
    ("missed_transactions", "Transactions that this peer missed, because retention deleted them from all other peers before it could fetch them.",
        |snapshot| Some(snapshot.missed as f64)),
    ("backup_completed_timestamp_seconds", "Unix time up to which the backup of this peer is complete. 0 if the peer knows of no finished backup run. \
     With several locations, the value of the one that is overdue first.",
        |snapshot| Some(find_most_overdue(snapshot.backups).map_or(0.0, |backup| backup.completed_unix_ms as f64 / 1e3))),
    ("backup_interval_seconds", "Interval between backup runs. 0 if this peer has no regular backup.",
        |snapshot| Some(find_most_overdue(snapshot.backups).map_or(0.0, |backup| backup.every_ms as f64 / 1e3))),
    ("backup_failing", "1 if the last backup run failed at any location.",
        |snapshot| Some(f64::from(snapshot.backups.iter().any(|backup| !backup.fault.is_empty())))),
    ("backup_locked_objects", "Backup objects that still contain erased transaction bodies because the bucket refuses to delete them. The count stops at 100.",
        |snapshot| Some(snapshot.count_in_worst_backup(|backup| backup.locked_objects.len()))),
    ("backup_problems", "Reasons why the backup is not whole, at the location that has the most. The count stops at 20.",
        |snapshot| Some(snapshot.count_in_worst_backup(|backup| backup.problems.len()))),
    ("backup_warnings", "Findings that need attention but do not prevent a restore, at the backup location that has the most. The count stops at 20.",
        |snapshot| Some(snapshot.count_in_worst_backup(|backup| backup.warnings.len()))),
    ("member_issuers", "Number of peers that can issue certificates. 0 unless the network was created with `sorcha-peer init`.",
        |snapshot| Some(snapshot.members.members.iter().filter(|member| member.issuer).count() as f64)),
    ("store_writable", "1 while the store accepts transactions.",
        |snapshot| Some(f64::from(snapshot.status?.store_fault.is_none()))),
    ("store_transactions", "Transactions in the store.",
        |snapshot| Some(snapshot.store.transactions as f64)),
    ("store_size_bytes", "Size of the store's files on the disk.",
        |snapshot| Some(snapshot.store.bytes as f64)),
    ("store_live_bytes", "Space used by stored transactions, including an estimate for their indices. The value includes private registers, which do not count towards `retention.bytes`.",
        |snapshot| Some(snapshot.store.live_bytes as f64)),
    ("store_reclaimable_bytes", "Space used by deleted transactions and outdated records, which compaction will free.",
        |snapshot| Some(snapshot.store.reclaimable_bytes as f64)),
    ("store_unfetched_body_bytes", "Greater than 0 if the peer lacks the disk space to fetch some transaction bodies. The value is the size of the smallest such body.",
        |snapshot| Some(snapshot.status?.unfetched_body_bytes.unwrap_or(0) as f64)),
    ("store_device_size_bytes", "Size of the file system that holds the store.",
        |snapshot| Some(snapshot.disk_space?.size_bytes as f64)),
    ("store_device_free_bytes", "Free space for the peer on the file system that holds the store.",
        |snapshot| Some(snapshot.disk_space?.free_bytes as f64)),
    ("store_floor_timestamp_seconds", "Retention cutoff, as Unix time. Transactions published before this time have been deleted. 0 if there is no cutoff yet.",
        |snapshot| Some(seconds(snapshot.store.floor))),
    ("store_oldest_timestamp_seconds", "Publication time of the oldest stored transaction, as Unix time. 0 if the store is empty.",
        |snapshot| Some(snapshot.store.oldest.map_or(0.0, seconds))),
    ("store_damaged_missing_transactions", "Transactions lost to disk damage and not yet recovered from other peers. A loss of unknown size counts as 1. `sorcha-peer \
     store accept-loss` resets the value.",
        |snapshot| Some(snapshot.store.damaged_missing.max(snapshot.store.is_damage_uncounted.into()) as f64)),
    ("certificate_valid", "1 if the peer's certificate is valid, and 0 if it is expired or missing. Without a valid certificate, the peer still \
     accepts submissions but cannot connect to other peers.",
        |snapshot| Some(f64::from(snapshot.has_valid_certificate()))),
    ("certificate_begin_timestamp_seconds", "Time at which the peer's certificate became valid, as Unix time.",
        |snapshot| Some(snapshot.certificate.map_or(0.0, |it| seconds(it.not_before)))),
    ("certificate_expiry_timestamp_seconds", "Expiry of the peer's certificate, as Unix time.",
        |snapshot| Some(snapshot.certificate.map_or(0.0, |it| seconds(it.not_after)))),
];

type ReadTotal = fn(&StoreStats) -> f64;

/// Counters of the store: name, help and total.
#[rustfmt::skip]
const STORE_COUNTERS: &[(&str, &str, ReadTotal)] = &[
    ("store_damaged_transactions_total", "Transactions found damaged on disk. Includes those that a repair found before the peer started. Damage of unknown extent \
     counts as 1.",
        |store| store.damaged as f64),
    ("store_commits_total", "Commits to the store. One commit can write many transactions.",
        |store| store.commits as f64),
    ("store_commit_seconds_total", "Total time spent on commits, including disk syncs. Divide by `sorcha_peer_store_commits_total` to get the mean commit time.",
        |store| store.commits_us as f64 / 1e6),
    ("overtaken_submissions_total", "Duplicate transactions created during a failover. A duplicate occurs when a client retries on a second peer before the \
     original transaction has reached that peer (docs/guides/failover.md).",
        |store| store.overtaken_keys as f64),
];

#[derive(Debug)]
pub(super) struct Gauges {
    unlabelled: Vec<(Gauge, ReadValue)>,
    store_counters: Vec<(Counter, ReadTotal)>,
    info: IntGaugeVec,
    state: IntGaugeVec,
    links: IntGaugeVec,
    registers: IntGaugeVec,
    reach: IntGaugeVec,
    cursor_behind: IntGaugeVec,
    cursor_gap: IntGaugeVec,
    cursor_parked: IntGaugeVec,
    member_away: IntGaugeVec,
    problems: IntGaugeVec,
}

impl Gauges {
    pub(super) fn new(registry: &mut MetricRegistry) -> Self {
        Self {
            unlabelled: GAUGES.iter().map(|(name, help, read)| (registry.float_gauge(name, help), *read)).collect(),
            store_counters: STORE_COUNTERS
                .iter()
                .map(|(name, help, read)| (registry.float_counter(name, help), *read))
                .collect(),
            info: registry.gauges(
                "info",
                "Always 1. The labels identify the peer. To add them to another metric, append `* on (job, instance) \
                 group_left (network, name) sorcha_peer_info` to your query.",
                &["version", "name", "network", "site"],
            ),
            state: registry.gauges(
                "state",
                "1 for the peer's current state, and 0 for the other states. The states are `online`, `degraded` (connected to \
                 fewer peers than it should be), `offline` (no connections) and `draining` (handing over its transactions).",
                &["state"],
            ),
            links: registry.gauges(
                "links",
                "Open connections to other peers. The `rung` label is the transport: `stream`, `exchange`, `rest` or `relayed` \
                 (docs/operating/connectivity.md).",
                &["rung"],
            ),
            registers: registry.gauges(
                "private_registers",
                "Number of private registers in each condition. A register can be in several conditions. `held`: this peer is a \
                 member. `single_holder`: this peer is the only member. `unlinked`: no other member is connected. `removed`: this \
                 peer was removed. `conflict`: another register has the same name. `incomplete`: some transactions are in \
                 quarantine. `not_shared`: a connected member refuses to exchange the register with this peer. `refused`: this \
                 peer has rejected an update to the register's members or settings. \
                 `to_recover`: the register has no owner, or a peer has asked to take it over.",
                &["condition"],
            ),
            reach: registry.gauges(
                "reach",
                "Whether other peers can connect to this peer. `reach` is `reachable`, `unreachable` or `unknown`. The series \
                 for the current value is 1, and the others are 0 (docs/operating/connectivity.md).",
                &["reach"],
            ),
            cursor_behind: registry.gauges(
                "cursor_behind_transactions",
                "Transactions that a cursor's subscriber has yet to acknowledge. At most 100 cursors are reported. Priority goes \
                 to cursors that have parked transactions or lost transactions to retention, and then to the cursors that are \
                 furthest behind.",
                &["cursor"],
            ),
            cursor_gap: registry.gauges(
                "cursor_gap",
                "1 if retention deleted transactions before the cursor's subscriber acknowledged them. Reported for the same \
                 cursors as `sorcha_peer_cursor_behind_transactions`.",
                &["cursor"],
            ),
            cursor_parked: registry.gauges(
                "cursor_parked_transactions",
                "Transactions that a cursor has parked (set aside) because processing failed repeatedly. Reported for the same \
                 cursors as `sorcha_peer_cursor_behind_transactions`.",
                &["cursor"],
            ),
            member_away: registry.gauges(
                "member_away_seconds",
                "How long another peer has been offline, or 0 if it is connected. Reported only in networks created with `sorcha-peer init`.",
                &["member"],
            ),
            problems: registry.gauges(
                "problems",
                "Number of problems that `sorcha-peer status` shows. `severity` is `warning` or `error`, and `muted` is `true` or \
                 `false`. A series exists only while the peer has such a problem. Each `code` has a runbook (docs/runbooks.md).",
                &["code", "severity", "muted"],
            ),
        }
    }

    pub(super) fn update(&self, snapshot: &Snapshot<'_>) {
        for (gauge, read) in &self.unlabelled {
            if let Some(value) = read(snapshot) {
                gauge.set(value);
            }
        }
        for (counter, read) in &self.store_counters {
            counter.inc_by((read(&snapshot.store) - counter.get()).max(0.0));
        }
        let identity = snapshot.identity;
        let labels = [env!("CARGO_PKG_VERSION"), &identity.name, &identity.network, &identity.site];
        self.info.with_label_values(&labels).set(1);
        if let Some(status) = snapshot.status {
            for state in [State::Online, State::Degraded, State::Offline, State::Draining] {
                self.state.with_label_values(&[state.as_str()]).set(i64::from(state == status.state));
            }
            for (transport, links) in status.links {
                self.links.with_label_values(&[transport.as_str()]).set(links as i64);
            }
            let RegisterCounts { held, single_holder, unlinked, removed, conflicts, .. } = status.registers;
            for (condition, count) in [
                ("held", held),
                ("single_holder", single_holder),
                ("unlinked", unlinked),
                ("removed", removed),
                ("conflict", conflicts),
                ("incomplete", status.registers.incomplete),
                ("not_shared", status.registers.not_shared),
                ("to_recover", status.registers.to_recover),
                ("refused", status.refused_registers.len()),
            ] {
                self.registers.with_label_values(&[condition]).set(count as i64);
            }
        }
        for reach in Reachability::ALL {
            let is_current = !snapshot.has_configured_address && reach == snapshot.reach;
            self.reach.with_label_values(&[reach.as_str()]).set(i64::from(is_current));
        }
        self.reach.with_label_values(&["given"]).set(i64::from(snapshot.has_configured_address));
        // Removes the series of deleted cursors.
        self.cursor_behind.reset();
        self.cursor_gap.reset();
        self.cursor_parked.reset();
        let mut cursors: Vec<&CursorLag> = snapshot.cursors.iter().collect();
        cursors.sort_by_key(|cursor| std::cmp::Reverse((cursor.has_gap, cursor.parked > 0, cursor.behind)));
        for cursor in cursors.into_iter().take(CURSORS_SHOWN_MAX) {
            let behind = i64::try_from(cursor.behind).unwrap_or(i64::MAX);
            self.cursor_behind.with_label_values(&[&cursor.name]).set(behind);
            self.cursor_gap.with_label_values(&[&cursor.name]).set(i64::from(cursor.has_gap));
            self.cursor_parked.with_label_values(&[&cursor.name]).set(cursor.parked.into());
        }
        // Removes the series of problems that have ended.
        self.problems.reset();
        let mut counts = BTreeMap::<[&str; 3], i64>::new();
        for problem in snapshot.problems {
            let muted = if problem.is_muted() { "true" } else { "false" };
            *counts.entry([problem.code.as_str(), problem.severity.as_str(), muted]).or_default() += 1;
        }
        for (labels, count) in counts {
            self.problems.with_label_values(&labels).set(count);
        }
        // Removes the series of former members.
        self.member_away.reset();
        for member in &snapshot.members.members {
            let away_ms = match member.state.as_str() {
                "connected" => 0,
                "away" => snapshot.now.as_unix_ms().saturating_sub(member.since_unix_ms),
                _ => continue,
            };
            self.member_away.with_label_values(&[&member.name]).set((away_ms / 1000) as i64);
        }
    }
}

fn seconds(at: WallTime) -> f64 {
    (at.as_unix_ms() / 1000) as f64
}
