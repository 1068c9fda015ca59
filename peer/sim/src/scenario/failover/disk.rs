//! The disk of one peer in the failover simulation: its log, its erasures and its cursors (the subscribers'
//! progress). Changes are applied the same way as in the real store, `peer/store`.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use sorcha_peer_core::delivery::{CursorState, StoredErasure};
use sorcha_peer_core::event::StoreFault;
use sorcha_peer_core::failover::{
    Claim, CursorChange, CursorIdentity, CursorReplica, FilterHistory, Replicas, ReplicatedCursor, Selection,
};
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::types::{TxId, WallTime};
use sorcha_peer_cursors::{CursorWrite, RemovedRanges, StoreView, fails_over};

use super::filters::decode_selection;
use super::log::Log;
use super::mix::{Mix, Safeguard};
use super::origins::{PRIVATE_ID, PRIVATE_NAME};
use crate::queue::Micros;

/// More than any history uses.
const CURSORS_MAX: usize = 64;

/// The right of one subscription to serve a cursor.
pub(super) type Tenure = (CursorIdentity, Option<Claim>);

/// Tells a disk from those of other keepers, and from the one that replaces it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct DiskId {
    pub(super) keeper: usize,
    installed_at: Micros,
}

/// The part of a cursor that holds at one keeper only.
#[derive(Debug, Clone, Default)]
pub(super) struct StoredCursor {
    pub(super) state: CursorState,
    pub(super) filter: Option<Bytes>,
    pub(super) created_at: Micros,
    exported_to: u64,
}

#[derive(Debug, Default)]
pub(super) struct Disk {
    pub(super) id: DiskId,
    pub(super) log: Log,
    pub(super) erasures: Vec<StoredErasure>,
    /// The number of the keeper's last start.
    pub(super) incarnation: u64,
    pub(super) cursors: BTreeMap<String, StoredCursor>,
    replicas: Replicas,
    is_member: bool,
    is_partial: bool,
    forgets_filters: bool,
}

impl Disk {
    pub(super) fn new(mix: &Mix, keeper: usize, now: Micros) -> Self {
        Self {
            id: DiskId { keeper, installed_at: now },
            is_member: mix.is_member(keeper),
            is_partial: mix.partial == Some(keeper),
            forgets_filters: mix.without == Some(Safeguard::FilterHistory),
            ..Self::default()
        }
    }

    /// `None`: the cursor does not exist. A local cursor does not count its deletions, so its time of
    /// creation stands for its life.
    pub(super) fn tenure(&self, name: &str) -> Option<Tenure> {
        let local = CursorIdentity { life: self.cursors.get(name)?.created_at, started_unix_ms: 0 };
        let shared = self.replicas.get(name).filter(|_| fails_over(name));
        Some(shared.map_or((local, None), |replica| (replica.identity, replica.claim)))
    }

    /// Returns whether the write applies: no other cursor has replaced the one that it was made for.
    pub(super) fn write(&mut self, name: &str, write: &CursorWrite, now: Micros) -> bool {
        match write {
            CursorWrite::Change(change) => return self.change(name, change, now),
            CursorWrite::Open { position, filter } => {
                let cursor = self.open(name, 0, now);
                cursor.state.add_up_to(*position);
                cursor.filter = Some(filter.clone());
            }
            CursorWrite::Acknowledge(positions) => self.open(name, 0, now).state.merge(positions),
            CursorWrite::Delete => {
                self.cursors.remove(name);
                self.replicas.remove(name);
            }
        }
        true
    }

    fn open(&mut self, name: &str, position: u64, now: Micros) -> &mut StoredCursor {
        let state = CursorState::at(position);
        self.cursors.entry(name.to_owned()).or_insert(StoredCursor {
            state,
            created_at: now,
            ..StoredCursor::default()
        })
    }

    fn change(&mut self, name: &str, change: &CursorChange, now: Micros) -> bool {
        let CursorChange { update, start, positions, exported_to } = change;
        let identity = self.replicas.get(name).map(|present| present.identity);
        if identity > Some(update.identity) {
            return false;
        }
        if identity.is_some_and(|identity| identity != update.identity) {
            self.cursors.remove(name);
        }
        let is_empty = identity == Some(update.identity) && *update == CursorReplica::empty(update.identity);
        let is_recorded = !is_empty && self.merge(name, update);
        if !update.identity.is_deleted() {
            let filter = self.replicas[name].filter.as_ref().map(|filter| filter.encoded.clone());
            let cursor = self.open(name, *start, now);
            cursor.state.merge(positions);
            cursor.filter = filter.or(cursor.filter.take());
            if is_recorded {
                cursor.exported_to = cursor.exported_to.max(*exported_to);
            }
        }
        true
    }

    /// Returns whether the replica has changed.
    fn merge(&mut self, name: &str, update: &CursorReplica) -> bool {
        let present = self.replicas.get(name).map(Arc::as_ref);
        let mut merged = present.cloned().unwrap_or_else(|| CursorReplica::empty(update.identity));
        merged.merge(update);
        if self.forgets_filters {
            merged.history = FilterHistory::default();
        }
        let has_changed = present != Some(&merged);
        if has_changed {
            self.replicas.insert(name.to_owned(), Arc::new(merged));
        }
        has_changed
    }
}

impl StoreView for Disk {
    fn head(&self) -> u64 {
        self.log.head
    }

    fn is_partial(&self) -> bool {
        self.is_partial
    }

    fn cursors_max(&self) -> usize {
        CURSORS_MAX
    }

    fn cursor_names(&self) -> Result<Vec<String>, StoreFault> {
        Ok(self.cursors.keys().cloned().collect())
    }

    fn cursor_state(&self, name: &str) -> Result<Option<CursorState>, StoreFault> {
        Ok(self.cursors.get(name).map(|cursor| cursor.state.clone()))
    }

    fn cursor_filter(&self, name: &str) -> Option<(Selection, Bytes)> {
        let encoded = self.cursors.get(name).filter(|_| !self.forgets_filters)?.filter.clone()?;
        Some((decode_selection(&encoded, self.is_member), encoded))
    }

    fn replica(&self, name: &str) -> Option<Arc<CursorReplica>> {
        self.replicas.get(name).cloned()
    }

    fn replicas(&self) -> Replicas {
        self.replicas.clone()
    }

    fn replicated_cursor(&self, name: &str) -> Option<ReplicatedCursor> {
        let replica = self.replica(name)?;
        let cursor = self.cursors.get(name)?;
        Some(ReplicatedCursor { replica, state: cursor.state.clone(), exported_to: cursor.exported_to })
    }

    fn is_repeat_for(&self, _: &str, _: u64) -> bool {
        false
    }

    fn may_have_removed(&self, from: u64, selection: &Selection) -> bool {
        let removed = self.log.within((from, self.log.head)).iter().take_while(|entry| !entry.is_held());
        removed.map(|entry| entry.transaction.header()).any(|it| selection.matches(&it.origin, &it.register))
    }

    fn removed_ranges(&self) -> Arc<RemovedRanges> {
        Arc::clone(&self.log.removed_ranges)
    }

    fn last_unnumbered(&self) -> u64 {
        0
    }

    fn kept_from(&self) -> BTreeMap<Option<RegisterId>, WallTime> {
        let registers = [None].into_iter().chain(self.is_member.then_some(Some(PRIVATE_ID)));
        registers.map(|register| (register, self.log.find_oldest(register))).collect()
    }

    fn private_id(&self, register: &str) -> Option<RegisterId> {
        (self.is_member && register == PRIVATE_NAME).then_some(PRIVATE_ID)
    }

    fn is_erased(&self, _: RegisterId, id: &TxId) -> bool {
        self.erasures.iter().any(|stored| stored.signed.erasure.ids.contains(id.as_bytes()))
    }

    fn erasures_after(&self, skip: usize, limit: usize) -> Vec<StoredErasure> {
        self.erasures.iter().skip(skip).take(limit).cloned().collect()
    }
}
