//! Single faults in a backup of the real writer, and the exact verdict on each.

use std::cell::RefCell;
use std::time::Duration;

use bytes::Bytes;
use sorcha_cli::Failure;
use sorcha_peer_core::types::bounds::PUBLISHED_AHEAD_MS_MAX;
use sorcha_proto::v1::{BackupCheckpoint, BackupFinding, BackupJournalEntry, BackupReport};

use super::bucket::{Damage, ModelBucket, Protection};
use super::connection::{ConnectionFaults, SharedBucket};
use super::network::{Change, ModelPeer, Network};
use super::signer::START_UNIX_MS;
use super::target::ModelTarget;
use crate::accept::accept_losses;
use crate::clock::Clock;
use crate::encryption::Keys;
use crate::names::RecordKind;
use crate::objects::Repository;
use crate::options::DeletionArgs;
use crate::verdict::{Evidence, Verdict, judge};
use crate::verify::examine;
use crate::write::{Writer, WriterOptions};

const NONE: [&str; 0] = [];
const RUN_INTERVAL_MS: u64 = 60_000;

/// Paths with their contents.
type Objects = Vec<(String, Bytes)>;

/// A network and its backup.
struct Scene {
    network: RefCell<Network>,
    bucket: SharedBucket,
    repository: Repository,
    now_unix_ms: u64,
}

impl Scene {
    /// Backs up six transactions in one pack.
    async fn start(keys: &[u8]) -> Self {
        let bucket = SharedBucket::new(ModelBucket::new(Protection::Versioned));
        let repository = bucket.open(&Keys::default(), ConnectionFaults::default());
        let mut scene =
            Self { network: RefCell::new(Network::new(100)), bucket, repository, now_unix_ms: START_UNIX_MS };
        scene.use_keys(keys);
        assert_eq!(scene.back_up(&[Change::Publish(6)]).await, NONE);
        scene
    }

    /// Copies the objects whose paths contain `part`, the newest first.
    fn copy(&self, part: &str) -> Objects {
        let bucket = self.bucket.lock();
        let paths = bucket.list_paths().into_iter().rev().filter(|path| path.contains(part));
        paths.filter_map(|path| bucket.read(&path, None).map(|content| (path, content))).collect()
    }

    /// Damages the objects whose paths contain `part`. Returns them as they were.
    fn damage(&self, part: &str, damage: Damage) -> Objects {
        let objects = self.copy(part);
        assert!(!objects.is_empty(), "no path contains {part}");
        for (path, _) in &objects {
            self.bucket.lock().damage(path, damage);
        }
        objects
    }

    fn lose(&self, part: &str) -> Objects {
        self.damage(part, Damage::Lose)
    }

    fn put_back(&self, objects: Objects) {
        for (path, content) in objects {
            self.bucket.lock().write(&path, content);
        }
    }

    /// Each number stands for one line of the key file.
    fn use_keys(&mut self, keys: &[u8]) {
        let lines: Vec<String> = keys.iter().map(|byte| hex::encode([*byte; 32])).collect();
        self.repository.keys = Keys::parse(&lines.join("\n")).unwrap_or_default();
    }

    /// Changes the network, and runs a new writer. Returns the kinds of its problems. An erasure is due in
    /// the following run.
    async fn back_up(&mut self, changes: &[Change]) -> Vec<String> {
        for change in changes {
            self.network.borrow_mut().apply(*change);
        }
        self.run_writer().await.unwrap()
    }

    async fn run_writer(&mut self) -> Result<Vec<String>, Failure> {
        self.now_unix_ms += RUN_INTERVAL_MS;
        let now = self.now_unix_ms;
        let mut report = BackupReport::default();
        let deletion = DeletionArgs { retention: None, erasure_delay: Duration::from_secs(1) };
        let mut writer = Writer::new(
            WriterOptions { deletion, network_instance: None, every: None },
            Clock::new(move || now),
        );
        let peer = ModelPeer { network: &self.network, index: 0 };
        Box::pin(writer.run(&self.repository, &peer, &mut report)).await?;
        Ok(kinds(&report.problems))
    }

    async fn examine(&self) -> Evidence {
        Box::pin(examine(&self.repository)).await.unwrap()
    }

    async fn verify(&self) -> Verdict {
        judge(&self.examine().await)
    }

    async fn problems(&self) -> Vec<String> {
        kinds(&self.verify().await.problems)
    }

    /// Accepts the losses, after which the backup must be whole and stay so.
    async fn accept(&mut self) {
        let mut evidence = self.examine().await;
        let checkpoints = self.copy("/checkpoints/");
        Box::pin(accept_losses(&self.repository, &mut evidence, self.now_unix_ms)).await.unwrap();
        assert_eq!(self.copy("/checkpoints/"), checkpoints, "an acceptance is no sign of life");
        assert_eq!(self.problems().await, NONE);
        assert_eq!(self.back_up(&[]).await, NONE);
    }
}

fn kinds(findings: &[BackupFinding]) -> Vec<String> {
    findings.iter().map(|finding| finding.kind.clone()).collect()
}

#[tokio::test]
async fn packs_without_their_root_cannot_be_checked_until_the_writer_copies_it_again() {
    let mut scene = Scene::start(&[]).await;
    scene.lose(&format!("/journal/{}", scene.now_unix_ms));
    let problems = scene.verify().await.problems;
    assert_eq!(kinds(&problems), ["gap", "unchecked"]);
    assert!(problems[1].advice.starts_with("Delete nothing"), "{problems:?}");
    scene.back_up(&[]).await;
    assert_eq!(scene.problems().await, NONE);
}

#[tokio::test]
async fn a_backup_with_dates_in_the_future_is_whole_with_a_warning() {
    let mut evidence = Scene::start(&[1]).await.examine().await;
    evidence.now_unix_ms = Some(START_UNIX_MS - PUBLISHED_AHEAD_MS_MAX - 1);
    let verdict = judge(&evidence);
    assert!(verdict.is_whole());
    assert_eq!(kinds(&verdict.warnings), ["future"]);
    evidence.now_unix_ms = Some(START_UNIX_MS - PUBLISHED_AHEAD_MS_MAX);
    assert_eq!(kinds(&judge(&evidence).warnings), NONE);
}

#[tokio::test]
async fn the_writer_reports_a_retention_cutoff_from_the_future_until_its_date() {
    let mut scene = Scene::start(&[]).await;
    let date_unix_ms = START_UNIX_MS + 60 * RUN_INTERVAL_MS;
    for age_ms in [Some(RUN_INTERVAL_MS), None] {
        scene.network.borrow_mut().edit_register(date_unix_ms, |edit| edit.retention_age_ms = age_ms);
    }
    assert_eq!(scene.back_up(&[]).await, ["future"]);
    scene.now_unix_ms = date_unix_ms;
    assert_eq!(scene.back_up(&[]).await, NONE);
}

#[tokio::test]
async fn a_restore_is_complete_without_the_transactions_that_the_backup_knows_as_void() {
    let is_restored = async |scene: &Scene| {
        ModelTarget::new(&scene.network).restore(&scene.repository).await.unwrap().is_complete
    };
    let mut scene = Scene::start(&[]).await;
    scene.network.borrow_mut().force_removal(3);
    assert!(!is_restored(&scene).await, "only the restored peer knows of the removal");
    assert_eq!(scene.back_up(&[]).await, NONE);
    assert!(is_restored(&scene).await);

    scene.network.borrow_mut().apply(Change::EditRegister(0));
    scene.network.borrow_mut().force_removal(0);
    assert!(!is_restored(&scene).await, "the restored peer also refuses what is valid in the backup");
}

#[tokio::test]
async fn a_lost_pack_stays_a_problem_until_it_returns_or_its_loss_is_accepted() {
    for (one_in, still_held) in [(1, 0), (2, 3)] {
        let mut scene = Scene::start(&[]).await;
        let lost = scene.lose("/packs/");
        assert_eq!(scene.back_up(&[Change::Remove { one_in }]).await, ["gap"]);
        assert_eq!(scene.problems().await, ["gap"]);
        scene.put_back(lost);
        assert_eq!(scene.back_up(&[]).await, NONE);

        scene.lose("/packs/");
        for _ in 0..12 {
            assert_eq!(scene.back_up(&[Change::Publish(1)]).await, ["gap"]);
        }
        scene.accept().await;
        assert_eq!(scene.verify().await.series[0].transactions, still_held + 12);
        scene.lose("/packs/00000000000000000000-");
        assert_eq!(scene.problems().await, ["gap"], "an acceptance does not cover a later loss");
    }
}

#[tokio::test]
async fn a_damaged_pack_is_kept_until_its_loss_is_accepted() {
    let mut scene = Scene::start(&[1]).await;
    scene.damage("/packs/", Damage::Cut);
    assert_eq!(scene.back_up(&[Change::Remove { one_in: 2 }]).await, ["damaged"]);
    assert_eq!(scene.copy("/packs/").len(), 1);
    scene.accept().await;
}

#[tokio::test]
async fn neither_later_entries_nor_a_merge_hide_a_lost_journal_entry() {
    let mut scene = Scene::start(&[]).await;
    scene.back_up(&[Change::Erase(0), Change::EditRegister(0)]).await;
    let erased_unix_ms = scene.now_unix_ms;
    scene.lose(&format!("/journal/{erased_unix_ms}"));
    for _ in 0..12 {
        assert_eq!(scene.back_up(&[Change::EditRegister(0)]).await, ["gap"]);
    }
    assert!(scene.copy("/journal/").len() < 12);
    let evidence = scene.examine().await;
    assert_eq!(evidence.series[0].journal.erasures.values().next().unwrap().seen_unix_ms, erased_unix_ms);
    scene.accept().await;
}

#[tokio::test]
async fn a_checkpoint_without_journal_ids_does_not_count_later_entries() {
    let mut scene = Scene::start(&[]).await;
    let mut loaded = scene.examine().await.series.remove(0);
    let later = scene.now_unix_ms + 10;
    let checkpoint = BackupCheckpoint { journal_ids: Vec::new(), ..loaded.checkpoint.clone() };
    scene.lose("/checkpoints/");
    loaded.series.write_record(&scene.repository, RecordKind::Checkpoint, &checkpoint, 0).await.unwrap();
    let entry = BackupJournalEntry { dropped: vec![7], ..BackupJournalEntry::default() };
    loaded.append(&scene.repository, entry, later).await.unwrap();
    scene.lose("/receipts/");
    assert_eq!(scene.problems().await, NONE);
    scene.lose(&format!("/journal/{}", scene.now_unix_ms + 1));
    assert_eq!(scene.problems().await, ["gap"]);
    scene.accept().await;
}

#[tokio::test]
async fn the_loss_of_the_newest_checkpoint_and_its_pack_is_noticed() {
    let mut scene = Scene::start(&[]).await;
    scene.back_up(&[Change::Publish(1)]).await;
    for folder in ["/checkpoints/", "/packs/"] {
        scene.lose(&scene.copy(folder)[0].0);
    }
    assert_eq!(scene.problems().await, ["gap", "gap"]);
    assert_eq!(scene.back_up(&[]).await, NONE);
}

#[tokio::test]
async fn a_series_may_be_missing_only_if_it_has_expired_or_its_loss_is_accepted() {
    for has_expired in [false, true] {
        let mut scene = Scene::start(&[]).await;
        scene.back_up(&[Change::ReplaceDisk { catches_up: true }]).await;
        let mut all = scene.examine().await.series;
        let old = all[0].series.name.to_string();
        if has_expired {
            let entry = BackupJournalEntry { expired_series: vec![old], ..BackupJournalEntry::default() };
            all[1].append(&scene.repository, entry, scene.now_unix_ms).await.unwrap();
            for object in all[0].deletion_order() {
                all[0].series.delete(&scene.repository, object).await.unwrap();
                assert_eq!(scene.problems().await, NONE, "without {object}");
            }
        } else {
            scene.lose(&old);
            assert_eq!(scene.back_up(&[]).await, ["gap"]);
            scene.accept().await;
        }
    }
}

#[tokio::test]
async fn an_erased_body_that_returns_from_a_copy_is_named_and_dropped_again() {
    for keys in [Vec::new(), vec![1]] {
        let mut scene = Scene::start(&keys).await;
        let copy = scene.copy("/packs/");
        scene.back_up(&[Change::Erase(0)]).await;
        assert_eq!(scene.problems().await, NONE, "the delay has not passed");
        assert_eq!(scene.back_up(&[]).await, NONE);
        scene.put_back(copy);
        assert_eq!(scene.problems().await, ["erasure-overdue"]);
        scene.back_up(&[]).await;
        assert_eq!(scene.problems().await, NONE);
    }
}

#[tokio::test]
async fn overwritten_and_deleted_objects_are_found_among_their_versions() {
    let mut scene = Scene::start(&[1]).await;
    scene.damage("", Damage::Overwrite { keeps_length: true });
    scene.damage("", Damage::Delete);
    let verdict = scene.verify().await;
    assert!(verdict.is_whole() && verdict.series[0].transactions == 6, "{verdict:?}");
    assert_eq!(kinds(&verdict.warnings), ["hidden"]);
    scene.back_up(&[]).await;
    assert_eq!(kinds(&scene.verify().await.warnings), NONE);
}

#[tokio::test]
async fn objects_that_remain_of_an_old_key_are_neither_needed_nor_taken_for_the_backup() {
    let mut scene = Scene::start(&[1]).await;
    let locked = scene.copy("");
    scene.use_keys(&[2, 1]);
    scene.back_up(&[Change::Publish(1)]).await;
    assert_eq!(kinds(&scene.verify().await.warnings), ["unused-key"]);
    scene.put_back(locked);
    scene.use_keys(&[2]);
    let verdict = scene.verify().await;
    assert!(verdict.is_whole() && kinds(&verdict.warnings) == ["old-key"], "{verdict:?}");
    scene.use_keys(&[1]);
    assert_eq!(scene.problems().await, ["unknown-key"]);
    assert!(matches!(scene.run_writer().await, Err(Failure::Refused(_))));
}

#[tokio::test]
async fn unencrypted_objects_count_in_an_encrypted_backup_only_once_they_are_accepted() {
    let mut scene = Scene::start(&[1]).await;
    // A writer without the key runs while the encrypted objects are missing.
    let encrypted = scene.lose("encrypted/");
    scene.use_keys(&[]);
    scene.back_up(&[Change::Publish(1)]).await;
    scene.put_back(encrypted);
    assert_eq!(scene.problems().await, ["unknown-key"]);
    assert!(matches!(scene.run_writer().await, Err(Failure::Refused(_))));

    scene.use_keys(&[1]);
    assert_eq!(scene.back_up(&[]).await, ["unencrypted"]);
    assert_eq!(scene.verify().await.series.len(), 1);
    scene.accept().await;
    assert_eq!(scene.verify().await.series.len(), 2);
    assert!(scene.copy("series/").is_empty());
}

#[tokio::test]
async fn a_stray_object_of_an_unknown_key_is_named_and_the_rest_is_restored() {
    for keys in [Vec::new(), vec![1]] {
        let mut scene = Scene::start(&keys).await;
        let series = scene.examine().await.series[0].series.name.to_string();
        let stray = format!("encrypted/{series}/checkpoints/9999999999999-5-{}.07070707", "0".repeat(32));
        scene.bucket.lock().write(&stray, "stray".into());
        assert_eq!(scene.problems().await, ["unknown-key"]);

        let target = ModelTarget::new(&scene.network);
        let restored = target.restore(&scene.repository).await.unwrap();
        assert!(!restored.is_complete && restored.damage[0].contains(&stray), "{restored:?}");
        target.assert_holds(&scene.network.borrow().list_items(0), "the backup is readable");

        assert!(matches!(scene.run_writer().await, Err(Failure::Refused(_))));
        scene.accept().await;
    }
}

#[tokio::test]
async fn an_overwrite_of_equal_length_is_reported_and_undone() {
    let mut scene = Scene::start(&[1]).await;
    let originals = scene.damage("", Damage::Overwrite { keeps_length: true });
    assert_eq!(kinds(&scene.verify().await.warnings), ["hidden"]);
    assert_eq!(scene.back_up(&[]).await, NONE);
    let current = scene.copy("");
    assert!(originals.iter().all(|object| current.contains(object)));
    assert_eq!(kinds(&scene.verify().await.warnings), NONE);
}

#[tokio::test]
async fn the_checkpoint_of_a_slower_writer_hides_no_loss() {
    let mut scene = Scene::start(&[]).await;
    let mut slower = scene.examine().await.series.remove(0);
    scene.back_up(&[Change::Publish(1)]).await;
    let checkpoint = slower.checkpoint.clone();
    slower.write_checkpoint(&scene.repository, checkpoint, scene.now_unix_ms + 1).await.unwrap();
    scene.lose(&scene.copy("/packs/")[0].0);
    for folder in ["checkpoints", "receipts"] {
        let lost = scene.lose(&format!("/{folder}/{}", scene.now_unix_ms));
        assert_eq!(scene.problems().await, ["gap"]);
        scene.put_back(lost);
    }
}

#[tokio::test]
async fn an_expired_series_has_no_gap_if_its_packs_are_deleted_first() {
    let mut scene = Scene::start(&[]).await;
    scene.back_up(&[Change::ReplaceDisk { catches_up: true }]).await;
    let mut all = scene.examine().await.series;
    let old = all[0].series.name.to_string();
    scene.lose(&format!("{old}/packs/"));
    assert_eq!(scene.problems().await, ["gap"]);
    let entry = BackupJournalEntry { expired_series: vec![old], ..BackupJournalEntry::default() };
    all[1].append(&scene.repository, entry, scene.now_unix_ms).await.unwrap();
    assert_eq!(scene.problems().await, NONE);
}

#[tokio::test]
async fn a_damaged_checkpoint_that_may_quote_an_erased_body_is_named_and_deleted() {
    for damage in [Damage::Cut, Damage::Corrupt] {
        let mut scene = Scene::start(&[]).await;
        scene.back_up(&[Change::Park]).await;
        let (path, _) = scene.copy("/checkpoints/").remove(0);
        scene.back_up(&[Change::Erase(0)]).await;
        scene.back_up(&[]).await;
        // The checkpoint with the reason comes back damaged.
        scene.bucket.lock().damage(&path, damage);
        assert_eq!(scene.problems().await, ["erasure-overdue"]);
        assert_eq!(scene.back_up(&[]).await, NONE);
        assert!(scene.copy(&path).is_empty());
    }
}

#[tokio::test]
async fn the_damaged_last_checkpoint_of_an_old_series_is_deleted_once_its_loss_is_accepted() {
    let mut scene = Scene::start(&[]).await;
    let (path, _) = scene.damage("/checkpoints/", Damage::Cut).remove(0);
    assert_eq!(scene.back_up(&[Change::ReplaceDisk { catches_up: true }]).await, ["gap"]);
    assert_eq!(scene.copy(&path).len(), 1);
    scene.accept().await;
    assert!(scene.copy(&path).is_empty());
}

#[tokio::test]
async fn a_transaction_without_body_and_erasure_is_a_problem_until_that_is_repaired_or_accepted() {
    for has_new_disk in [false, true] {
        let mut scene = Scene::start(&[]).await;
        scene.back_up(&[Change::Erase(0)]).await;
        scene.back_up(&[]).await;
        // Of these two runs, only the pack without the body remains.
        scene.lose(&format!("/{}-", scene.now_unix_ms - RUN_INTERVAL_MS));
        scene.lose(&format!("/{}-", scene.now_unix_ms));
        assert_eq!(scene.problems().await, ["missing-erasure"]);
        if has_new_disk {
            scene.back_up(&[Change::ReplaceDisk { catches_up: false }]).await;
            scene.accept().await;
        } else {
            scene.back_up(&[]).await;
        }
        assert_eq!(scene.problems().await, NONE);
        let restored = ModelTarget::new(&scene.network).restore(&scene.repository).await.unwrap();
        assert!(restored.is_complete, "{restored:?}");
    }
}

#[tokio::test]
async fn signatures_of_an_expired_certificate_are_replaced_or_given_up() {
    for is_accepted in [false, true] {
        let mut scene = Scene::start(&[]).await;
        scene.network.get_mut().apply(Change::Publish(4));
        scene.network.get_mut().sign_again(&[8, 9], 2 * START_UNIX_MS);
        assert_eq!(scene.back_up(&[]).await, ["unchecked"]);
        scene.network.get_mut().sign_again(&[8], START_UNIX_MS + 1);
        assert_eq!(scene.back_up(&[Change::Publish(1)]).await, ["unchecked"]);
        let waiting = scene.copy("/partial/");
        if is_accepted {
            scene.accept().await;
        } else {
            scene.network.get_mut().sign_again(&[9], START_UNIX_MS + 1);
            assert_eq!(scene.back_up(&[]).await, NONE);
        }
        assert!(scene.copy("/partial/").is_empty());

        // A locked bucket keeps the old signatures. The target fails the test if it is sent one.
        scene.put_back(waiting);
        assert_eq!(scene.problems().await, NONE);
        let target = ModelTarget::new(&scene.network);
        assert!(target.restore(&scene.repository).await.unwrap().is_complete);
        target.assert_holds(&scene.network.borrow().list_items(0), "the restore succeeds");
    }
}

#[tokio::test]
async fn a_restore_succeeds_without_the_unchecked_transactions_that_were_given_up() {
    let mut scene = Scene::start(&[]).await;
    scene.lose(&format!("/journal/{}", scene.now_unix_ms));
    let mut evidence = scene.examine().await;
    Box::pin(accept_losses(&scene.repository, &mut evidence, scene.now_unix_ms)).await.unwrap();
    assert_eq!(scene.problems().await, NONE);
    let restored = ModelTarget::new(&scene.network).restore(&scene.repository).await.unwrap();
    assert!(restored.is_complete, "{restored:?}");
    assert_eq!(scene.back_up(&[]).await, NONE);
}
