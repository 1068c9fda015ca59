//! Carries out the core's effects, and sends the results back to the core as inputs. The driver calls
//! `Effects::start` for each effect, and `Effects::flush` before it waits again.
//!
//! Reads of the store run on tokio's blocking threads, writes on the store's own thread, and verifications in
//! the signature pool unless they are few. The core bounds how many of each are in progress.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use sorcha_peer_core::ban::Ban;
use sorcha_peer_core::envelope::Header;
use sorcha_peer_core::event::{LoadWhat, Loaded, StoreFault, Verifiable};
use sorcha_peer_core::payload::Payload;
use sorcha_peer_core::register::StoredAs;
use sorcha_peer_core::shared_key::SharedKey;
use sorcha_peer_core::types::bounds::PUSH_BODY_BYTES_MAX;
use sorcha_peer_core::types::{OpId, TxId, WallTime};
use sorcha_peer_core::{Input, Output};
use sorcha_peer_identity::tls::Credentials;
use sorcha_peer_identity::verify::header_signer::needs_new_signature;
use sorcha_peer_identity::verify::{HeaderSigner, SignaturePool};
use sorcha_peer_net::lan::LanDiscovery;
use sorcha_peer_net::transport::Transport;
use sorcha_peer_store::{Reply, Source, Store, StoredTransaction};
use tokio::sync::watch;

use super::completions::Completions;
use crate::address_book::AddressBook;
use crate::handle::Failover;
use crate::telemetry::metrics::Metrics;

/// Transactions that one thread reads from the store (guess: with many transactions, parallel reads matter
/// more).
const LOADS_PER_READ: usize = 32;

/// Operations that are cheaper when many of them start together.
#[derive(Debug, Default)]
pub(crate) struct Batch {
    loads: Vec<(OpId, TxId)>,
    lookups: Vec<(OpId, Vec<TxId>)>,
    keys: Vec<(OpId, String)>,
    checks: Vec<(OpId, Verifiable)>,
}

/// The parts of the peer that carry out effects.
pub(crate) struct Effects {
    pub(crate) store: Store,
    pub(crate) transport: Transport,
    pub(crate) lan: Arc<LanDiscovery>,
    pub(crate) address_book: AddressBook,
    pub(crate) metrics: Metrics,
    /// Verifies signatures, and signs this peer's record.
    pub(crate) signatures: SignaturePool,
    pub(crate) signer: HeaderSigner,
    /// Whether bodies are compressed for other peers.
    pub(crate) compresses: bool,
    /// The current bans, for the task that saves them.
    pub(crate) bans: watch::Sender<Vec<Ban>>,
    /// The counted time, for the task that saves it.
    pub(crate) counted_time: watch::Sender<WallTime>,
    /// The origins whose idempotency keys count here.
    pub(crate) failover: watch::Receiver<Failover>,
    pub(crate) completions: Completions,
    /// Started at the end of the driver's turn.
    pub(crate) batch: Batch,
}

impl Effects {
    /// Starts an effect, or adds it to the batch for [`Effects::flush`]. Never blocks.
    ///
    /// # Panics
    /// On replies and events, which the driver handles.
    pub(super) fn start(&mut self, output: Output, now: WallTime) {
        match output {
            Output::Send { link, class, frame } => {
                if let Some(bytes) = self.transport.send(link, class, &frame) {
                    self.metrics.count_sent_frame(class, 1, bytes as u64);
                }
            }
            Output::Dial { op, address, expect } => self.transport.dial(op, address, expect),
            Output::DialThrough { op, relay, peer } => self.transport.dial_through(op, relay, peer),
            Output::DialLocal { op, address, peer } => self.transport.dial_local(op, address, peer),
            Output::Punch(punch) => self.transport.punch(punch),
            Output::ObserveOtherFamily(probe) => self.transport.observe_other_family(probe),
            Output::SavePunchedPaths(paths) => self.address_book.set_punched_paths(paths),
            Output::SetPacking { link, is_on } => self.transport.set_packing(link, is_on),
            Output::SendBeacon => self.lan.send_beacon(),
            Output::SaveHolders(holders) => self.address_book.set_holders(holders),
            Output::SaveCountedTime(counted) => {
                self.counted_time.send_replace(counted);
            }
            Output::SaveNeighbours(neighbours) => self.address_book.set_neighbours(neighbours),
            Output::Close { link, reason } => self.transport.close(link, reason),
            Output::RenewLink { link, certificate } => self.transport.certificate_seen(link, &certificate),
            Output::Sign { op, header } => self.signer.add(op, header),
            Output::SignAgain { op, envelope, at } => self.signer.add_again(op, &envelope, at),
            Output::SignRecord { op, record } => {
                let completions = self.completions.clone();
                let done = move |result| completions.send(Input::RecordSigned { op, result });
                self.signatures.sign_record(record, done);
            }
            Output::Verify { op, item } => self.batch.checks.push((op, item)),
            Output::Persist { op, envelope, body, submitted } => {
                let source = submitted.map_or_else(|| self.source_of(envelope.header()), Source::Client);
                self.store.persist(envelope, body, source, now, self.complete_write(op));
            }
            Output::PersistHeader { op, envelope } => {
                self.store.persist_header(envelope, now, self.complete_write(op));
            }
            Output::SaveErasure { op, erasure } => {
                self.store.erase(erasure, now, self.complete_write(op));
            }
            Output::SaveConfirmations(confirmations) => self.store.save_confirmations(&confirmations),
            Output::Purge { op } => self.read(move |store| {
                let result = store
                    .purge()
                    .inspect_err(|error| tracing::warn!("erased bodies are still on the disk: {error}"));
                Input::Persisted { op, result }
            }),
            Output::AcceptExpired { op, at } => self.store.accept_expired(at, self.complete_write(op)),
            Output::ProbeStore { op } => self.store.probe(self.complete_write(op)),
            Output::Replace { op, envelope } => self.store.replace(envelope, self.complete_write(op)),
            Output::SaveRegister { op, update } => self.store.save_register(update, self.complete_write(op)),
            Output::ReadLastNumbers { op, register } => self.read(move |store| {
                let numbers = store.last_numbers(register).inspect_err(|error| log_failure(op, error)).ok();
                Input::LastNumbersRead { op, numbers }
            }),
            Output::RemoveFromOutbox(keys) => self.store.remove_from_outbox(keys),
            Output::ListOutbox { op, limit } => {
                self.store.list_outbox(
                    limit,
                    self.complete_or_log(op, move |list| Input::OutboxListed { op, list }),
                );
            }
            Output::Load { op, id, what: LoadWhat::Envelope } => self.batch.loads.push((op, id)),
            Output::Load { op, id, what: LoadWhat::Chunk { index } } => {
                let compresses = self.compresses;
                self.read(move |store| Input::Loaded { op, found: load_chunk(store, id, index, compresses) });
            }
            Output::Lookup { op, ids } => self.batch.lookups.push((op, ids)),
            Output::SummarizeRanges { op, queries, selection } => self.read(move |store| {
                let views = store.inspect_ranges(&queries, selection.as_ref());
                let views = views.inspect_err(|error| log_failure(op, error));
                Input::RangesSummarized { op, views: views.unwrap_or_default() }
            }),
            Output::LookupIdempotencyKey { op, idempotency_key } => {
                self.batch.keys.push((op, idempotency_key));
            }
            Output::Expire { op, limits, private } => {
                let reply = self.complete_or_log(op, move |result| Input::Expired { op, result });
                self.store.apply_retention(limits, private, reply);
            }
            Output::Trim { op, register, before, ids } => {
                let reply = self.complete_or_log(op, move |result| Input::Expired { op, result });
                self.store.trim(register, before, ids, reply);
            }
            Output::SaveRecord { record } => self.address_book.save_record(record),
            Output::DeleteRecord { peer } => self.address_book.delete_record(peer),
            Output::SaveBans(bans) => {
                self.transport.set_bans(&bans);
                self.bans.send_replace(bans);
            }
            Output::SubmitReply { .. }
            | Output::HoldersReply { .. }
            | Output::DeclareReply { .. }
            | Output::RestoreReply { .. }
            | Output::PingReply { .. }
            | Output::Event(_) => {
                unreachable!("the driver handles replies and events itself")
            }
        }
    }

    /// The source of a transaction that another peer has sent.
    fn source_of(&self, header: &Header) -> Source {
        let counts = |_: &&SharedKey| {
            self.failover.borrow().peers().is_some_and(|peers| peers.contains(&header.origin))
        };
        header
            .shared_key
            .as_ref()
            .filter(counts)
            .map_or(Source::Peer, |key| Source::ServingPeer(key.stored_key()))
    }

    /// Makes the store wake the driver once after each group commit, when the results of all its writes are
    /// queued.
    pub(super) fn connect_store(&self) {
        let completions = self.completions.clone();
        self.store.after_replies(move || completions.wake_after_group());
    }

    /// Releases the frames that are packed together, starts the operations of the batch, and signs the
    /// headers whose time has come.
    pub(super) fn flush(&mut self, now: Instant) {
        self.transport.flush();
        if self.signer.is_due(now) {
            let signed = self.signer.sign_waiting(now).into_iter();
            self.completions.send_all(signed.map(|(op, result)| Input::Signed { op, result }));
        }
        // A write that the store refused at once is queued already, but has not woken the driver. Does
        // nothing if the queue is empty.
        self.completions.wake();
        let Batch { loads, lookups, keys, checks } = std::mem::take(&mut self.batch);
        if !checks.is_empty() {
            let completions = self.completions.clone();
            self.signatures.verify_soon(checks, move |verdicts| {
                completions
                    .send_all(verdicts.into_iter().map(|(op, verdict)| Input::Verified { op, verdict }));
            });
        }
        if !lookups.is_empty() {
            self.read_many(move |store| look_up(store, lookups));
        }
        if !keys.is_empty() {
            self.read_many(move |store| look_up_keys(store, &keys));
        }
        for loads in loads.chunks(LOADS_PER_READ) {
            let (ops, ids): (Vec<OpId>, Vec<TxId>) = loads.iter().copied().unzip();
            let compresses = self.compresses;
            let credentials = self.signer.credentials();
            self.read_many(move |store| {
                let loaded = ops.into_iter().zip(load_envelopes(store, &ids, compresses, &credentials));
                loaded.map(|(op, found)| Input::Loaded { op, found })
            });
        }
    }

    /// A callback for the store that queues its result as an input. It does not wake the driver:
    /// `connect_store` and `flush` do.
    fn complete<T: 'static>(
        &self,
        input: impl FnOnce(T) -> Input + Send + 'static,
    ) -> Box<dyn FnOnce(T) + Send> {
        let completions = self.completions.clone();
        Box::new(move |result| completions.add(input(result)))
    }

    fn complete_write<T: 'static>(&self, op: OpId) -> Reply<T> {
        self.complete(move |result: Result<T, StoreFault>| Input::Persisted { op, result: result.map(drop) })
    }

    /// Sends `None` after an error, which is logged.
    fn complete_or_log<T: 'static>(
        &self,
        op: OpId,
        input: impl FnOnce(Option<T>) -> Input + Send + 'static,
    ) -> Reply<T> {
        self.complete(move |result: Result<T, StoreFault>| {
            input(result.inspect_err(|error| log_failure(op, error)).ok())
        })
    }

    /// Calls the store on a blocking thread.
    fn read(&self, work: impl FnOnce(&Store) -> Input + Send + 'static) {
        self.read_many(move |store| [work(store)]);
    }

    fn read_many<I: IntoIterator<Item = Input>>(&self, work: impl FnOnce(&Store) -> I + Send + 'static) {
        let store = self.store.clone();
        let completions = self.completions.clone();
        tokio::task::spawn_blocking(move || completions.send_all(work(&store)));
    }
}

fn log_failure(op: OpId, error: &StoreFault) {
    tracing::warn!(op = op.0, "an operation of the store failed: {error}");
}

/// Answers all lookups with one read of the store.
fn look_up(store: &Store, lookups: Vec<(OpId, Vec<TxId>)>) -> Vec<Input> {
    let ids: Vec<TxId> = lookups.iter().flat_map(|(_, ids)| ids).copied().collect();
    // A store that cannot be read counts as empty.
    let held = store.presence(&ids).unwrap_or_else(|error| {
        tracing::warn!("looking up {} transactions failed: {error}", ids.len());
        vec![StoredAs::Absent; ids.len()]
    });
    let mut held = held.into_iter();
    let answer =
        |(op, ids): (OpId, Vec<TxId>)| Input::LookedUp { op, held: held.by_ref().take(ids.len()).collect() };
    lookups.into_iter().map(answer).collect()
}

/// Answers all lookups of idempotency keys with one read of the store.
fn look_up_keys(store: &Store, lookups: &[(OpId, String)]) -> Vec<Input> {
    let keys: Vec<&str> = lookups.iter().map(|(_, key)| key.as_str()).collect();
    let found = store.find_idempotency_keys(&keys);
    let found = found
        .inspect_err(|error| tracing::warn!("looking up {} idempotency keys failed: {error}", keys.len()));
    let answer = |(index, (op, _)): (usize, &(OpId, String))| {
        let result = found.as_ref().map(|found| found[index]).map_err(StoreFault::clone);
        Input::IdempotencyKeyLookedUp { op: *op, result }
    };
    lookups.iter().enumerate().map(answer).collect()
}

fn to_payload(bytes: Bytes, compresses: bool) -> Payload {
    if compresses { sorcha_peer_wire::pack(bytes) } else { Payload::from(bytes) }
}

fn load_chunk(store: &Store, id: TxId, index: u32, compresses: bool) -> Option<Loaded> {
    let found = store.chunk(&id, index).unwrap_or_else(|error| log_unreadable(id, &error));
    found.map(|(data, proof, private)| Loaded::Chunk { data: to_payload(data, compresses), proof, private })
}

/// Reads transactions with their small bodies, in the order of `ids`.
fn load_envelopes(
    store: &Store,
    ids: &[TxId],
    compresses: bool,
    credentials: &Credentials,
) -> Vec<Option<Loaded>> {
    let loaded = |found: Option<StoredTransaction>| {
        let StoredTransaction { envelope, body, .. } = found?;
        let body = body.map(|body| to_payload(body, compresses));
        // This peer signed it under an earlier certificate, which other peers would refuse. `Untrusted` makes
        // the core publish it again with a new signature, if it is still in the outbox.
        if needs_new_signature(credentials, &envelope) {
            return Some(Loaded::Untrusted { envelope, body });
        }
        Some(Loaded::Envelope { envelope, body })
    };
    match (store.transactions(ids, PUSH_BODY_BYTES_MAX as u64), ids) {
        (Ok(found), _) => found.into_iter().map(loaded).collect(),
        (Err(error), [id]) => vec![log_unreadable(*id, &error)],
        // One damaged transaction fails the whole read, so each is read by itself and only that one is
        // missing.
        (Err(_), _) => ids
            .iter()
            .flat_map(|id| load_envelopes(store, std::slice::from_ref(id), compresses, credentials))
            .collect(),
    }
}

fn log_unreadable<T>(id: TxId, error: &StoreFault) -> Option<T> {
    tracing::warn!(%id, "reading a transaction failed: {error}");
    None
}
