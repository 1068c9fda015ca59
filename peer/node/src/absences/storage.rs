//! Gives the ledger of missed transactions access to the peer's store, and to the file `expected.json`, in
//! which it keeps since when this peer expects the transactions of each register.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use sorcha_peer_core::event::StoreFault;
use sorcha_peer_core::register::{RegisterId, TransactionNumber};
use sorcha_peer_core::types::{PeerId, WallTime};
use sorcha_peer_cursors::RemovedRanges;
use sorcha_peer_cursors::ledger::{ExpectedTimes, LedgerData, LedgerRead, LedgerStore};
use sorcha_peer_store::Store;
use sorcha_state_file::{Format, OnDamage, OnFailedWrite, Policy, StateFile};

const EXPECTED_FILE: &str = "expected.json";
/// Without the file, the peer expects transactions from its next start on. The ledger repeats a failed write.
const POLICY: Policy<ExpectedTimes> = Policy {
    format: Format::PRETTY_JSON,
    mode: 0o600,
    on_damage: OnDamage::Ignore,
    on_failed_write: OnFailedWrite::Log(|error| {
        tracing::debug!(%error, "cannot save since when transactions are expected");
    }),
};

pub(super) fn open_expected_file(state_directory: &Path) -> StateFile<ExpectedTimes> {
    StateFile::new(state_directory.join(EXPECTED_FILE), POLICY)
}

/// The store as the ledger sees it.
#[derive(Debug, Clone)]
pub(super) struct LedgerStorage(pub(super) Store);

impl LedgerStorage {
    /// Performs a read. It blocks the thread.
    pub(super) fn read(&self, read: LedgerRead) -> Result<LedgerData, StoreFault> {
        let store = &self.0;
        Ok(match read {
            LedgerRead::Summary { position, limit } => {
                // The numbers are in the index, and are useful even if this transaction is damaged.
                let last = store.transactions_around(position, 1, 0).unwrap_or_default();
                LedgerData::Summary {
                    highest: store.highest_numbers_until(position, limit)?,
                    last_received: last.first().map(|stored| stored.received),
                }
            }
            LedgerRead::Arrivals { positions, limit } => {
                LedgerData::Arrivals(store.dated_numbers_in(positions, limit)?)
            }
            LedgerRead::Held(last_numbers) => LedgerData::Held(store.held_numbers_up_to(&last_numbers)?),
        })
    }
}

impl LedgerStore for LedgerStorage {
    fn head(&self) -> u64 {
        *self.0.head().borrow()
    }

    fn removed_ranges(&self) -> Arc<RemovedRanges> {
        self.0.removed_ranges()
    }

    fn last_removed_open(&self) -> Vec<(PeerId, RegisterId, WallTime)> {
        self.0.last_removed_open()
    }

    fn last_unnumbered(&self) -> u64 {
        self.0.last_unnumbered()
    }

    fn kept_from(&self) -> BTreeMap<Option<RegisterId>, WallTime> {
        self.0.kept_from()
    }

    fn oldest_open(&self) -> Option<WallTime> {
        self.0.stats().oldest
    }

    fn last_valid(&self, register: RegisterId, origin: PeerId) -> Option<TransactionNumber> {
        self.0.last_valid(register, origin)
    }
}
