//! Makes every kind of read at the model and at the real store, and compares the answers.

use std::collections::BTreeMap;

use prost::Message as _;
use rand::RngExt;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha8Rng;
use sorcha_peer_core::envelope::SyncKey;
use sorcha_peer_core::event::{LoadWhat, Loaded, RangeDetail, RangeQuery, RangeView};
use sorcha_peer_core::message::SyncBound;
use sorcha_peer_core::register::{RegisterId, Selection};
use sorcha_peer_core::sequence::Numbered;
use sorcha_peer_core::types::bounds::PUSH_BODY_BYTES_MAX;
use sorcha_peer_core::types::{TxId, WallTime};
use sorcha_peer_cursors::delivery::{LogItem, Run, StartWindow, StoredTransaction};
use sorcha_peer_cursors::failover::{self, RegisterLabel};
use sorcha_peer_cursors::ledger::{LedgerData, LedgerRead, LedgerStore};
use sorcha_peer_cursors::{LogData, LogRead, Start};
use sorcha_peer_sim::disk::{LogEntry, read_log, read_numbers};
use sorcha_peer_store::CursorFilter;

use super::pair::{Pair, wait};

/// What a reader learns of a position, or of several empty ones.
#[derive(Debug, PartialEq, Eq)]
enum Item {
    Transaction { position: u64, key: SyncKey, received: WallTime, is_erased: bool },
    Removed(u64, u64),
    Unassigned(u64, u64),
}

fn describe(stored: &StoredTransaction) -> Item {
    let StoredTransaction { position, received, is_erased, .. } = *stored;
    Item::Transaction { position, key: stored.envelope.key(), received, is_erased }
}

fn describe_all(transactions: &[StoredTransaction]) -> Vec<Item> {
    transactions.iter().map(describe).collect()
}

/// Joins neighbouring runs of one kind, because it does not matter where a store splits them.
fn describe_log(log: &[LogItem]) -> Vec<Item> {
    let mut items = Vec::new();
    for item in log {
        match (item, items.last_mut()) {
            (LogItem::Transaction(stored), _) => items.push(describe(stored)),
            (LogItem::Removed { to, .. }, Some(Item::Removed(_, last)))
            | (LogItem::Unassigned { to, .. }, Some(Item::Unassigned(_, last))) => *last = *to,
            (LogItem::Removed { from, to }, _) => items.push(Item::Removed(*from, *to)),
            (LogItem::Unassigned { from, to }, _) => items.push(Item::Unassigned(*from, *to)),
        }
    }
    items
}

/// A store is free to choose the bounds between the parts of a range. The other store must find the same
/// transactions within those bounds.
fn assert_bounds_hold(query: RangeQuery, detail: &RangeDetail, at_other: impl Fn(RangeQuery) -> RangeView) {
    match detail {
        RangeDetail::Ids(_) => {}
        RangeDetail::First { ids, until } => {
            assert_eq!(at_other(RangeQuery { upper: *until, ..query }).detail, RangeDetail::Ids(ids.clone()));
        }
        RangeDetail::Parts(parts) => {
            let mut lower = query.lower;
            for (upper, fingerprint) in parts {
                assert_eq!(at_other(RangeQuery { lower, upper: *upper, ..query }).fingerprint, *fingerprint);
                lower = *upper;
            }
            assert_eq!(lower, query.upper);
        }
    }
}

/// The two stores, and what can be asked of them. In each assertion, the model's answer comes first.
pub(super) struct Reads<'a> {
    pub(super) pair: &'a Pair,
    pub(super) rng: &'a mut ChaCha8Rng,
    /// All transactions that were ever published.
    pub(super) ids: Vec<TxId>,
    /// The names of all registers.
    pub(super) names: Vec<&'static str>,
    pub(super) private: Vec<RegisterId>,
    pub(super) cursors: &'a [&'a str],
}

impl Reads<'_> {
    pub(super) fn compare_all(&mut self) {
        self.compare_transactions();
        self.compare_ranges();
        self.compare_log();
        self.compare_removals();
        self.compare_arrivals();
        self.compare_highest_numbers();
        self.compare_held_numbers();
        self.compare_cursors();
    }

    /// A position at or near a transaction, or one that a start has skipped.
    fn pick_position(&mut self) -> u64 {
        let log = &self.pair.model.store.log;
        let position = log.entries().choose(self.rng).map_or(0, |entry| entry.position);
        *[0, position, position, position.saturating_sub(2), log.head()]
            .choose(self.rng)
            .expect("there are some")
    }

    /// The reads of the core by id.
    fn compare_transactions(&mut self) {
        let Pair { model: disk, real, .. } = self.pair;
        let model = &disk.store;
        assert_eq!(Ok(self.ids.iter().map(|id| model.presence(id)).collect()), real.presence(&self.ids));
        assert_eq!(Ok(disk.outbox(7)), wait(|reply| real.list_outbox(7, reply)));
        for id in self.ids.sample(self.rng, 4) {
            let key = id.to_string();
            assert_eq!(Ok(vec![model.accepted.get(&key).copied()]), real.find_idempotency_keys(&[&key]));
            let loaded = model.load(id, &LoadWhat::Envelope).map(|loaded| match loaded {
                Loaded::Envelope { envelope, body } => (envelope, body.map(|body| body.plain().clone())),
                other => panic!("an envelope was requested, not {other:?}"),
            });
            let stored = real.transactions(&[*id], PUSH_BODY_BYTES_MAX as u64).expect("readable").remove(0);
            assert_eq!(loaded, stored.map(|stored| (stored.envelope, stored.body)));
            let index = self.rng.random_range(0..4);
            let chunk = model.load(id, &LoadWhat::Chunk { index }).map(|loaded| match loaded {
                Loaded::Chunk { data, proof, private } => (data.plain().clone(), proof, private),
                other => panic!("a chunk was requested, not {other:?}"),
            });
            assert_eq!(Ok(chunk), real.chunk(id, index));
            for register in &self.private {
                assert_eq!(model.erasures.names(*register, id), real.is_erased(*register, id));
            }
        }
        for register in &self.private {
            assert_eq!(Ok(model.last_numbers(*register)), real.last_numbers(*register));
        }
        for name in &self.names {
            assert_eq!(model.private_id(name), real.private_id(name));
        }
        assert_eq!(format!("{:?}", model.erasures.arrivals().last()), {
            format!("{:?}", real.erasures_after(model.erasures.arrivals().len().saturating_sub(1), 2).last())
        });
    }

    /// The reads of reconciliation.
    fn compare_ranges(&mut self) {
        let model = &self.pair.model.store;
        let floor = WallTime::from_unix_ms(model.now.as_unix_ms() - self.rng.random_range(0..40_000));
        let select = |is_open, ids: Vec<RegisterId>| {
            let mut registers: Vec<_> = ids.into_iter().map(|id| (id, floor)).collect();
            registers.sort_unstable();
            Some(Selection { is_open, registers })
        };
        let open = self.names.iter().take(1).map(|name| RegisterId::of_open(name)).collect();
        for selection in [None, select(true, open), select(false, self.private.clone())] {
            let end = SyncBound::open(WallTime::from_unix_ms(u64::MAX), [u8::MAX; 32]);
            let query = RangeQuery {
                lower: SyncBound::open(floor, [0; 32]),
                upper: if selection.is_some() {
                    SyncBound { register: RegisterId([u8::MAX; 16]), ..end }
                } else {
                    end
                },
                ids_max: self.rng.random_range(1..30),
                parts: self.rng.random_range(0..5),
                unless: None,
            };
            let at_model = |query: RangeQuery| model.inspect(&[query], selection.as_ref()).remove(0);
            let at_real = |query: RangeQuery| {
                self.pair.real.inspect_ranges(&[query], selection.as_ref()).expect("readable").remove(0)
            };
            let [expected, found] = [at_model(query), at_real(query)];
            assert_eq!(expected.fingerprint, found.fingerprint);
            match (&expected.detail, &found.detail) {
                (RangeDetail::Parts(_), RangeDetail::Parts(_)) => {}
                (RangeDetail::First { ids, .. }, RangeDetail::First { ids: found, .. }) => {
                    assert_eq!(ids, found);
                }
                (expected, found) => assert_eq!(expected, found),
            }
            assert_bounds_hold(query, &expected.detail, at_real);
            assert_bounds_hold(query, &found.detail, at_model);
        }
    }

    /// The reads of the cursor service by position.
    fn compare_log(&mut self) {
        let position = self.pick_position();
        let limit = self.rng.random_range(1..40);
        let Pair { model: disk, real, .. } = self.pair;
        let model = &disk.store;
        let head = model.log.head();
        assert_eq!(head, *real.head().borrow());
        let read = |read: LogRead| match read_log(model, &read) {
            LogData::Items(items) => describe_log(&items),
            LogData::Transactions(transactions) => describe_all(&transactions),
            other => panic!("transactions were requested, not {other:?}"),
        };
        let after = real.log_after(position, limit).expect("readable");
        assert_eq!(read(LogRead::After { position, limit, stretch: None }), describe_log(&after));
        let window = real.transactions_around(position, limit, 3).expect("readable");
        assert_eq!(
            read(LogRead::Window(StartWindow { position, before: limit, after: 3 })),
            describe_all(&window)
        );
        let positions = window.iter().map(|stored| stored.position).collect();
        assert_eq!(read(LogRead::Positions(positions)), describe_all(&window));
        let ids: Vec<TxId> = self.ids.sample(self.rng, 5).copied().collect();
        let found: Vec<_> = real.transactions(&ids, 0).expect("readable").into_iter().flatten().collect();
        assert_eq!(read(LogRead::Ids(ids)), describe_all(&found));
        let runs = vec![(position / 2, position), (position + 3, head + 5)];
        let LogData::Numbers(numbers) = read_log(model, &LogRead::Numbers { runs: runs.clone(), limit })
        else {
            panic!("numbers were requested")
        };
        assert_eq!(Ok(numbers), real.numbers_in(&runs, limit, model.is_partial));
    }

    /// What the store remembers of the transactions that retention has removed.
    fn compare_removals(&mut self) {
        let from = self.pick_position() + 1;
        let Pair { model: disk, real, .. } = self.pair;
        let model = &disk.store;
        assert_eq!(model.removed_ranges, real.removed_ranges());
        assert_eq!(model.last_unnumbered, real.last_unnumbered());
        let mut last_removed = real.last_removed_open();
        last_removed.sort_unstable();
        assert_eq!(model.last_removed_open(), last_removed);
        let LogData::Start(earliest, _) = read_log(model, &LogRead::Start(Start::Earliest)) else {
            panic!("a start was requested")
        };
        assert_eq!(Ok(earliest), real.position_before_first());
        for name in &self.names {
            let labels = [(RegisterLabel::Name((*name).to_owned()), model.private_id(name))].into();
            let selection = failover::Selection { labels, ..failover::Selection::default() };
            let filter = CursorFilter { registers: vec![(*name).to_owned()], ..CursorFilter::default() };
            assert_eq!(
                Ok(model.may_have_removed(from, &selection, &[])),
                real.may_have_removed(from, &filter)
            );
        }
        let [kept_from, real_kept_from] = [model.kept_from(), real.kept_from()];
        assert!(kept_from.keys().eq(real_kept_from.keys()), "{kept_from:?} and {real_kept_from:?}");
        assert_eq!(kept_from[&None], real_kept_from[&None]);
        // For a private register, the real store keeps only a lower bound between two steps of retention.
        assert!(real_kept_from.iter().all(|(register, time)| *time <= kept_from[register]));
        assert_eq!(model.oldest_open(), real.stats().oldest);
    }

    /// The numbers of all transactions that have ever arrived at these positions, and whether each is held.
    fn list_arrivals(&self, positions: Run) -> Vec<(Numbered, bool)> {
        let entries = self.pair.model.store.log.within(positions).iter();
        entries.map(|entry| (Numbered::new(entry.position, entry.header(), false), entry.is_held())).collect()
    }

    /// This and the next two are the reads of the ledger of missed transactions.
    fn compare_arrivals(&mut self) {
        let from = self.pick_position() + 1;
        let limit = self.rng.random_range(1..12);
        let model = &self.pair.model.store;
        let real = &self.pair.real;
        let positions = (from, model.log.head());
        let LedgerData::Arrivals(arrivals) = read_numbers(model, &LedgerRead::Arrivals { positions, limit })
        else {
            panic!("arrivals were requested")
        };
        assert_eq!(Ok(arrivals), real.dated_numbers_in(positions, limit));
        for (Numbered { stream, .. }, _) in self.list_arrivals(positions) {
            let Some(register) = stream.private() else { continue };
            assert_eq!(model.last_valid(register, stream.origin), real.last_valid(register, stream.origin));
        }
    }

    /// Only the numbers are compared, because the real store may date one by another transaction of its
    /// stream. Until it rewrites a segment, it also counts the transactions in it that are no longer held.
    fn compare_highest_numbers(&mut self) {
        let position = self.pick_position();
        let limit = self.rng.random_range(1..12);
        let at_model =
            |limit| match read_numbers(&self.pair.model.store, &LedgerRead::Summary { position, limit }) {
                LedgerData::Summary { highest, .. } => highest,
                other => panic!("a summary was requested, not {other:?}"),
            };
        let at_real = |limit| self.pair.real.highest_numbers_until(position, limit).expect("readable");
        let [highest, real_highest] = [at_model(usize::MAX), at_real(usize::MAX)];
        assert!(highest.keys().rev().take(limit).eq(at_model(limit).keys().rev()), "{highest:?}");
        assert!(real_highest.keys().rev().take(limit).eq(at_real(limit).keys().rev()), "{real_highest:?}");
        let arrivals = self.list_arrivals((1, position));
        for stream in highest.keys().chain(real_highest.keys()) {
            let [expected, found] = [&highest, &real_highest].map(|all| Some(all.get(stream)?.sequence));
            let is_gone = arrivals.iter().any(|(number, is_held)| {
                !is_held && number.stream == *stream && Some(number.sequence) == found
            });
            assert!(expected == found || expected < found && is_gone, "{stream:?}: {expected:?}, {found:?}");
        }
    }

    fn compare_held_numbers(&mut self) {
        let model = &self.pair.model.store;
        let number_of = |entry: &LogEntry| Numbered::new(entry.position, entry.header(), false);
        let Some(last) = model.log.entries().choose(self.rng).map(number_of) else { return };
        let last_numbers = BTreeMap::from([(last.stream, last.sequence)]);
        let found = self.pair.real.held_numbers_up_to(&last_numbers).expect("readable");
        let LedgerData::Held(held) = read_numbers(model, &LedgerRead::Held(last_numbers)) else {
            panic!("held numbers were requested")
        };
        assert_eq!(held, found);
    }

    fn compare_cursors(&self) {
        let model = &self.pair.model.store.cursors;
        let real = &self.pair.real;
        assert_eq!(*model.replicas(), real.replicas());
        let states = model
            .names()
            .into_iter()
            .filter_map(|name| Some((name.clone(), model.get(&name)?.positions.first.clone())));
        assert_eq!(Ok(states.collect()), real.cursor_states());
        for name in self.cursors {
            let filter = model.get(name).and_then(|cursor| cursor.filter.clone());
            assert_eq!(filter, real.cursor_filter(name).map(|filter| filter.encode_to_vec().into()));
            assert_eq!(
                Ok(model.get(name).map(|cursor| cursor.positions.clone())),
                real.cursor_positions(name)
            );
            let exported_to = model.replicated(name).map(|cursor| cursor.exported_to);
            assert_eq!(exported_to, real.replicated_cursor(name).map(|cursor| cursor.exported_to));
        }
    }
}
