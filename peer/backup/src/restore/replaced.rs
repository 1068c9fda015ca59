//! Finds the packs that a restore need not read, because another pack has replaced them. A locked bucket
//! keeps hundreds of those.
//!
//! Names only suggest a replacement: a second writer may have copied the same positions after the peer had
//! removed some. The content of the larger pack decides.

use std::cmp::Reverse;

use crate::journal::ErasedIds;
use crate::names::PackName;
use crate::pack::Pack;

/// A pack, and the packs whose positions lie within its own.
#[derive(Debug)]
pub(super) struct PackGroup {
    pub(super) outer: PackName,
    pub(super) inner: Vec<PackName>,
}

impl PackGroup {
    /// Groups the packs of one series, by position. A partial pack is always alone.
    pub(super) fn arrange(packs: impl Iterator<Item = PackName>) -> Vec<Self> {
        let (partial, mut complete): (Vec<PackName>, Vec<PackName>) = packs.partition(|pack| pack.is_partial);
        complete
            .sort_by_key(|pack| (pack.after, Reverse((pack.until, pack.transactions)), pack.private_bodies));
        let mut groups: Vec<Self> = Vec::new();
        for pack in complete {
            match groups.last_mut() {
                Some(group) if pack.until <= group.outer.until => group.inner.push(pack),
                _ => groups.push(Self { outer: pack, inner: Vec::new() }),
            }
        }
        groups.extend(partial.into_iter().map(|outer| Self { outer, inner: Vec::new() }));
        groups.sort_by_key(|group| group.outer);
        groups
    }

    /// Whether the content of the outer pack has all that the inner packs can add to a restore.
    pub(super) fn is_covered_by(&self, content: &Pack, erased: &ErasedIds) -> bool {
        let restorable =
            content.transactions().filter(|(envelope, one)| one.body.is_some() || erased.covers(envelope));
        let mut positions: Vec<u64> = restorable.map(|(_, one)| one.position).collect();
        positions.sort_unstable();
        positions.dedup();
        let count_up_to = |last: u64| positions.partition_point(|position| *position <= last);
        self.inner.iter().all(|pack| {
            count_up_to(pack.until) - count_up_to(pack.after) >= pack.transactions as usize
                && content.batch.removed.iter().all(|run| run.last <= pack.after || pack.until < run.first)
        })
    }
}
