//! The *footprint* of a group lists the transactions, cursors, registers and peers that the group writes.
//!
//! The store's contents show a group's changes only after the sync. A further change of a cursor can still
//! join the group, because it reads the cursor's new value from the footprint. Any other operation that may
//! depend on the group's writes *conflicts* with the group, and begins the next one.

use std::collections::{BTreeMap, BTreeSet};

use foldhash::HashSet;
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::types::{PeerId, TxId};
use sorcha_peer_cursors::failover::Replicas;

use crate::log::record::KeyDigest;
use crate::operation::WriteOperation;
use crate::state::cursors::Cursor;

#[derive(Default)]
pub(super) struct Footprint {
    /// The cursors that this group changes, with their new values.
    pub(super) cursors: BTreeMap<String, Cursor>,
    /// The cursor replicas that this group changes, with their new values.
    pub(super) replicas: Replicas,
    /// The idempotency keys that this group stores.
    pub(super) keys: BTreeSet<KeyDigest>,
    pub(super) ids: HashSet<TxId>,
    /// The private registers whose transactions or declarations this group writes.
    pub(super) registers: BTreeSet<RegisterId>,
    /// The private registers whose declarations this group writes.
    pub(super) saved_registers: BTreeSet<RegisterId>,
    /// The peers whose records this group saves or deletes.
    pub(super) peers: BTreeSet<PeerId>,
}

impl Footprint {
    /// Whether `operation` may depend on something that the group writes.
    pub(super) fn conflicts_with(&self, operation: &WriteOperation) -> bool {
        // Whether the group already writes this transaction, or the declarations of its register.
        let is_taken = |id: &TxId, private: Option<RegisterId>| {
            self.ids.contains(id) || private.is_some_and(|register| self.saved_registers.contains(&register))
        };
        match operation {
            WriteOperation::Persist { envelope, .. }
            | WriteOperation::PersistHeader { envelope, .. }
            | WriteOperation::Replace(envelope) => is_taken(&envelope.id(), envelope.header().private),
            WriteOperation::TakeBack(found) => {
                is_taken(&found.envelope.id(), found.envelope.header().private)
            }
            WriteOperation::RemoveFromOutbox(keys) => {
                !self.saved_registers.is_empty() || keys.iter().any(|key| self.ids.contains(&key.id))
            }
            WriteOperation::SaveRegister { update, .. } => self.registers.contains(&update.id),
            WriteOperation::SaveRecord(record) => self.peers.contains(&record.peer),
            WriteOperation::DeleteRecord(peer) => self.peers.contains(peer),
            // These are planned against the footprint's `cursors` and `replicas`, so they see the changes.
            WriteOperation::Acknowledge { .. } | WriteOperation::ChangeCursor(..) => false,
            WriteOperation::Erase { .. }
            | WriteOperation::ListOutbox(_)
            | WriteOperation::ApplyRetention { .. }
            | WriteOperation::Trim { .. }
            | WriteOperation::DeleteCursor(_)
            | WriteOperation::Append(_)
            | WriteOperation::Seal => true,
        }
    }
}
