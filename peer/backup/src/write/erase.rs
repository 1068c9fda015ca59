//! Drops erased bodies from a backup once their delay has passed: each pack that has one is replaced by a pack without it. So is each
//! checkpoint that has the reason for which an erased transaction was parked, because that may quote the body.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use sorcha_cli::Failure;
use sorcha_peer_wire::{decode_replica, encode_replica};
use sorcha_proto::v1::{BackupCheckpoint, BackupJournalEntry};

use crate::catalog::{Series, list_series};
use crate::journal::{ErasedIds, Journal, JournalErasure};
use crate::location::{Deletion, Location};
use crate::names::{ObjectName, PackName, RecordKind, RecordName};
use crate::objects::{ObjectFault, compute};
use crate::pack::{IdPrefix, Pack, prefix_of, read_private_ids};

/// Packs whose lists of ids are read at a time.
const READS_MAX: usize = 16;
/// Locked objects that are named (`backup.proto`).
const LOCKED_NAMED_MAX: usize = 100;

/// What the attempts of one writer have found. A later writer tries the locked objects again.
#[derive(Debug, Default)]
pub(super) struct ErasureUpkeep {
    /// Marks of the erasures that were tried.
    tried: BTreeSet<u64>,
    /// Paths of the objects that still have erased bodies.
    pub(super) locked: Vec<String>,
}

impl ErasureUpkeep {
    /// Drops the bodies of the erasures that are due, from all series of the location.
    pub(super) async fn drop_due(
        &mut self,
        location: &Location,
        own: &mut Series,
        journal: &mut Journal,
        delay: Duration,
    ) -> Result<(), Failure> {
        let due: Vec<(&u64, &JournalErasure)> = journal.due_erasures(delay).collect();
        if due.iter().all(|(mark, _)| self.tried.contains(mark)) {
            return Ok(());
        }
        let erased = ErasedIds::of(due.iter().map(|(_, erasure)| *erasure));
        let prefixes: BTreeSet<IdPrefix> = erased.ids().map(prefix_of).collect();
        // A writer of version 0.2.0 has dropped bodies and left their reasons.
        let dropped_before = journal.erasures.values().filter(|erasure| erasure.is_dropped);
        let all_erased = ErasedIds::of(dropped_before.chain(due.iter().map(|(_, erasure)| *erasure)));
        let (mut locked, mut left) = (Vec::new(), BTreeSet::new());
        location.prepare_for_writing().await?;
        for mut series in list_series(location).await? {
            for (pack, found) in find_packs(location, &series, &prefixes).await? {
                if drop_bodies(location, &mut series, pack, &erased).await? == Deletion::Refused {
                    locked.extend(
                        (locked.len() < LOCKED_NAMED_MAX)
                            .then(|| series.name.path_of(&ObjectName::Pack(pack))),
                    );
                    left.extend(found);
                }
            }
            for checkpoint in series.records(RecordKind::Checkpoint) {
                let kept = drop_reasons(location, &mut series, checkpoint, &all_erased).await?;
                if !kept.is_empty() && locked.len() < LOCKED_NAMED_MAX {
                    locked.push(series.name.path_of(&ObjectName::Record(checkpoint)));
                }
                left.extend(kept);
            }
            if series.name == own.name {
                *own = series;
            }
        }
        let is_gone = |erasure: &JournalErasure| {
            erasure.signed.erasure.ids.iter().all(|id| !left.contains(&prefix_of(id)))
        };
        let dropped = due.iter().filter(|(_, erasure)| is_gone(erasure)).map(|(mark, _)| **mark).collect();
        *self = Self { tried: due.iter().map(|(mark, _)| **mark).collect(), locked };
        journal.append(location, own, BackupJournalEntry { dropped, ..BackupJournalEntry::default() }).await
    }
}

/// Replaces one checkpoint if it has reasons of erased transactions. Returns those transactions if the location refuses to delete it.
async fn drop_reasons(
    location: &Location,
    series: &mut Series,
    name: RecordName,
    erased: &ErasedIds,
) -> Result<Vec<IdPrefix>, Failure> {
    let mut checkpoint: BackupCheckpoint = series.read_record(location, name).await?.unwrap_or_default();
    let mut found = Vec::new();
    for encoded in &mut checkpoint.cursors {
        let Ok((cursor, mut replica)) = decode_replica(encoded) else { continue };
        let quoted = replica
            .parked
            .with_private_reason()
            .filter(|(register, id)| erased.contains(*register, id.as_bytes()));
        found.extend(quoted.map(|(_, id)| prefix_of(id.as_bytes())));
        replica.parked.erase_reasons(|register, id| erased.contains(register, id.as_bytes()));
        *encoded = encode_replica(&cursor, &replica).into();
    }
    if !found.is_empty() {
        series.write_numbered_record(location, name.kind, name.number, &checkpoint).await?;
        if series.delete(location, ObjectName::Record(name)).await? == Deletion::Deleted {
            found.clear();
        }
    }
    Ok(found)
}

/// The packs that list any of these ids, damaged ones too, each with those that it lists.
async fn find_packs(
    location: &Location,
    series: &Series,
    wanted: &BTreeSet<IdPrefix>,
) -> Result<Vec<(PackName, Vec<IdPrefix>)>, Failure> {
    let search = async |pack| {
        let mut found = read_private_ids(location, &series.name, pack).await?;
        found.retain(|id| wanted.contains(id));
        Ok::<_, Failure>((!found.is_empty()).then_some((pack, found)))
    };
    let packs =
        series.packs.iter().copied().chain(series.damaged_packs()).filter(|pack| pack.private_bodies > 0);
    stream::iter(packs)
        .map(&search)
        .buffered(READS_MAX)
        .try_filter_map(|found| std::future::ready(Ok(found)))
        .try_collect()
        .await
}

/// Replaces one pack. A damaged one cannot be replaced, and stays unless other packs cover it: it may have the last copy of something else.
async fn drop_bodies(
    location: &Location,
    series: &mut Series,
    name: PackName,
    erased: &ErasedIds,
) -> Result<Deletion, Failure> {
    let object = ObjectName::Pack(name);
    match Pack::read(location, &series.name, name).await? {
        Ok(mut pack) => {
            pack.retain(|envelope, transaction| {
                transaction.body.take_if(|_| erased.covers(envelope));
                true
            });
            let replacement = compute(|| pack.encode()).await?;
            // The erasure names a transaction of another register.
            if replacement.0 == name {
                return Ok(Deletion::Deleted);
            }
            series.write_pack(location, replacement).await?;
        }
        // Another writer has replaced it, perhaps by a pack that has these bodies.
        Err(ObjectFault::Gone) => {
            return Err(Failure::Failed(format!("another writer is changing {location}: trying again")));
        }
        Err(fault) => {
            series.note_fault(object, fault);
            if !series.has_replaced(&name) {
                return Ok(Deletion::Refused);
            }
        }
    }
    series.delete(location, object).await
}
