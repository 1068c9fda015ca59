//! The series that a writer continues: copies what it lacks, and acknowledges that with a checkpoint.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use sorcha_cli::Failure;
use sorcha_proto::v1::read_records_request::Kind;
use sorcha_proto::v1::{BackupCheckpoint, BackupSource};

use super::copy::{Copied, Positions, copy_missing};
use super::lease::{last_position, needs_renewal};
use super::network::NetworkIdentity;
use super::news::{find_new_rollbacks, journal_news};
use crate::calls::{Peer, describe};
use crate::clock::Clock;
use crate::loaded::LoadedSeries;
use crate::names::{ObjectName, RecordKind, SeriesName, parse_path};
use crate::objects::Repository;
use crate::verdict::{Evidence, Roots};

/// How often a following writer lists the location again, which finds lost objects and other writers.
const LISTING_INTERVAL: Duration = Duration::from_secs(600);

/// One listing of the location, with the writer's changes since.
pub(super) struct OpenSeries {
    pub(super) evidence: Evidence,
    /// The index of the writer's series in the evidence.
    index: usize,
    clock: Clock,
    listed_unix_ms: u64,
    /// Whether the present run has made the listing.
    pub(super) is_listed: bool,
    /// Whether the last run has ended without any reason to list again.
    pub(super) is_reusable: bool,
    /// The page of the peer's erasures that comes next.
    erasures_page: String,
}

impl OpenSeries {
    /// Continues the series of this name, or begins it.
    pub(super) fn new(mut evidence: Evidence, name: SeriesName, clock: Clock) -> Self {
        let index =
            evidence.series.iter().position(|loaded| loaded.series.name == name).unwrap_or_else(|| {
                evidence.series.push(LoadedSeries::new(name));
                evidence.series.len() - 1
            });
        Self {
            evidence,
            index,
            listed_unix_ms: clock.now_unix_ms(),
            is_listed: true,
            is_reusable: false,
            clock,
            erasures_page: String::new(),
        }
    }

    pub(super) fn own(&self) -> &LoadedSeries {
        &self.evidence.series[self.index]
    }

    /// The writer's series, for writing.
    pub(super) fn own_mut(&mut self) -> &mut LoadedSeries {
        &mut self.evidence.series[self.index]
    }

    /// Whether the listing is recent enough for another run.
    pub(super) fn is_recent(&self) -> bool {
        self.clock.is_near(self.listed_unix_ms, LISTING_INTERVAL)
    }

    /// Whether the peer has the same store, the keys are the same, and the location still has the latest
    /// checkpoint.
    pub(super) async fn is_current(&self, repo: &Repository, peer: &impl Peer) -> Result<bool, Failure> {
        let series = &self.own().series;
        let source = describe(peer, last_position(self.own())).await?;
        let Some(latest) = series.records(RecordKind::Checkpoint).pop().map(ObjectName::Record) else {
            return Ok(false);
        };
        Ok(self.is_reusable
            && source.knows_position
            && series.name.is_of(&source.uri)
            && self.evidence.has_keys_of(repo)
            && repo.location.read(series.name.path_of(&latest), 1).await?.is_some())
    }

    /// Whether a second writer has added a checkpoint to the series since the listing.
    async fn has_unknown_checkpoint(&self, repo: &Repository) -> Result<bool, Failure> {
        let series = &self.own().series;
        let Some(latest) = series.records(RecordKind::Checkpoint).pop().map(ObjectName::Record) else {
            return Ok(true);
        };
        let path = series.name.path_of(&latest);
        let listing = repo.location.list(path.rsplit_once('/').unwrap_or_default().0).await?;
        let known: BTreeSet<ObjectName> = series.all_objects().collect();
        let mut listed = listing.objects.iter().filter_map(|object| parse_path(&object.path));
        Ok(listed.any(|(_, object)| object.key() == latest.key() && !known.contains(&object)))
    }

    /// Writes a checkpoint between two runs if the lease needs one. Returns false if that takes a run.
    pub(super) async fn renew_lease(
        &mut self,
        repo: &Repository,
        peer: &impl Peer,
        lease_ms: u64,
    ) -> Result<bool, Failure> {
        let is_due = needs_renewal(&self.own().checkpoint, &self.clock);
        if !self.is_current(repo, peer).await? || is_due && self.has_unknown_checkpoint(repo).await? {
            self.is_reusable = false;
            return Ok(false);
        }
        if is_due {
            let own = &mut self.evidence.series[self.index];
            // A restore prefers the latest checkpoint of all series, so its cursors and revocations must be
            // as new as its time.
            let checkpoint = BackupCheckpoint {
                revocations: describe(peer, 0).await?.revocations,
                cursors: peer.read_records(Kind::Cursors, String::new()).await?.cursors,
                lease_ms,
                ..own.checkpoint.clone()
            };
            own.write_checkpoint(repo, checkpoint, self.clock.now_unix_ms()).await?;
        }
        Ok(true)
    }

    /// Copies all that the peer held when it gave `source`, but no body whose erasure was seen up to
    /// `seen_before`. Returns `None` if that takes a new listing.
    pub(super) async fn copy(
        &mut self,
        repo: &Repository,
        peer: &impl Peer,
        source: &BackupSource,
        seen_before: u64,
    ) -> Result<Option<Copied>, Failure> {
        let erased = Arc::new(self.evidence.due_ids(seen_before));
        let rollbacks = find_new_rollbacks(&self.evidence, self.own(), source, self.clock.now_unix_ms());
        let own = &mut self.evidence.series[self.index];
        own.append(repo, rollbacks, self.clock.now_unix_ms()).await?;
        // Declarations and roots come first, because no transaction can be restored without them.
        journal_news(repo, own, peer, source, &mut self.erasures_page, &self.clock).await?;
        let positions = Positions {
            acknowledged: own.acknowledged_position(),
            last: last_position(own),
            head: source.head,
            is_listed: self.is_listed,
        };
        let roots = Arc::new(Roots::parse(&source.roots.iter().cloned().collect()));
        let Some(copied) = copy_missing(repo, &mut own.series, peer, positions, erased, roots).await? else {
            return Ok(None);
        };
        if copied.new_transactions > 0 {
            // A transaction may have been erased before it was read.
            journal_news(repo, own, peer, source, &mut self.erasures_page, &self.clock).await?;
        }
        Ok(Some(Copied { changed: copied.new_bytes > 0, ..copied }))
    }

    /// Writes a checkpoint if anything has changed, or as a sign of life. Returns whether anything had
    /// changed.
    pub(super) async fn acknowledge(
        &mut self,
        repo: &Repository,
        peer: &impl Peer,
        source: &BackupSource,
        identity: NetworkIdentity,
        lease_ms: u64,
    ) -> Result<bool, Failure> {
        // A series that has no checkpoint since a later one began counts as replaced, and would expire.
        let seems_replaced = self.evidence.series[self.index + 1..]
            .iter()
            .any(|later| later.series.name.started_unix_ms >= self.own().checkpoint.written_unix_ms);
        let own = &mut self.evidence.series[self.index];
        own.merge_journal(repo, self.clock.now_unix_ms()).await?;
        let mut checkpoint = BackupCheckpoint {
            uri: source.uri.clone(),
            position: last_position(own),
            revocations: source.revocations.clone(),
            cursors: peer.read_records(Kind::Cursors, String::new()).await?.cursors,
            ..own.checkpoint.clone()
        };
        identity.record(&mut checkpoint);
        let has_changed = checkpoint != own.checkpoint || own.needs_checkpoint();
        if has_changed || seems_replaced || lease_ms > 0 && needs_renewal(&own.checkpoint, &self.clock) {
            checkpoint.lease_ms = lease_ms;
            own.write_checkpoint(repo, checkpoint, self.clock.now_unix_ms()).await?;
        }
        Ok(has_changed)
    }
}
