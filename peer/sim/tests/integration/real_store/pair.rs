//! The model of the store and the real store side by side. Each method applies one operation to both, and
//! asserts that they answer alike.

use std::collections::BTreeSet;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use prost::Message as _;
use sorcha_peer_core::event::{Input, RetentionLimits, StoreFault};
use sorcha_peer_core::register::{RegisterId, StoredRegister};
use sorcha_peer_core::types::{PeerId, TxId, WallTime};
use sorcha_peer_cursors::CursorWrite;
use sorcha_peer_sim::disk::{Commit, Disk, Write};
use sorcha_peer_store::{CursorFilter, RecoveredState, Reply, Source, Store, StoreOptions};

/// Far longer than any answer takes.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Starts an operation of the real store, and waits for its reply.
pub(super) fn wait<T: Send + 'static>(start: impl FnOnce(Reply<T>)) -> Result<T, StoreFault> {
    let (sender, receiver) = mpsc::sync_channel(1);
    start(Box::new(move |result| drop(sender.send(result))));
    receiver.recv_timeout(TIMEOUT).expect("an answer comes")
}

pub(super) struct Pair {
    pub(super) model: Disk,
    pub(super) real: Store,
    options: StoreOptions,
    _directory: tempfile::TempDir,
}

impl Pair {
    /// Two empty stores of the peer `own`, which starts at the time `now`.
    pub(super) fn new(own: PeerId, is_partial: bool, now: WallTime) -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let options = StoreOptions {
            directory: directory.path().to_owned(),
            own,
            cache_bytes_max: 8 << 20,
            is_partial,
            idempotency_key_age: Duration::from_secs(100 * 365 * 86_400),
        };
        let (real, _) = Store::open_at(&options, Some(now)).expect("the store opens");
        let mut model = Disk::default();
        model.store.peer = own;
        model.store.is_partial = is_partial;
        model.store.now = now;
        model.begin_incarnation(now, true, 0);
        Self { model, real, options, _directory: directory }
    }

    /// Stops and starts the peer, and compares what the core would be given.
    pub(super) fn restart(&mut self) {
        let now = self.model.store.now;
        self.real.close();
        let (real, recovered) = Store::open_at(&self.options, Some(now)).expect("the store opens");
        self.real = real;
        self.model.begin_incarnation(now, true, 0);
        let RecoveredState { records, registers, transactions, outbox, floor, erasures, .. } = recovered;
        let model = &self.model.store;
        let describe = |registers: &[StoredRegister]| format!("{registers:#?}");
        assert_eq!(describe(&model.stored_registers()), describe(&registers));
        assert_eq!(model.records.values().cloned().collect::<Vec<_>>(), records);
        assert_eq!(model.transactions.len() as u64, transactions);
        assert_eq!(self.model.outbox(0).len, outbox);
        assert_eq!(model.floor, floor);
        assert_eq!(format!("{:?}", model.erasures.to_stored()), format!("{erasures:?}"));
    }

    fn commit_to_model(&mut self, write: Write) -> Commit {
        self.model.write(write);
        self.model.begin();
        self.model.commit()
    }

    /// Applies a write of the core.
    pub(super) fn write(&mut self, write: Write) {
        let now = self.model.store.now;
        let real = &self.real;
        let result = match write.clone() {
            Write::Transaction { envelope, body, submitted, .. } => {
                let source = submitted.map_or(Source::Peer, Source::Client);
                wait(|reply| real.persist(envelope, body, source, now, reply)).map(drop)
            }
            Write::Header { envelope, .. } => {
                wait(|reply| real.persist_header(envelope, now, reply)).map(drop)
            }
            Write::Erasure { erasure, .. } => wait(|reply| real.erase(erasure, now, reply)).map(drop),
            Write::Replace { envelope, .. } => wait(|reply| real.replace(envelope, reply)).map(drop),
            Write::Register { update, .. } => wait(|reply| real.save_register(update, reply)).map(drop),
            Write::Probe { .. } => wait(|reply| real.probe(reply)).map(drop),
            Write::Confirmations(all) => self.after_queued(|real| real.save_confirmations(&all)),
            Write::Delivered(keys) => self.after_queued(|real| real.remove_from_outbox(keys)),
            Write::Remember(record) => self.after_queued(|real| real.save_record(record)),
            Write::Forget(peer) => self.after_queued(|real| real.delete_record(peer)),
            Write::Cursor { .. } => unreachable!("see `write_cursor`"),
        };
        let commit = self.commit_to_model(write);
        let is_refused =
            matches!(commit.answers[..], [Input::Persisted { result: Err(StoreFault::Refused(_)), .. }]);
        match result {
            Ok(()) => assert!(!is_refused, "only the model refuses: {:?}", commit.answers),
            Err(fault) => assert!(is_refused && matches!(fault, StoreFault::Refused(_)), "{fault}"),
        }
    }

    /// Queues an operation that has no reply, and waits for a later one that has.
    fn after_queued(&self, queue: impl FnOnce(&Store)) -> Result<(), StoreFault> {
        queue(&self.real);
        wait(|reply| self.real.list_outbox(0, reply)).map(drop)
    }

    /// Applies a write of the cursor service. Whether it had an effect shows in the next reads.
    pub(super) fn write_cursor(&mut self, name: &str, write: CursorWrite) {
        let real = &self.real;
        let written = async {
            match write.clone() {
                CursorWrite::Change(change) => real.change_cursor(name, *change).await,
                CursorWrite::Open { position, filter } => {
                    let filter = CursorFilter::decode(filter).expect("a filter");
                    real.start_cursor(name, position, filter).await.map(|()| true)
                }
                CursorWrite::Acknowledge(positions) => {
                    real.advance_cursor(name, positions).await.map(|()| true)
                }
                CursorWrite::Delete => real.delete_cursor(name).await.map(|_| true),
            }
        };
        let result =
            tokio::runtime::Builder::new_current_thread().build().expect("a runtime").block_on(written);
        let commit = self.commit_to_model(Write::Cursor { operation: None, name: Arc::from(name), write });
        assert_eq!(Ok(commit.cursor_writes[0].1), result);
    }

    /// Runs a step of retention.
    pub(super) fn expire(&mut self, limits: RetentionLimits, private: Vec<(RegisterId, WallTime)>) {
        let (step, _) = self.model.expire(&limits, &private);
        assert_eq!(Ok(step), wait(|reply| self.real.apply_retention(limits, private, reply)));
    }

    /// Removes chosen transactions of a private register.
    pub(super) fn trim(&mut self, register: RegisterId, before: WallTime, ids: BTreeSet<TxId>) {
        let (step, _) = self.model.trim(register, before, &ids);
        assert_eq!(Ok(step), wait(|reply| self.real.trim(register, before, ids, reply)));
    }
}

impl Drop for Pair {
    fn drop(&mut self) {
        self.real.close();
    }
}
