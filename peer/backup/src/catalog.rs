//! The names of the objects in one series, which every write and deletion keeps current. Each takes about 100
//! bytes of memory.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use prost::Message;
use sorcha_cli::Failure;

use crate::location::{Deletion, ListedObject};
use crate::names::{Checksum, ObjectName, PackName, RecordKind, RecordName, SeriesName};
use crate::objects::{ObjectFault, Repository, compute, describe_length, read_content, read_object, seal};

/// The positions after the first number and up to the second.
pub(crate) type Stretch = (u64, u64);
/// The number of an object's versions and the time of the newest. An overwrite changes it.
pub(crate) type VersionStamp = (usize, u64);

/// The objects of one peer's store.
#[derive(Debug, Default)]
pub(crate) struct Series {
    pub(crate) name: SeriesName,
    /// Not known to be damaged.
    pub(crate) packs: BTreeSet<PackName>,
    records: BTreeSet<RecordName>,
    /// Each with the rest of a sentence that says how.
    pub(crate) damaged: BTreeMap<ObjectName, String>,
    /// Sound objects that exist only as an earlier version, because they were deleted or overwritten.
    pub(crate) hidden: BTreeSet<ObjectName>,
    /// Objects with several versions. Only the hash tells which version is the right one.
    pub(crate) ambiguous: BTreeMap<ObjectName, VersionStamp>,
    /// A listed object was gone when it was read, so a writer has changed the series since the listing.
    pub(crate) is_outdated: bool,
}

/// The parts of a stretch that none of these covers. They must be sorted.
fn find_gaps((mut after, until): Stretch, covered: impl Iterator<Item = Stretch>) -> Vec<Stretch> {
    let mut gaps = Vec::new();
    for (from, to) in covered.take_while(|(from, _)| *from < until) {
        gaps.extend((from > after).then_some((after, from)));
        after = after.max(to);
    }
    gaps.extend((after < until).then_some((after, until)));
    gaps
}

impl Series {
    pub(crate) fn new(name: SeriesName) -> Self {
        Self { name, ..Self::default() }
    }

    /// Notes an object of a listing. It counts as sound if any version has the right length.
    pub(crate) fn add_listed(&mut self, object: ObjectName, listed: &ListedObject) {
        let expected = object.checksum().bytes;
        let newest = listed.sizes.first().copied().unwrap_or(0);
        if listed.sizes.contains(&expected) {
            self.insert(object);
            self.hidden.extend((listed.is_hidden || newest != expected).then_some(object));
            if listed.sizes.len() > 1 {
                self.ambiguous.insert(object, (listed.sizes.len(), listed.written_unix_ms));
            }
        } else {
            self.damaged.insert(object, describe_length(&object, newest));
        }
    }

    /// Notes an object that is whole.
    pub(crate) fn insert(&mut self, object: ObjectName) {
        self.damaged.remove(&object);
        self.hidden.remove(&object);
        match object {
            ObjectName::Pack(pack) => self.packs.insert(pack),
            ObjectName::Record(record) => self.records.insert(record),
        };
    }

    /// Notes that an object cannot be used.
    pub(crate) fn note_fault(&mut self, object: ObjectName, fault: ObjectFault) {
        self.damaged.remove(&object);
        self.hidden.remove(&object);
        match object {
            ObjectName::Pack(pack) => self.packs.remove(&pack),
            ObjectName::Record(record) => self.records.remove(&record),
        };
        if let ObjectFault::Damaged(how) = fault {
            self.damaged.insert(object, how);
        }
    }

    /// The objects that are not known to be damaged.
    pub(crate) fn objects(&self) -> impl Iterator<Item = ObjectName> {
        let packs = self.packs.iter().copied().map(ObjectName::Pack);
        packs.chain(self.records.iter().copied().map(ObjectName::Record))
    }

    /// All objects, including damaged ones.
    pub(crate) fn all_objects(&self) -> impl Iterator<Item = ObjectName> {
        self.objects().chain(self.damaged.keys().copied())
    }

    /// The sound records of one kind, the oldest first.
    pub(crate) fn records(&self, kind: RecordKind) -> Vec<RecordName> {
        self.records.iter().filter(|record| record.kind == kind).copied().collect()
    }

    pub(crate) fn damaged_packs(&self) -> impl Iterator<Item = PackName> {
        self.damaged
            .keys()
            .filter_map(|object| if let ObjectName::Pack(pack) = object { Some(*pack) } else { None })
    }

    /// The last position that any pack has, or should have.
    pub(crate) fn last_position(&self) -> u64 {
        self.packs.iter().copied().chain(self.damaged_packs()).map(|pack| pack.until).max().unwrap_or(0)
    }

    /// The parts of a stretch that the writer has to copy, because no sound pack covers them.
    pub(crate) fn gaps(&self, stretch: Stretch) -> Vec<Stretch> {
        find_gaps(stretch, self.packs.iter().map(|pack| (pack.after, pack.until)))
    }

    fn complete_packs(&self) -> impl Iterator<Item = &PackName> {
        self.packs.iter().filter(|pack| !pack.is_partial)
    }

    /// The parts of a stretch in which transactions may be missing: the gaps, and what only partial packs
    /// cover.
    pub(crate) fn incomplete(&self, stretch: Stretch) -> Vec<Stretch> {
        find_gaps(stretch, self.complete_packs().map(|pack| (pack.after, pack.until)))
    }

    /// Whether complete packs have the positions of a damaged or partial pack, and as many transactions.
    pub(crate) fn has_replaced(&self, old: &PackName) -> bool {
        let overlapping =
            self.complete_packs().filter(|pack| pack.after < old.until && old.after < pack.until);
        let transactions: u64 = overlapping.map(|pack| u64::from(pack.transactions)).sum();
        transactions >= u64::from(old.transactions) && self.incomplete((old.after, old.until)).is_empty()
    }

    /// The partial packs that overlap a stretch.
    pub(crate) fn partial_packs(&self, (after, until): Stretch) -> Vec<PackName> {
        self.packs
            .iter()
            .filter(|pack| pack.is_partial && pack.after < until && after < pack.until)
            .copied()
            .collect()
    }

    /// The positions up to `until` for which there is neither a complete pack nor a damaged one.
    pub(crate) fn missing(&self, until: u64) -> Vec<Stretch> {
        let damaged = || self.damaged_packs().map(|pack| (pack.after, pack.until));
        self.incomplete((0, until)).into_iter().flat_map(|gap| find_gaps(gap, damaged())).collect()
    }

    /// The most transactions in packs that do not overlap. Packs overlap if a locked one was replaced, or if
    /// an upload has ended after its writer was killed.
    pub(crate) fn count_transactions(&self) -> u64 {
        let mut packs: Vec<&PackName> = self.packs.iter().collect();
        packs.sort_by_key(|pack| pack.until);
        // The count up to the end of each pack.
        let mut counts: Vec<u64> = Vec::with_capacity(packs.len());
        for pack in &packs {
            let earlier = &counts[..packs.partition_point(|other| other.until <= pack.after)];
            let with_pack = earlier.last().unwrap_or(&0) + u64::from(pack.transactions);
            counts.push(with_pack.max(counts.last().copied().unwrap_or(0)));
        }
        counts.pop().unwrap_or(0)
    }

    /// Returns the content that a read has found, or notes its fault.
    pub(crate) fn note_read<T>(&mut self, object: ObjectName, read: Result<T, ObjectFault>) -> Option<T> {
        self.is_outdated |= matches!(read, Err(ObjectFault::Gone));
        read.map_err(|fault| self.note_fault(object, fault)).ok()
    }

    /// Reads a record. `None`: it is gone or damaged, which is noted.
    pub(crate) async fn read_record<T: Message + Default + 'static>(
        &mut self,
        repository: &Repository,
        name: RecordName,
    ) -> Result<Option<T>, Failure> {
        let object = ObjectName::Record(name);
        let read = read_object(repository, &self.name, object).await?;
        Ok(self.note_read(object, read))
    }

    /// Reads up to `count` sound records of one kind, the latest first.
    pub(crate) async fn read_latest<T: Message + Default + 'static>(
        &mut self,
        repository: &Repository,
        kind: RecordKind,
        count: usize,
    ) -> Result<Vec<T>, Failure> {
        let mut names = self.records(kind);
        let mut records = Vec::<T>::new();
        while records.len() < count
            && let Some(name) = names.pop()
        {
            records.extend(self.read_record::<T>(repository, name).await?);
        }
        Ok(records)
    }

    /// Writes a record as the latest of its kind.
    pub(crate) async fn write_record(
        &mut self,
        repository: &Repository,
        kind: RecordKind,
        record: &impl Message,
        now_unix_ms: u64,
    ) -> Result<RecordName, Failure> {
        let number =
            self.records(kind).last().map_or(0, |last| last.number.saturating_add(1)).max(now_unix_ms);
        self.write_numbered_record(repository, kind, number, record).await
    }

    /// Writes a record with this number, unless it is there.
    pub(crate) async fn write_numbered_record(
        &mut self,
        repository: &Repository,
        kind: RecordKind,
        number: u64,
        record: &impl Message,
    ) -> Result<RecordName, Failure> {
        let name = RecordName { kind, number, checksum: Checksum::default() };
        let (checksum, stored) =
            seal(&repository.keys, &self.name, &ObjectName::Record(name), record.encode_to_vec().into());
        let name = RecordName { checksum, ..name };
        self.write(repository, ObjectName::Record(name), stored).await?;
        Ok(name)
    }

    /// Writes a pack, unless it is there.
    pub(crate) async fn write_pack(
        &mut self,
        repository: &Repository,
        (name, stored): (PackName, Bytes),
    ) -> Result<(), Failure> {
        self.write(repository, ObjectName::Pack(name), stored).await
    }

    /// Writes an object's content again under the current key, and returns the new name. `None`: it is gone
    /// or damaged, which is noted.
    pub(crate) async fn rewrite(
        &mut self,
        repository: &Repository,
        object: ObjectName,
    ) -> Result<Option<ObjectName>, Failure> {
        let read = read_content(repository, &self.name, object).await?;
        let Some(content) = self.note_read(object, read) else { return Ok(None) };
        let keys = repository.keys.clone();
        let series = self.name.clone();
        let (checksum, stored) = compute(move || seal(&keys, &series, &object, content)).await?;
        let new = object.with_checksum(checksum);
        self.write(repository, new, stored).await?;
        Ok(Some(new))
    }

    /// Writes an object unless it is there. The caller may then delete what the object replaces, so the
    /// listing is not proof enough.
    async fn write(
        &mut self,
        repository: &Repository,
        object: ObjectName,
        stored: Bytes,
    ) -> Result<(), Failure> {
        let is_listed = match &object {
            ObjectName::Pack(pack) => self.packs.contains(pack),
            ObjectName::Record(record) => self.records.contains(record),
        };
        if !is_listed
            || self.hidden.contains(&object)
            || read_content(repository, &self.name, object).await?.is_err()
        {
            repository.location.write(self.name.path_of(&object), stored).await?;
            self.insert(object);
        }
        Ok(())
    }

    /// Deletes all versions of an object.
    pub(crate) async fn delete(
        &mut self,
        repository: &Repository,
        object: ObjectName,
    ) -> Result<Deletion, Failure> {
        let deletion = repository.location.delete(self.name.path_of(&object)).await?;
        if deletion == Deletion::Deleted {
            self.note_fault(object, ObjectFault::Gone);
        }
        Ok(deletion)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gaps_are_what_overlapping_stretches_leave_out() {
        let gaps = |stretch, covered: &[Stretch]| find_gaps(stretch, covered.iter().copied());
        assert_eq!(
            gaps((0, 30), &[(2, 10), (3, 5), (10, 12), (20, 25), (40, 50)]),
            [(0, 2), (12, 20), (25, 30)]
        );
        assert_eq!(gaps((4, 11), &[(0, 1), (2, 10), (10, 12)]), []);
        assert_eq!(gaps((0, 0), &[]), []);
    }
}
