//! Chooses the series that a writer continues, and keeps the writer out of a location that another network
//! uses.
//!
//! Each checkpoint of a following writer is a lease: it promises another checkpoint within a certain time. A
//! writer waits until the leases of all networks that were there before it have ended. If it sees one
//! renewed, it stays out, even if the other writer pauses later.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use sorcha_cli::Failure;
use sorcha_proto::v1::{BackupCheckpoint, BackupLease, BackupSource};

use super::network::{NetworkIdentity, NetworkRelation};
use crate::calls::{Peer, describe};
use crate::clock::Clock;
use crate::loaded::LoadedSeries;
use crate::names::{RecordKind, SeriesName};
use crate::verdict::Evidence;

/// A lease lasts for so many runs, within the two limits below. Guess: it outlasts a restart of the writer or
/// its peer.
const LEASE_RUNS: u32 = 10;
const LEASE_MIN: Duration = Duration::from_secs(5);
/// After the loss of a network, its successor waits so long at most.
const LEASE_MAX: Duration = Duration::from_secs(300);
/// How many checkpoints a writer that is alive writes during one lease.
const RENEWALS_PER_LEASE: u64 = 3;
/// Leases in a report (`backup.proto`).
const REPORTED_MAX: usize = 20;
/// How often a writer checks its lease between two runs.
pub(crate) const LEASE_CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// The lease of a writer that runs at this interval; 0 for a single run.
pub(super) fn choose_lease_ms(every: Option<Duration>) -> u64 {
    every.map_or(0, |every| every.saturating_mul(LEASE_RUNS).clamp(LEASE_MIN, LEASE_MAX).as_millis() as u64)
}

/// Whether a following writer must write a checkpoint after this one, even if nothing has changed.
pub(super) fn needs_renewal(checkpoint: &BackupCheckpoint, clock: &Clock) -> bool {
    clock.now_unix_ms().abs_diff(checkpoint.written_unix_ms) >= checkpoint.lease_ms / RENEWALS_PER_LEASE
}

/// The recorded lease. Older checkpoints and those of a cron job have none, so the lease is then estimated
/// from the last two checkpoints.
fn estimate_lease_ms(loaded: &LoadedSeries) -> u64 {
    match loaded.series.records(RecordKind::Checkpoint)[..] {
        [.., before, last] if loaded.checkpoint.lease_ms == 0 => {
            last.number.abs_diff(before.number).saturating_mul(RENEWALS_PER_LEASE)
        }
        _ => loaded.checkpoint.lease_ms,
    }
}

/// The last position that a series has or has had.
pub(super) fn last_position(loaded: &LoadedSeries) -> u64 {
    loaded.series.last_position().max(loaded.acknowledged_position())
}

/// Whether a writer may use a location.
#[derive(Debug)]
pub(super) enum LocationAccess {
    /// It may write this series, which can be a new one.
    Granted(SeriesName),
    /// The lease of the peer with this URI has not ended.
    Leased(String),
    /// The writer of the peer with this URI was seen alive.
    Taken(String),
}

/// The first checkpoint of another writer that this writer has seen.
#[derive(Debug, Clone, Copy)]
struct Sighting {
    written_unix_ms: u64,
    /// The lease counts from here, which is earlier if the other writer's clock is ahead.
    lease_start_unix_ms: u64,
}

/// What one writer remembers of the leases in its location.
#[derive(Debug, Default)]
pub(super) struct LeaseWatch {
    /// The series that this writer has written, whose leases it need not wait for.
    granted: BTreeSet<SeriesName>,
    sightings: BTreeMap<SeriesName, Sighting>,
    /// The leases that the previous writer of this location has waited for.
    inherited: Vec<BackupLease>,
}

impl LeaseWatch {
    /// Continues the wait of the previous writer. Otherwise a checkpoint that is dated in the future would
    /// begin a new lease for each run of a cron job, until that date.
    pub(super) fn inherit(&mut self, leases: &[BackupLease]) {
        self.inherited = leases.to_vec();
    }

    /// The leases that this writer has seen, for the next writer.
    pub(super) fn list_leases(&self) -> Vec<BackupLease> {
        let leases = self.sightings.iter().rev().map(|(series, sighting)| BackupLease {
            series: series.to_string(),
            written_unix_ms: sighting.written_unix_ms,
            start_unix_ms: sighting.lease_start_unix_ms,
        });
        leases.take(REPORTED_MAX).collect()
    }

    /// Finds the series of the peer's present store, and checks the leases of the others.
    pub(super) async fn request_access(
        &mut self,
        evidence: &Evidence,
        peer: &impl Peer,
        instance: Option<&str>,
        clock: &Clock,
    ) -> Result<LocationAccess, Failure> {
        let source = describe(peer, 0).await?;
        let present = NetworkIdentity::new(&source, instance);
        let of_store = find_series_of_store(evidence, peer, &source, &present).await?;
        let identity = of_store.iter().fold(present.clone(), |all, own| all.with_history(&own.checkpoint));
        let name = of_store
            .last()
            .map_or_else(|| name_series(evidence, &source, clock), |own| own.series.name.clone());
        let mut access = LocationAccess::Granted(name.clone());
        // The oldest series comes first. Only those before the first of the writer's own network have
        // precedence.
        for other in evidence.series.iter().filter(|other| !other.checkpoint.uri.is_empty()) {
            let checkpoint = &other.checkpoint;
            let other_name = &other.series.name;
            if self.granted.contains(other_name) {
                break;
            }
            // A copy of the disk has the same store, so that series is compared without its own history.
            let is_of_store = of_store.iter().any(|own| own.series.name == *other_name);
            let own = if is_of_store { &present } else { &identity };
            let lease_ms = match own.relate(checkpoint, &other.journal.roots) {
                NetworkRelation::Foreign => estimate_lease_ms(other),
                NetworkRelation::SameInstance => break,
                NetworkRelation::SameRoots if is_of_store => break,
                // This is either an earlier disk of the peer, or the peer of the same name in a copy of the
                // network.
                NetworkRelation::SameRoots if other_name.is_of(&source.uri) => {
                    let may_be_copy = own.has_instance() || checkpoint.written_unix_ms > name.started_unix_ms;
                    if may_be_copy { estimate_lease_ms(other) } else { checkpoint.lease_ms }
                }
                NetworkRelation::SameRoots | NetworkRelation::Partner => continue,
            };
            let written_unix_ms = checkpoint.written_unix_ms;
            let first = *self.sightings.entry(other_name.clone()).or_insert_with(|| {
                let series = other_name.to_string();
                let is_same =
                    |lease: &&BackupLease| lease.series == series && lease.written_unix_ms == written_unix_ms;
                let start_unix_ms =
                    self.inherited.iter().find(is_same).map_or(written_unix_ms, |lease| lease.start_unix_ms);
                Sighting { written_unix_ms, lease_start_unix_ms: start_unix_ms.min(clock.now_unix_ms()) }
            });
            if written_unix_ms > first.written_unix_ms {
                return Ok(LocationAccess::Taken(checkpoint.uri.clone()));
            }
            if clock.since(first.lease_start_unix_ms) < Duration::from_millis(lease_ms).min(LEASE_MAX) {
                access = LocationAccess::Leased(checkpoint.uri.clone());
            }
        }
        if matches!(access, LocationAccess::Granted(_)) {
            self.granted.retain(|name| evidence.series.iter().any(|loaded| loaded.series.name == *name));
            self.granted.insert(name);
        }
        Ok(access)
    }
}

/// The series of the peer's present store, the oldest first. There are several if two writers have begun at
/// the same moment.
async fn find_series_of_store<'a>(
    evidence: &'a Evidence,
    peer: &impl Peer,
    source: &BackupSource,
    identity: &NetworkIdentity,
) -> Result<Vec<&'a LoadedSeries>, Failure> {
    let mut found = Vec::new();
    for loaded in &evidence.series {
        let name = &loaded.series.name;
        let position = last_position(loaded);
        let is_foreign =
            identity.relate(&loaded.checkpoint, &loaded.journal.roots) == NetworkRelation::Foreign;
        // Every store knows position 0.
        if name.is_of(&source.uri)
            && !evidence.is_expired(name)
            && (position > 0 || !is_foreign)
            && describe(peer, position).await?.knows_position
        {
            found.push(loaded);
        }
    }
    Ok(found)
}

/// The name of a new series, which sorts after all others.
fn name_series(evidence: &Evidence, source: &BackupSource, clock: &Clock) -> SeriesName {
    let earliest =
        evidence.series.last().map_or(0, |last| last.series.name.started_unix_ms.saturating_add(1));
    SeriesName::new(&source.uri, earliest.max(clock.now_unix_ms()), source.head)
}
