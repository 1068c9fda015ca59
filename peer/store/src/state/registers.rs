//! The declarations of the private registers that this peer is or was a member of, in their stored form.

use std::collections::BTreeMap;
use std::ops::Bound;

use sorcha_peer_core::participation::Participation;
use sorcha_peer_core::register::{RegisterId, RegisterUpdate};

use crate::log::register_record::RegisterRecord;

/// All stored registers. The core limits their number.
#[derive(Default)]
pub(crate) struct Registers {
    records: BTreeMap<RegisterId, RegisterRecord>,
    /// The id of each register, by its full name.
    ids: BTreeMap<String, RegisterId>,
}

impl Registers {
    /// Replaces the declarations of a register. A record with an empty name removes the register.
    pub(super) fn save(&mut self, record: &RegisterRecord) {
        let Ok(id) = record.id[..].try_into().map(RegisterId) else { return };
        // Free the old name only if it still belongs to this register. A register that replaces this one may
        // have taken the name already.
        if let Some(old) = self.records.remove(&id).filter(|old| self.id_of(&old.name) == Some(id)) {
            self.ids.remove(&old.name);
        }
        if !record.name.is_empty() {
            self.ids.insert(record.name.clone(), id);
            self.records.insert(id, record.clone());
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.records.len()
    }

    /// The private register with this full name.
    pub(crate) fn id_of(&self, name: &str) -> Option<RegisterId> {
        self.ids.get(name).copied()
    }

    pub(crate) fn is_left(&self, id: RegisterId) -> bool {
        self.records.get(&id).is_some_and(|record| record.participation() == Participation::Left)
    }

    pub(crate) fn joined(&self) -> impl Iterator<Item = RegisterId> {
        self.records.keys().copied().filter(|id| !self.is_left(*id))
    }

    /// Decodes the stored declarations of a register.
    pub(crate) fn last_update(&self, id: RegisterId) -> Option<RegisterUpdate> {
        self.records.get(&id)?.to_update()
    }

    /// The registers whose full names sort after `name`, by name.
    pub(crate) fn updates_after(&self, name: &str) -> impl Iterator<Item = RegisterUpdate> {
        self.ids
            .range::<str, _>((Bound::Excluded(name), Bound::Unbounded))
            .filter_map(|(_, id)| self.last_update(*id))
    }

    /// All registers, by id.
    pub(crate) fn records(&self) -> impl Iterator<Item = &RegisterRecord> {
        self.records.values()
    }
}
