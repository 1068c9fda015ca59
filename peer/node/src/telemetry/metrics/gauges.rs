//! Metrics whose values are read at each scrape: from the driver, the store, the certificate and the clock.

use std::time::Duration;

use prometheus::{Counter, Gauge, IntGaugeVec};
use sorcha_metrics::MetricRegistry;
use sorcha_peer_core::address::Reachability;
use sorcha_peer_core::types::WallTime;
use sorcha_peer_core::view::{RegisterCounts, State, StatusView};
use sorcha_peer_store::{CursorLag, DiskSpace, StoreStats};
use sorcha_proto::v1::{BackupReport, MembersResponse};

use crate::handle::Identity;
use crate::telemetry::readiness::Certificate;

/// Cursors with a series of their own: a peer keeps up to 4,096.
const CURSORS_SHOWN_MAX: usize = 100;

/// The values at the time of a scrape.
#[derive(Debug, Clone, Copy)]
pub struct Snapshot<'a> {
    /// This peer.
    pub identity: &'a Identity,
    /// The wall clock.
    pub now: WallTime,
    /// `None` where the driver does not answer.
    pub status: Option<&'a StatusView>,
    /// For how long the oldest transaction has been in the outbox; zero where it is empty.
    pub outbox_age: Duration,
    /// Whether the configuration gives the peer's address. Otherwise `reach` says what the peer has found out.
    pub has_configured_address: bool,
    /// Whether other peers can dial this one.
    pub reach: Reachability,
    /// The store.
    pub store: StoreStats,
    /// All cursors.
    pub cursors: &'a [CursorLag],
    /// The file system of the store; `None` where the system does not say.
    pub disk_space: Option<DiskSpace>,
    /// The members of a network without an operator.
    pub members: &'a MembersResponse,
    /// Transactions that retention removed from all peers while this one was away.
    pub missed: u64,
    /// What the writer of a backup has last reported.
    pub backup: Option<&'a BackupReport>,
    /// `None` where none is loaded.
    pub certificate: Option<Certificate>,
}

impl Snapshot<'_> {
    fn has_valid_certificate(&self) -> bool {
        self.certificate.is_some_and(|it| (it.not_before..=it.not_after).contains(&self.now))
    }
}

/// Reads a value. With `None`, because the driver does not answer, the metric keeps the last one.
type ReadValue = fn(&Snapshot<'_>) -> Option<f64>;

/// Gauges without labels: name, help and value.
#[rustfmt::skip]
const GAUGES: &[(&str, &str, ReadValue)] = &[
    ("incarnation", "Number of this start. A later start has a higher one, also with another store.",
        |snapshot| Some(snapshot.identity.incarnation as f64)),
    ("clock_timestamp_seconds", "The peer's wall clock as Unix time. It differs from the time of the scrape where a clock is wrong.",
        |snapshot| Some(snapshot.now.as_unix_ms() as f64 / 1e3)),
    ("clock_offset_seconds", "How far the peer's wall clock is ahead of those of linked peers (median); negative: behind. NaN while it \
        is not known.",
        |snapshot| Some(snapshot.status?.clock.offset_ms.map_or(f64::NAN, |ms| ms as f64 / 1e3))),
    ("driver_up", "1 while the peer's main loop answers. 0: it is stuck, and most metrics keep their last values.",
        |snapshot| Some(f64::from(snapshot.status.is_some()))),
    ("identity_shared", "1 while another process is known to run under this peer's identity.",
        |snapshot| Some(f64::from(snapshot.status?.duplicate.is_some()))),
    ("peers_known", "Other peers of the network that this peer knows.",
        |snapshot| Some(snapshot.status?.peers_known as f64)),
    ("peers_linked", "Other peers with a link to this peer.",
        |snapshot| Some(snapshot.status?.peers_linked as f64)),
    ("grid_rows", "Rows of the grid; 1 where each peer sends to all others.",
        |snapshot| Some(snapshot.status?.rows.into())),
    ("submissions_pending", "Submissions that are not answered yet.",
        |snapshot| Some(snapshot.status?.submissions_pending as f64)),
    ("outbox_transactions", "Transactions accepted here that no other peer is known to hold durably.",
        |snapshot| Some(snapshot.status?.outbox as f64)),
    ("outbox_oldest_age_seconds", "For how long the oldest transaction has been in the outbox, in this run; 0 where it is empty.",
        |snapshot| snapshot.status.map(|_| snapshot.outbox_age.as_secs_f64())),
    ("caught_up", "1 while the peer lacks nothing that its linked peers are known to hold, except what it refuses.",
        |snapshot| Some(f64::from(snapshot.status?.caught_up))),
    ("quarantine_transactions", "Transactions in quarantine because their signers are not trusted here.",
        |snapshot| Some(snapshot.status?.quarantined as f64)),
    ("held_back_transactions", "Transactions that wait because their publication is more than 5 minutes ahead of this peer's clock; at \
        most 1,024.",
        |snapshot| Some(snapshot.status?.held_back as f64)),
    ("bans_in_force", "Bans of peers and networks that are in force.",
        |snapshot| Some(snapshot.status?.bans as f64)),
    ("fetches_pending", "Bodies of transactions that are being fetched from other peers.",
        |snapshot| Some(snapshot.status?.fetches_pending as f64)),
    ("cursors", "Named cursors of subscribers.",
        |snapshot| Some(snapshot.cursors.len() as f64)),
    ("missed_transactions", "Transactions that retention removed from all peers while this one was away, before this start.",
        |snapshot| Some(snapshot.missed as f64)),
    ("backup_completed_timestamp_seconds", "The backup has all that this peer held at this Unix time. 0: no run has ended since the \
        peer's start.",
        |snapshot| Some(snapshot.backup.map_or(0.0, |backup| backup.completed_unix_ms as f64 / 1e3))),
    ("backup_interval_seconds", "Time between two runs of the backup. 0: no writer follows this peer.",
        |snapshot| Some(snapshot.backup.map_or(0.0, |backup| backup.every_ms as f64 / 1e3))),
    ("backup_failing", "1 if the last run of the backup has failed.",
        |snapshot| Some(f64::from(snapshot.backup.is_some_and(|backup| !backup.fault.is_empty())))),
    ("backup_locked_objects", "Objects of the backup with erased bodies that the bucket refuses to delete; at most 100 are counted.",
        |snapshot| Some(snapshot.backup.map_or(0.0, |backup| backup.locked_objects.len() as f64))),
    ("member_issuers", "Members that issue certificates, in a network without an operator; 0 in other networks.",
        |snapshot| Some(snapshot.members.members.iter().filter(|member| member.issuer).count() as f64)),
    ("store_writable", "1 while the store accepts transactions.",
        |snapshot| Some(f64::from(snapshot.status?.store_fault.is_none()))),
    ("store_transactions", "Transactions in the store.",
        |snapshot| Some(snapshot.store.transactions as f64)),
    ("store_size_bytes", "Size of the store's files on the disk.",
        |snapshot| Some(snapshot.store.bytes as f64)),
    ("store_live_bytes", "Bytes that the transactions take, with an estimate for the indices; `retention.bytes` limits these.",
        |snapshot| Some(snapshot.store.live_bytes as f64)),
    ("store_reclaimable_bytes", "Bytes of removed transactions and outdated records that wait for a compaction.",
        |snapshot| Some(snapshot.store.reclaimable_bytes as f64)),
    ("store_unfetched_body_bytes", "Size of the smallest body that the peer does not fetch because its disk has no room for it; 0: none.",
        |snapshot| Some(snapshot.status?.unfetched_body_bytes.unwrap_or(0) as f64)),
    ("store_device_size_bytes", "Size of the file system that holds the store.",
        |snapshot| Some(snapshot.disk_space?.size_bytes as f64)),
    ("store_device_free_bytes", "Free space for the peer on the file system that holds the store.",
        |snapshot| Some(snapshot.disk_space?.free_bytes as f64)),
    ("store_floor_timestamp_seconds", "Retention has removed all transactions published before this time, Unix time; 0: none.",
        |snapshot| Some(seconds(snapshot.store.floor))),
    ("store_oldest_timestamp_seconds", "Publication time of the oldest transaction in the store, Unix time; 0: there is none.",
        |snapshot| Some(snapshot.store.oldest.map_or(0.0, seconds))),
    ("store_damaged_missing_transactions", "Damaged transactions that other peers have not sent again, until the loss is accepted; \
        an unknown number counts as 1.",
        |snapshot| Some(snapshot.store.damaged_missing.max(snapshot.store.is_damage_uncounted.into()) as f64)),
    ("certificate_valid", "1 while the peer's certificate is valid. 0: it has expired or there is none, so there are no links, but \
        transactions are accepted.",
        |snapshot| Some(f64::from(snapshot.has_valid_certificate()))),
    ("certificate_begin_timestamp_seconds", "When the peer's certificate became valid, Unix time.",
        |snapshot| Some(snapshot.certificate.map_or(0.0, |it| seconds(it.not_before)))),
    ("certificate_expiry_timestamp_seconds", "When the peer's certificate expires, Unix time.",
        |snapshot| Some(snapshot.certificate.map_or(0.0, |it| seconds(it.not_after)))),
];

type ReadTotal = fn(&StoreStats) -> f64;

/// Counters of the store: name, help and total.
#[rustfmt::skip]
const STORE_COUNTERS: &[(&str, &str, ReadTotal)] = &[
    ("store_damaged_transactions_total", "Transactions that were damaged on the disk, found by reads or by the repair before this start; \
        an unknown number counts as 1.",
        |store| store.damaged as f64),
    ("store_commits_total", "Groups of transactions that were committed.",
        |store| store.commits as f64),
    ("store_commit_seconds_total", "Total time of all commits with their syncs. Divided by `store_commits_total` it is the mean time.",
        |store| store.commits_us as f64 / 1e6),
    ("overtaken_submissions_total", "Transactions with the idempotency key of another one, because a retry at another peer overtook the \
        first attempt (docs/guides/failover.md).",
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
                "Names of this peer; always 1. Adds them to other metrics: `* on (job, instance) group_left (network, name) \
                 sorcha_peer_info`.",
                &["version", "name", "network", "site"],
            ),
            state: registry.gauges(
                "state",
                "1 for the present state, 0 for the others: `online`, `degraded` (links are missing), `offline` (there is no link), \
                 `draining` (the peer stops).",
                &["state"],
            ),
            links: registry.gauges(
                "links",
                "Links by transport: `stream`, `exchange`, `rest`, or `relayed` through another peer (docs/operating/connectivity.md).",
                &["rung"],
            ),
            registers: registry.gauges(
                "private_registers",
                "Private registers by condition: this peer is a member (`held`), the only one (`single_holder`), linked to no other member \
                 (`unlinked`), or was removed (`removed`); another register has the same name (`conflict`); some of its transactions are \
                 in quarantine (`incomplete`); a linked member refuses it (`not_shared`) or is too old (`outdated`); this peer refuses \
                 its declarations (`refused`); it has no owner, or is claimed (`to_recover`). A register may be in several.",
                &["condition"],
            ),
            reach: registry.gauges(
                "reach",
                "1 for what is known about whether other peers can dial this one, 0 for the rest (docs/operating/nat.md).",
                &["reach"],
            ),
            cursor_behind: registry.gauges(
                "cursor_behind_transactions",
                "Transactions that the subscriber of a cursor wants and has not acknowledged; only 100 cursors: those with a gap or with parked transactions, and those that are furthest behind.",
                &["cursor"],
            ),
            cursor_gap: registry.gauges(
                "cursor_gap",
                "1 while retention has removed transactions that the subscriber of a cursor wants and has not acknowledged; only for the cursors of `cursor_behind_transactions`.",
                &["cursor"],
            ),
            cursor_parked: registry.gauges(
                "cursor_parked_transactions",
                "Transactions that a cursor has parked because they kept failing; only for the cursors of `cursor_behind_transactions`.",
                &["cursor"],
            ),
            member_away: registry.gauges(
                "member_away_seconds",
                "For how long a member has been away; 0 while it is connected. Only in networks without an operator.",
                &["member"],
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
                ("outdated", status.registers.outdated),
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
