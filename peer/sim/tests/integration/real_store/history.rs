//! Draws the random operations of one seed.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use rand::RngExt;
use rand::seq::{IndexedRandom, IteratorRandom};
use rand_chacha::ChaCha8Rng;
use sorcha_peer_core::envelope::{Envelope, Header, Record};
use sorcha_peer_core::erasure::{Confirmations, Erasure};
use sorcha_peer_core::event::RetentionLimits;
use sorcha_peer_core::headers::Headers;
use sorcha_peer_core::participation::Participation;
use sorcha_peer_core::register::{Basis, Declaration, RegisterId, RegisterUpdate, TransactionNumber};
use sorcha_peer_core::sequence::Numbered;
use sorcha_peer_core::tree::Body;
use sorcha_peer_core::types::{OpId, PeerId, WallTime};
use sorcha_peer_cursors::CursorWrite;
use sorcha_peer_cursors::delivery::CursorState;
use sorcha_peer_cursors::failover::{
    CursorChange, CursorIdentity, CursorReplica, ParkedEntry, ParkedState, SharedFilter,
};
use sorcha_peer_sim::disk::Write;
use sorcha_peer_sim::peers::WALL_START_MS;
use sorcha_peer_sim::{random, seal};
use sorcha_peer_store::CursorFilter;
use sorcha_registers::{Edit, Roles};

use super::pair::Pair;
use super::reads::Reads;

const STEPS: usize = 200;
/// The first is the peer of the stores.
const ORIGINS: [&str; 3] =
    ["spiffe://a.test/sim/own", "spiffe://a.test/sim/second", "spiffe://a.test/sim/third"];
const OPEN: [&str; 2] = ["orders", "news"];
const PRIVATE: [&str; 2] = ["a.test/one", "a.test/two"];
const CURSORS: [&str; 3] = ["local", "shop/orders", "shop/audit"];
const OP: OpId = OpId(0);

fn found(name: &str) -> Declaration {
    Declaration::founded("sim", name, ORIGINS[0], [7; 16])
}

pub(super) struct History {
    rng: ChaCha8Rng,
    pair: Pair,
    certificate: Bytes,
    /// All transactions so far, as they were first published.
    sent: Vec<(Arc<Envelope>, Arc<Body>)>,
    /// The last sequence number of each origin in each register, and in all open ones together (`None`).
    sequences: BTreeMap<(&'static str, Option<&'static str>), u64>,
    /// The last saved update of each private register.
    updates: BTreeMap<RegisterId, RegisterUpdate>,
}

impl History {
    pub(super) fn new(seed: u64) -> Self {
        let is_partial = seed % 3 == 1;
        Self {
            rng: random::child(seed, "real store", 0),
            pair: Pair::new(PeerId::of_uri(ORIGINS[0]), is_partial, WallTime::from_unix_ms(WALL_START_MS)),
            certificate: seal::certificate(seed, 0, ORIGINS[0]),
            sent: Vec::new(),
            sequences: BTreeMap::new(),
            updates: BTreeMap::new(),
        }
    }

    pub(super) fn run(&mut self) {
        for name in PRIVATE {
            self.save_register(name, Participation::Declared, |_, _| Some(u64::MAX));
        }
        self.publish();
        for _ in 0..STEPS {
            self.pair.model.store.now = WallTime::from_unix_ms(self.now_ms() + self.rng.random_range(1..500));
            match self.rng.random_range(0..100) {
                0..25 => self.publish(),
                25..33 => self.send_again(),
                33..39 => self.publish_again(),
                39..47 => self.remove_from_outbox(),
                47..55 => self.expire(),
                55..65 => self.change_writers(),
                65..71 => self.erase(),
                71..92 => self.change_cursor(),
                92..97 => self.change_records(),
                _ => self.pair.restart(),
            }
            let ids = self.sent.iter().map(|(envelope, _)| envelope.id()).collect();
            let names = [OPEN, PRIVATE].concat();
            let private = self.updates.keys().copied().collect();
            Reads { pair: &self.pair, rng: &mut self.rng, ids, names, private, cursors: &CURSORS }
                .compare_all();
        }
        self.pair.restart();
    }

    fn now_ms(&self) -> u64 {
        self.pair.model.store.now.as_unix_ms()
    }

    fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        *all.choose(&mut self.rng).expect("there are some")
    }

    fn pick_sent(&mut self) -> (Arc<Envelope>, Arc<Body>) {
        self.sent.choose(&mut self.rng).expect("the history begins with some").clone()
    }

    /// Whether a core would hand this transaction to its store.
    fn allows(&self, header: &Header) -> bool {
        header.private.is_none_or(|id| self.updates[&id].allows(&header.origin, header.number()))
    }

    fn next_sequence(&mut self, origin: &'static str, register: Option<&'static str>) -> u64 {
        let last = self.sequences.entry((origin, register)).or_default();
        *last += 1;
        *last
    }

    /// New transactions of one origin. Some are old, some are large, and some never arrive.
    fn publish(&mut self) {
        let origin = self.pick(&ORIGINS);
        let private =
            self.rng.random_bool(0.4).then(|| self.pick(&PRIVATE)).filter(|_| !self.sent.is_empty());
        for _ in 0..self.rng.random_range(1..5) {
            let register = private.unwrap_or_else(|| self.pick(&OPEN));
            let in_register = self.next_sequence(origin, Some(register));
            let length = self.pick(&[0, 10, 10, 10, 10, 100, 100, 100, 100, 40_000]);
            let body = Arc::new(Body::new(random::bytes(&mut self.rng, length)));
            let header = Header {
                network: "sim".into(),
                origin: PeerId::of_uri(origin),
                incarnation: 1,
                sequence: if private.is_some() { in_register } else { self.next_sequence(origin, None) },
                register: register.into(),
                private: private.map(|name| found(name).id()),
                register_sequence: if private.is_some() { 0 } else { in_register },
                published: WallTime::from_unix_ms(self.now_ms() - self.pick(&[0, 0, 1, 9_000])),
                body_bytes: length as u64,
                body_root: body.root(),
                shared_key: None,
                headers: Headers::default(),
            };
            let envelope = seal::envelope(header, &self.certificate);
            self.sent.push((envelope.clone(), body.clone()));
            if self.allows(envelope.header()) && self.rng.random_bool(0.95) {
                let submitted = (origin == ORIGINS[0]).then(|| envelope.id().to_string());
                self.pair.write(Write::Transaction { op: OP, envelope, body, submitted });
            }
        }
    }

    /// A duplicate, also of a transaction that was removed, set aside or erased.
    fn send_again(&mut self) {
        let (envelope, body) = self.pick_sent();
        if !self.allows(envelope.header()) && self.pair.model.store.find(&envelope.id()).is_none() {
            return;
        }
        if envelope.header().private.is_some() && self.rng.random_bool(0.3) {
            self.pair.write(Write::Header { op: OP, envelope });
        } else {
            self.pair.write(Write::Transaction { op: OP, envelope, body, submitted: None });
        }
    }

    fn publish_again(&mut self) {
        let (envelope, body) = self.pick_sent();
        let envelope = seal::again(&envelope, self.pair.model.store.now, &self.certificate);
        if self.allows(envelope.header()) && self.rng.random_bool(0.5) {
            self.pair.write(Write::Transaction { op: OP, envelope, body, submitted: None });
        } else {
            self.pair.write(Write::Replace { op: OP, envelope });
        }
    }

    fn remove_from_outbox(&mut self) {
        let mut keys = Vec::from_iter(self.pair.model.store.outbox.clone());
        keys.retain(|_| self.rng.random_bool(0.6));
        keys.push(self.pick_sent().0.key());
        self.pair.write(Write::Delivered(keys));
    }

    fn expire(&mut self) {
        let mut draw_time = || WallTime::from_unix_ms(self.now_ms() - self.rng.random_range(3_000..30_000));
        let [before, keep_from, floor_max, private_before] = [(); 4].map(|()| draw_time());
        let limits = match self.rng.random_range(0..4) {
            0 => RetentionLimits { before, keep_from, ..RetentionLimits::default() },
            1 => RetentionLimits { before, floor_max, ..RetentionLimits::default() },
            _ => RetentionLimits { before, ..RetentionLimits::default() },
        };
        // The ids decide, so that trimming draws no random number.
        for register in self.updates.keys() {
            let held = self.pair.model.store.of_register(*register).map(|envelope| envelope.id());
            let ids = held.filter(|id| id.as_bytes()[0] < 64).collect();
            self.pair.trim(*register, private_before, ids);
        }
        let private = self.updates.keys().filter(|_| self.rng.random_bool(0.5));
        self.pair.expire(limits, private.map(|id| (*id, private_before)).collect());
    }

    fn change_writers(&mut self) {
        let name = self.pick(&PRIVATE);
        let participation = match self.rng.random_range(0..12) {
            0 => Participation::Left,
            1 => Participation::Suspended,
            2 => Participation::Resumed,
            _ => Participation::Declared,
        };
        self.save_register(name, participation, |rng, last| match rng.random_range(0..10) {
            0 => None,
            1 | 2 => Some(rng.random_range(0..=last)),
            _ => Some(u64::MAX),
        });
    }

    /// `last_valid` gets the last number that an origin has used, and returns its last valid one.
    fn save_register(
        &mut self,
        name: &'static str,
        participation: Participation,
        last_valid: impl Fn(&mut ChaCha8Rng, u64) -> Option<u64>,
    ) {
        let members = [(ORIGINS[0].to_owned(), Roles { is_writer: true, is_owner: true })].into();
        let edit = Edit { members, ..Edit::default() };
        let declaration = found(name).edited(&edit, ORIGINS[0], 1).expect("the founder may add members");
        let limit_of = |origin: &'static str| {
            let last = self.sequences.get(&(origin, Some(name))).copied().unwrap_or(0);
            Some((
                PeerId::of_uri(origin),
                TransactionNumber { incarnation: 1, sequence: last_valid(&mut self.rng, last)? },
            ))
        };
        let mut last_valid: Vec<_> = ORIGINS.into_iter().filter_map(limit_of).collect();
        last_valid.sort_unstable();
        let update = RegisterUpdate {
            id: declaration.id(),
            participation,
            declarations: vec![seal::declaration(declaration, &self.certificate)],
            bases: vec![Basis::Own],
            reports: Bytes::new(),
            last_valid,
            ignored_expiry: WallTime::default(),
        };
        self.updates.insert(update.id, update.clone());
        self.pair.write(Write::Register { op: OP, update: Arc::new(update) });
    }

    /// An erasure of any transactions, of which only those in its register lose their bodies.
    fn erase(&mut self) {
        let name = self.pick(&PRIVATE);
        let register = found(name).id();
        let erasure = Erasure {
            network: "sim".into(),
            register,
            name: name.to_owned(),
            signer: ORIGINS[0].to_owned(),
            issued_unix_ms: self.now_ms(),
            reason: "a request".to_owned(),
            ids: (0..6).map(|_| *self.pick_sent().0.id().as_bytes()).collect(),
        };
        self.pair.write(Write::Erasure { op: OP, erasure: seal::erasure(erasure, &self.certificate) });
        self.pair.write(Write::Confirmations(Confirmations { register, entries: Vec::new() }));
    }

    /// A position at or near a transaction, or beyond the end of the log.
    fn pick_position(&mut self) -> u64 {
        let entry = self.pair.model.store.log.entries().choose(&mut self.rng);
        entry.map_or(0, |entry| entry.position) + self.rng.random_range(0..3)
    }

    fn change_cursor(&mut self) {
        let name = self.pick(&CURSORS);
        let position = self.pick_position().min(self.pick_position());
        let ahead = self.pick_position().max(position) + 2;
        let positions =
            CursorState { position, ahead: [(ahead, ahead + self.rng.random_range(0..5))].into() };
        let registers = vec![self.pick(&OPEN).to_owned()];
        let filter = Bytes::from(CursorFilter { registers, ..CursorFilter::default() }.encode_to_vec());
        let write = match self.rng.random_range(0..10) {
            0 if name == CURSORS[0] => CursorWrite::Delete,
            1..4 if name == CURSORS[0] => CursorWrite::Open { position, filter },
            4..8 if name == CURSORS[0] => CursorWrite::Acknowledge(positions),
            _ => {
                let start = position.min(self.pair.model.store.log.head());
                let update = self.draw_update(name, filter);
                CursorChange { start, positions, exported_to: self.pick_position(), ..update.into() }.into()
            }
        };
        self.pair.write_cursor(name, write);
    }

    /// An update of the present cursor, of an earlier or later one with its name, or its deletion.
    fn draw_update(&mut self, name: &str, filter: Bytes) -> CursorReplica {
        let present = self.pair.model.store.cursors.replica(name).unwrap_or_default();
        let identity = match self.rng.random_range(0..12) {
            0 => CursorIdentity::default(),
            1 => present.identity.deleted(),
            2 => CursorIdentity::created(Some(present.identity.deleted()), self.now_ms()),
            _ if present.identity.is_deleted() => CursorIdentity::created(Some(present.identity), 0),
            _ => present.identity,
        };
        let mut update = CursorReplica::empty(identity);
        match self.rng.random_range(0..4) {
            _ if identity.is_deleted() => {}
            0 => {
                let filter = SharedFilter { encoded: filter, private: Vec::new().into_iter().collect() };
                update = CursorReplica {
                    identity,
                    ..present.claimed_by(PeerId::of_uri(ORIGINS[1]), Some(filter))
                };
            }
            1 => {
                update.first.acknowledged =
                    [Numbered::new(0, self.pick_sent().0.header(), false)].into_iter().collect();
            }
            2 => {
                let to_parked = |(envelope, _): &(Arc<Envelope>, Arc<Body>)| {
                    let entry = ParkedEntry {
                        changed: self.pair.model.store.now,
                        state: ParkedState::Parked,
                        attempts: 3,
                        reason: "it fails".to_owned(),
                        private: envelope.header().private,
                    };
                    (envelope.id(), entry)
                };
                update.parked =
                    self.sent.iter().sample(&mut self.rng, 6).into_iter().map(to_parked).collect();
            }
            _ => {}
        }
        update
    }

    /// Saves a record, which may be older than the saved one, or deletes one.
    fn change_records(&mut self) {
        let uri = self.pick(&ORIGINS[1..]);
        if self.rng.random_bool(0.2) {
            return self.pair.write(Write::Forget(PeerId::of_uri(uri)));
        }
        let record = Record {
            uri: uri.to_owned(),
            incarnation: 1,
            sequence: self.rng.random_range(1..20),
            addresses: Vec::new(),
            site: String::new(),
            zone: String::new(),
            node: None,
            leaving: false,
            software: String::new(),
            is_partial: false,
            is_partly_reachable: false,
            keeping: None,
        };
        self.pair.write(Write::Remember(seal::record(record, &self.certificate)));
    }
}
