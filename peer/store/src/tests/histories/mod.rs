//! Seeded histories: random operations go to a store with small limits and to a [`model`], and every few
//! steps all reads must agree.
//!
//!     SORCHA_FIRST_SEED=100 SORCHA_HISTORIES=500 cargo test -p sorcha-peer-store --lib histories

mod compare;
mod model;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicU64, Ordering};

use rand::rngs::StdRng;
use rand::{Rng, RngExt, SeedableRng};

use self::compare::{compare, random_filter};
use self::model::{Model, OPEN, ORIGINS, PRIVATE};
use super::*;

const HISTORIES_DEFAULT: u64 = 2;
const STEPS: usize = 250;
const BEGIN_MS: u64 = 1_000_000_000;

fn variable(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().unwrap_or_else(|_| panic!("{name} is no number")))
}

#[test]
fn all_reads_agree_with_a_model_after_random_operations() {
    let first = variable("SORCHA_FIRST_SEED", 0);
    let count = variable("SORCHA_HISTORIES", sorcha_test_size::scale(HISTORIES_DEFAULT));
    let fails = |seed: &u64| {
        let mut history = History::new(*seed);
        let has_failed = catch_unwind(AssertUnwindSafe(|| history.run())).is_err();
        history.store.close();
        has_failed
    };
    assert_eq!((first..first + count).filter(fails).collect::<Vec<_>>(), [0; 0], "these seeds fail");
}

struct History {
    rng: StdRng,
    store: Store,
    model: Model,
    settings: Settings,
    /// What the clock of the store shows, ms.
    clock: Arc<AtomicU64>,
    /// All transactions so far, as they were first published.
    sent: Vec<Transaction>,
    /// The last sequence of each origin in the open registers and in each private one.
    sequences: BTreeMap<(&'static str, Option<RegisterId>), u64>,
    /// Of all origins, in the open registers.
    incarnation: u64,
    /// Checks of the replies that were not awaited yet, so that different operations share a group.
    pending: Vec<Box<dyn FnOnce()>>,
    directory: tempfile::TempDir,
}

impl History {
    fn new(seed: u64) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        let clock = Arc::new(AtomicU64::new(BEGIN_MS));
        let shown = Arc::clone(&clock);
        let mut settings =
            Settings { clock: Arc::new(move || at(shown.load(Ordering::Relaxed))), ..small_settings() };
        if seed % 4 == 1 {
            // Tables of several pages.
            settings.limits =
                Limits { segment_bytes: 1 << 20, segment_entries: 300, part_entries: 100, ..settings.limits };
        }
        if rng.random_bool(0.5) {
            // Compactions then run beside the operations and the reads.
            settings.limits.compaction_wait_min = Duration::ZERO;
        }
        let directory = tempfile::tempdir().expect("a directory");
        Self {
            rng,
            store: open_with(directory.path(), &settings, None).expect("the store opens").0,
            model: Model { now: at(BEGIN_MS), ..Model::default() },
            settings,
            clock,
            sent: Vec::new(),
            sequences: BTreeMap::new(),
            incarnation: 1,
            pending: Vec::new(),
            directory,
        }
    }

    fn run(&mut self) {
        for name in PRIVATE {
            self.save_register(update(name, &ORIGINS.map(|origin| (origin, ALL))));
        }
        for _ in 0..STEPS {
            match self.rng.random_range(0..100) {
                0..36 => self.publish_batch(),
                36..46 => self.send_again(),
                46..52 => self.publish_again(),
                52..62 => self.remove_from_outbox(),
                62..70 => self.expire(),
                70..77 => self.change_writers(),
                77..82 => self.erase_body(),
                82..91 => self.change_cursor(),
                91..94 => self.store.compact().expect("compacted"),
                94..97 => self.restart(),
                _ => {
                    self.await_replies();
                    self.pass_time(KEY_AGE.as_millis() as u64 / 3);
                }
            }
            match self.rng.random_range(0..6) {
                0 => self.compare(),
                1 | 2 => self.await_replies(),
                _ => {}
            }
        }
        self.compare();
        close_and_check(&self.store, self.directory.path());
    }

    fn compare(&mut self) {
        self.await_replies();
        let ids: Vec<TxId> = self.sent.iter().map(|(envelope, _)| envelope.id()).collect();
        compare(&self.store, &self.model, &ids, &mut self.rng);
    }

    fn await_replies(&mut self) {
        self.pending.drain(..).for_each(|check| check());
    }

    /// A reply that must have this value; `None`: a refusal.
    fn expect_reply<T: PartialEq + std::fmt::Debug + Send + 'static>(
        &mut self,
        expected: Option<T>,
    ) -> Reply<T> {
        let (sender, receiver) = mpsc::sync_channel(1);
        self.pending.push(Box::new(move || match receiver.recv_timeout(TIMEOUT).expect("an answer comes") {
            Err(StoreFault::Refused(_)) if expected.is_none() => {}
            result => assert_eq!(result.map(Some), Ok(expected)),
        }));
        Box::new(move |result| drop(sender.send(result)))
    }

    fn pass_time(&mut self, ms: u64) {
        self.model.now = at(self.clock.fetch_add(ms, Ordering::Relaxed) + ms);
    }

    fn pick<T: Clone>(rng: &mut StdRng, all: &[T]) -> Option<T> {
        all.get(rng.random_range(0..all.len().max(1))).cloned()
    }

    fn persist(&mut self, (envelope, body): Transaction) {
        // As a peer does, it first looks whether the key is taken.
        let key = format!("key {}", self.rng.random_range(0..150));
        let is_submitted = envelope.header().origin == self.store.own && self.model.find_key(&key).is_none();
        let source = if is_submitted { Source::Client(key) } else { Source::Peer };
        let position =
            self.model.persist(&(Arc::clone(&envelope), Arc::clone(&body)), source.idempotency_key());
        let reply = self.expect_reply(position);
        self.store.persist(envelope, body, source, self.model.now, reply);
    }

    /// New transactions of one origin, whose signatures have the same beginning and end, as those of a batch
    /// have.
    fn publish_batch(&mut self) {
        let passed = [0, 1, 500][self.rng.random_range(0..3)];
        self.pass_time(passed);
        self.incarnation += u64::from(self.rng.random_bool(0.03));
        let origin = ORIGINS[self.rng.random_range(0..ORIGINS.len())];
        let private = Self::pick(&mut self.rng, &PRIVATE).filter(|_| self.rng.random_bool(0.35));
        let mut signature = vec![0; 330];
        self.rng.fill_bytes(&mut signature);
        for _ in 0..self.rng.random_range(1..16) {
            let rng = &mut self.rng;
            let sequence = self.sequences.entry((origin, private.map(id_of))).or_default();
            *sequence += 1 + u64::from(rng.random_bool(0.05));
            let age = [0, 0, 0, rng.random_range(0..3), rng.random_range(0..30_000)][rng.random_range(0..5)];
            let size = if rng.random_bool(0.04) {
                [4096, 4097, 20_000, 140_000][rng.random_range(0..4)]
            } else {
                rng.random_range(0..100)
            };
            let mut body = vec![0; size];
            rng.fill_bytes(&mut body);
            let open = if rng.random_bool(0.02) { OPEN[4] } else { OPEN[rng.random_range(0..4)] };
            let (envelope, body) =
                with_header(transaction(*sequence, self.model.now.as_unix_ms() - age, body), |header| {
                    header.register = private.unwrap_or(open).to_owned();
                    header.private = private.map(id_of);
                    header.origin = PeerId::of_uri(origin);
                    header.incarnation = private.map_or(self.incarnation, |_| 1);
                });
            let from = rng.random_range(0..300);
            let length = rng.random_range(0..30);
            rng.fill_bytes(&mut signature[from..from + length]);
            let signature =
                Bytes::copy_from_slice(&signature[..[330, 330, 330, 298, 64][rng.random_range(0..5)]]);
            let header = envelope.header().clone();
            let signed = envelope.signed().clone();
            let transaction =
                (Arc::new(Envelope::new(header, signed, signature, envelope.certificate().clone())), body);
            if self.model.allows(envelope.header()) {
                self.sent.push(transaction.clone());
                self.persist(transaction);
            }
        }
    }

    /// Duplicates, also of transactions that were removed or set aside.
    fn send_again(&mut self) {
        for _ in 0..5 {
            let Some((envelope, body)) = Self::pick(&mut self.rng, &self.sent) else { return };
            if self.model.allows(envelope.header()) || self.model.find(envelope.id()).is_some() {
                self.persist((envelope, body));
            }
        }
    }

    fn publish_again(&mut self) {
        self.pass_time(1);
        let Some((envelope, body)) = Self::pick(&mut self.rng, &self.sent) else { return };
        let again = published_again(&envelope, self.model.now.as_unix_ms());
        if self.rng.random_bool(0.5) && self.model.allows(envelope.header()) {
            self.persist((again, body));
        } else {
            let position = self.model.replace(&again);
            let reply = self.expect_reply(position);
            self.store.replace(again, reply);
        }
    }

    fn remove_from_outbox(&mut self) {
        let mut keys: Vec<_> =
            self.model.outbox().iter().map(|item| item.key).filter(|_| self.rng.random_bool(0.6)).collect();
        keys.extend(Self::pick(&mut self.rng, &self.sent).map(|(envelope, _)| envelope.key()));
        self.model.remove_from_outbox(&keys);
        self.store.remove_from_outbox(keys);
    }

    /// A time before which up to half of the transactions were published.
    fn pick_cutoff(&mut self) -> WallTime {
        let mut times: Vec<_> = self.model.rows.values().map(|row| row.envelope.key().published).collect();
        times.sort_unstable();
        Self::pick(&mut self.rng, &times[..times.len() / 2]).unwrap_or_default()
    }

    fn expire(&mut self) {
        let open_bytes = |model: &Model, overhead: u64| -> u64 {
            let open = model.held().filter(|(_, row)| row.header().private.is_none());
            open.map(|(_, row)| overhead + row.body.as_ref().map_or(0, |body| body.len() as u64)).sum()
        };
        let mut limits = RetentionLimits::default();
        match self.rng.random_range(0..4) {
            0 => limits.bytes_max = open_bytes(&self.model, 300),
            1 => (limits.before, limits.keep_from) = (self.pick_cutoff(), self.pick_cutoff()),
            2 => limits.before = self.pick_cutoff(),
            _ => {}
        }
        let mut private: Vec<_> = PRIVATE.map(|name| (id_of(name), self.pick_cutoff())).into();
        private.retain(|_| self.rng.random_bool(0.4));
        let step = wait(|reply| self.store.apply_retention(limits, private.clone(), reply));
        // The model does not know how many bytes the store counts for a transaction, and takes the floor that
        // results.
        let floor = limits.floor(self.model.floor);
        assert!(
            !step.more && (step.floor == floor || step.floor > floor && limits.bytes_max < u64::MAX),
            "{step:?}"
        );
        self.model.floor = step.floor;
        let mut removed = self.model.expire(None, step.floor.min(limits.keep_from));
        removed += private.iter().map(|(id, before)| self.model.expire(Some(*id), *before)).sum::<u64>();
        assert_eq!(step.removed, removed);
        let is_all_kept =
            self.model.held().all(|(_, row)| row.is_in_outbox || row.header().private.is_some());
        assert!(is_all_kept || open_bytes(&self.model, 200) <= limits.bytes_max);
    }

    fn change_writers(&mut self) {
        let name = PRIVATE[self.rng.random_range(0..PRIVATE.len())];
        let mut last_valid = Vec::new();
        for origin in ORIGINS {
            let last = self.sequences.get(&(origin, Some(id_of(name)))).copied().unwrap_or(0);
            match self.rng.random_range(0..10) {
                0 => {}
                1 | 2 => last_valid.push((origin, self.rng.random_range(0..=last))),
                _ => last_valid.push((origin, ALL)),
            }
        }
        self.save_register(update(name, &last_valid));
    }

    fn save_register(&mut self, update: RegisterUpdate) {
        let head = self.model.save_register(&update);
        let reply = self.expect_reply(Some(head));
        self.store.save_register(Arc::new(update), reply);
    }

    fn erase_body(&mut self) {
        let Some((envelope, _)) = Self::pick(&mut self.rng, &self.sent) else { return };
        // An open transaction stays, whatever an erasure names.
        let register = envelope.header().private;
        let had_body = register.is_some() && self.model.erase_body(envelope.id());
        let reply = self.expect_reply(Some(had_body));
        erase(&self.store, register.unwrap_or(envelope.header().register_id()), envelope.id(), reply);
    }

    fn change_cursor(&mut self) {
        let name = format!("cursor {}", self.rng.random_range(0..4));
        let head = self.model.head;
        let position = self.rng.random_range(0..=head / 2);
        match (self.rng.random_range(0..6), self.model.cursors.get_mut(&name)) {
            (0, _) => {
                assert_eq!(
                    block_on(self.store.delete_cursor(&name)),
                    Ok(self.model.cursors.remove(&name).is_some())
                );
            }
            (1..4, Some((state, _))) => {
                let from = self.rng.random_range(position..=head) + 2;
                let ahead = (from, from + self.rng.random_range(0..40));
                state.add_up_to(position);
                if from <= head {
                    state.add((from, ahead.1.min(head)));
                }
                block_on(self.store.advance_cursor(&name, CursorState { position, ahead: [ahead].into() }))
                    .expect("durable");
            }
            _ => {
                let (state, filter) = self.model.cursors.entry(name.clone()).or_default();
                state.add_up_to(position);
                *filter = random_filter(&mut self.rng);
                block_on(self.store.start_cursor(&name, position, filter.clone())).expect("durable");
            }
        }
    }

    fn restart(&mut self) {
        self.compare();
        let live_bytes = self.store.stats().live_bytes;
        close_and_check(&self.store, self.directory.path());
        let settings = Settings { distrusts_indices: self.rng.random_bool(0.25), ..self.settings.clone() };
        let (store, recovered) = open_with(self.directory.path(), &settings, None).expect("the store opens");
        assert_eq!(
            (recovered.transactions, recovered.outbox),
            (self.model.held().count() as u64, self.model.outbox().len() as u64)
        );
        assert_eq!((recovered.registers.len(), store.stats().live_bytes), (PRIVATE.len(), live_bytes));
        // A floor that has removed nothing need not be durable.
        let open = self.model.removed.values().filter(|row| row.header().private.is_none());
        assert!(open.map(|row| row.envelope.key().published).all(|published| published < recovered.floor));
        assert!(recovered.floor <= self.model.floor);
        self.store = store;
        self.model.floor = recovered.floor;
        self.compare();
    }
}
