//! Tells from their names which packs of a series are in use, which are left over from a replacement, and
//! which are outdated.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::expire::HeldPositions;
use super::tiers::plan_merges;
use crate::catalog::Series;
use crate::encryption::KeyId;
use crate::names::{ObjectName, PackName};

/// A pack in use, and those that it seems to have replaced. Only their contents can prove that.
#[derive(Debug)]
pub(super) struct LivePack {
    pub(super) name: PackName,
    /// In the order in which they were written. They remain after a kill, or while they are locked.
    pub(super) leftovers: Vec<PackName>,
}

/// What makes the objects of one series outdated.
#[derive(Debug, Clone, Copy)]
pub(super) struct PackRules<'a> {
    /// The objects with erased bodies whose delay has passed.
    pub(super) erased: &'a BTreeSet<ObjectName>,
    pub(super) held: &'a HeldPositions,
    /// The key that encrypts.
    pub(super) key: Option<KeyId>,
}

/// Whether `old` may be deleted once `new` has its content. A replacement has more positions, or else no more
/// transactions and bodies. Two writers with different settings therefore never delete each other's
/// replacements.
pub(super) fn may_replace(new: &PackName, old: &PackName) -> bool {
    if new == old || new.is_partial != old.is_partial {
        false
    } else if (new.after, new.until) == (old.after, old.until) {
        (new.transactions, new.private_bodies) <= (old.transactions, old.private_bodies)
    } else {
        !new.is_partial && new.after <= old.after && old.until <= new.until
    }
}

impl PackRules<'_> {
    /// Whether a pack has erased bodies or expired transactions.
    pub(super) fn has_due_content(&self, pack: &PackName) -> bool {
        self.erased.contains(&ObjectName::Pack(*pack)) || self.held.count_removed(pack) > 0
    }

    /// Whether a pack has such content, or an old key.
    pub(super) fn is_outdated(&self, pack: &PackName) -> bool {
        self.has_due_content(pack) || ObjectName::Pack(*pack).key() != self.key
    }

    /// The packs in use, by position.
    pub(super) fn find_live_packs(&self, series: &Series) -> Vec<LivePack> {
        let mut packs: Vec<PackName> = series.packs.iter().copied().collect();
        packs.sort_by_cached_key(|it| {
            (it.after, Reverse(it.until), it.transactions, it.private_bodies, self.is_outdated(it))
        });
        let mut live: Vec<LivePack> = Vec::new();
        for pack in packs {
            let may_have_shrunk = self.held.count_removed(&pack) > 0 || self.held.ends_within(&pack);
            let replacement = live.iter_mut().rev().take_while(|it| it.name.until > pack.after).find(|it| {
                may_replace(&it.name, &pack) && (may_have_shrunk || pack.transactions <= it.name.transactions)
            });
            match replacement {
                Some(replacement) => replacement.leftovers.push(pack),
                None => live.push(LivePack { name: pack, leftovers: Vec::new() }),
            }
        }
        for pack in &mut live {
            pack.leftovers.sort_by_key(|it| (it.until, Reverse(it.after)));
        }
        live
    }

    /// The groups of small packs that are due to be merged. Partial packs and those that overlap a damaged
    /// one stay as they are, because their names show what is lost.
    pub(super) fn find_merges(&self, series: &Series) -> Vec<Vec<PackName>> {
        let live = self.find_live_packs(series).into_iter().map(|pack| pack.name);
        let overlaps_damage =
            |pack: &PackName| series.damaged_packs().any(|it| it.after < pack.until && pack.after < it.until);
        let packs: Vec<PackName> = live.filter(|pack| !pack.is_partial && !overlaps_damage(pack)).collect();
        plan_merges(&packs).into_iter().map(|merge| packs[merge].to_vec()).collect()
    }
}
