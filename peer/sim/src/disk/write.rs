//! The writes that the core and the cursor service hand to a simulated disk.

use std::sync::Arc;

use sorcha_peer_core::envelope::{Envelope, SignedRecord, SyncKey};
use sorcha_peer_core::erasure::{Confirmations, SignedErasure};
use sorcha_peer_core::register::RegisterUpdate;
use sorcha_peer_core::tree::Body;
use sorcha_peer_core::types::{OpId, PeerId};
use sorcha_peer_cursors::{CursorWrite, OperationId};

/// One write on its way to the disk.
#[derive(Debug, Clone)]
pub enum Write {
    /// A transaction; the core gets an answer when it is committed.
    Transaction {
        /// The id of the effect.
        op: OpId,
        /// Header and proof.
        envelope: Arc<Envelope>,
        /// The whole body.
        body: Arc<Body>,
        /// For a transaction submitted at this peer: its idempotency key, which may be empty.
        submitted: Option<String>,
    },
    /// A transaction whose body is erased; the core gets an answer when it is committed.
    Header {
        /// The id of the effect.
        op: OpId,
        /// Header and proof.
        envelope: Arc<Envelope>,
    },
    /// An erasure, which takes the bodies from the transactions that it names; the core gets an answer when
    /// it is committed.
    Erasure {
        /// The id of the effect.
        op: OpId,
        /// What to store.
        erasure: Arc<SignedErasure>,
    },
    /// Replaces the confirmations of a register's erasures.
    Confirmations(Confirmations),
    /// Replaces the envelope of a republished transaction; the core gets an answer when it is committed.
    Replace {
        /// The id of the effect.
        op: OpId,
        /// The envelope with its new signature.
        envelope: Arc<Envelope>,
    },
    /// The declarations of a private register; the core gets an answer when they are committed.
    Register {
        /// The id of the effect.
        op: OpId,
        /// What to store.
        update: Arc<RegisterUpdate>,
    },
    /// Changes nothing; the core gets an answer when it is committed.
    Probe {
        /// The id of the effect.
        op: OpId,
    },
    /// Removes these transactions from the outbox.
    Delivered(Vec<SyncKey>),
    /// Saves a peer's record.
    Remember(Arc<SignedRecord>),
    /// Deletes a peer's record.
    Forget(PeerId),
    /// Changes a cursor; the cursor service gets an answer when that is committed.
    Cursor {
        /// The id of the service's operation; `None` if no service waits for the answer.
        operation: Option<OperationId>,
        /// The name of the cursor.
        name: Arc<str>,
        /// The change.
        write: CursorWrite,
    },
}
