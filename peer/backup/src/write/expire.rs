//! The retention of a backup. It counts from when the peer removed a transaction, so a wrong retention at the peers can still be undone.
//!
//! An *expiry* records which positions the peer held. Once it is as old as the retention, the other transactions leave the packs.

use std::time::Duration;

use roaring::RoaringTreemap;
use sorcha_cli::Failure;
use sorcha_cli::text::now_unix_ms;
use sorcha_client::Client;
use sorcha_proto::v1::{BackupExpiry, DescribeSourceRequest, TransactionBatch};

use crate::calls::answer;
use crate::catalog::{Series, list_series};
use crate::journal::ErasedIds;
use crate::location::{Deletion, Location};
use crate::names::{ObjectName, PackName, RecordKind};
use crate::objects::compute;
use crate::pack::Pack;

/// How much later than its retention says a transaction may leave, twice at most: an eighth of it, and a day at most.
pub(super) fn interval(retention: Duration) -> Duration {
    (retention / 8).min(Duration::from_secs(24 * 3600))
}

/// What the peer held at one time.
struct Held {
    head: u64,
    positions: RoaringTreemap,
}

impl Held {
    fn of(expiry: &BackupExpiry) -> Result<Self, Failure> {
        let positions = RoaringTreemap::deserialize_from(&expiry.held[..]);
        let positions = positions
            .map_err(|error| Failure::Failed(format!("a list of positions cannot be decoded: {error}")))?;
        Ok(Self { head: expiry.head, positions })
    }

    /// How many transactions of a pack the peer had removed.
    fn count_removed(&self, pack: &PackName) -> u64 {
        let held = self.positions.rank(pack.until) - self.positions.rank(pack.after);
        if pack.until > self.head { 0 } else { u64::from(pack.transactions).saturating_sub(held) }
    }
}

/// `erased`: bodies that are left in locked packs, and must not be written again.
pub(super) async fn apply_retention(
    location: &Location,
    series: &mut Series,
    client: &Client,
    retention: Duration,
    erased: &ErasedIds,
) -> Result<(), Failure> {
    let due_before = now_unix_ms().saturating_sub(retention.as_millis() as u64);
    let mut due = series.records(RecordKind::Expiry);
    due.retain(|expiry| expiry.number <= due_before);
    if let Some(latest) = due.last()
        && let Some(expiry) = series.read_record(location, *latest).await?
        && remove_expired(location, series, &Held::of(&expiry)?, erased).await? == Deletion::Deleted
    {
        series.delete_all(location, due.into_iter().map(ObjectName::Record).collect()).await?;
    }
    record_removals(location, series, client, retention).await?;
    delete_superseded_series(location, series, due_before).await
}

/// Writes an expiry if the peer has removed more since the last one.
async fn record_removals(
    location: &Location,
    series: &mut Series,
    client: &Client,
    retention: Duration,
) -> Result<(), Failure> {
    let last = series.records(RecordKind::Expiry).pop();
    if last.is_some_and(|last| {
        now_unix_ms().saturating_sub(last.number) < interval(retention).as_millis() as u64
    }) {
        return Ok(());
    }
    let request = DescribeSourceRequest { position: series.last_position(), with_held: true };
    let source = answer(client, client.backup().describe(request)).await?;
    let expiry = BackupExpiry { written_unix_ms: now_unix_ms(), head: source.head, held: source.held };
    let before = match last {
        Some(last) => series.read_record(location, last).await?.unwrap_or_default(),
        None => BackupExpiry::default(),
    };
    let count = |expiry: &BackupExpiry| {
        Held::of(expiry).map(|held| series.packs.iter().map(|pack| held.count_removed(pack)).sum::<u64>())
    };
    if source.knows_position && count(&expiry)? > count(&before).unwrap_or(0) {
        series.write_record(location, RecordKind::Expiry, &expiry).await?;
    }
    Ok(())
}

/// Replaces the packs that have removed transactions. Neighbours of which nothing is left become one empty pack, which covers their positions.
async fn remove_expired(
    location: &Location,
    series: &mut Series,
    held: &Held,
    erased: &ErasedIds,
) -> Result<Deletion, Failure> {
    let is_emptied =
        |pack: &PackName| pack.until <= held.head && held.count_removed(pack) == u64::from(pack.transactions);
    let (emptied, others): (Vec<PackName>, Vec<PackName>) =
        series.packs.iter().copied().partition(is_emptied);
    let mut result = Deletion::Deleted;
    let mut runs: Vec<(TransactionBatch, Vec<PackName>)> = Vec::new();
    for pack in emptied {
        match runs.last_mut().filter(|(run, _)| pack.after <= run.until) {
            Some((run, packs)) => {
                run.until = run.until.max(pack.until);
                packs.push(pack);
            }
            None => runs.push((
                TransactionBatch { after: pack.after, until: pack.until, ..TransactionBatch::default() },
                vec![pack],
            )),
        }
    }
    for (run, packs) in runs {
        let replacement = Pack::of(run).map_err(Failure::Failed)?;
        if replace(location, series, packs, replacement).await? == Deletion::Refused {
            result = Deletion::Refused;
        }
    }
    for name in others.into_iter().filter(|pack| held.count_removed(pack) > 0) {
        match Pack::read(location, &series.name, name).await? {
            Ok(mut pack) => {
                pack.retain(|envelope, transaction| {
                    transaction.body.take_if(|_| erased.covers(envelope));
                    held.positions.contains(transaction.position)
                });
                if replace(location, series, vec![name], pack).await? == Deletion::Refused {
                    result = Deletion::Refused;
                }
            }
            Err(fault) => series.note_fault(ObjectName::Pack(name), fault),
        }
    }
    Ok(result)
}

async fn replace(
    location: &Location,
    series: &mut Series,
    old: Vec<PackName>,
    new: Pack,
) -> Result<Deletion, Failure> {
    let (name, content) = compute(|| new.encode()).await?;
    series.write_pack(location, (name, content)).await?;
    series
        .delete_all(location, old.into_iter().filter(|pack| *pack != name).map(ObjectName::Pack).collect())
        .await
}

/// Deletes the series of the peer's earlier stores whose successor began before this time.
async fn delete_superseded_series(location: &Location, own: &Series, due_before: u64) -> Result<(), Failure> {
    let mut all = list_series(location).await?;
    all.retain(|series| {
        series.name.has_peer_of(&own.name)
            && series.name <= own.name
            && series.name.started_unix_ms <= due_before
    });
    all.pop();
    // A series that still changes is of a second network with the same names.
    all.retain(|series| {
        series.records(RecordKind::Checkpoint).last().is_none_or(|last| last.number <= due_before)
    });
    for mut series in all {
        // In an order in which an interruption leaves no gap.
        let records = |kind| series.records(kind).into_iter().map(ObjectName::Record);
        let packs = series.packs.iter().rev().copied().map(ObjectName::Pack);
        let first = records(RecordKind::Checkpoint)
            .chain(records(RecordKind::Expiry))
            .chain(series.damaged.keys().copied());
        let objects = first.chain(packs).chain(records(RecordKind::Journal)).collect();
        series.delete_all(location, objects).await?;
    }
    Ok(())
}
