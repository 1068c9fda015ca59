//! A model of the peers that are backed up. Each change reaches all of them at once.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use prost::Message as _;
use roaring::RoaringTreemap;
use sorcha_cli::Failure;
use sorcha_peer_core::envelope::Envelope;
use sorcha_peer_wire::add_to_batch;
use sorcha_proto::v1::read_records_request::Kind;
use sorcha_proto::v1::{
    BackedUpRegister, BackupRecords, BackupSource, CursorUpdate, DescribeSourceRequest, ParkedEntry,
    PositionRun, ReadTransactionsRequest, SignedErasure, TransactionBatch,
};
use sorcha_registers::{Cutoff, Declaration, Edit, Roles, TransactionNumber};

use super::signer::{MARKER, NETWORK, PEERS, SIGNERS, START_UNIX_MS, body_of};
use crate::calls::Peer;

/// The number of private registers.
pub(super) const REGISTERS: usize = 2;
/// A new store begins so far above the positions of the previous one.
const STORE_DISTANCE: u64 = 1_000_000;

/// One thing that a peer holds, and that a restore can bring back.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Item {
    /// By its sequence number.
    Transaction(u64),
    /// By the sequence number of the erased transaction.
    Erasure(u64),
    /// The declaration of this register with this number, or a later one.
    Declaration(String, u32),
    /// The cursor after at least so many changes.
    Cursor(u64),
}

/// What happens in the network.
#[derive(Debug, Clone, Copy)]
pub(super) enum Change {
    /// So many transactions are published. The private registers and an open one take turns.
    Publish(u64),
    /// An owner erases a private transaction, which this number chooses.
    Erase(usize),
    /// Retention removes every transaction whose sequence number is a multiple of `one_in`.
    Remove {
        one_in: u64,
    },
    EditRegister(usize),
    /// The cursor parks the latest private transaction, with a reason that quotes its body.
    Park,
    RotateRoot,
    /// The peers restart, which skips positions.
    Restart,
    /// The first peer gets a new store. Unless it catches up, it has no transactions and erasures.
    ReplaceDisk {
        catches_up: bool,
    },
}

#[derive(Default)]
struct Store {
    start: u64,
    head: u64,
    /// The sequence number at each assigned position; `None` once retention has removed the transaction.
    log: BTreeMap<u64, Option<u64>>,
    erasures: BTreeMap<u64, SignedErasure>,
}

impl Store {
    fn new(start: u64) -> Self {
        Self { start, head: start, ..Self::default() }
    }

    fn add(&mut self, sequence: u64) {
        self.head += 1;
        self.log.insert(self.head, Some(sequence));
    }
}

/// The state of all peers.
#[derive(Default)]
pub(super) struct Network {
    /// One for each of [`PEERS`].
    stores: [Store; 2],
    /// The most transactions in one answer. A low limit makes many packs of few transactions.
    batch_max: usize,
    /// An index into [`SIGNERS`].
    signer: usize,
    published: BTreeMap<u64, Envelope>,
    erased: BTreeSet<u64>,
    registers: Vec<(Declaration, BackedUpRegister)>,
    cursor: CursorUpdate,
}

impl Network {
    /// A network with its registers and a cursor, and without transactions.
    pub(super) fn new(batch_max: usize) -> Self {
        let name = format!("shop/{MARKER}");
        let server = Bytes::from_static(&[1; 32]);
        let cursor = CursorUpdate { name, server, claim: 1, ..CursorUpdate::default() };
        let stores = PEERS.map(|_| Store::new(STORE_DISTANCE));
        let mut network = Self { stores, batch_max, cursor, ..Self::default() };
        for index in 0..REGISTERS {
            let name = format!("example.org/{MARKER}-{index}");
            let register = network.sign_next(&Declaration::founded(NETWORK, &name, PEERS[0], [1; 16]));
            network.registers.push(register);
        }
        network
    }

    /// Does nothing if the change is not possible now.
    pub(super) fn apply(&mut self, change: Change) {
        match change {
            Change::Publish(count) => (0..count).for_each(|_| self.publish()),
            Change::Erase(choice) => self.erase(choice),
            Change::Remove { one_in } => {
                for entry in self.stores.iter_mut().flat_map(|store| store.log.values_mut()) {
                    *entry = entry.filter(|sequence| !sequence.is_multiple_of(one_in));
                }
            }
            Change::EditRegister(index) => self.registers[index] = self.sign_next(&self.registers[index].0),
            Change::Park => self.park(),
            Change::RotateRoot => self.signer = (self.signer + 1).min(SIGNERS.len() - 1),
            Change::Restart => self.stores.iter_mut().for_each(|store| store.head += 1000),
            Change::ReplaceDisk { catches_up } => {
                let mut new = Store::new(self.stores[0].head + STORE_DISTANCE);
                if catches_up {
                    self.stores[1].log.values().rev().flatten().for_each(|sequence| new.add(*sequence));
                    new.erasures.clone_from(&self.stores[1].erasures);
                }
                self.stores[0] = new;
            }
        }
    }

    /// Replaces the signatures of these transactions, by a clock that shows this time.
    pub(super) fn sign_again(&mut self, sequences: &[u64], now_unix_ms: u64) {
        for sequence in sequences {
            let envelope = SIGNERS[self.signer].sign_again(&self.published[sequence], now_unix_ms);
            self.published.insert(*sequence, envelope);
        }
    }

    /// Changes the first register, by a clock that shows this time.
    pub(super) fn edit_register(&mut self, now_unix_ms: u64, change: impl FnOnce(&mut Edit)) {
        let (declaration, register) = &mut self.registers[0];
        let mut edit = Edit::of(declaration);
        change(&mut edit);
        *declaration = declaration.edited(&edit, PEERS[0], now_unix_ms).unwrap();
        register.declarations = vec![SIGNERS[self.signer].sign_declaration(declaration)];
    }

    /// Forces the removal of the publisher from the first register. Its transactions after this sequence
    /// number become void.
    pub(super) fn force_removal(&mut self, sequence: u64) {
        let last_valid = Some(TransactionNumber { incarnation: 1, sequence });
        self.edit_register(START_UNIX_MS, |edit| {
            edit.members.insert(PEERS[0].to_owned(), Roles { is_writer: false, is_owner: true });
            edit.cutoffs.insert(PEERS[0].to_owned(), Cutoff { last_valid, is_final: true });
        });
    }

    /// Whether a transaction comes after the last valid one of its publisher.
    pub(super) fn is_void(&self, envelope: &Envelope) -> bool {
        let header = envelope.header();
        self.registers
            .iter()
            .any(|(it, _)| it.name == header.register && Some(header.number()) > it.last_valid(PEERS[0]))
    }

    /// Everything that a peer holds now.
    pub(super) fn list_items(&self, peer: usize) -> Vec<Item> {
        let store = &self.stores[peer];
        let transactions = store.log.values().flatten().copied().map(Item::Transaction);
        let erasures = store.erasures.keys().copied().map(Item::Erasure);
        let declarations = self.registers.iter().map(|(it, _)| Item::Declaration(it.name.clone(), it.number));
        transactions.chain(erasures).chain(declarations).chain([Item::Cursor(self.cursor.claim)]).collect()
    }

    /// Whether an owner has erased this transaction.
    pub(super) fn is_erased(&self, sequence: u64) -> bool {
        self.erased.contains(&sequence)
    }

    /// Whether this is exactly a transaction that was published. Only an erased one may lack its body.
    pub(super) fn has_published(&self, envelope: &Envelope, body: Option<&[u8]>) -> bool {
        let sequence = envelope.header().sequence;
        self.published.get(&sequence) == Some(envelope)
            && body.map_or(self.is_erased(sequence), |body| body == body_of(sequence).as_bytes())
    }

    fn sign_next(&self, declaration: &Declaration) -> (Declaration, BackedUpRegister) {
        let members = PEERS.map(|uri| (uri.to_owned(), Roles { is_writer: true, is_owner: true })).into();
        let next = declaration.edited(&Edit { members, ..Edit::default() }, PEERS[0], START_UNIX_MS).unwrap();
        let register = BackedUpRegister {
            name: next.name.clone(),
            declarations: vec![SIGNERS[self.signer].sign_declaration(&next)],
            witnessed: vec![true],
            member: true,
            ..BackedUpRegister::default()
        };
        (next, register)
    }

    fn publish(&mut self) {
        let sequence = self.published.len() as u64 + 1;
        let private = self.registers.get(sequence as usize % (REGISTERS + 1)).map(|(it, _)| it);
        self.published.insert(sequence, SIGNERS[self.signer].sign_transaction(sequence, private));
        for store in &mut self.stores {
            store.add(sequence);
        }
    }

    /// The private transactions that still have their bodies, the latest first.
    fn list_erasable(&self) -> Vec<u64> {
        let private = self.published.values().rev().map(Envelope::header).filter(|it| it.private.is_some());
        private.map(|header| header.sequence).filter(|sequence| !self.erased.contains(sequence)).collect()
    }

    fn erase(&mut self, choice: usize) {
        let Some(sequence) = self.list_erasable().into_iter().cycle().nth(choice) else { return };
        let erasure = SIGNERS[self.signer].sign_erasure(&self.published[&sequence]);
        for store in &mut self.stores {
            store.erasures.insert(sequence, erasure.clone());
        }
        self.erased.insert(sequence);
        self.cursor.parked.retain(|parked| parked.reason != body_of(sequence));
    }

    fn park(&mut self) {
        let Some(&sequence) = self.list_erasable().first() else { return };
        let envelope = &self.published[&sequence];
        self.cursor.claim += 1;
        self.cursor.parked = vec![ParkedEntry {
            id: Bytes::copy_from_slice(envelope.id().as_bytes()),
            private_id: Bytes::copy_from_slice(&envelope.header().register_id().0),
            reason: body_of(sequence),
            ..ParkedEntry::default()
        }];
    }
}

/// One peer of the network, as a backup writer sees it.
pub(super) struct ModelPeer<'a> {
    pub(super) network: &'a RefCell<Network>,
    /// An index into [`PEERS`].
    pub(super) index: usize,
}

impl Peer for ModelPeer<'_> {
    async fn describe_source(&self, request: DescribeSourceRequest) -> Result<BackupSource, Failure> {
        let network = self.network.borrow();
        let store = &network.stores[self.index];
        let mut held = Vec::<u8>::new();
        if request.with_held {
            let positions = store.log.iter().filter_map(|(position, entry)| entry.and(Some(*position)));
            positions.collect::<RoaringTreemap>().serialize_into(&mut held).unwrap();
        }
        let roots: Vec<Bytes> = SIGNERS[..=network.signer].iter().map(|signer| signer.root.clone()).collect();
        Ok(BackupSource {
            uri: PEERS[self.index].to_owned(),
            head: store.head,
            knows_position: request.position == 0 || (store.start..=store.head).contains(&request.position),
            current_roots: roots.iter().rev().take(2).cloned().collect(),
            roots,
            held: held.into(),
            behind_for_ms: Some(0),
            ..BackupSource::default()
        })
    }

    async fn read_transactions(&self, request: ReadTransactionsRequest) -> Result<TransactionBatch, Failure> {
        let network = self.network.borrow();
        let store = &network.stores[self.index];
        let after = request.after;
        let until = request.until;
        let mut batch = TransactionBatch { after, until, ..TransactionBatch::default() };
        for (&position, &entry) in store.log.range(after + 1..=until) {
            let Some(sequence) = entry else {
                batch.removed.push(PositionRun { first: position, last: position });
                continue;
            };
            let body = (!store.erasures.contains_key(&sequence)).then(|| Bytes::from(body_of(sequence)));
            add_to_batch(&mut batch, position, &network.published[&sequence], body);
            if batch.transactions.len() == network.batch_max {
                batch.until = position;
                break;
            }
        }
        Ok(batch)
    }

    async fn read_records(&self, kind: Kind, _page: String) -> Result<BackupRecords, Failure> {
        let network = self.network.borrow();
        let mut records = BackupRecords::default();
        match kind {
            Kind::Registers => records.registers.extend(network.registers.iter().map(|(_, it)| it.clone())),
            Kind::Erasures => records.erasures.extend(network.stores[self.index].erasures.values().cloned()),
            Kind::Cursors => records.cursors.push(network.cursor.encode_to_vec().into()),
        }
        Ok(records)
    }
}
