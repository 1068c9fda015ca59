//! The *missing* transactions: those that the disk has lost, and that the store still tries to get back. The
//! store remembers them across restarts.
//!
//! A loss is *settled*, and the transaction no longer missing, when another peer sends it, when it is
//! recovered from a copy of a damaged segment, or when an administrator accepts the loss. In the last case
//! its position stays *lost* (`Positions::lost`), so readers are still told of a gap. A transaction returns
//! to its old position, or to a new one if a reader may have been told of the gap.

use std::collections::BTreeMap;

use roaring::RoaringTreemap;
use sorcha_peer_core::types::TxId;

use super::cursors::{Cursors, name_track, parse_track_name};
use crate::log::change::{LossRecord, LostId};

/// Most missing transactions whose ids are remembered: those of two full segments, which take 6 MB in a
/// snapshot. The lookup may know further ones.
pub(crate) const LOST_IDS_MAX: usize = 1 << 17;

#[derive(Default)]
pub(crate) struct Losses {
    /// The positions that the missing transactions had.
    pub(crate) missing: RoaringTreemap,
    /// Further transactions may be lost, and their number is not known.
    pub(crate) is_uncounted: bool,
    /// The positions whose loss was discovered after the last run of the peer had ended, such as at this
    /// start. No reader has been told of a gap there, so the transactions can return to these positions.
    pub(crate) unseen: RoaringTreemap,
    /// The missing positions whose transactions were in the outbox.
    pub(crate) from_outbox: RoaringTreemap,
    /// The position of each missing transaction whose id is known. Entries of settled losses may linger, and
    /// count only while their position is in `missing`.
    positions: BTreeMap<TxId, u64>,
    /// For each track of a cursor, the missing positions that it had acknowledged before the loss. If such a
    /// transaction returns to a new position, the cursor skips it, so that its subscriber does not get it
    /// twice. A later acknowledgement does not count, because it acknowledges only the gap and not the
    /// transaction.
    acknowledged: BTreeMap<String, RoaringTreemap>,
}

impl Losses {
    /// Notes which of the `lost` positions each cursor has acknowledged. Pass only positions that were
    /// readable until now: a cursor that passes a position after its loss has acknowledged only the gap.
    pub(super) fn note_acknowledged(&mut self, lost: &RoaringTreemap, cursors: &Cursors) {
        let (Some(first), Some(last)) = (lost.min(), lost.max()) else { return };
        for (name, cursor) in cursors.iter() {
            for track in cursor.positions.tracks() {
                let mut acknowledged = lost.clone();
                for (from, to) in cursor.positions.get(track).lacks((first, last)) {
                    acknowledged.remove_range(from..=to);
                }
                if !acknowledged.is_empty() {
                    *self.acknowledged.entry(name_track(name, track)).or_default() |= acknowledged;
                }
            }
        }
    }

    /// Forgets what a cursor had acknowledged, because a new cursor takes its name.
    pub(super) fn forget_cursor(&mut self, name: &str) {
        self.acknowledged.retain(|track, _| parse_track_name(track).0 != name);
    }

    /// Remembers the ids of missing transactions with their positions, up to `LOST_IDS_MAX` in all.
    pub(crate) fn add_ids(&mut self, ids: impl Iterator<Item = (TxId, u64)>) {
        self.positions.retain(|_, position| self.missing.contains(*position));
        self.positions.extend(ids.take(LOST_IDS_MAX - self.positions.len()));
    }

    /// The position that a transaction had, if it is missing and its id is remembered.
    pub(crate) fn position_of(&self, id: &TxId) -> Option<u64> {
        self.positions.get(id).copied().filter(|position| self.missing.contains(*position))
    }

    /// Notes that the transaction of a position has returned. Returns the tracks that had acknowledged it.
    /// If the transaction has a new position, the caller makes these tracks skip that position.
    pub(super) fn settle(&mut self, position: u64) -> Vec<String> {
        if !self.missing.remove(position) {
            return Vec::new();
        }
        self.unseen.remove(position);
        self.from_outbox.remove(position);
        let cursors = self.acknowledged.iter_mut();
        let names = cursors.filter_map(|(name, set)| set.remove(position).then(|| name.clone())).collect();
        if self.missing.is_empty() {
            *self = Self { is_uncounted: self.is_uncounted, ..Self::default() };
        }
        names
    }

    /// Adds the losses in a record, and then removes those that the record settles.
    pub(super) fn apply(&mut self, record: &LossRecord) {
        self.missing |= record.missing.decode_positions();
        self.unseen |= record.unseen.decode_positions();
        self.from_outbox |= record.from_outbox.decode_positions();
        for (name, positions) in &record.acknowledged {
            *self.acknowledged.entry(name.clone()).or_default() |= positions.decode_positions();
        }
        let settled = record.settled.decode_positions();
        let sets = [&mut self.missing, &mut self.unseen, &mut self.from_outbox];
        sets.into_iter().chain(self.acknowledged.values_mut()).for_each(|set| *set -= &settled);
        self.acknowledged.retain(|_, positions| !positions.is_empty());
        self.add_ids(record.ids.iter().filter_map(|lost| Some((TxId::from_slice(&lost.id)?, lost.position))));
        self.is_uncounted = record.is_uncounted.unwrap_or(self.is_uncounted);
    }

    /// The record that rebuilds these losses from an empty state, for a snapshot. `None`: there are no
    /// losses.
    pub(super) fn to_record(&self) -> Option<LossRecord> {
        let ids = self.positions.iter().filter(|(_, position)| self.missing.contains(**position));
        (self.is_uncounted || !self.missing.is_empty()).then(|| LossRecord {
            missing: (&self.missing).into(),
            unseen: (&self.unseen).into(),
            from_outbox: (&self.from_outbox).into(),
            ids: ids.map(|(id, position)| LostId::from((*id, *position))).collect(),
            acknowledged: self.acknowledged.iter().map(|(name, set)| (name.clone(), set.into())).collect(),
            is_uncounted: Some(self.is_uncounted),
            ..LossRecord::default()
        })
    }
}
