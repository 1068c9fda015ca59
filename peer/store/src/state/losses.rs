//! The transactions that the disk has lost and that have not returned. They count as missing, across restarts, until another peer sends
//! them, a kept file yields them, or an administrator accepts the loss.

use std::collections::BTreeMap;

use roaring::RoaringTreemap;
use sorcha_peer_core::types::TxId;

use super::cursors::Cursors;
use crate::log::change::{LossRecord, LostId};

/// Missing transactions whose ids are remembered: those of two full segments, 6 MB in a snapshot. The lookup may know further ones.
pub(crate) const LOST_IDS_MAX: usize = 1 << 17;

#[derive(Default)]
pub(crate) struct Losses {
    /// The positions that the transactions had.
    pub(crate) missing: RoaringTreemap,
    /// Further transactions may be lost, and their number is not known.
    pub(crate) is_uncounted: bool,
    /// Those that were found missing after the last run had ended, so that no reader has passed their empty positions.
    pub(crate) unseen: RoaringTreemap,
    /// Those that no other peer was known to hold.
    pub(crate) from_outbox: RoaringTreemap,
    /// An entry counts only while its position is missing.
    positions: BTreeMap<TxId, u64>,
    /// What each cursor had acknowledged before the loss. What a cursor acknowledges afterwards is only the gap.
    acknowledged: BTreeMap<String, RoaringTreemap>,
}

impl Losses {
    /// Notes which of these transactions, which were delivered to readers until now, each cursor has acknowledged.
    pub(super) fn note_acknowledged(&mut self, lost: &RoaringTreemap, cursors: &Cursors) {
        let (Some(first), Some(last)) = (lost.min(), lost.max()) else { return };
        for (name, cursor) in cursors.iter() {
            let mut acknowledged = lost.clone();
            for (from, to) in cursor.state.lacks((first, last)) {
                acknowledged.remove_range(from..=to);
            }
            if !acknowledged.is_empty() {
                *self.acknowledged.entry(name.clone()).or_default() |= acknowledged;
            }
        }
    }

    /// A new cursor of this name has acknowledged nothing.
    pub(super) fn forget_cursor(&mut self, name: &str) {
        self.acknowledged.remove(name);
    }

    pub(crate) fn add_ids(&mut self, ids: impl Iterator<Item = (TxId, u64)>) {
        self.positions.retain(|_, position| self.missing.contains(*position));
        self.positions.extend(ids.take(LOST_IDS_MAX - self.positions.len()));
    }

    /// The position that a transaction had, if it is missing and its id is remembered.
    pub(crate) fn position_of(&self, id: &TxId) -> Option<u64> {
        self.positions.get(id).copied().filter(|position| self.missing.contains(*position))
    }

    /// Notes that the transaction of a position has returned. Returns the cursors that had acknowledged it.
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

    /// The record that leads from no losses to these; `None`: there are none.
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
