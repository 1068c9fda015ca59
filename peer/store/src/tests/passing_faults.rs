//! Errors of the disk that pass leave no lasting harm: in seeded histories, at a start, and after the store
//! has given pages up.

use std::collections::BTreeMap;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rustix::io::Errno;

use super::faulty_disk::{
    ALL_BYTES, Failure, FaultyDisk, PAGE_BYTES, assert_intact, read_position, seeds, settings,
};
use super::*;
use crate::folder::Call;
use crate::operation::WriteOperation;
use crate::repair;

const PAGE: u64 = PAGE_BYTES as u64;
const REGISTER: &str = "test/orders";

fn patient(segment_entries: usize, read_patience: Duration) -> Settings {
    let usual = settings(segment_entries);
    Settings { limits: Limits { read_patience, ..usual.limits }, ..usual }
}

fn order(number: u64) -> Transaction {
    transaction(number, number, vec![number as u8; if number.is_multiple_of(17) { 70_000 } else { 900 }])
}

fn submit_order(store: &Store, number: u64) -> Result<u64, StoreFault> {
    submit(store, order(number), &format!("key {number}")).recv_timeout(TIMEOUT).expect("an answer comes")
}

/// What the store has confirmed.
#[derive(Default)]
struct Model {
    /// By the number of the order.
    positions: BTreeMap<u64, u64>,
    cursor: u64,
    /// Retention was asked to remove the orders below this number.
    expired_below: u64,
}

impl Model {
    fn assert_kept_by(&self, store: &Store) {
        for (number, position) in self.positions.range(self.expired_below..) {
            assert_eq!(read_position(store, &order(*number)), Some(*position), "order {number}");
            assert_eq!(store.find_idempotency_key(&format!("key {number}")), Ok(Some(order(*number).0.id())));
        }
        assert!(store.cursor("billing").expect("readable").unwrap_or(0) >= self.cursor);
        let stats = store.stats();
        assert_eq!((stats.damaged, stats.damaged_missing, stats.is_damage_uncounted), (0, 0, false));
    }
}

/// Some calls of one kind fail, and the later ones succeed.
fn choose_failure(rng: &mut StdRng) -> Failure {
    use Call::{Create, Finish, Read, Remove, Sync, SyncFolder, Truncate, Write};
    let others = [Create, Finish, Remove, Sync, SyncFolder, Truncate, Write];
    let call = if rng.random_bool(0.6) { Read } else { *others.choose(rng).expect("a call") };
    let name =
        ["", "", ".log", ".log", ".index", ".snapshot", ".outline", "tail"].choose(rng).expect("a name");
    let first = rng.random_range(0..3) * PAGE;
    Failure {
        bytes: if rng.random() { ALL_BYTES } else { first..first + rng.random_range(1..=2 * PAGE) },
        errno: *[Errno::IO, Errno::IO, Errno::BADMSG, Errno::MFILE, Errno::TIMEDOUT]
            .choose(rng)
            .expect("an error"),
        times: rng.random_range(1..=6),
        ..Failure::of(call, name)
    }
}

/// Returns how many calls have failed.
fn run_history(seed: u64) -> u64 {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut model = Model::default();
    let disk = FaultyDisk::empty(seed);
    let settings = patient(10, TIMEOUT / 4);
    let mut store = disk.open(&settings).expect("the store opens");
    for number in 1..=150 {
        if rng.random_bool(0.2) {
            disk.set_failures([choose_failure(&mut rng)]);
        }
        let earlier = rng.random_range(1..=number);
        match rng.random_range(0..20) {
            0..=9 => model.positions.extend(submit_order(&store, number).map(|position| (number, position))),
            10..=14 => {
                let kept = model.positions.range(earlier.max(model.expired_below)..).next();
                if let Some((envelope, body)) = kept.map(|(number, _)| order(*number))
                    && let Ok(read) = store.body(&envelope.id())
                {
                    assert!(read.as_ref() == Some(body.bytes()), "a read may fail, but not miss");
                }
            }
            15 => {
                let head = *store.head().borrow();
                model.cursor = block_on(store.acknowledge("billing", head)).map_or(model.cursor, |()| head);
            }
            16 => {
                model.expired_below = model.expired_below.max(earlier / 2);
                store.remove_from_outbox((1..earlier / 2).map(|number| order(number).0.key()).collect());
                let before = at(earlier / 2);
                let keep_from = at(u64::MAX);
                let limits = RetentionLimits { before, keep_from, bytes_max: u64::MAX, ..Default::default() };
                let _may_fail =
                    store.shared.write(WriteOperation::ApplyRetention { limits, private: Vec::new() });
            }
            17 => drop(store.compact()),
            _ => {
                assert_eq!(store.stats().damaged, 0);
                store.close();
                let settings = Settings { distrusts_indices: rng.random(), ..settings.clone() };
                store = (0..10).find_map(|_| disk.open(&settings).ok()).expect("a start succeeds at last");
            }
        }
    }
    disk.set_failures([]);
    model.assert_kept_by(&store);
    store.close();
    let store = disk.open(&settings).expect("the store opens");
    model.assert_kept_by(&store);
    store.compact().expect("compacted");
    close_and_check(&store, disk.path());
    disk.control(|controls| controls.failed_calls)
}

#[test]
fn histories_with_errors_that_pass_lose_nothing_and_report_no_loss() {
    let mut failed_calls = 0;
    for seed in seeds(16) {
        // The message of a panic has the name of its thread.
        let thread =
            std::thread::Builder::new().name(format!("seed {seed}")).spawn(move || run_history(seed));
        failed_calls += thread.expect("a thread").join().expect("the history holds");
    }
    assert!(failed_calls >= 10 * seeds(16).end, "{failed_calls}");
}

/// Reads of the second page of the first segment fail.
fn bad_page() -> Failure {
    Failure { bytes: PAGE..PAGE + 1, ..Failure::of(Call::Read, "0000000001.0.") }
}

/// A store with 12 only copies.
fn start_with_orders(read_patience: Duration) -> (Arc<FaultyDisk>, Store, Model) {
    let disk = FaultyDisk::empty(0);
    let store = disk.open(&patient(100, read_patience)).expect("the store opens");
    let positions = (1..=12).map(|number| (number, submit_order(&store, number).expect("durable"))).collect();
    (disk, store, Model { positions, ..Model::default() })
}

fn read_all(store: &Store) -> bool {
    store.transactions_around(0, 0, 100).is_ok()
}

#[test]
fn a_page_that_fails_for_a_while_is_reported_until_it_can_be_read() {
    let (disk, store, model) = start_with_orders(TIMEOUT);
    disk.set_failures([bad_page()]);
    assert!(!read_all(&store));
    assert!(store.disk_warning().contains("fails to read segment 1"), "{}", store.disk_warning());
    assert_eq!((read_position(&store, &order(12)), submit_order(&store, 13)), (Some(12), Ok(13)));
    disk.set_failures([]);
    model.assert_kept_by(&store);
    wait_until("the warning ends", || store.disk_warning().is_empty());
    close_and_check(&store, disk.path());
}

#[test]
fn a_page_is_given_up_after_the_patience_but_not_while_the_whole_volume_is_away() {
    let patience = Duration::from_millis(100);
    let (disk, store, _) = start_with_orders(patience);
    store.shared.write(WriteOperation::Seal).expect("sealed");
    disk.set_failures([bad_page(), Failure::of(Call::Sync, "")]);
    for _ in 0..3 {
        assert!(!read_all(&store));
        std::thread::sleep(patience);
    }
    assert_eq!(store.stats().damaged, 0);
    disk.set_failures([bad_page()]);
    wait_until("the page is given up", || read_all(&store));
    assert!((3..=5).contains(&store.stats().damaged_missing));
    store.close();
}

#[test]
fn what_was_given_up_is_taken_back_by_a_start_a_repair_or_before_a_purge() {
    for way in ["start", "repair", "purge", "repair after the loss was accepted"] {
        let (disk, store, _) = start_with_orders(Duration::ZERO);
        block_on(store.acknowledge("billing", 12)).expect("durable");
        disk.set_failures([bad_page()]);
        assert!(read_all(&store) && store.stats().transactions < 12);
        store.compact().expect("rewritten");
        disk.set_failures([]);
        match way {
            "start" | "repair" => {}
            "purge" => store.purge().expect("purged"),
            _ => block_on(store.accept_loss()).expect("durable"),
        }
        store.close();
        if way.starts_with("repair") {
            let report = repair(disk.path()).expect("repaired");
            assert_eq!((report.transactions, report.missing, report.has_loss()), (12, 0, false), "{way}");
        }
        let (store, recovered) = open(disk.path());
        assert_eq!((recovered.outbox, store.stats().damaged_missing), (12, 0), "{way}");
        assert!((1..=12).all(|number| read_position(&store, &order(number)).is_some()), "{way}");
        // A repair has the real clock, by which the keys have expired.
        assert!(
            way.starts_with("repair") || store.find_idempotency_key("key 6") == Ok(Some(order(6).0.id()))
        );
        assert!(
            way.ends_with("accepted") || store.cursor_lags(None).expect("readable")[0].behind == 0,
            "{way}"
        );
        close_and_check(&store, disk.path());
    }
}

#[test]
fn a_purge_keeps_the_last_copies_until_the_disk_has_taken_them_back() {
    let (disk, store, model) = start_with_orders(Duration::ZERO);
    disk.set_failures([bad_page()]);
    assert!(read_all(&store) && store.stats().transactions < 12);
    store.compact().expect("rewritten");
    disk.set_failures([]);
    // There is room for a compaction, but not for transactions.
    disk.control(|controls| {
        controls.capacity_bytes = Some(4 * 1024 * 1024);
        controls.reports_capacity = true;
    });
    let refused = store.purge();
    disk.control(|controls| controls.capacity_bytes = None);
    wait_until("a purge succeeds", || store.purge().is_ok());
    assert_eq!(store.stats().damaged_missing, 0);
    assert!(model.positions.keys().all(|number| read_position(&store, &order(*number)).is_some()));
    assert!(matches!(refused, Err(StoreFault::Full(_))), "{refused:?}");
    close_and_check(&store, disk.path());
}

#[test]
fn what_is_taken_back_obeys_the_erasures_and_removals_since_its_loss() {
    let disk = FaultyDisk::empty(0);
    let store = disk.open(&settings(100)).expect("the store opens");
    save(&store, update(REGISTER, &[(OTHER, ALL)]));
    let all = [1, 2, 4, 3].map(|number| private(REGISTER, OTHER, number, number));
    persist_all(&store, &all);
    let segment = files_with_extension(disk.path(), "log").remove(0);
    let name = segment.file_name().expect("a name").to_string_lossy();
    disk.set_failures([Failure { bytes: 0..2 * PAGE, ..Failure::of(Call::Read, &name) }]);
    assert!(read_all(&store) && store.stats().damaged_missing == 4);
    wait(|reply| erase(&store, id_of(REGISTER), all[0].0.id(), reply));
    save(&store, update(REGISTER, &[(OTHER, 3)]));
    store.close();

    let store = open_idle(disk.path());
    let bodies = all.each_ref().map(|(envelope, _)| store.body(&envelope.id()).expect("readable"));
    assert_eq!(bodies, [None, Some(all[1].1.bytes().clone()), None, Some(all[3].1.bytes().clone())]);
    assert_eq!((store.stats().transactions, store.stats().damaged_missing), (3, 0));
    store.close();
    assert_intact(disk.path());
}
