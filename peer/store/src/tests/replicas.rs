//! Cursors that other peers keep too: their replicas survive restarts and compaction, and only a greater
//! identity replaces one.

use sorcha_peer_core::sequence::{Series, Stream};
use sorcha_peer_cursors::failover::{
    CursorIdentity, CursorReplica, ParkedEntry, ParkedState, RegisterLabel, Selection, TrackId,
};

use super::*;
use crate::CursorChange;

const NAME: &str = "shop/orders";

/// Acknowledges the transaction `number`, and parks it if it is the third.
fn progress(identity: CursorIdentity, number: u64) -> CursorChange {
    let own = PeerId::of_uri(OWN);
    let mut update = CursorReplica::empty(identity).claimed_by(own, None);
    let stream = Stream { incarnation: 1, origin: own, series: Series::AllOpen };
    update.first.acknowledged.add(stream, &[(number, number)]);
    let state = ParkedState::Parked;
    let reason = "no such article".to_owned();
    let entry = ParkedEntry { changed: clock(), state, attempts: 5, reason, private: None };
    update.parked.extend((number == 3).then(|| (small(number).0.id(), entry)));
    let positions = CursorState::at(number);
    CursorChange { positions, exported_to: number, ..update.into() }
}

fn store_with_progress(directory: &Path, open: Opener, count: u64) -> (Store, CursorReplica) {
    let (store, _) = open(directory);
    let mut expected = CursorReplica::default();
    for number in 1..=count {
        submit(&store, small(number), "").recv_timeout(TIMEOUT).expect("an answer comes").expect("durable");
        let change = progress(CursorIdentity::default(), number);
        expected.merge(&change.update);
        assert_eq!(block_on(store.change_cursor(NAME, change)), Ok(true));
    }
    (store, expected)
}

#[test]
fn a_replica_is_whole_after_a_restart_also_once_its_segments_are_gone() {
    for open in BOTH_SIZES {
        let directory = tempfile::tempdir().expect("a directory");
        let (mut store, expected) = store_with_progress(directory.path(), open, 100);
        for is_compacted in [false, true] {
            if is_compacted {
                store.remove_from_outbox((1..=100).map(|number| small(number).0.key()).collect());
                assert_eq!(retention::expire(&store, 3_000_000, u64::MAX, u64::MAX).0, 100);
                store.compact().expect("compacted");
            }
            close_and_check(&store, directory.path());
            store = open(directory.path()).0;
            let cursor = store.replicated_cursor(NAME).expect("it is there");
            assert_eq!(
                (&*cursor.replica, cursor.positions.first.position, cursor.exported_to[&TrackId::FIRST]),
                (&expected, 100, 100)
            );
        }
        store.close();
    }
}

#[test]
fn a_late_change_does_not_bring_a_deleted_cursor_back_and_a_new_one_inherits_nothing() {
    let directory = tempfile::tempdir().expect("a directory");
    let (store, old) = store_with_progress(directory.path(), open, 5);
    let deleted = old.identity.deleted();
    assert_eq!(block_on(store.change_cursor(NAME, CursorReplica::empty(deleted).into())), Ok(true));
    close_and_check(&store, directory.path());

    let (store, _) = open(directory.path());
    assert_eq!(block_on(store.change_cursor(NAME, progress(old.identity, 5))), Ok(false));
    assert!(store.replicated_cursor(NAME).is_none());

    let change = progress(CursorIdentity::created(Some(deleted), 0), 1);
    assert_eq!(block_on(store.change_cursor(NAME, change.clone())), Ok(true));
    let cursor = store.replicated_cursor(NAME).expect("it is there");
    assert_eq!(
        (&*cursor.replica, cursor.positions.first.position, cursor.exported_to[&TrackId::FIRST]),
        (&change.update, 1, 1)
    );
    close_and_check(&store, directory.path());
}

#[test]
fn the_progress_under_each_filter_is_whole_after_a_restart() {
    let directory = tempfile::tempdir().expect("a directory");
    let (store, mut replica) = store_with_progress(directory.path(), open, 5);
    let later = Selection { labels: [(RegisterLabel::all(), None)].into(), ..Selection::default() };
    for selection in [Selection::default(), later] {
        replica.history.adopt(&selection, 1 << 60, clock());
    }
    let track = replica.history.current_track();
    let change = CursorChange { track, positions: CursorState::at(2), exported_to: 2, ..replica.into() };
    assert_eq!(block_on(store.change_cursor(NAME, change)), Ok(true));
    close_and_check(&store, directory.path());

    let (store, _) = open(directory.path());
    let cursor = store.replicated_cursor(NAME).expect("it is there");
    assert_eq!(cursor.exported_to, [(TrackId::FIRST, 5), (track, 2)].into());
    assert_eq!((cursor.positions.first.position, store.cursor(NAME)), (5, Ok(Some(2))));
    store.close();
}

#[test]
fn a_long_export_is_recorded_although_it_adds_nothing() {
    let directory = tempfile::tempdir().expect("a directory");
    let (store, replica) = store_with_progress(directory.path(), open, 5);
    let change = CursorChange { exported_to: 5_000, ..replica.into() };
    assert_eq!(block_on(store.change_cursor(NAME, change)), Ok(true));
    assert_eq!(store.replicated_cursor(NAME).map(|cursor| cursor.exported_to[&TrackId::FIRST]), Some(5_000));
    store.close();
}
