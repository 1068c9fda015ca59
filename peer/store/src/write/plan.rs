//! *Plans* a write operation: turns it into log records, and adds them to the group. An operation that is
//! refused or fails adds nothing to the group. `Planner::plan` dispatches by the kind of operation. The
//! records take effect only when the writer thread has synced the group.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use roaring::RoaringTreemap;
use sorcha_peer_core::envelope::{Envelope, SignedRecord, SyncKey};
use sorcha_peer_core::erasure::{SignedErasure, erased_ids};
use sorcha_peer_core::event::{OutboxItem, OutboxList, RetentionLimits, StoreFault};
use sorcha_peer_core::participation::Participation;
use sorcha_peer_core::register::RegisterUpdate;
use sorcha_peer_core::tree::Body;
use sorcha_peer_core::types::bounds::KNOWN_MEMBERS_MAX;
use sorcha_peer_core::types::bounds::PUBLISHED_AHEAD_MS_MAX;
use sorcha_peer_core::types::{PeerId, TxId, WallTime};

use super::cursors::CursorPlanner;
use super::group::Group;
use super::{retention, returns};
use crate::error::StoreError;
use crate::index::entry::Entry;
use crate::index::lookup::Search;
use crate::index::view::{AffectedEntries, View};
use crate::log::change::{Change, PeerRecord, PositionSet, RegisterChange};
use crate::log::record::{
    IdempotencyKey, KeyDigest, Placement, Record, StoredBody, Transaction, digest_key, key_accepted_at,
};
use crate::log::register_record::RegisterRecord;
use crate::operation::{Outcome, WriteOperation};
use crate::room::Purpose;
use crate::shared::{Located, Shared};
use crate::state::erasures;
use crate::types::Source;

/// The outer error is a failure of the disk. The inner result is the outcome of the operation, or its
/// refusal.
type Planned = Result<Result<Outcome, StoreFault>, StoreError>;

pub(super) struct Planner<'a> {
    pub(super) shared: &'a Shared,
    pub(super) group: &'a mut Group,
    /// The latest publication time in the sealed segments. A transaction that was published later cannot be
    /// in any of them.
    pub(super) newest_sealed: WallTime,
}

impl Planner<'_> {
    pub(super) fn plan(&mut self, operation: &WriteOperation) -> Planned {
        let outcome = match operation {
            WriteOperation::Persist { envelope, body, source, received } => {
                return self.persist(envelope, Some(body), source, *received);
            }
            WriteOperation::PersistHeader { envelope, received } => {
                return self.persist(envelope, None, &Source::Peer, *received);
            }
            WriteOperation::Replace(envelope) => return self.replace(envelope),
            WriteOperation::Acknowledge { name, state, filter } => {
                return Ok(self.cursors().acknowledge(name, state, filter.as_ref()).map(|()| Outcome::Done));
            }
            WriteOperation::ChangeCursor(name, change) => {
                return Ok(self.cursors().change(name, change).map(Outcome::applied_if));
            }
            WriteOperation::DeleteCursor(name) => Outcome::applied_if(self.cursors().delete(name)),
            WriteOperation::Erase { erasure, received } => {
                Outcome::Erased { had_body: self.erase(erasure, *received)? }
            }
            WriteOperation::TakeBack(found) => {
                Outcome::applied_if(returns::take_back(self.shared, self.group, found)?)
            }
            WriteOperation::ListOutbox(limit) => Outcome::Outbox(self.list_outbox(*limit)?),
            WriteOperation::RemoveFromOutbox(keys) => {
                self.remove_from_outbox(keys)?;
                Outcome::Done
            }
            WriteOperation::ApplyRetention { limits, private } => {
                Outcome::Retention(retention::plan_step(self.shared, self.group, limits, private, |_| true)?)
            }
            WriteOperation::Trim { register, before, ids } => {
                let limits = RetentionLimits::sparing_open();
                let private = [(*register, *before)];
                let is_listed = |id: &TxId| ids.contains(id);
                Outcome::Retention(retention::plan_step(
                    self.shared,
                    self.group,
                    &limits,
                    &private,
                    is_listed,
                )?)
            }
            WriteOperation::SaveRegister { update, own } => {
                match update.participation {
                    Participation::Left => self.discard_register(update)?,
                    // This peer had no room to record an erasure, so all transactions are set aside. Its own
                    // are still valid, and `None` keeps them from returning to the outbox.
                    Participation::Suspended => self.save_register(update, None)?,
                    Participation::Declared | Participation::Resumed => self.save_register(update, *own)?,
                }
                Outcome::Position(self.group.head)
            }
            WriteOperation::SaveRecord(record) => {
                self.save_peer(record);
                Outcome::Done
            }
            WriteOperation::DeleteRecord(peer) => {
                self.delete_peer(*peer);
                Outcome::Done
            }
            WriteOperation::Append(records) => {
                self.append(records)?;
                Outcome::Done
            }
            WriteOperation::Seal => unreachable!("the writer seals a segment itself"),
        };
        Ok(Ok(outcome))
    }

    /// Stores a transaction; `body` is `None` if it is erased. A transaction that is already stored keeps its
    /// position, but may get a later envelope or a further idempotency key. This checks neither the signature
    /// nor the retention floor; the core does that before it asks for the write.
    fn persist(
        &mut self,
        envelope: &Arc<Envelope>,
        body: Option<&Arc<Body>>,
        source: &Source,
        received: WallTime,
    ) -> Planned {
        let id = envelope.id();
        // An idempotency key's lifetime begins at `accepted`. For a client's key, that is the time of
        // receipt. A key from another peer may be older, so its time comes from the header (`by_header`).
        let by_header = key_accepted_at(envelope.header(), received);
        let accepted = if source.is_client() { received } else { by_header };
        // A new transaction is nearly always younger than everything in the sealed segments. Its id then
        // needs to be looked up only in memory.
        let may_be_sealed = envelope.header().published <= self.newest_sealed;
        let search = if may_be_sealed { Search::All } else { Search::Recent };
        let position = match self.shared.find(&id, search)? {
            Some(found) if found.is_set_aside => {
                let reason = format!(
                    "transaction {id} is set aside, because its origin may not write to its register"
                );
                return Ok(Err(StoreFault::Refused(reason)));
            }
            Some(found) => {
                let position = found.position();
                self.replace_if_later(found, envelope)?;
                if let Some(digest) = self.new_key(source, &id, accepted)? {
                    let key = IdempotencyKey { digest, accepted, id, position };
                    self.group.records.push(Record::IdempotencyKey(key));
                }
                position
            }
            None => {
                if let Err(detail) = check_readable(envelope, body.map(Arc::as_ref)) {
                    return Ok(Err(StoreFault::Failed(detail)));
                }
                // A lost transaction gets its old position back, unless a reader may have seen a gap there.
                let lost_at = returns::find_lost_position(self.shared, &id)?;
                let (position, moved_from) = returns::choose_position(self.shared, self.group, lost_at);
                let placement =
                    Placement { enters_outbox: source.is_client(), moved_from, ..Placement::default() };
                let body = body.cloned().map_or(StoredBody::Erased, StoredBody::from);
                let envelope = Arc::clone(envelope);
                let key = self.new_key(source, &id, accepted)?;
                self.group.add_transaction(
                    Transaction { position, envelope, received, body, placement, key },
                    None,
                );
                // The transaction's record dates its key at `by_header`. If this peer's clock is ahead, the
                // header has the earlier time of other peers, and the key would expire too soon by the local
                // clock. A separate record then gives the key its real time.
                let is_backdated = accepted.as_unix_ms() - by_header.as_unix_ms() > PUBLISHED_AHEAD_MS_MAX;
                if let Some(digest) = key.filter(|_| is_backdated) {
                    let key = IdempotencyKey { digest, accepted, id, position };
                    self.group.records.push(Record::IdempotencyKey(key));
                }
                position
            }
        };
        Ok(Ok(Outcome::Position(position)))
    }

    /// Returns the digest of the source's idempotency key, if the key should be stored. `None`: the source
    /// has no key, the key has expired, or it is already in use.
    ///
    /// For a client's key, only the recent keys in memory are searched, because the caller has already
    /// searched the older ones.
    fn new_key(
        &mut self,
        source: &Source,
        id: &TxId,
        accepted: WallTime,
    ) -> Result<Option<KeyDigest>, StoreError> {
        let key = source.idempotency_key();
        if key.is_empty() {
            return Ok(None);
        }
        let digest = digest_key(key);
        if !source.is_client() && accepted < self.shared.keys_from() {
            return Ok(None);
        }
        let search = if source.is_client() { Search::Recent } else { Search::All };
        let earlier = self.shared.lookup().find_key(&digest, search)?.filter(|earlier| {
            let state = &self.shared.contents.lock().state;
            let age_ms = accepted.as_unix_ms().saturating_sub(earlier.accepted.as_unix_ms());
            // A key is free again once it has expired, or if the disk has lost its transaction.
            age_ms < state.key_age_ms && !state.positions.lost.contains(earlier.position)
        });
        let is_new = earlier.is_none() && self.group.footprint.keys.insert(digest);
        // The key belongs to another transaction, either a stored one or an earlier one of this group.
        let is_overtaken = !is_new && earlier.is_none_or(|earlier| earlier.id != *id);
        self.shared.counters.overtaken_keys.fetch_add(is_overtaken.into(), Ordering::Relaxed);
        Ok(is_new.then_some(digest))
    }

    /// Replaces the envelope of a stored transaction that its origin has republished.
    fn replace(&mut self, envelope: &Arc<Envelope>) -> Planned {
        let id = envelope.id();
        let Some(found) = self.shared.find_held(&id)? else {
            return Ok(Err(StoreFault::Refused(format!("transaction {id} is no longer in the store"))));
        };
        let position = found.position();
        self.replace_if_later(found, envelope)?;
        Ok(Ok(Outcome::Position(position)))
    }

    /// Writes a transaction again at its position if this envelope is of a later publication.
    fn replace_if_later(&mut self, found: Located, envelope: &Arc<Envelope>) -> Result<(), StoreError> {
        if envelope.key() > found.entry.row.key
            && let Some(stored) = found.read()?
        {
            self.admit_copies(found.entry.row.bytes.into())?;
            self.group
                .add_transaction(Transaction { envelope: Arc::clone(envelope), ..stored }, Some(found.entry));
        }
        Ok(())
    }

    /// Counts `bytes` of stored transactions that this group writes again. Fails if the disk has no room for
    /// them.
    fn admit_copies(&mut self, bytes: u64) -> Result<(), StoreError> {
        self.shared.folder.room.check(Purpose::Records, self.group.copied_bytes + bytes)?;
        self.group.copied_bytes += bytes;
        Ok(())
    }

    /// Stores an erasure, and writes its transactions again without their bodies. Returns whether the store
    /// had any of the bodies.
    fn erase(&mut self, signed: &SignedErasure, received: WallTime) -> Result<bool, StoreError> {
        let mut replaced = Vec::new();
        for id in erased_ids(signed).collect::<BTreeSet<TxId>>() {
            if let Some(found) = self.shared.find(&id, Search::All)?
                && found.entry.private_register() == Some(signed.erasure.register)
                && let Some(stored) = found.read()?
                && !matches!(stored.body, StoredBody::Erased)
            {
                let placement = Placement { is_set_aside: found.is_set_aside, ..Placement::default() };
                replaced.push((Transaction { body: StoredBody::Erased, placement, ..stored }, found.entry));
            }
        }
        if !self.shared.contents.lock().state.erasures.has(signed) {
            // The erasure precedes the transactions, so that a start finds an erasure that a crash has
            // interrupted. It is written twice, so that one flipped bit cannot lose it.
            self.group.add_change(erasures::to_change(signed, received));
            self.group.add_change(erasures::to_change(signed, received));
        }
        let had_body = !replaced.is_empty();
        replaced.sort_unstable_by_key(|(transaction, _)| transaction.position);
        for (transaction, entry) in replaced {
            self.group.add_transaction(transaction, Some(entry));
        }
        self.group.is_closed = !self.group.records.is_empty();
        Ok(had_body)
    }

    fn list_outbox(&self, limit: usize) -> Result<OutboxList, StoreError> {
        let contents = self.shared.contents.lock();
        let view = contents.view.clone();
        let outbox = contents.state.outbox.clone();
        let returned = &outbox & &contents.state.positions.set_aside;
        drop(contents);
        let item = |entry: Entry| OutboxItem {
            key: entry.row.key,
            private: entry.private_register(),
            is_returned: returned.contains(entry.row.position),
        };
        Ok(OutboxList {
            oldest: view.oldest_among(&outbox, limit)?.into_iter().map(item).collect(),
            len: outbox.len(),
        })
    }

    /// Takes transactions out of the outbox, and deletes those among them that are set aside. Each key is an
    /// id with a publication time, and is ignored if the stored transaction has another time.
    fn remove_from_outbox(&mut self, keys: &[SyncKey]) -> Result<(), StoreError> {
        let mut positions = RoaringTreemap::new();
        let mut deleted = Vec::new();
        for key in keys {
            let Some(found) = self.shared.find(&key.id, Search::All)? else { continue };
            let is_in_outbox = self.shared.contents.lock().state.outbox.contains(found.position());
            if found.entry.row.key != *key || !is_in_outbox {
                continue;
            }
            let is_first_mention = positions.insert(found.position());
            if is_first_mention && found.is_set_aside {
                deleted.push(found.entry);
            }
        }
        if !positions.is_empty() {
            self.group.add_change(Change::LeaveOutbox((&positions).into()));
            self.group.is_closed |= !deleted.is_empty();
            self.group.index.unindexed.extend(deleted);
        }
        Ok(())
    }

    /// Stores a register's declarations, and sets aside the transactions that they do not allow. If such a
    /// transaction was published by `own`, it returns to the outbox.
    ///
    /// Transactions that the declarations allow again are restored first, in groups of their own. A crash in
    /// between leaves the old declarations, and the update is made again.
    fn save_register(&mut self, update: &RegisterUpdate, own: Option<PeerId>) -> Result<(), StoreError> {
        let contents = self.shared.contents.lock();
        let view = contents.view.clone();
        let is_empty = contents.private.get(update.id).is_empty();
        drop(contents);
        let AffectedEntries { invalid, valid } =
            if is_empty { AffectedEntries::default() } else { view.changed_by(update)? };
        self.restore(&view, valid)?;
        if self.group.is_unfinished {
            return Ok(());
        }
        let positions_of = |is_listed: &dyn Fn(&Entry) -> bool| {
            let positions: RoaringTreemap =
                invalid.iter().filter(|entry| is_listed(entry)).map(|entry| entry.row.position).collect();
            (&positions).into()
        };
        let change = Change::SaveRegister(Box::new(RegisterChange {
            register: RegisterRecord::new(update),
            set_aside: positions_of(&|_| true),
            returned: positions_of(&|entry| Some(entry.label.origin) == own),
        }));
        // Written twice, so that one flipped bit cannot bring back a removed member.
        self.group.add_change(change.clone());
        self.group.add_change(change);
        self.group.index.set_aside.extend(invalid);
        self.group.footprint.registers.insert(update.id);
        self.group.footprint.saved_registers.insert(update.id);
        Ok(())
    }

    /// Deletes all transactions of a register that this peer leaves. They are set aside first, so that
    /// subscribers see no gap.
    fn discard_register(&mut self, update: &RegisterUpdate) -> Result<(), StoreError> {
        let entries = self.shared.view().entries_of_private(update.id)?;
        let positions =
            PositionSet::from(&entries.iter().map(|entry| entry.row.position).collect::<RoaringTreemap>());
        let saved = Change::SaveRegister(Box::new(RegisterChange {
            register: RegisterRecord::new(update),
            set_aside: positions.clone(),
            returned: PositionSet::default(),
        }));
        // Written twice, so that one flipped bit cannot make this peer a member again.
        self.group.add_change(saved.clone());
        self.group.add_change(saved);
        // `LeaveOutbox` deletes the transactions that are set aside, whether or not they are in the outbox.
        self.group.add_change(Change::LeaveOutbox(positions));
        self.group.index.unindexed.extend(entries);
        self.group.is_closed = true;
        Ok(())
    }

    /// Writes transactions that were set aside again at new positions, where readers get them. Takes as many
    /// of `entries` as fit into a segment and onto the disk, but tries at least one. Marks the group as
    /// unfinished if it has taken any, so that the operation is planned again.
    fn restore(&mut self, view: &View, mut entries: Vec<Entry>) -> Result<(), StoreError> {
        let limits = &self.shared.limits;
        let mut bytes = 0;
        let bytes_max = limits.segment_bytes.min(self.shared.folder.room.bytes_for(Purpose::Records));
        let has_room = |entry: &&Entry| {
            let bytes_before = bytes;
            bytes += u64::from(entry.row.bytes);
            bytes_before == 0 || bytes <= bytes_max
        };
        entries.truncate(entries.iter().take(limits.segment_entries).take_while(has_room).count());
        self.admit_copies(entries.iter().map(|entry| u64::from(entry.row.bytes)).sum())?;
        let restored = view.read(&entries.iter().map(|entry| entry.row.position).collect::<Vec<_>>())?;
        self.group.is_unfinished = !restored.is_empty();
        for (stored, entry) in restored.into_iter().zip(entries) {
            let placement = Placement { moved_from: Some(stored.position), ..Placement::default() };
            self.group.add_transaction(
                Transaction { position: self.group.head + 1, placement, ..stored },
                Some(entry),
            );
        }
        Ok(())
    }

    fn cursors(&mut self) -> CursorPlanner<'_> {
        CursorPlanner { shared: self.shared, group: self.group }
    }

    /// Stores the record of another peer if it is newer than the stored one. The record of an unknown peer is
    /// ignored once the store has `KNOWN_MEMBERS_MAX` records.
    fn save_peer(&mut self, new: &SignedRecord) {
        let state = &self.shared.contents.lock().state;
        let has_room = state.peer_count() + self.group.footprint.peers.len() < KNOWN_MEMBERS_MAX;
        if state.peer(&new.peer).map_or(has_room, |known| new.record.is_newer_than(&known.record)) {
            let peer = new.peer.as_bytes().to_vec();
            let record = sorcha_peer_wire::encode_record_bytes(new).to_vec();
            self.group.add_change(Change::SavePeer(PeerRecord { peer, record }));
            self.group.footprint.peers.insert(new.peer);
        }
    }

    fn delete_peer(&mut self, peer: PeerId) {
        if self.shared.contents.lock().state.peer(&peer).is_some() {
            self.group.add_change(Change::DeletePeer(peer.as_bytes().to_vec()));
            self.group.footprint.peers.insert(peer);
        }
    }

    /// Appends ready-made records. If a transaction moves to a new position, its old entry leaves the index.
    fn append(&mut self, records: &[Record]) -> Result<(), StoreError> {
        let view = self.shared.view();
        let mut moved = Vec::new();
        for record in records {
            if let Record::Transaction(Transaction {
                placement: Placement { moved_from: Some(from), .. },
                ..
            }) = record
            {
                moved.extend(view.part_at(*from).map(|part| part.entry(*from)).transpose()?);
            }
        }
        self.group.index.unindexed.extend(moved);
        self.group.records.extend_from_slice(records);
        self.group.is_closed = !records.is_empty();
        Ok(())
    }
}

/// Refuses a transaction that could not be read back once it is written.
fn check_readable(envelope: &Envelope, body: Option<&Body>) -> Result<(), String> {
    let id = envelope.id();
    let length = envelope.header().body_bytes;
    let given = body.map_or(length, |body| body.bytes().len() as u64);
    match sorcha_peer_wire::decode_header(envelope.signed().clone()) {
        Err(error) => Err(format!("the header of {id} could not be read back: {error}")),
        Ok(header) if header != *envelope.header() => {
            Err(format!("the header of {id} differs from its signed bytes"))
        }
        Ok(_) if given != length => {
            Err(format!("the body of {id} has {given} bytes, its header says {length}"))
        }
        Ok(_) => Ok(()),
    }
}
