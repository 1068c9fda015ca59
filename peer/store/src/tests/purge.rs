//! What derives from an erased body leaves the disk with it, and so does all of a register that this peer has
//! left.

use sorcha_peer_core::erasure::{Confirmation, Confirmations};
use sorcha_peer_cursors::failover::{CursorReplica, ParkedEntry, ParkedState};

use super::compaction::is_on_disk;
use super::faulty_disk::{Failure, FaultyDisk, settings};
use super::*;
use crate::folder::Call;
use crate::log::change::{Change, ReplicaRecord};
use crate::log::record::Record;
use crate::operation::WriteOperation;

const REGISTER: &str = "test/erased";
const QUOTE: &str = "cannot parse 'Erika Mustermann'";

fn parked(id: TxId, reason: &str) -> CursorReplica {
    let state = ParkedState::Parked;
    let reason = reason.to_owned();
    let private = Some(id_of(REGISTER));
    let entry = ParkedEntry { changed: clock(), state, attempts: 2, reason, private };
    CursorReplica { parked: [(id, entry)].into_iter().collect(), ..CursorReplica::default() }
}

fn park(store: &Store, cursor: &str, id: TxId, reason: &str) {
    assert_eq!(block_on(store.change_cursor(cursor, parked(id, reason).into())), Ok(true));
}

fn read_reason(store: &Store, cursor: &str, id: TxId) -> String {
    store.replica(cursor).expect("a cursor").parked.get(&id).expect("still parked").reason.clone()
}

#[test]
fn the_reason_of_an_erased_transaction_leaves_all_segments_and_does_not_come_back() {
    for (open, is_deleted) in BOTH_SIZES.into_iter().flat_map(|open| [(open, false), (open, true)]) {
        let directory = tempfile::tempdir().expect("a directory");
        let (store, _) = open(directory.path());
        let both = [1, 2].map(|number| private(REGISTER, OTHER, number, number));
        let [erased, kept] = [0, 1].map(|index| both[index].0.id());
        persist_all(&store, &both);
        persist_in_groups(&store, &(100..150).map(small).collect::<Vec<_>>());
        park(&store, "crm", erased, QUOTE);
        park(&store, "billing", kept, "no such article");
        if is_deleted {
            assert_eq!(block_on(store.delete_cursor("crm")), Ok(true));
        }
        persist_in_groups(&store, &(150..200).map(small).collect::<Vec<_>>());
        close_and_check(&store, directory.path());

        let (store, _) = open(directory.path());
        wait(|reply| erase(&store, id_of(REGISTER), erased, reply));
        store.purge().expect("purged");
        park(&store, "late", erased, QUOTE);
        close_and_check(&store, directory.path());
        assert!(!is_on_disk(directory.path(), QUOTE));
        let (store, _) = open(directory.path());
        assert_eq!(
            [read_reason(&store, "late", erased), read_reason(&store, "billing", kept)],
            ["", "no such article"]
        );
        store.close();
    }
}

#[test]
fn a_reason_that_an_earlier_version_has_kept_takes_back_the_confirmation_until_it_is_purged() {
    let directory = tempfile::tempdir().expect("a directory");
    let (store, _) = open(directory.path());
    let id = small(1).0.id();
    wait(|reply| erase(&store, id_of(REGISTER), id, reply));
    let entries = vec![(PeerId::of_uri(OWN), Confirmation { version: 1, count: 1, sum: 7 })];
    store.save_confirmations(&Confirmations { register: id_of(REGISTER), entries });
    let record = ReplicaRecord {
        update: sorcha_peer_wire::encode_replica("crm", &parked(id, QUOTE)),
        ..ReplicaRecord::default()
    };
    store
        .shared
        .write(WriteOperation::Append(vec![Record::Change(Change::MergeReplica(record))]))
        .expect("written");
    store.close();
    for confirmed in [0, 1] {
        let (store, recovered) = open(directory.path());
        assert_eq!(recovered.erasures.confirmations[0].entries[0].1.count, confirmed);
        store.purge().expect("purged");
        store.close();
        assert!(!is_on_disk(directory.path(), QUOTE));
    }
}

#[test]
fn an_erasure_that_the_disk_refuses_counts_for_readers() {
    let disk = FaultyDisk::empty(0);
    let id = small(1).0.id();
    let store = disk.open(&settings(100)).expect("the store opens");
    disk.set_failures([Failure::of(Call::Sync, ".log")]);
    let (sender, answer) = mpsc::sync_channel(1);
    erase(&store, id_of(REGISTER), id, Box::new(move |result| drop(sender.send(result))));
    answer.recv_timeout(TIMEOUT).expect("an answer comes").expect_err("the disk fails");
    assert!(store.is_erased(id_of(REGISTER), &id) && store.erasure_of(id_of(REGISTER), &id).is_none());
    store.close();
}

#[test]
fn leaving_deletes_held_void_and_unsent_transactions_with_their_reasons() {
    for open in BOTH_SIZES {
        let directory = tempfile::tempdir().expect("a directory");
        let (store, _) = open(directory.path());
        let all = [(OTHER, 1), (OTHER, 3), (OWN, 4)]
            .map(|(origin, number)| private(REGISTER, origin, number, number));
        persist_all(&store, &all[..2]);
        submit(&store, all[2].clone(), "unsent");
        persist_all(&store, &[small(9)]);
        park(&store, "crm", all[0].0.id(), QUOTE);
        let declared = update(REGISTER, &[(OTHER, 1), (OWN, 9)]);
        save(&store, declared.clone());
        save(&store, RegisterUpdate { participation: Participation::Left, ..declared });
        store.purge().expect("purged");
        close_and_check(&store, directory.path());
        assert!(!is_on_disk(directory.path(), QUOTE) && !is_on_disk(directory.path(), &"\u{3}".repeat(100)));

        let (store, recovered) = open(directory.path());
        let register = &recovered.registers[0];
        assert_eq!((register.participation, register.has_transactions), (Participation::Left, false));
        assert_eq!((recovered.transactions, recovered.outbox), (1, 0));
        store.close();
    }
}

#[test]
fn a_purge_fails_and_names_a_file_that_it_leaves_behind() {
    let directory = tempfile::tempdir().expect("a directory");
    let (store, _) = open(directory.path());
    for (file, advice) in [("damaged", "cannot be deleted"), ("old.damaged-1", "may have them: delete it")] {
        let path = directory.path().join(file);
        std::fs::write(&path, QUOTE).expect("written");
        let message = store.purge().expect_err("a file is left").to_string();
        assert!(message.contains(&format!("{file} {advice}")), "{message}");
        std::fs::remove_file(path).expect("removed");
    }
    store.close();
}
