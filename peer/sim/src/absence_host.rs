//! What a simulated peer keeps around its real `SequenceLedger`, which finds the transactions that retention
//! has removed everywhere before this peer got them. This is the counterpart of `peer/node/src/absences/`.

use sorcha_peer_core::types::PeerId;
use sorcha_peer_cursors::ledger::{MissedNumbers, SequenceLedger};

use crate::disk::Store;
use crate::queue::Micros;

/// The ledger of a running peer.
#[derive(Debug)]
pub struct AbsenceHost {
    /// The real ledger.
    pub(crate) ledger: SequenceLedger,
    /// Its last result.
    pub missed: MissedNumbers,
    /// The last position of the log when the peer started.
    pub(crate) head_at_start: u64,
    /// The last position of the log when the ledger's last check began.
    pub(crate) head_at_check: u64,
    /// The earliest check that is planned.
    pub(crate) wake: Option<Micros>,
}

impl AbsenceHost {
    /// The ledger of a peer that has just started on this store.
    pub(crate) fn new(me: PeerId, store: &Store) -> Self {
        let head = store.log.head();
        Self {
            ledger: SequenceLedger::new(me, head, store.expected_times.clone()),
            missed: MissedNumbers::default(),
            head_at_start: head,
            head_at_check: head,
            wake: None,
        }
    }
}
