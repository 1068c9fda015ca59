//! Replaces packs, which is how the writer merges them, drops erased bodies and expired transactions, and
//! changes the key.
//!
//! A pack is deleted only after its content was read and is stored in its replacement. A kill in between
//! leaves both.

use futures::{StreamExt as _, TryStreamExt as _, stream};
use sorcha_cli::Failure;
use sorcha_peer_wire::BATCH_TRANSACTIONS_MAX;

use super::deleter::Deleter;
use super::layout::{LivePack, PackRules, may_replace};
use super::tiers::PACK_BYTES_MAX;
use super::union::PackUnion;
use crate::catalog::Series;
use crate::journal::ErasedIds;
use crate::names::{ObjectName, PackName};
use crate::objects::{Repository, compute};
use crate::pack::Pack;

/// Packs that are read at a time.
const READS_MAX: usize = 4;
/// A run tries no further leftovers after so many refusals, because most of them are probably still locked.
const REFUSALS_MAX: usize = 4;
/// How many leftovers of one pack are tried at first, next, and from then on. The first shows cheaply whether
/// they are locked.
const LEFTOVER_STEPS: [usize; 3] = [1, 16, 128];

/// Replaces the packs of one series during one run.
pub(super) struct PackReplacer<'a> {
    pub(super) repo: &'a Repository,
    pub(super) series: &'a mut Series,
    pub(super) deleter: &'a mut Deleter,
    pub(super) rules: PackRules<'a>,
    /// The bodies that no new pack may have.
    pub(super) erased: &'a ErasedIds,
}

impl PackReplacer<'_> {
    /// Writes each pack in use again for which `is_wanted` is true. Those of which the least remains come
    /// first, and make room for the others.
    pub(super) async fn rewrite(&mut self, is_wanted: impl Fn(&PackName) -> bool) -> Result<(), Failure> {
        let mut live = self.rules.find_live_packs(self.series);
        live.retain(|pack| is_wanted(&pack.name));
        live.sort_by_cached_key(|LivePack { name, .. }| {
            let transactions = u64::from(name.transactions);
            name.checksum.bytes / transactions.max(1) * (transactions - self.rules.held.count_removed(name))
        });
        for LivePack { name, .. } in live {
            if !self.is_refused(name) {
                self.replace(&[name]).await?;
            }
        }
        Ok(())
    }

    /// Merges small packs for as long as `has_time` is true.
    pub(super) async fn merge(&mut self, has_time: impl Fn() -> bool) -> Result<(), Failure> {
        for packs in self.rules.find_merges(self.series) {
            // Without deletions, merging would only add objects.
            if !has_time() || !self.deleter.list_missing_rights(Some(&self.series.name)).is_empty() {
                break;
            }
            self.replace(&packs).await?;
        }
        Ok(())
    }

    /// Tries to delete each leftover that has erased bodies.
    pub(super) async fn delete_erased_leftovers(&mut self) -> Result<(), Failure> {
        for LivePack { mut name, leftovers } in self.rules.find_live_packs(self.series) {
            for pack in leftovers {
                if self.rules.erased.contains(&ObjectName::Pack(pack)) && !self.is_refused(pack) {
                    name = self.absorb(name, &[pack]).await?;
                }
            }
        }
        Ok(())
    }

    /// Tries to delete the leftovers. `offset` chooses the pack to begin with, so that some locked packs do
    /// not hold up all others.
    pub(super) async fn delete_leftovers(&mut self, offset: usize) -> Result<(), Failure> {
        let mut live = self.rules.find_live_packs(self.series);
        live.retain(|pack| !pack.leftovers.is_empty());
        let first = offset % live.len().max(1);
        let refusals_max = self.deleter.count_refusals() + REFUSALS_MAX;
        live.rotate_left(first);
        for LivePack { mut name, leftovers } in live {
            let mut tried = 0;
            for step in LEFTOVER_STEPS.into_iter().chain(std::iter::repeat(LEFTOVER_STEPS[2])) {
                if tried == leftovers.len()
                    || self.deleter.count_refusals() >= refusals_max
                    || leftovers[..=tried].iter().any(|pack| self.is_refused(*pack))
                {
                    break;
                }
                let end = leftovers.len().min(tried + step);
                name = self.absorb(name, &leftovers[tried..end]).await?;
                tried = end;
            }
        }
        Ok(())
    }

    fn is_refused(&self, pack: PackName) -> bool {
        self.deleter.is_refused(self.series, ObjectName::Pack(pack))
    }

    /// Replaces a pack in use together with some of its leftovers. Returns the pack that is in use then,
    /// which is usually the same.
    async fn absorb(&mut self, live: PackName, leftovers: &[PackName]) -> Result<PackName, Failure> {
        if let Some(new) = self.replace(&[leftovers, &[live]].concat()).await? {
            return Ok(new);
        }
        // They are no mere leftovers, but must lose what is due all the same.
        for pack in leftovers {
            if self.rules.is_outdated(pack) && self.series.packs.contains(pack) {
                self.replace(&[*pack]).await?;
            }
        }
        Ok(live)
    }

    /// Replaces packs without a gap between them by one pack. `None`: one of them cannot be read, or they do
    /// not fit into one.
    async fn replace(&mut self, old: &[PackName]) -> Result<Option<PackName>, Failure> {
        let Some(union) = self.read_union(old).await? else { return Ok(None) };
        let after = old.iter().map(|pack| pack.after).min().unwrap_or_default();
        let until = old.iter().map(|pack| pack.until).max().unwrap_or_default();
        let is_partial = old.iter().any(|pack| pack.is_partial);
        let repo = self.repo;
        let series_name = self.series.name.clone();
        let keys = repo.keys.clone();
        let encode = move || {
            let mut pack = Pack::of(union.into_batch(after, until))?;
            pack.is_partial = is_partial;
            Ok::<_, String>(pack.encode(&keys, &series_name))
        };
        let (new, content) = compute(encode).await?.map_err(Failure::Failed)?;
        let replaced = old.iter().filter(|pack| may_replace(&new, pack)).map(|pack| ObjectName::Pack(*pack));
        if !old.contains(&new)
            && let Err(failure) = self.series.write_pack(repo, (new, content.clone())).await
        {
            if new.transactions > 0 || !repo.location.is_full() {
                return Err(failure);
            }
            // Nothing of the old packs stays, so a kill at this point loses nothing, although the verdict
            // then reports a gap.
            self.deleter.delete(repo, self.series, replaced.clone()).await?;
            self.series.write_pack(repo, (new, content)).await?;
        }
        self.deleter.delete_replaced(repo, self.series, replaced.collect(), ObjectName::Pack(new)).await?;
        Ok(Some(new))
    }

    /// Reads what is neither erased nor expired in these packs.
    async fn read_union(&mut self, packs: &[PackName]) -> Result<Option<PackUnion>, Failure> {
        let repo = self.repo;
        let name = &self.series.name.clone();
        let held = self.rules.held;
        let bytes_max = packs.iter().map(|pack| pack.checksum.bytes).fold(PACK_BYTES_MAX, u64::max);
        let needed = packs.iter().copied().filter(|pack| pack.is_partial || !held.is_emptied(pack));
        let read = async |pack| Ok::<_, Failure>((pack, Pack::read(repo, name, pack).await?));
        let mut reads = std::pin::pin!(stream::iter(needed).map(&read).buffered(READS_MAX));
        let mut union = PackUnion::default();
        while let Some((pack, content)) = reads.try_next().await? {
            match content {
                Ok(mut content) => {
                    content.retain(|envelope, transaction| {
                        transaction.body.take_if(|_| self.erased.covers(envelope));
                        !held.is_removed(transaction.position)
                    });
                    union.add(&content);
                }
                Err(fault) => {
                    self.series.note_fault(ObjectName::Pack(pack), fault);
                    // The run begins again, and then finds the pack's replacement or copies its positions.
                    self.series.is_outdated = true;
                    return Ok(None);
                }
            }
            if !union.fits(BATCH_TRANSACTIONS_MAX, bytes_max) {
                return Ok(None);
            }
        }
        Ok(Some(union))
    }
}
