//! The *state* of a store: everything that the log records apart from the transactions themselves. It is kept
//! in memory, changes when a durable record is applied, and is written to a [`snapshot`] with each new
//! segment.

pub(crate) mod cursors;
pub(crate) mod erasures;
pub(crate) mod losses;
pub(crate) mod positions;
mod reasons;
pub(crate) mod registers;
pub(crate) mod removed;
pub(crate) mod snapshot;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use roaring::RoaringTreemap;
use sorcha_peer_core::envelope::SignedRecord;
use sorcha_peer_core::participation::Participation;
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::types::{PeerId, TxId, WallTime};

use self::cursors::Cursors;
use self::erasures::Erasures;
use self::losses::Losses;
use self::positions::Positions;
use self::reasons::ReasonFiles;
use self::registers::Registers;
use self::removed::Removed;
use crate::filter::CursorFilter;
use crate::log::change::{Change, PeerRecord, PositionSet, RegisterChange, ReplicaRecord, Summary};
use crate::log::record::Placement;

#[derive(Default)]
pub(crate) struct State {
    pub(crate) positions: Positions,
    /// The positions of the transactions in the outbox. This peer's own transactions also return here when
    /// they are set aside.
    pub(crate) outbox: RoaringTreemap,
    /// An import could not read the old store's outbox. The next start of the peer rebuilds it, because only
    /// then does the store know which transactions are the peer's own.
    pub(crate) is_outbox_lost: bool,
    /// Retention has removed all open transactions that were published before this time, except those in the
    /// outbox.
    pub(crate) floor: WallTime,
    /// The floor has risen in memory since it was last written to the log.
    pub(crate) is_floor_unrecorded: bool,
    /// When the floor was last lowered on request, by `Store::accept_expired`. The core ignores what
    /// declarations say has expired before this time.
    pub(crate) accepts_expired_before: WallTime,
    pub(crate) incarnation: u64,
    /// The lifetime of idempotency keys in the last run.
    pub(crate) key_age_ms: u64,
    pub(crate) cursors: Cursors,
    pub(crate) registers: Registers,
    pub(crate) erasures: Erasures,
    /// Tracks the texts that say why a transaction was parked. Such a *reason* may quote an erased body.
    pub(crate) reasons: ReasonFiles,
    /// What is remembered of the transactions that retention has removed.
    pub(crate) removed: Removed,
    pub(crate) losses: Losses,
    /// The encoded records of other peers. After a restart, they let the peer find its network without its
    /// bootstrap addresses.
    peers: BTreeMap<PeerId, Bytes>,
}

impl State {
    /// Applies the record of a transaction. If the transaction has moved from an earlier position, it keeps
    /// its place in the outbox. If it was lost there, cursors that had acknowledged it skip the new position.
    pub(crate) fn add_transaction(&mut self, position: u64, placement: Placement) {
        let mut enters_outbox = placement.enters_outbox;
        if let Some(earlier) = placement.moved_from {
            self.positions.vacate(earlier);
            enters_outbox |= self.outbox.remove(earlier);
            for track in self.losses.settle(earlier) {
                self.cursors.skip(&track, position);
            }
        }
        self.losses.settle(position);
        self.positions.add(position, placement.visibility());
        if enters_outbox {
            self.outbox.insert(position);
        }
    }

    /// Applies a durable record that is not a transaction. The writer, the replay at a start and the loading
    /// of a snapshot all use this.
    pub(crate) fn apply(&mut self, change: &Change) {
        match change {
            Change::BeginSegment(begin) => self.positions.raise_head(begin.head),
            Change::BeginRun(run) => {
                self.positions.begin_run(run.last_position, run.head);
                self.incarnation = self.incarnation.max(run.incarnation);
                self.key_age_ms = run.key_age_ms;
                self.outbox |= run.outbox.decode_positions();
                self.is_outbox_lost = false;
                // From now on, readers may be told of gaps at the lost positions, so a later start must not
                // reserve those positions for the returning transactions.
                self.losses.unseen.clear();
            }
            Change::Remove(removal) => {
                self.remove(&removal.positions.decode_positions());
                self.floor = WallTime::from_unix_ms(removal.floor_unix_ms);
                self.is_floor_unrecorded = false;
                self.removed.add(&removal.labels, &removal.numbers, removal.ranges.as_ref());
            }
            Change::Lose(positions) => self.lose(&positions.decode_positions()),
            Change::LeaveOutbox(positions) => {
                let positions = positions.decode_positions();
                self.outbox -= &positions;
                // A transaction that is set aside is deleted when it leaves the outbox.
                self.positions.set_aside -= positions;
            }
            Change::SaveCursor(record) => {
                // A new cursor must not inherit which lost transactions an earlier one of its name had
                // acknowledged.
                if self.cursors.get(&record.name).is_none() {
                    self.losses.forget_cursor(&record.name);
                }
                self.cursors.save(record);
            }
            Change::MergeReplica(record) => self.merge_replica(record),
            Change::DeleteCursor(name) => self.cursors.delete(name),
            Change::SavePeer(PeerRecord { peer, record }) => {
                if let Some(peer) = PeerId::from_slice(peer) {
                    self.peers.insert(peer, Bytes::copy_from_slice(record));
                }
            }
            Change::DeletePeer(peer) => {
                if let Some(peer) = PeerId::from_slice(peer) {
                    self.peers.remove(&peer);
                }
            }
            Change::SaveRegister(change) => {
                self.registers.save(&change.register);
                self.positions.move_aside(&change.set_aside.decode_positions());
                self.outbox |= change.returned.decode_positions() & &self.positions.set_aside;
                // The peer has left the register: forget its removed sequence numbers and its reasons.
                if change.register.participation() == Participation::Left {
                    self.removed.forget_ranges(&change.register.id);
                    self.erase_reasons();
                }
            }
            Change::SaveErasure(record) => {
                self.erasures.save(record);
                self.erase_reasons();
            }
            Change::SaveConfirmations(encoded) => self.erasures.save_confirmations(encoded),
            Change::AcceptExpired(unix_ms) => {
                self.floor = WallTime::default();
                self.is_floor_unrecorded = false;
                self.accepts_expired_before = WallTime::from_unix_ms(*unix_ms);
            }
            Change::Restore(summary) => self.restore(summary),
        }
    }

    /// Whether nothing of a transaction's body may be kept: it is erased, or this peer has left its register.
    pub(crate) fn forbids_body(&self, register: RegisterId, id: &TxId) -> bool {
        self.erasures.find(register, id).is_some() || self.registers.is_left(register)
    }

    fn merge_replica(&mut self, record: &ReplicaRecord) {
        let Ok((name, update)) = sorcha_peer_wire::decode_replica(&record.update) else { return };
        self.cursors.merge_replica(&name, &update, record);
        if update.parked.with_private_reason().next().is_some() {
            self.reasons.note_reason();
        }
        // Older records may still have the reasons of erased transactions.
        if update.parked.with_private_reason().any(|(register, id)| self.forbids_body(register, id)) {
            self.erase_reasons();
        }
    }

    /// Removes the reasons of all parked transactions whose bodies must not be kept.
    fn erase_reasons(&mut self) {
        let mut cursors = std::mem::take(&mut self.cursors);
        let registers = cursors.erase_reasons(|register, id| self.forbids_body(register, id));
        self.cursors = cursors;
        self.reasons.erased_in.extend(registers);
    }

    pub(crate) fn remove(&mut self, positions: &RoaringTreemap) {
        self.positions.held -= positions;
        self.positions.set_aside -= positions;
        self.outbox -= positions;
    }

    /// Takes transactions whose records are damaged or gone out of the store. They become missing, so the
    /// store tries to get them back. Their positions become lost, so readers are told of a gap, unless a
    /// position was already vacated.
    pub(crate) fn lose(&mut self, positions: &RoaringTreemap) {
        self.losses.note_acknowledged(&(positions & &self.positions.held), &self.cursors);
        self.losses.missing |= positions;
        self.losses.from_outbox |= positions & &self.outbox;
        self.remove(positions);
        self.positions.lost |= positions - &self.positions.vacated;
        self.positions.raise_head(positions.max().unwrap_or(0));
    }

    /// Adds a summary, such as that of a snapshot or an imported store, to the state.
    fn restore(&mut self, summary: &Summary) {
        self.positions.restore(summary);
        if let Some(losses) = &summary.losses {
            self.losses.apply(losses);
        }
        self.reasons.clean |= summary.without_reasons.as_ref().map_or_default(PositionSet::decode_positions);
        self.outbox |= summary.outbox.decode_positions();
        self.is_outbox_lost |= summary.is_outbox_lost;
        self.floor = self.floor.max(WallTime::from_unix_ms(summary.floor_unix_ms));
        self.incarnation = self.incarnation.max(summary.incarnation);
        self.key_age_ms = self.key_age_ms.max(summary.key_age_ms);
        self.removed.add(&summary.removed_labels, &summary.removed_numbers, summary.removed_ranges.as_ref());
    }

    /// The changes that turn an empty state into this one.
    pub(crate) fn to_changes(&self) -> Vec<Change> {
        let summary = Summary {
            incarnation: self.incarnation,
            floor_unix_ms: self.floor.as_unix_ms(),
            key_age_ms: self.key_age_ms,
            outbox: (&self.outbox).into(),
            is_outbox_lost: self.is_outbox_lost,
            removed_labels: self.removed.labels(),
            removed_numbers: self.removed.numbers(),
            removed_ranges: Some(self.removed.to_ranges_record()),
            without_reasons: Some((&self.reasons.clean).into()),
            ..self.positions.to_summary()
        };
        let peer = |(peer, record): (&PeerId, &Bytes)| {
            Change::SavePeer(PeerRecord { peer: peer.as_bytes().to_vec(), record: record.to_vec() })
        };
        let register = |register| {
            let set_aside = PositionSet::default();
            let returned = PositionSet::default();
            Change::SaveRegister(Box::new(RegisterChange { register, set_aside, returned }))
        };
        // `AcceptExpired` resets the floor, so it must precede the summary, which raises the floor again.
        let accepted = Change::AcceptExpired(self.accepts_expired_before.as_unix_ms());
        let mut changes = vec![accepted, Change::Restore(Box::new(summary))];
        changes.extend(self.erasures.to_changes());
        changes.extend(self.cursors.to_changes());
        // The losses must follow the cursors, because creating a cursor clears what the losses say it has
        // acknowledged.
        changes.extend(self.losses.to_record().map(Change::from));
        changes.extend(self.peers.iter().map(peer));
        changes.extend(self.registers.records().cloned().map(register));
        changes
    }

    /// Whether a subscriber with this filter may have missed a transaction at or after `from`: because
    /// retention has removed it, the disk has lost it, or another store has assigned that position.
    pub(crate) fn may_have_removed(&self, from: u64, filter: &CursorFilter) -> bool {
        self.may_have_removed_except(from, filter, |_, _, _| false)
    }

    /// Like `may_have_removed`, but ignores the transactions for which `is_passed` is true. `is_passed` gets
    /// an origin, a register, and the last position at which retention has removed a transaction of that
    /// origin in that register.
    pub(crate) fn may_have_removed_except(
        &self,
        from: u64,
        filter: &CursorFilter,
        is_passed: impl Fn(&PeerId, &str, u64) -> bool,
    ) -> bool {
        self.positions.is_foreign(from)
            || self.positions.lost.max() >= Some(from)
            || self.removed.has_match(from, filter, |name| self.registers.id_of(name).is_some(), is_passed)
    }

    /// Idempotency keys that were accepted before the returned time have expired. The added millisecond makes
    /// a key expire when it is exactly `key_age_ms` old.
    pub(crate) fn keys_from(&self, now: WallTime) -> WallTime {
        WallTime::from_unix_ms((now.as_unix_ms() + 1).saturating_sub(self.key_age_ms))
    }

    pub(crate) fn peer_count(&self) -> usize {
        self.peers.len()
    }

    pub(crate) fn peer(&self, peer: &PeerId) -> Option<SignedRecord> {
        sorcha_peer_wire::decode_record_bytes(self.peers.get(peer)?.clone()).ok()
    }

    /// The records of all peers, by id.
    pub(crate) fn peer_records(&self) -> Vec<Arc<SignedRecord>> {
        self.peers.keys().filter_map(|peer| self.peer(peer)).map(Arc::new).collect()
    }
}
