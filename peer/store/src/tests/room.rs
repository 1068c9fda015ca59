//! Disks that fill up under mixed retention and readers: there is always a way out that needs no more room,
//! and it loses nothing.

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::faulty_disk::{FaultyDisk, assert_intact, read_position, seeds};
use super::retention::expire;
use super::*;
use crate::log::name::SEGMENT;
use crate::room::{MIB, RESERVE_FILE};

const ARCHIVE: &str = "test/archive";
const KIB: usize = 1024;

/// A store in which open transactions, which will expire, alternate with private ones, which stay.
struct MixedStore {
    disk: Arc<FaultyDisk>,
    store: Store,
    settings: Settings,
    /// By position, from 1.
    sent: Vec<Transaction>,
}

impl MixedStore {
    fn new(seed: u64, segment_bytes: u64) -> Self {
        let limits =
            Limits { segment_bytes, compaction_wait_min: Duration::from_secs(3600), ..Limits::default() };
        let disk = FaultyDisk::empty(seed);
        let settings = Settings { limits, ..usual_settings() };
        let store = disk.open(&settings).expect("the store opens");
        save(&store, update(ARCHIVE, &[(OWN, ALL)]));
        Self { disk, store, settings, sent: Vec::new() }
    }

    /// Another program takes all of the disk but so many bytes.
    fn leave_free(&self, bytes: u64) {
        const AMPLE: u64 = 1 << 40;
        self.disk.control(|it| (it.capacity_bytes, it.reports_capacity) = (Some(AMPLE), true));
        self.store.compact().ok();
        let used = AMPLE - self.store.disk_space().expect("reported").free_bytes;
        self.disk.control(|it| it.capacity_bytes = Some(used + bytes));
    }

    fn submit(&mut self, bytes: usize, is_private: bool) -> Result<(), StoreFault> {
        let number = self.sent.len() as u64 + 1;
        let one = with_header(transaction(number, number, vec![number as u8; bytes]), |header| {
            if is_private {
                header.register = ARCHIVE.to_owned();
                header.private = Some(id_of(ARCHIVE));
            }
        });
        submit(&self.store, one.clone(), &format!("key {number}"))
            .recv_timeout(TIMEOUT)
            .expect("an answer")?;
        self.store.remove_from_outbox(vec![one.0.key()]);
        self.sent.push(one);
        Ok(())
    }

    /// Starts again as after version 0.2.0, which has kept no reserve, with so many bytes free.
    fn restart_without_reserve(&mut self, free_bytes: u64) {
        self.store.compact().expect("indexed");
        self.store.close();
        std::fs::remove_file(self.disk.path().join(STORE_FOLDER).join(RESERVE_FILE)).expect("a reserve");
        self.leave_free(free_bytes);
        self.restart();
    }

    fn restart(&mut self) {
        self.store.close();
        self.store = self.disk.open(&self.settings).expect("the store opens on a full disk");
    }

    fn expire_open(&self) {
        assert!(expire(&self.store, self.sent.len() as u64 + 1, u64::MAX, u64::MAX).0 > 0);
    }

    fn assert_private_and_keys_are_in(&self, store: &Store) {
        for (position, one) in (1..).zip(&self.sent) {
            if one.0.header().private.is_some() {
                assert_eq!(read_position(store, one), Some(position));
            }
            assert_eq!(store.find_idempotency_key(&format!("key {position}")), Ok(Some(one.0.id())));
        }
        assert_eq!(store.stats().damaged, 0);
    }

    fn finish(self) {
        self.assert_private_and_keys_are_in(&self.store);
        close_and_check(&self.store, self.disk.path());
    }
}

#[test]
fn retention_frees_a_disk_that_has_filled_up_in_any_way() {
    for seed in seeds(4) {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut mixed = MixedStore::new(seed, [MIB / 4, MIB, 4 * MIB][rng.random_range(0..3)]);
        let body_bytes_max = [40 * KIB, 400 * KIB, 2000 * KIB][rng.random_range(0..3)];
        mixed.leave_free(18 * MIB);
        let refusal = loop {
            let count = mixed.sent.len() as u64;
            block_on(mixed.store.acknowledge(&format!("reader {}", count % 3), count)).expect("durable");
            if let Err(fault) =
                mixed.submit(rng.random_range(body_bytes_max / 4..body_bytes_max), count % 2 == 1)
            {
                break fault;
            }
        };
        assert!(matches!(refusal, StoreFault::Full(_)), "{refusal}");
        let is_taken_by_another_program = seed % 2 == 1;
        if is_taken_by_another_program {
            mixed.leave_free(0);
        }
        if rng.random_bool(0.5) {
            mixed.restart();
        }
        mixed.expire_open();
        // The refusal of a client is what tells a restarted store that its disk is too small.
        mixed.store.measure_room(64 * MIB);
        wait_until(&format!("the expired bytes of seed {seed} are freed"), || {
            mixed.assert_private_and_keys_are_in(&mixed.store);
            let stats = mixed.store.stats();
            stats.bytes < stats.live_bytes + stats.live_bytes / 16 + MIB / 4
        });
        let head = mixed.sent.len() as u64;
        wait_until("a reader goes on", || block_on(mixed.store.acknowledge("late", head)).is_ok());
        if !is_taken_by_another_program {
            wait_until("the store accepts again", || mixed.submit(100 * KIB, true).is_ok());
        }
        mixed.finish();
    }
}

#[test]
fn the_reported_room_is_what_a_transaction_may_take() {
    let mut mixed = MixedStore::new(0, MIB);
    mixed.leave_free(10 * MIB);
    mixed.store.measure_room(0);
    let room = mixed.store.room_bytes().expect("measured") as usize;
    assert!(matches!(mixed.submit(room + 64 * KIB, true), Err(StoreFault::Full(_))));
    mixed.submit(room - 64 * KIB, true).expect("it fits");
    mixed.finish();
}

#[test]
fn readers_go_on_while_the_disk_is_full_and_do_not_use_up_the_reserve() {
    let mut mixed = MixedStore::new(0, 32 * MIB);
    mixed.leave_free(12 * MIB);
    while mixed.submit(100 * KIB, mixed.sent.len() % 2 == 1).is_ok() {}
    // A filter of 64 KiB stands for many acknowledgements.
    let save_cursor = |round: usize| {
        let filter = crate::CursorFilter {
            registers: vec![format!("{round:04}").repeat(16 * KIB)],
            ..Default::default()
        };
        wait_until("the cursor is saved", || {
            block_on(mixed.store.start_cursor("reader", 1, filter.clone())).is_ok()
        });
    };
    (0..320).for_each(save_cursor);
    // End in the worst case: the open segment has just too few obsolete bytes to be compacted.
    mixed.store.shared.write(crate::operation::WriteOperation::Seal).expect("sealed");
    (320..327).for_each(save_cursor);
    mixed.expire_open();
    wait_until("the store accepts again", || mixed.submit(100 * KIB, true).is_ok());
    mixed.finish();
}

#[test]
fn a_segment_is_compacted_in_less_room_than_its_remainder_and_survives_power_cuts() {
    for seed in seeds(1) {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut mixed = MixedStore::new(seed, MIB);
        for number in 0..60 {
            mixed.submit(rng.random_range(0..40 * KIB), number % 3 > 0).expect("durable");
        }
        mixed.restart_without_reserve(MIB / 3);
        mixed.disk.control(|it| it.image_label = Some(0));
        mixed.expire_open();
        assert_eq!(mixed.store.compact(), Ok(()));
        let images = mixed.disk.control(|it| it.image_label.take().map(|_| std::mem::take(&mut it.images)));
        let stats = mixed.store.stats();
        assert!(stats.bytes < stats.live_bytes + MIB / 8, "{stats:?}");
        for (_, image) in images.expect("recorded") {
            let directory = image.restore();
            assert_intact(directory.path());
            let store = open_idle(directory.path());
            mixed.assert_private_and_keys_are_in(&store);
            close_and_check(&store, directory.path());
        }
        mixed.finish();
    }
}

#[test]
fn a_compaction_without_room_for_one_transaction_says_how_much_it_lacks() {
    let mut mixed = MixedStore::new(0, 8 * MIB);
    for is_private in [false, true] {
        mixed.submit(2048 * KIB, is_private).expect("durable");
    }
    mixed.restart_without_reserve(MIB / 2);
    mixed.expire_open();
    assert!(mixed.store.purge().is_err());
    let obstacle = mixed.store.compaction_obstacle().expect("reported");
    assert!(obstacle.contains("free 2 MiB"), "{obstacle}");
    assert_eq!(mixed.store.stats().reclaimable_bytes / MIB, 2);
    mixed.disk.control(|it| it.capacity_bytes = it.capacity_bytes.map(|bytes| bytes + 2 * MIB));
    assert_eq!((mixed.store.compact(), mixed.store.stats().reclaimable_bytes), (Ok(()), 0));
    mixed.finish();
}

#[test]
fn a_full_disk_never_cuts_a_segment_that_a_backup_shares() {
    let mut mixed = MixedStore::new(0, MIB);
    (0..12).for_each(|number| mixed.submit(100 * KIB, number % 2 == 1).expect("durable"));
    let backup = mixed.disk.path().join("backup");
    std::fs::hard_link(&files_with_extension(mixed.disk.path(), SEGMENT)[0], &backup).expect("linked");
    let before = std::fs::read(&backup).expect("readable");
    mixed.restart_without_reserve(MIB / 2);
    mixed.expire_open();
    assert!(mixed.store.compact().expect_err("blocked").to_string().contains("second name"));
    assert!(std::fs::read(&backup).expect("readable") == before);
    std::fs::remove_file(backup).expect("removed");
    assert_eq!(mixed.store.compact(), Ok(()));
    mixed.finish();
}

#[test]
fn a_repair_keeps_few_damaged_segments_and_prefers_only_copies() {
    for (only_copies, free_bytes, kept) in [(2..4, 1024 * MIB, 3), (2..7, 1024 * MIB, 5), (2..7, 10 * MIB, 3)]
    {
        let mut mixed = MixedStore::new(0, 64 * 1024);
        for index in 0..10 {
            let key = if only_copies.contains(&index) { format!("key {index}") } else { String::new() };
            let one = transaction(index as u64 + 1, 1, vec![1; 100 * KIB]);
            submit(&mixed.store, one, &key).recv_timeout(TIMEOUT).expect("an answer").expect("durable");
        }
        mixed.leave_free(free_bytes);
        let segments = files_with_extension(mixed.disk.path(), SEGMENT);
        let damaged = mixed.disk.path().join("damaged");
        mixed.settings.distrusts_indices = true;
        // The second repair must not displace the only copies of the first.
        for indices in [0..7, 7..10] {
            mixed.store.close();
            for segment in &segments[indices] {
                let mut bytes = std::fs::read(segment).expect("readable");
                bytes[50 * KIB] ^= 1;
                std::fs::write(segment, bytes).expect("written");
            }
            mixed.restart();
            let files = read_files(&damaged);
            let is_kept =
                |segment: &&PathBuf| files.contains_key(&damaged.join(segment.file_name().expect("a name")));
            assert_eq!(files.len(), kept);
            assert_eq!(
                segments[only_copies.clone()].iter().filter(is_kept).count(),
                only_copies.len().min(kept)
            );
        }
        mixed.store.close();
    }
}

#[test]
fn an_import_writes_its_keys_before_their_indices() {
    use crate::log::record::{IdempotencyKey, Record, digest_key};
    const KEYS: u64 = 20_000;
    let mut mixed = MixedStore::new(0, MIB / 4);
    mixed.restart_without_reserve(2 * MIB);
    let shared = Arc::clone(&mixed.store.shared);
    let id = small(1).0.id();
    let key = |number: u64| {
        Record::IdempotencyKey(IdempotencyKey {
            digest: digest_key(&number.to_string()),
            accepted: clock(),
            id,
            position: 0,
        })
    };
    for first in (0..KEYS).step_by(2000) {
        shared.folder.room.keep_for_import((KEYS - first) * IdempotencyKey::RECORD_BYTES);
        let keys = (first..first + 2000).map(key).collect();
        shared.write(crate::operation::WriteOperation::Append(keys)).expect("the keys fit");
        shared.tasks.run(|_| ()).expect("an index without room is no fault");
    }
    mixed.disk.control(|it| it.capacity_bytes = None);
    mixed.restart();
    assert_eq!(mixed.store.find_idempotency_keys(&["0", "19999"]), Ok(vec![Some(id); 2]));
    assert_eq!(mixed.store.stats().key_bytes, KEYS * 220);
    mixed.finish();
}
