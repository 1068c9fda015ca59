//! Finds the objects that hold erased bodies. Besides packs, these are checkpoints with the reason for which
//! an erased transaction was parked, because that reason may quote the body.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::try_join_all;
use sorcha_cli::Failure;
use sorcha_peer_wire::decode_replica;
use sorcha_proto::v1::BackupCheckpoint;

use crate::catalog::Series;
use crate::journal::ErasedIds;
use crate::names::{ObjectName, PackName, RecordKind, SeriesName};
use crate::objects::{ObjectFault, Repository, read_object};
use crate::pack::{IdPrefix, Pack, prefix_of, read_private_ids};

/// Objects that are searched at a time. Each may be a whole pack.
const READS_MAX: usize = 8;

/// A search for the bodies of certain transactions. Objects never change, so it reads each object only once.
#[derive(Debug, Default)]
pub(crate) struct BodySearch {
    pub(super) wanted: ErasedIds,
    prefixes: BTreeSet<IdPrefix>,
    /// The wanted transactions in each object that was searched.
    results: BTreeMap<SeriesName, BTreeMap<ObjectName, Vec<IdPrefix>>>,
}

impl BodySearch {
    /// Begins a search for these transactions.
    pub(crate) fn new(wanted: ErasedIds) -> Self {
        let prefixes = wanted.ids().map(prefix_of).collect();
        Self { wanted, prefixes, results: BTreeMap::new() }
    }

    /// Searches the objects of a series that are new since the last call. Of the checkpoints, it searches the
    /// newest `checkpoints_max`, and notes those that are damaged.
    pub(super) async fn search(
        &mut self,
        repository: &Repository,
        series: &mut Series,
        checkpoints_max: usize,
    ) -> Result<(), Failure> {
        if self.wanted.is_empty() {
            return Ok(());
        }
        let mut results = self.results.remove(&series.name).unwrap_or_default();
        // A damaged object is searched each time, because a sound copy may take its place.
        let sound: BTreeSet<ObjectName> = series.objects().collect();
        results.retain(|object, _| sound.contains(object));
        let checkpoints = series.records(RecordKind::Checkpoint).into_iter().rev().take(checkpoints_max);
        let checkpoints: Vec<ObjectName> =
            checkpoints.map(ObjectName::Record).filter(|object| !results.contains_key(object)).collect();
        for objects in checkpoints.chunks(READS_MAX) {
            let reads: Vec<_> = objects
                .iter()
                .map(|object| read_object::<BackupCheckpoint>(repository, &series.name, *object))
                .collect();
            let reads = try_join_all(reads).await?;
            for (&object, read) in objects.iter().zip(reads) {
                match read {
                    Ok(checkpoint) => {
                        results.insert(object, self.find_reasons(&checkpoint));
                    }
                    Err(ObjectFault::Gone) => {}
                    Err(damage) => series.note_fault(object, damage),
                }
            }
        }
        let mut packs: Vec<PackName> = series.packs.iter().copied().chain(series.damaged_packs()).collect();
        packs.retain(|pack| !results.contains_key(&ObjectName::Pack(*pack)));
        for names in packs.chunks(READS_MAX) {
            let searches: Vec<_> =
                names.iter().map(|name| self.search_pack(repository, series, *name)).collect();
            let found = try_join_all(searches).await?;
            results.extend(
                names.iter().zip(found).filter_map(|(name, ids)| Some((ObjectName::Pack(*name), ids?))),
            );
        }
        self.results.insert(series.name.clone(), results);
        Ok(())
    }

    /// The objects that the series still has and that hold wanted transactions, each with those transactions.
    pub(super) fn list_found(&self, series: &Series) -> Vec<(ObjectName, &[IdPrefix])> {
        let Some(results) = self.results.get(&series.name) else { return Vec::new() };
        let searched =
            series.all_objects().filter_map(|object| Some((object, results.get(&object)?.as_slice())));
        searched.filter(|(_, ids)| !ids.is_empty()).collect()
    }

    /// The wanted ids in the list at the start of a pack. `None`: the list is unreliable, so only the whole
    /// pack can tell.
    pub(crate) async fn find_candidates(
        &self,
        repository: &Repository,
        series: &Series,
        name: PackName,
    ) -> Result<Option<Vec<IdPrefix>>, Failure> {
        if name.private_bodies == 0 {
            return Ok(Some(Vec::new()));
        }
        let mut ids = read_private_ids(repository, &series.name, name).await?;
        let is_reliable = ids.len() == name.private_bodies as usize
            && !series.ambiguous.contains_key(&ObjectName::Pack(name));
        ids.retain(|id| self.prefixes.contains(id));
        Ok((is_reliable || !ids.is_empty()).then_some(ids))
    }

    /// Returns `None` if the pack cannot be read, and the next search tries it again.
    async fn search_pack(
        &self,
        repository: &Repository,
        series: &Series,
        name: PackName,
    ) -> Result<Option<Vec<IdPrefix>>, Failure> {
        let candidates = self.find_candidates(repository, series, name).await?;
        if series.damaged.contains_key(&ObjectName::Pack(name)) {
            return Ok(candidates.filter(|ids| !ids.is_empty()));
        }
        if candidates.as_ref().is_some_and(Vec::is_empty) {
            return Ok(candidates);
        }
        // An erasure has no effect on a transaction of another register, and only the header names the
        // register.
        match Pack::read(repository, &series.name, name).await? {
            Ok(pack) => Ok(Some(self.find_bodies(&pack))),
            Err(ObjectFault::Damaged(_)) => Ok(candidates),
            Err(ObjectFault::Gone) => Ok(None),
        }
    }

    fn find_bodies(&self, pack: &Pack) -> Vec<IdPrefix> {
        pack.transactions()
            .filter(|(envelope, transaction)| transaction.body.is_some() && self.wanted.covers(envelope))
            .map(|(envelope, _)| prefix_of(envelope.id().as_bytes()))
            .collect()
    }

    fn find_reasons(&self, checkpoint: &BackupCheckpoint) -> Vec<IdPrefix> {
        let mut found = Vec::new();
        for encoded in &checkpoint.cursors {
            let Ok((_, replica)) = decode_replica(encoded) else { continue };
            let quoted = replica
                .parked
                .with_private_reason()
                .filter(|(register, id)| self.wanted.contains(*register, id.as_bytes()));
            found.extend(quoted.map(|(_, id)| prefix_of(id.as_bytes())));
        }
        found
    }
}
