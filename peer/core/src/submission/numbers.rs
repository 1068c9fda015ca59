//! Gives submitted transactions their sequence numbers, which restart at 1 with each start of the peer. A
//! transaction of an open register gets two: one among all open registers, and one within its register. A
//! transaction of a private register is numbered only within its register.
//!
//! Other peers take a gap in the numbers for a missing transaction, so the numbers of a failed submission are
//! used again. The number within an open register serves the peers that hold only some of the open registers.

use std::collections::{BTreeMap, BTreeSet};

use crate::data::register::{RegisterId, RegisterKind};

/// Maximum number of open registers with a counter of their own, about 1 MB of memory. Transactions of
/// further registers get `register_sequence` 0.
const OPEN_SERIES_MAX: usize = 16_384;

/// A counter that hands out numbers from 1, and reuses freed numbers first.
#[derive(Debug, Default)]
struct NumberPool {
    last: u64,
    /// Numbers up to `last` that no transaction uses.
    free: BTreeSet<u64>,
}

impl NumberPool {
    fn take(&mut self) -> u64 {
        self.free.pop_first().unwrap_or_else(|| {
            self.last += 1;
            self.last
        })
    }
}

/// The numbers of one transaction, as in its header.
#[derive(Debug, Clone, Copy)]
pub(super) struct Numbers {
    /// The number among all open registers, or within the private register.
    pub(super) sequence: u64,
    /// The number within the open register; 0 for a private register, and beyond `OPEN_SERIES_MAX`.
    pub(super) register_sequence: u64,
    register: RegisterId,
    kind: RegisterKind,
}

/// All counters since the peer started.
#[derive(Debug, Default)]
pub(super) struct Numbering {
    /// The counter that all open registers share.
    open: NumberPool,
    per_open_register: BTreeMap<RegisterId, NumberPool>,
    per_private_register: BTreeMap<RegisterId, NumberPool>,
}

impl Numbering {
    /// Takes the lowest free numbers for a transaction. `private`: the id of its register, if that is
    /// private; `label`: the register's name.
    pub(super) fn take(&mut self, private: Option<RegisterId>, label: &str) -> Numbers {
        if let Some(register) = private {
            let sequence = self.per_private_register.entry(register).or_default().take();
            return Numbers { sequence, register_sequence: 0, register, kind: RegisterKind::Private };
        }
        let register = RegisterId::of_open(label);
        let has_series =
            self.per_open_register.len() < OPEN_SERIES_MAX || self.per_open_register.contains_key(&register);
        let register_sequence =
            if has_series { self.per_open_register.entry(register).or_default().take() } else { 0 };
        Numbers { sequence: self.open.take(), register_sequence, register, kind: RegisterKind::Open }
    }

    /// Frees the numbers of a submission that is certainly not stored. After a device error it may be stored,
    /// so the caller keeps those numbers in use.
    pub(super) fn free(&mut self, numbers: Option<Numbers>) {
        let Some(Numbers { sequence, register_sequence, register, kind }) = numbers else { return };
        if kind == RegisterKind::Private {
            self.per_private_register.entry(register).or_default().free.insert(sequence);
            return;
        }
        self.open.free.insert(sequence);
        if let Some(series) = self.per_open_register.get_mut(&register) {
            series.free.insert(register_sequence);
        }
    }
}
