//! Compares every read of a store with the model.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use rand::RngExt;
use rand::rngs::StdRng;
use sorcha_peer_core::message::SyncBound;
use sorcha_peer_core::register::Selection;
use sorcha_peer_core::tree;
use sorcha_peer_core::types::bounds::PUSH_BODY_BYTES_MAX;
use sorcha_peer_cursors::delivery::is_reconciled;

use super::model::{Model, OPEN, ORIGINS, PRIVATE, Row, matches_exactly};
use crate::tests::ranges::compare_queries;
use crate::tests::*;
use crate::{CursorFilter, CursorLag, LogItem, StoredTransaction};

pub(super) fn random_filter(rng: &mut StdRng) -> CursorFilter {
    let mut filter = CursorFilter::default();
    if rng.random_bool(0.7) {
        let names = OPEN.iter().chain(&PRIVATE).filter(|_| rng.random_bool(0.25));
        filter.registers = names.map(|name| (*name).to_owned()).collect();
    }
    if rng.random_bool(0.2) {
        filter.patterns.push(["orders*", "test/*", "*e*"][rng.random_range(0..3)].to_owned());
    }
    let origins = ORIGINS.iter().filter(|_| rng.random_bool(0.2));
    filter.origins = origins.map(|uri| Bytes::copy_from_slice(PeerId::of_uri(uri).as_bytes())).collect();
    filter
}

/// `sent`: the ids of all transactions that the store was ever given.
pub(super) fn compare(store: &Store, model: &Model, sent: &[TxId], rng: &mut StdRng) {
    // First, because it waits for all earlier operations.
    let outbox = model.outbox();
    let limit = rng.random_range(0..40);
    let listed = wait(|reply| store.list_outbox(limit, reply));
    assert_eq!((&listed.oldest[..], listed.len), (&outbox[..limit.min(outbox.len())], outbox.len() as u64));
    compare_summaries(store, model);
    compare_open_registers(store, model);
    compare_cursors(store, model);
    compare_ids(store, model, sent, rng);
    compare_log(store, model, 0, usize::MAX);
    for _ in 0..4 {
        let position = rng.random_range(0..=model.head);
        let limit = rng.random_range(1..30);
        compare_log(store, model, position, limit);
        let end_max = rng.random_range(position..=model.head);
        compare_filtered(store, model, (position, end_max), limit, &random_filter(rng));
    }
    compare_ranges(store, model, rng);
}

fn assert_same<'a>(found: &[StoredTransaction], expected: impl IntoIterator<Item = (u64, &'a Row)>) {
    let (positions, rows): (Vec<u64>, Vec<&Row>) = expected.into_iter().unzip();
    assert_eq!(found.iter().map(|stored| stored.position).collect::<Vec<_>>(), positions);
    for (stored, row) in found.iter().zip(rows) {
        assert_eq!((&stored.envelope, stored.received), (&row.envelope, row.received));
        let body = row.body.as_ref().filter(|body| body.len() <= PUSH_BODY_BYTES_MAX);
        assert!(stored.body.as_ref() == body, "the body at {}", stored.position);
    }
}

fn compare_summaries(store: &Store, model: &Model) {
    let open = || model.held().map(|(_, row)| row).filter(|row| row.header().private.is_none());
    let stats = store.stats();
    assert_eq!(
        (stats.transactions, stats.open_transactions),
        (model.held().count() as u64, open().count() as u64)
    );
    assert_eq!(
        (stats.floor, stats.oldest),
        (model.floor, open().map(|row| row.envelope.key().published).min())
    );
    assert_eq!((stats.damaged, stats.live_bytes == 0), (0, model.rows.is_empty()));
    assert_eq!(*store.head().borrow(), model.head);
    assert_eq!(store.position_before_oldest(), Ok(model.position_before_oldest()));
    for register in PRIVATE.map(id_of) {
        let count = model.held().filter(|(_, row)| row.header().private == Some(register)).count();
        assert_eq!(store.count_private(&[register]), Ok(vec![count as u64]));
        assert_eq!(store.last_numbers(register), Ok(model.last_numbers(register)));
    }
    for key in model.keys.keys() {
        assert_eq!(store.find_idempotency_key(key), Ok(model.find_key(key)), "{key}");
    }
    let mut names = BTreeSet::new();
    let visited = store.visit_own_open_registers(|name| {
        names.insert(name.to_owned());
        ControlFlow::Continue(())
    });
    visited.expect("readable");
    let headers = open().chain(model.removed.values()).map(Row::header);
    let own = headers.filter(|header| header.private.is_none() && header.origin == store.own);
    assert_eq!(names, own.map(|header| header.register.clone()).collect());
}

fn compare_open_registers(store: &Store, model: &Model) {
    let listed = store.open_registers().expect("readable").registers;
    for (name, total) in &listed {
        let is_in_register = |row: &&Row| row.header().private.is_none() && row.header().register == **name;
        let published = |row: &Row| row.envelope.key().published;
        let held: Vec<&Row> = model.held().map(|(_, row)| row).filter(is_in_register).collect();
        assert_eq!(total.transactions, held.len() as u64, "{name}");
        let last_held = held.into_iter().map(published).max().expect("a listed register has transactions");
        // The outbox may keep a transaction for longer than a newer one.
        let last = model.removed.values().filter(is_in_register).map(published).fold(last_held, Ord::max);
        assert!((last_held..=last).contains(&total.last_published), "{name}");
    }
    let totals = store.shared.view().totals();
    assert_eq!(listed.iter().map(|(_, total)| total.transactions).sum::<u64>(), totals.open.count);
    assert_eq!(listed.iter().map(|(_, total)| total.bytes).sum::<u64>(), totals.open_bytes);
}

fn compare_cursors(store: &Store, model: &Model) {
    let lag = |(name, (state, filter)): (&String, &(CursorState, CursorFilter))| {
        let unread = model
            .held()
            .filter(|(position, row)| !state.has(*position) && matches_exactly(filter, row.header()));
        let has_lost =
            model.removed.range(..=model.position_before_oldest()).any(|(position, _)| !state.has(*position));
        let has_gap = has_lost && model.has_removed((state.position + 1, u64::MAX), filter);
        let ahead = model.held().filter(|(position, _)| *position > state.position && state.has(*position));
        let behind = unread.count() as u64;
        let ahead = ahead.count() as u64;
        CursorLag {
            name: name.clone(),
            state: state.clone(),
            behind,
            has_gap,
            ahead,
            parked: 0,
            server: None,
        }
    };
    assert_eq!(store.cursor_lags(None), Ok(model.cursors.iter().map(lag).collect()));
    let filters = model.cursors.iter().map(|(name, (_, filter))| (name.clone(), filter.clone()));
    assert_eq!(store.cursor_filters(), Ok(filters.collect()));
}

fn compare_ids(store: &Store, model: &Model, sent: &[TxId], rng: &mut StdRng) {
    let held: BTreeMap<TxId, (u64, &Row)> =
        model.held().map(|found| (found.1.envelope.id(), found)).collect();
    let stored_as = |id| held.get(id).map_or(StoredAs::Absent, |(_, row)| StoredAs::of(row.header().private));
    assert_eq!(store.presence(sent), Ok(sent.iter().map(stored_as).collect()));
    let ids: Vec<TxId> = (0..sent.len().min(12)).map(|_| sent[rng.random_range(0..sent.len())]).collect();
    let for_peer = store.transactions(&ids, PUSH_BODY_BYTES_MAX as u64).expect("readable");
    for (id, for_peer) in ids.iter().zip(for_peer) {
        let found = held.get(id).copied();
        assert_same(store.transaction(id).expect("readable").as_slice(), found);
        assert_same(for_peer.as_slice(), found);
        compare_body(store, id, found.map(|(_, row)| row), rng);
        let returned = model.find(*id).filter(|(_, row)| row.is_set_aside && row.is_in_outbox);
        let returned = returned.and_then(|(_, row)| Some((Arc::clone(&row.envelope), row.body.clone()?)));
        assert!(store.returned_transaction(id) == Ok(returned), "{id} as a returned transaction");

        let prefix = &id.as_bytes()[..[1, 1, 2, 8, 9, 32][rng.random_range(0..6)]];
        let matching: Vec<&TxId> = held.keys().filter(|id| id.as_bytes().starts_with(prefix)).collect();
        let found = store.ids_with_prefix(prefix).expect("readable");
        assert!(
            found.len() == matching.len().min(2) && found.iter().all(|id| matching.contains(&id)),
            "{found:?} of {matching:?}"
        );
    }
}

fn compare_body(store: &Store, id: &TxId, row: Option<&Row>, rng: &mut StdRng) {
    let Some((header, body)) = row.and_then(|row| Some((row.header(), row.body.as_ref()?))) else {
        return assert_eq!((store.body(id), store.chunk(id, 0)), (Ok(None), Ok(None)));
    };
    assert!(store.body(id) == Ok(Some(body.clone())), "the body of {id}");
    let start = rng.random_range(0..=body.len());
    let length = rng.random_range(0..=body.len());
    let part = body.slice(start..body.len().min(start + length));
    assert!(
        store.body_part(id, start as u64, length) == Ok(Some(part)),
        "{length} bytes of {id} from {start}"
    );
    let count = header.chunk_count();
    let index = rng.random_range(0..header.chunk_count());
    let (data, proof, register) = store.chunk(id, index).expect("readable").expect("held");
    assert!(tree::verify(tree::leaf(&data), index.into(), count.into(), &proof, &header.body_root));
    assert_eq!((register, store.chunk(id, count)), (header.private, Ok(None)));
}

fn compare_log(store: &Store, model: &Model, after: u64, limit: usize) {
    let expected: Vec<_> = model.held().filter(|(position, _)| *position > after).take(limit).collect();
    let end = if expected.len() == limit { expected[limit - 1].0 } else { model.head };
    let recent = store.recent_log_after(after, limit);
    for items in [store.log_after(after, limit).expect("readable")].into_iter().chain(recent) {
        let mut next = after + 1;
        let mut found = Vec::new();
        for item in items {
            let (from, to) = match item {
                LogItem::Transaction(stored) => {
                    found.push(stored);
                    (found[found.len() - 1].position, found[found.len() - 1].position)
                }
                LogItem::Removed { from, to } => {
                    assert!((from..=to).all(|position| model.removed.contains_key(&position)), "{item:?}");
                    (from, to)
                }
                LogItem::Unassigned { from, to } => {
                    assert!((from..=to).all(|position| model.vacated.contains(&position)), "{item:?}");
                    (from, to)
                }
            };
            assert_eq!(from, next);
            next = to + 1;
        }
        assert_same(&found, expected.iter().copied());
        assert_eq!(next, end + 1);
    }
    let mut around: Vec<_> = model.held().rev().filter(|(position, _)| *position <= after).take(3).collect();
    around.reverse();
    assert_same(
        &store.transactions_around(after, 3, limit).expect("readable"),
        around.into_iter().chain(expected),
    );
}

fn compare_filtered(
    store: &Store,
    model: &Model,
    (after, end_max): (u64, u64),
    limit: usize,
    filter: &CursorFilter,
) {
    let is_match = |row: &Row| filter.matches(&row.header().origin, &row.header().register);
    let mut last: Vec<_> = model
        .held()
        .rev()
        .filter(|(position, row)| *position <= after && is_match(row))
        .take(limit)
        .collect();
    last.reverse();
    assert_same(&store.last_matching(after, limit, filter).expect("readable"), last);
    let has_removed = model.has_removed((after + 1, u64::MAX), filter);
    assert_eq!(store.may_have_removed(after + 1, filter), Ok(has_removed), "after {after} for {filter:?}");

    let Some(log) = store.filtered_log_after(after, end_max, limit, filter, true).expect("readable") else {
        return assert!(
            has_removed || end_max - after < limit as u64,
            "no stretch after {after} for {filter:?}"
        );
    };
    let stretch = after + 1..=log.to;
    assert!(after < log.to && log.to <= end_max && log.transactions.len() <= limit);
    assert!(!model.has_removed((after + 1, log.to), filter));
    let held = || model.held().filter(|(position, _)| stretch.contains(position));
    assert_same(&log.transactions, held().filter(|(_, row)| is_match(row)));

    let is_skipped = |row: &&Row| {
        !is_match(row) && row.header().private.is_none() && filter.matches_origin(&row.header().origin)
    };
    let number = |row: &Row| (row.header().origin, row.header().incarnation, row.header().sequence);
    let runs = log.skipped.numbers.into_runs().into_iter();
    let mut found: BTreeSet<_> = runs
        .flat_map(|run| (run.from..=run.to).map(move |sequence| (run.origin, run.incarnation, sequence)))
        .collect();
    for row in held().map(|(_, row)| row).filter(is_skipped) {
        assert!(found.remove(&number(row)), "{:?} is not among the skipped numbers", row.header());
        assert!(log.skipped.has_reconciled || !is_reconciled(row.header(), row.received));
    }
    // The index has the numbers of removed transactions until their segment is compacted.
    for row in model.removed.range(stretch).map(|(_, row)| row).filter(is_skipped) {
        found.remove(&number(row));
    }
    assert_eq!(found, BTreeSet::new(), "numbers that are not in the stretch");
}

fn compare_ranges(store: &Store, model: &Model, rng: &mut StdRng) {
    let keys_of = |register_of: &dyn Fn(&Row) -> Option<RegisterId>| {
        let bound = |(_, row): (u64, &Row)| {
            let key = row.envelope.key();
            Some(SyncBound { register: register_of(row)?, published: key.published, id: *key.id.as_bytes() })
        };
        let mut keys: Vec<SyncBound> = model.held().filter_map(bound).collect();
        keys.sort_unstable();
        keys
    };
    compare_queries(
        store,
        &keys_of(&|row| row.header().private.is_none().then_some(RegisterId::MIN)),
        None,
        4,
        rng,
    );
    for is_open in [true, false] {
        let mut registers = Vec::new();
        for id in OPEN.map(RegisterId::of_open).into_iter().chain(PRIVATE.map(id_of)) {
            let floor =
                if rng.random_bool(0.6) { 0 } else { model.now.as_unix_ms() - rng.random_range(0..20_000) };
            registers.extend(rng.random_bool(0.7).then_some((id, at(floor))));
        }
        registers.sort_unstable();
        let keys = keys_of(&|row| {
            let (id, floor) = registers.iter().find(|(id, _)| *id == row.header().register_id())?;
            (row.header().private.is_none() == is_open && *floor <= row.envelope.key().published)
                .then_some(*id)
        });
        compare_queries(store, &keys, Some(&Selection { is_open, registers }), 3, rng);
    }
}
