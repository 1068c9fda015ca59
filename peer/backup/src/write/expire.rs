//! The retention of a backup. It counts from when the peer removed a transaction, so a wrong retention at the
//! peers can still be undone.
//!
//! An *expiry* records which positions the peer held. Once it is as old as the retention, the other
//! transactions leave the packs.
//!
//! A wrong clock must not shorten the retention. Where the clocks of the writer and the peers differ, the
//! clock that is furthest ahead dates an expiry, and the clock that is furthest behind decides its age.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use roaring::RoaringTreemap;
use sorcha_cli::{Failure, text};
use sorcha_peer_core::types::bounds::PUBLISHED_AHEAD_MS_MAX;
use sorcha_proto::v1::{BackupExpiry, BackupJournalEntry, BackupSource, DescribeSourceRequest};
use sorcha_proto::{declaration, erasure};

use super::network::{NetworkIdentity, NetworkRelation};
use crate::calls::Peer;
use crate::catalog::Series;
use crate::clock::Clock;
use crate::loaded::LoadedSeries;
use crate::names::{ObjectName, PackName, RecordKind, RecordName};
use crate::objects::Repository;
use crate::verdict::Evidence;

/// What the peer held at one time. By default it had removed nothing.
#[derive(Debug, Default)]
pub(super) struct HeldPositions {
    head: u64,
    positions: RoaringTreemap,
}

impl HeldPositions {
    pub(super) fn decode(head: u64, held: &[u8]) -> Result<Self, Failure> {
        let positions = RoaringTreemap::deserialize_from(held)
            .map_err(|error| Failure::Failed(format!("a list of positions cannot be decoded: {error}")))?;
        Ok(Self { head, positions })
    }

    async fn read(repo: &Repository, series: &mut Series, name: Option<RecordName>) -> Result<Self, Failure> {
        let Some(name) = name else { return Ok(Self::default()) };
        let expiry = series.read_record::<BackupExpiry>(repo, name).await?;
        expiry.map_or_else(|| Ok(Self::default()), |expiry| Self::decode(expiry.head, &expiry.held))
    }

    /// Whether the peer had removed the transaction at this position.
    pub(super) fn is_removed(&self, position: u64) -> bool {
        position <= self.head && !self.positions.contains(position)
    }

    /// How many transactions of a pack the peer had removed at least.
    pub(super) fn count_removed(&self, pack: &PackName) -> u64 {
        let held = self.positions.rank(pack.until) - self.positions.rank(pack.after);
        if pack.until > self.head { 0 } else { u64::from(pack.transactions).saturating_sub(held) }
    }

    /// How many transactions of a series the peer had removed at least, counted once for each pack.
    pub(super) fn count_removed_from(&self, series: &Series) -> u64 {
        series.packs.iter().map(|pack| self.count_removed(pack)).sum()
    }

    /// Whether a pack has transactions, and the peer had removed them all.
    pub(super) fn is_emptied(&self, pack: &PackName) -> bool {
        pack.transactions > 0 && self.count_removed(pack) == u64::from(pack.transactions)
    }

    /// Whether a pack was merged with later transactions, so that only its content tells whether it has
    /// removed ones.
    pub(super) fn ends_within(&self, pack: &PackName) -> bool {
        pack.after < self.head && self.head < pack.until
    }
}

/// How the writer's clock compares with the clocks of the peers.
#[derive(Debug, Default)]
struct ClockComparison {
    /// How far it may be ahead.
    ahead_ms: u64,
    /// How far it may be behind.
    behind_ms: u64,
    /// Whether several peers agree on the time.
    is_confirmed: bool,
}

/// Applies `--retention` to the writer's own series.
#[derive(Default)]
pub(super) struct Retention {
    period: Duration,
    clock: Clock,
    comparison: ClockComparison,
    /// When the writer last asked the peer what it holds.
    asked_unix_ms: u64,
    /// The latest expiry that is as old as the period.
    due: Option<RecordName>,
    /// The content of that expiry.
    pub(super) held: HeldPositions,
    /// Whether a run has applied that expiry to all packs.
    pub(super) is_applied: bool,
}

impl Retention {
    /// Without a period, nothing ever expires.
    pub(super) fn new(period: Option<Duration>, clock: Clock) -> Self {
        Self { period: period.unwrap_or(Duration::MAX), clock, ..Self::default() }
    }

    /// Compares the writer's clock with the time in an answer that the peer has just given.
    pub(super) fn compare_clocks(&mut self, source: &BackupSource) {
        let now = self.clock.now_unix_ms();
        self.comparison = ClockComparison {
            ahead_ms: source.earliest_unix_ms.map_or(0, |earliest| now.saturating_sub(earliest)),
            behind_ms: source.latest_unix_ms.map_or(0, |latest| latest.saturating_sub(now)),
            is_confirmed: source.clock_confirmed,
        };
    }

    fn has_passed_since(&self, unix_ms: u64) -> bool {
        self.clock.since(unix_ms.saturating_add(self.comparison.ahead_ms)) >= self.period
    }

    /// The latest that the present time can be.
    pub(super) fn latest_unix_ms(&self) -> u64 {
        self.clock.now_unix_ms().saturating_add(self.comparison.behind_ms)
    }

    fn is_future(&self, unix_ms: u64) -> bool {
        unix_ms.saturating_sub(self.latest_unix_ms()) > PUBLISHED_AHEAD_MS_MAX
    }

    /// The expiry that the next one follows. Those from the future are passed over only if the time is
    /// confirmed: to a clock that is behind, correct dates look the same.
    fn find_last(&self, series: &Series) -> Option<RecordName> {
        let is_misdated = |expiry: &RecordName| self.comparison.is_confirmed && self.is_future(expiry.number);
        series.records(RecordKind::Expiry).into_iter().rfind(|expiry| !is_misdated(expiry))
    }

    /// The date in the future before which the writer records no further removals, if there is one.
    pub(super) fn find_postponement(&self, series: &Series) -> Option<u64> {
        let date = self.find_last(series)?.number;
        (self.period != Duration::MAX && self.is_future(date)).then_some(date)
    }

    /// Writes an expiry if the peer has removed more since the last one. It does so eight times in a period,
    /// and at least daily.
    pub(super) async fn record_removals(
        &mut self,
        repo: &Repository,
        series: &mut Series,
        peer: &impl Peer,
    ) -> Result<(), Failure> {
        let last = self.find_last(series);
        let interval = (self.period / 8).min(Duration::from_secs(24 * 3600));
        let has_asked = self.clock.is_near(self.asked_unix_ms, interval)
            || last.is_some_and(|last| {
                Duration::from_millis(self.latest_unix_ms().saturating_sub(last.number)) < interval
            });
        if self.period == Duration::MAX || has_asked {
            return Ok(());
        }
        let position = series.last_position();
        let request = DescribeSourceRequest { position, with_held: true, ..DescribeSourceRequest::default() };
        let source = peer.describe_source(request).await?;
        let now = self.latest_unix_ms();
        let expiry = BackupExpiry { written_unix_ms: now, head: source.head, held: source.held };
        let before = HeldPositions::read(repo, series, last).await?;
        if source.knows_position
            && HeldPositions::decode(expiry.head, &expiry.held)?.count_removed_from(series)
                > before.count_removed_from(series)
        {
            let number = last.map_or(now, |last| now.max(last.number.saturating_add(1)));
            series.write_numbered_record(repo, RecordKind::Expiry, number, &expiry).await?;
        }
        self.asked_unix_ms = self.clock.now_unix_ms();
        Ok(())
    }

    /// What the administrator can do about a full volume, other than to enlarge it.
    pub(super) fn advise_on_room(&self, series: &Series) -> String {
        let next = series.records(RecordKind::Expiry).into_iter().find(|expiry| Some(*expiry) > self.due);
        match next {
            _ if self.period == Duration::MAX => "give the backup a retention".to_owned(),
            Some(expiry) => format!(
                "shorten the backup's retention, which frees no more room before {}",
                text::second(expiry.number.saturating_add(self.period.as_millis() as u64))
            ),
            None => "shorten the retention of the peers, because the backup keeps all that its peer holds"
                .to_owned(),
        }
    }

    /// Brings [`Self::held`] up to date.
    pub(super) async fn read_due(&mut self, repo: &Repository, series: &mut Series) -> Result<(), Failure> {
        let due = series.records(RecordKind::Expiry).into_iter().rfind(|it| self.has_passed_since(it.number));
        if due != self.due {
            self.held = HeldPositions::read(repo, series, due).await?;
            self.due = due;
            self.is_applied = false;
        }
        Ok(())
    }

    /// The expiries that are no longer needed. The latest due one stays while locked packs have its
    /// transactions, so that no merge brings them back.
    pub(super) fn list_spent(&self, series: &Series) -> Vec<ObjectName> {
        let is_spent = self.is_applied
            && self.held.count_removed_from(series) == 0
            && series.packs.iter().filter(|pack| self.held.ends_within(pack)).count() <= 1;
        let mut spent = series.records(RecordKind::Expiry);
        spent.retain(|expiry| Some(*expiry) < self.due || is_spent && Some(*expiry) == self.due);
        spent.into_iter().map(ObjectName::Record).collect()
    }

    /// The series of the writer's network that have not changed for the period, and that a series of its peer
    /// has replaced as long ago.
    pub(super) fn find_superseded<'a>(
        &self,
        evidence: &'a Evidence,
        own: &LoadedSeries,
        identity: &NetworkIdentity,
    ) -> Vec<&'a LoadedSeries> {
        let own_name = &own.series.name;
        let relate = |other: &LoadedSeries| identity.relate(&other.checkpoint, &other.journal.roots);
        let successor = evidence.series.iter().rfind(|it| {
            it.series.name.has_peer_of(own_name)
                && it.series.name <= *own_name
                && self.has_passed_since(it.series.name.started_unix_ms)
                && !it.checkpoint.uri.is_empty()
                && relate(it) != NetworkRelation::Foreign
        });
        let Some(successor) = successor.map(|it| &it.series.name) else { return Vec::new() };
        let is_superseded = |other: &&LoadedSeries| {
            let name = &other.series.name;
            let changed_unix_ms = other.changed_unix_ms();
            let is_replaced = match relate(other) {
                // The operator runs one writer, which may have moved to another peer and back.
                NetworkRelation::SameInstance => {
                    name < successor || successor == own_name && name != own_name
                }
                // A series that went on beside its successor has a writer of its own.
                NetworkRelation::SameRoots => {
                    name < successor
                        && changed_unix_ms <= successor.started_unix_ms
                        && other.checkpoint.network_instances.is_empty()
                        && (name.has_peer_of(own_name) || !other.checkpoint.uri.is_empty())
                }
                NetworkRelation::Partner | NetworkRelation::Foreign => false,
            };
            is_replaced && self.has_passed_since(changed_unix_ms) && !evidence.is_expired(name)
        };
        evidence.series.iter().filter(is_superseded).collect()
    }
}

/// A private register that another peer's series follows, but the writer's own series does not.
pub(super) fn find_lacking_register<'a>(other: &'a LoadedSeries, own: &LoadedSeries) -> Option<&'a str> {
    if other.series.name.has_peer_of(&own.series.name) {
        return None;
    }
    let mut followed = other.journal.registers.values().filter(|it| it.member).map(|it| it.name.as_str());
    followed.find(|name| own.journal.registers.get(*name).is_none_or(|it| !it.member))
}

/// Adds to `news` the rollbacks and erasures of the series that it expires, with the roots that verify them.
/// The remaining series may still have those transactions. Erasures of a register that leaves the backup are
/// not kept, because a peer would refuse them.
pub(super) fn carry_records(evidence: &Evidence, own: &LoadedSeries, news: &mut BackupJournalEntry) {
    if news.expired_series.is_empty() {
        return;
    }
    let (expiring, remaining): (Vec<&LoadedSeries>, Vec<&LoadedSeries>) = evidence
        .series
        .iter()
        .filter(|it| !evidence.is_expired(&it.series.name))
        .partition(|it| news.expired_series.contains(&it.series.name.to_string()));
    let registers: BTreeSet<_> = remaining
        .iter()
        .flat_map(|it| it.journal.registers.values())
        .flat_map(|register| &register.declarations)
        .filter_map(|signed| Some(declaration::from_proto(signed).ok()?.declaration.id()))
        .collect();
    let mut roots: BTreeSet<Bytes> = BTreeSet::new();
    for LoadedSeries { journal, .. } in expiring {
        news.rollbacks.extend(journal.rollbacks.values().cloned());
        for (mark, known) in &journal.erasures {
            if !own.journal.erasures.contains_key(mark) && registers.contains(&known.signed.erasure.register)
            {
                news.erasures.push(erasure::to_proto(&known.signed));
                news.erasures_seen_unix_ms.push(known.seen_unix_ms);
                roots.extend(journal.roots.difference(&own.journal.roots).cloned());
            }
        }
    }
    news.roots.extend(roots);
}
