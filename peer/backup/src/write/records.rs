//! Deletes and replaces the objects of a series that are not packs.

use std::collections::{BTreeMap, BTreeSet};

use sorcha_cli::Failure;
use sorcha_peer_wire::{decode_replica, encode_replica};
use sorcha_proto::v1::BackupCheckpoint;

use super::deleter::Deleter;
use crate::catalog::Series;
use crate::journal::ErasedIds;
use crate::loaded::LoadedSeries;
use crate::names::{ObjectName, RecordKind, RecordName};
use crate::objects::Repository;

/// Deletes the objects that a restore no longer needs. A refusal holds up only the younger objects of the
/// same kind.
pub(super) async fn delete_needless(
    repo: &Repository,
    loaded: &mut LoadedSeries,
    deleter: &mut Deleter,
) -> Result<(), Failure> {
    let mut by_kind: BTreeMap<_, Vec<ObjectName>> = BTreeMap::new();
    for object in loaded.needless() {
        let kind = if let ObjectName::Record(record) = object { Some(record.kind) } else { None };
        by_kind.entry(kind).or_default().push(object);
    }
    for objects in by_kind.into_values() {
        deleter.delete(repo, &mut loaded.series, objects).await?;
    }
    Ok(())
}

/// Deletes all checkpoints and receipts but the latest. On a full volume, that makes room for the records
/// with which data expires.
pub(super) async fn delete_spare_checkpoints(repo: &Repository, series: &mut Series) -> Result<(), Failure> {
    for kind in [RecordKind::Receipt, RecordKind::Checkpoint] {
        for record in series.records(kind).into_iter().rev().skip(1) {
            series.delete(repo, ObjectName::Record(record)).await?;
        }
    }
    Ok(())
}

/// The selected records that are still needed, and that the writer has not already replaced.
fn list_replaceable(
    loaded: &LoadedSeries,
    deleter: &Deleter,
    is_selected: impl Fn(&ObjectName) -> bool,
) -> Vec<RecordName> {
    let needless = loaded.needless();
    let selected = loaded.series.objects().filter(is_selected);
    selected
        .filter(|object| !needless.contains(object) && !deleter.is_refused(&loaded.series, *object))
        .filter_map(|object| if let ObjectName::Record(record) = object { Some(record) } else { None })
        .collect()
}

/// Replaces the checkpoints among `objects` by ones without the reasons for which erased transactions were
/// parked. A reason may quote the body.
pub(super) async fn drop_erased_reasons(
    repo: &Repository,
    loaded: &mut LoadedSeries,
    deleter: &mut Deleter,
    objects: &BTreeSet<ObjectName>,
    erased: &ErasedIds,
) -> Result<(), Failure> {
    for old in list_replaceable(loaded, deleter, |object| objects.contains(object)) {
        let series = &mut loaded.series;
        let Some(mut checkpoint) = series.read_record::<BackupCheckpoint>(repo, old).await? else { continue };
        erase_reasons(&mut checkpoint, erased);
        if series.write_numbered_record(repo, old.kind, old.number, &checkpoint).await? != old {
            deleter.delete(repo, series, [ObjectName::Record(old)]).await?;
        }
    }
    Ok(())
}

fn erase_reasons(checkpoint: &mut BackupCheckpoint, erased: &ErasedIds) {
    for encoded in &mut checkpoint.cursors {
        let Ok((cursor, mut replica)) = decode_replica(encoded) else { continue };
        replica.parked.erase_reasons(|register, id| erased.contains(register, id.as_bytes()));
        *encoded = encode_replica(&cursor, &replica).into();
    }
}

/// Replaces the records that are not encrypted with the first key.
pub(super) async fn change_key(
    repo: &Repository,
    loaded: &mut LoadedSeries,
    deleter: &mut Deleter,
) -> Result<(), Failure> {
    for record in list_replaceable(loaded, deleter, |object| object.key() != repo.keys.current()) {
        let old = ObjectName::Record(record);
        if let Some(new) = loaded.series.rewrite(repo, old).await? {
            deleter.delete_replaced(repo, &mut loaded.series, vec![old], new).await?;
        }
    }
    Ok(())
}
