//! Rare cases of single write operations, and what each operation weighs in the queue.

use sorcha_peer_cursors::failover::{CursorReplica, TrackId};

use super::*;
use crate::log::change::{Change, CursorRecord, LossRecord};
use crate::log::record::{self as stored, Placement, StoredBody};
use crate::operation::WriteOperation;
use crate::{CURSORS_MAX, CursorChange};

fn append(store: &Store, changes: impl IntoIterator<Item = Change>) {
    let records = changes.into_iter().map(stored::Record::Change).collect();
    store.shared.write(WriteOperation::Append(records)).expect("durable");
}

/// Takes `small(position)` back from a file in `damaged/`.
fn take_back(position: u64, enters_outbox: bool) -> WriteOperation {
    let (envelope, body) = small(position);
    let placement = Placement { enters_outbox, ..Placement::default() };
    let body = StoredBody::from(body);
    let received = clock();
    WriteOperation::TakeBack(Box::new(stored::Transaction {
        position,
        envelope,
        received,
        body,
        placement,
        key: None,
    }))
}

#[test]
fn an_accepted_loss_is_taken_back_unless_retention_would_have_removed_it() {
    let directory = temporary_directory();
    let (store, _) = open(directory.path());
    let accepted = LossRecord { settled: (&set_of(2..=5)).into(), ..LossRecord::default() };
    append(&store, [Change::Lose((&set_of(1..=6)).into()), accepted.into()]);
    retention::expire(&store, 1_000_004, u64::MAX, u64::MAX);
    assert_eq!(persist(&store, small(6)), Ok(7));
    for (position, is_only_copy, is_taken, case) in [
        (1, false, true, "expired, but still missing"),
        (2, false, false, "expired"),
        (3, true, true, "expired, but in the outbox"),
        (4, false, true, "at the floor"),
        (5, false, true, "above the floor"),
        (6, false, false, "sent by another peer"),
        (99, false, false, "never lost"),
    ] {
        let outcome = store.shared.write(take_back(position, is_only_copy)).expect("durable");
        assert_eq!(outcome.is_applied(), is_taken, "{case}");
    }
    assert_eq!((store.stats().damaged_missing, list_outbox(&store).len()), (0, 1));
    store.close();
}

#[test]
fn the_key_of_a_serving_peer_counts_unless_it_is_taken_or_expired() {
    let directory = temporary_directory();
    let settings = Settings { clock: Arc::new(|| at(3_600_100)), ..usual_settings() };
    let (store, _) = open_with(directory.path(), &settings, None).expect("the store opens");
    assert_eq!(u128::from(store.key_lifetime_ms()), KEY_AGE.as_millis());
    for (number, received, owner, overtaken) in
        [(1, 100, None, 0), (2, 101, Some(2), 0), (2, 102, Some(2), 0), (3, 103, Some(2), 1)]
    {
        let (envelope, body) = small(number);
        let source = Source::ServingPeer("key".to_owned());
        wait(|reply| store.persist(envelope, body, source, at(received), reply));
        assert_eq!(store.find_idempotency_key("key"), Ok(owner.map(|owner| small(owner).0.id())));
        assert_eq!(store.stats().overtaken_keys, overtaken);
    }
    assert!(list_outbox(&store).is_empty());
    store.close();
}

#[test]
fn a_cursor_beyond_the_limit_is_refused_and_the_others_go_on() {
    let directory = temporary_directory();
    let (store, _) = open(directory.path());
    let cursor = |number: usize| CursorRecord { name: number.to_string(), ..CursorRecord::default() };
    append(&store, (1..CURSORS_MAX).map(cursor).map(Change::SaveCursor));
    let gathering = store.gather();
    let answers = ["last", "further", "1"].map(|name| {
        let name = name.to_owned();
        let state = CursorState::default();
        store.shared.push_for_thread(WriteOperation::Acknowledge { name, state, filter: None })
    });
    drop(gathering);
    assert_eq!(answers.map(|answer| answer().is_ok()), [true, false, true]);
    store.close();
}

#[test]
fn an_operation_that_changes_nothing_writes_nothing() {
    let directory = temporary_directory();
    let (store, _) = open(directory.path());
    let register = id_of("test/orders");
    let run_operations = || {
        assert_eq!(persist(&store, small(1)), Ok(1));
        block_on(store.acknowledge("billing", 1)).expect("durable");
        assert_eq!(block_on(store.change_cursor("shared", CursorReplica::default().into())), Ok(true));
        wait(|reply| erase(&store, register, id(1), reply));
        retention::expire(&store, 50, u64::MAX, u64::MAX);
        store.stats().commits
    };
    let commits = run_operations();
    assert_eq!(run_operations(), commits);
    assert!(store.replicas().contains_key("shared") && !store.is_repeat_for("billing", TrackId::FIRST, 1));
    assert_eq!([1, 2].map(|number| store.is_erased(register, &id(number))), [true, false]);
    store.close();
    let floor = crate::read_stats(directory.path()).expect("read").floor_unix_ms;
    assert_eq!(floor, 50, "the floor is recorded when the store closes");
}

#[test]
fn a_store_knows_which_positions_it_has_assigned() {
    let (_directory, shared) = store_without_threads(2);
    shared.contents.lock().state.positions.begin_run(2, 10);
    let store = Store { shared: Arc::new(shared), own: PeerId::of_uri(OWN) };
    assert_eq!(
        [2, 3, 9, 10, 11].map(|position| store.has_assigned(position)),
        [true, false, false, true, false]
    );

    let (sender, calls) = mpsc::sync_channel(2);
    store.after_replies(move || sender.send(()).expect("the test listens"));
    store.shared.queue.refuse_all();
    assert_eq!(calls.try_iter().count(), 1);
}

#[test]
fn an_operation_weighs_its_content_and_an_overhead() {
    let (envelope, body) = small(1);
    let peer = record("other", 1);
    let register = Arc::new(update("test/orders", &[(OWN, 1), (OTHER, 1)]));
    let header_bytes = envelope.signed().len();
    let peer_bytes = peer.signed.len();
    let declaration_bytes = register.declarations[0].signed.len();
    let name = "billing".to_owned();
    let state = CursorState { position: 0, ahead: [(2, 2), (4, 4)].into() };
    let change = Box::new(CursorChange { positions: state.clone(), ..CursorChange::default() });
    let private = vec![(register.id, clock()); 10];
    for (operation, bytes) in [
        (WriteOperation::RemoveFromOutbox(vec![envelope.key(); 10]), 544),
        (WriteOperation::Replace(Arc::clone(&envelope)), header_bytes + 269),
        (
            WriteOperation::Persist { envelope, body, source: Source::Peer, received: clock() },
            header_bytes + 275,
        ),
        (take_back(1, false), header_bytes + 275),
        (WriteOperation::DeleteCursor(name.clone()), 71),
        (WriteOperation::ChangeCursor(name.clone(), change), 295),
        (WriteOperation::Acknowledge { name, state, filter: None }, 103),
        (WriteOperation::SaveRecord(peer), peer_bytes + 267),
        (WriteOperation::ApplyRetention { limits: RetentionLimits::default(), private }, 304),
        (WriteOperation::SaveRegister { update: register, own: None }, declaration_bytes + 651),
    ] {
        assert_eq!(operation.bytes(), bytes);
    }
}
