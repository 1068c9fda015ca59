//! The write operations that `Store` queues for the writer thread, and their results.

use std::collections::BTreeSet;
use std::sync::Arc;

use sorcha_peer_core::envelope::{Envelope, SignedRecord, SyncKey};
use sorcha_peer_core::erasure::SignedErasure;
use sorcha_peer_core::event::{OutboxList, RetentionLimits, RetentionStep, StoreFault};
use sorcha_peer_core::register::{RegisterId, RegisterUpdate};
use sorcha_peer_core::tree::Body;
use sorcha_peer_core::types::{PeerId, TxId, WallTime};
use sorcha_peer_cursors::delivery::CursorState;

use crate::filter::CursorFilter;
use crate::log::change::LossRecord;
use crate::log::record::{Record, Transaction};
use crate::types::{CursorChange, Source};

/// A callback that receives the result of an operation, once the operation is durable or refused. It usually
/// runs on the writer thread, and must not block.
pub type Reply<T> = Box<dyn FnOnce(Result<T, StoreFault>) + Send>;

pub(crate) enum WriteOperation {
    Persist {
        envelope: Arc<Envelope>,
        body: Arc<Body>,
        source: Source,
        received: WallTime,
    },
    /// Replaces the envelope of a transaction by that of a later publication.
    Replace(Arc<Envelope>),
    /// Stores a transaction whose body is erased.
    PersistHeader {
        envelope: Arc<Envelope>,
        received: WallTime,
    },
    /// Stores an erasure, and replaces the records of its transactions by ones without their bodies.
    Erase {
        erasure: Arc<SignedErasure>,
        received: WallTime,
    },
    /// Stores a lost transaction that was recovered from a copy of a damaged segment in `damaged/`. The
    /// transaction carries the position that it had.
    TakeBack(Box<Transaction>),
    /// Lists at most this many transactions of the outbox, the oldest first.
    ListOutbox(usize),
    /// Takes transactions out of the outbox, because other peers hold them.
    RemoveFromOutbox(Vec<SyncKey>),
    /// Runs one step of retention, which removes a limited number of transactions. `limits` apply to the open
    /// registers. `private` lists private registers, each with the time before which its transactions are
    /// removed.
    ApplyRetention {
        limits: RetentionLimits,
        private: Vec<(RegisterId, WallTime)>,
    },
    /// Removes these transactions of a private register, if they were published before `before`.
    Trim {
        register: RegisterId,
        before: WallTime,
        ids: BTreeSet<TxId>,
    },
    /// Stores the declarations of a private register, and sets aside or restores its transactions. `own` is
    /// the id of this peer, whose transactions return to the outbox if they are set aside.
    SaveRegister {
        update: Arc<RegisterUpdate>,
        own: Option<PeerId>,
    },
    /// Acknowledges positions of a cursor, and creates the cursor if needed. `filter` is set when a
    /// subscription starts.
    Acknowledge {
        name: String,
        state: CursorState,
        filter: Option<CursorFilter>,
    },
    /// Changes the cursor with this name together with its replica.
    ChangeCursor(String, Box<CursorChange>),
    DeleteCursor(String),
    SaveRecord(Arc<SignedRecord>),
    DeleteRecord(PeerId),
    /// Appends ready-made records without checking them, such as those of a start, a repair or an import.
    Append(Vec<Record>),
    /// Seals the open segment, and begins the next.
    Seal,
}

impl WriteOperation {
    /// The operation that updates the list of transactions that the disk has lost.
    pub(crate) fn record_losses(losses: LossRecord) -> Self {
        Self::Append(vec![Record::Change(losses.into())])
    }

    /// Whether this saves or deletes the record of another peer. A crash may undo such an operation without
    /// harm, because the other peers send their records again.
    pub(crate) fn is_peer_record(&self) -> bool {
        matches!(self, Self::SaveRecord(_) | Self::DeleteRecord(_))
    }

    /// Estimates the bytes that the operation takes in the queue, which is also about what it writes. The
    /// added constants stand for fixed overhead.
    pub(crate) fn bytes(&self) -> usize {
        let bytes_of = |envelope: &Envelope| envelope.signed().len() + envelope.certificate().len() + 256;
        match self {
            Self::Persist { envelope, body, .. } => body.bytes().len() + bytes_of(envelope),
            Self::Replace(envelope) | Self::PersistHeader { envelope, .. } => bytes_of(envelope),
            Self::TakeBack(found) => found.envelope.header().body_bytes as usize + bytes_of(&found.envelope),
            // For each erased id, the transaction's header is written again without the body.
            Self::Erase { erasure, .. } => 2048 + 512 * erasure.erasure.ids.len(),
            Self::Acknowledge { name, state, .. } => name.len() + 64 + 16 * state.ahead.len(),
            Self::ChangeCursor(name, change) => {
                let tracks = change.update.tracks();
                let streams =
                    tracks.flat_map(|(_, track)| track.acknowledged.iter().chain(track.missed.iter()));
                let entries = change.update.parked.iter().count() + streams.count();
                name.len() + 256 + 16 * change.positions.ahead.len() + 128 * entries
            }
            Self::DeleteCursor(name) => name.len() + 64,
            Self::SaveRecord(record) => record.signed.len() + record.certificate.len() + 256,
            Self::RemoveFromOutbox(keys) => 48 * keys.len() + 64,
            Self::ApplyRetention { private, .. } => 24 * private.len() + 64,
            Self::Trim { ids, .. } => 32 * ids.len() + 64,
            Self::SaveRegister { update, .. } => {
                let declarations = update
                    .declarations
                    .iter()
                    .map(|declaration| declaration.signed.len() + declaration.certificate.len() + 256);
                declarations.sum::<usize>() + 64 * update.last_valid.len() + 256
            }
            // The size of these need not be exact: their callers send few, or wait for each before they send
            // the next.
            Self::Append(_) | Self::Seal | Self::ListOutbox(_) | Self::DeleteRecord(_) => 64,
        }
    }
}

/// The result of an operation that is durable.
pub(crate) enum Outcome {
    /// The result of an operation that has nothing to report.
    Done,
    /// The position of the transaction in the log, which an earlier operation may have stored. For
    /// `SaveRegister`, the last assigned position.
    Position(u64),
    /// `ChangeCursor` has changed the cursor, `DeleteCursor` has deleted it, or `TakeBack` has stored the
    /// transaction.
    Applied,
    /// `ChangeCursor` has found that another cursor has taken the name, `DeleteCursor` has found no such
    /// cursor, or `TakeBack` has found that the transaction is no longer wanted.
    Ignored,
    /// The erasure is stored. `had_body`: the store had at least one of the bodies.
    Erased {
        had_body: bool,
    },
    Outbox(OutboxList),
    Retention(RetentionStep),
}

/// Each kind of operation has fixed kinds of outcome, so the methods `into_*` panic for any other.
impl Outcome {
    pub(crate) fn applied_if(is_applied: bool) -> Self {
        if is_applied { Self::Applied } else { Self::Ignored }
    }

    pub(crate) fn is_applied(&self) -> bool {
        matches!(self, Self::Applied)
    }

    pub(crate) fn into_position(self) -> u64 {
        let Self::Position(position) = self else { unreachable!("the operation returns a position") };
        position
    }

    pub(crate) fn into_outbox(self) -> OutboxList {
        let Self::Outbox(outbox) = self else { unreachable!("the operation lists the outbox") };
        outbox
    }

    pub(crate) fn into_retention(self) -> RetentionStep {
        let Self::Retention(step) = self else { unreachable!("the operation is a step of retention") };
        step
    }
}
