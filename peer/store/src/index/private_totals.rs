//! The totals of each private register over all segments of the log, kept in memory. Members compare their
//! registers every few seconds, and retention checks them as often. Without these totals, both would have to
//! query every segment for every register.

use std::collections::BTreeMap;

use sorcha_peer_core::message::Fingerprint;
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::types::WallTime;

use super::entry::Row;
use super::table_format::Times;
use super::view::View;
use crate::error::StoreError;
use crate::log::record::Visibility;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PrivateTotal {
    /// The fingerprint of the held transactions.
    pub(crate) held: Fingerprint,
    /// The number of transactions that are set aside.
    pub(crate) set_aside: u64,
    /// No transaction that is held or set aside was published before this time.
    pub(crate) oldest: WallTime,
}

impl Default for PrivateTotal {
    fn default() -> Self {
        Self { held: Fingerprint::default(), set_aside: 0, oldest: Times::NEVER }
    }
}

impl PrivateTotal {
    pub(crate) fn is_empty(&self) -> bool {
        self.held.count == 0 && self.set_aside == 0
    }
}

#[derive(Default, PartialEq, Eq)]
pub(crate) struct PrivateTotals(BTreeMap<RegisterId, PrivateTotal>);

impl PrivateTotals {
    pub(crate) fn count(view: &View) -> Result<Self, StoreError> {
        let mut totals = Self::default();
        for part in view.parts().iter().filter(|part| part.totals.private_bytes > 0) {
            let indices = part.table().private_labels()?;
            let labels = part.table().label_rows(indices.clone())?;
            // If readers get all rows of a part, the totals in its labels are exact and no row is read.
            if part.is_whole() {
                for label in labels {
                    let total = totals.0.entry(label.register.id).or_default();
                    total.held.merge(&label.fingerprint);
                    total.oldest = total.oldest.min(label.oldest);
                }
                continue;
            }
            part.scan_kept(|row, label| {
                // The labels of open registers come before `indices`.
                let Some(index) = label.checked_sub(indices.start) else { return };
                let is_held = part.held.contains(row.position);
                let visibility = if is_held { Visibility::Held } else { Visibility::SetAside };
                totals.add(labels[index as usize].register.id, &row, visibility);
            })?;
        }
        Ok(totals)
    }

    pub(crate) fn get(&self, register: RegisterId) -> PrivateTotal {
        self.0.get(&register).copied().unwrap_or_default()
    }

    pub(crate) fn add(&mut self, register: RegisterId, row: &Row, visibility: Visibility) {
        let total = self.0.entry(register).or_default();
        total.oldest = total.oldest.min(row.key.published);
        match visibility {
            Visibility::Held => total.held.add(&row.key.id),
            Visibility::SetAside => total.set_aside += 1,
        }
    }

    pub(crate) fn remove(&mut self, register: RegisterId, row: &Row, visibility: Visibility) {
        let Some(total) = self.0.get_mut(&register) else { return };
        match visibility {
            Visibility::Held => total.held.remove(&row.key.id),
            Visibility::SetAside => total.set_aside -= 1,
        }
        if total.is_empty() {
            self.0.remove(&register);
        }
    }

    /// Notes the exact time of a register's oldest transaction, which retention has found.
    pub(crate) fn set_oldest(&mut self, register: RegisterId, oldest: WallTime) {
        if let Some(total) = self.0.get_mut(&register) {
            total.oldest = oldest;
        }
    }
}
