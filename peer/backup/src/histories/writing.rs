//! Fixed histories, each of which shows one behaviour of the writer.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use sorcha_cli::Failure;
use sorcha_proto::v1::read_records_request::Kind;
use sorcha_proto::v1::{
    BackupFinding, BackupRecords, BackupReport, BackupSource, DescribeSourceRequest, ReadTransactionsRequest,
    TransactionBatch,
};

use super::network::{Change, ModelPeer, Network};
use super::signer::{MARKER, START_UNIX_MS, body_of};
use crate::calls::Peer;
use crate::clock::Clock;
use crate::encryption::Keys;
use crate::location::{Deletion, Location, LockError, Refusal, Storage, Version, VersionList};
use crate::objects::Repository;
use crate::options::DeletionArgs;
use crate::verdict::{Evidence, judge};
use crate::verify::examine;
use crate::write::{Outcome, Writer, WriterOptions};

const HOUR_MS: u64 = 3_600_000;

#[derive(Debug, Clone, PartialEq, Eq)]
struct StoredObject {
    content: Bytes,
    written_unix_ms: u64,
    locked_until_unix_ms: u64,
    is_hidden: bool,
}

#[derive(Debug, Default)]
struct BucketState {
    now_unix_ms: u64,
    objects: BTreeMap<String, StoredObject>,
    requests: usize,
    lock_ms: u64,
    denies_deletion: bool,
    free_bytes: Option<usize>,
    /// As in a directory, the writer can tell why a write has failed, and a deletion makes room.
    is_full_volume: bool,
}

/// A bucket with one version of each object, whose state a test sets directly.
#[derive(Debug)]
struct ScriptedBucket(Mutex<BucketState>);

impl ScriptedBucket {
    fn serve(&self) -> MutexGuard<'_, BucketState> {
        let mut state = self.0.lock().unwrap();
        state.requests += 1;
        state
    }
}

#[tonic::async_trait]
impl Storage for ScriptedBucket {
    async fn list(&self, prefix: &str) -> Result<VersionList, Failure> {
        let mut list = VersionList::default();
        for (path, object) in self.serve().objects.iter().filter(|(path, _)| path.starts_with(prefix)) {
            let written_unix_ms = object.written_unix_ms;
            let version =
                |bytes| Version { path: path.clone(), id: Some("1".to_owned()), bytes, written_unix_ms };
            list.versions.extend(object.is_hidden.then(|| version(None)));
            list.versions.push(version(Some(object.content.len() as u64)));
        }
        Ok(list)
    }

    async fn read(
        &self,
        path: &str,
        version: Option<&str>,
        bytes_max: u64,
    ) -> Result<Option<Bytes>, Failure> {
        let state = self.serve();
        let object = state.objects.get(path).filter(|it| !it.is_hidden || version.is_some());
        Ok(object.map(|it| it.content.slice(..it.content.len().min(bytes_max as usize))))
    }

    async fn write(&self, path: &str, content: Bytes) -> Result<(), Failure> {
        let mut state = self.serve();
        if state.free_bytes.is_some_and(|free| content.len() > free) {
            return Err(Failure::failed("the bucket is full"));
        }
        let written_unix_ms = state.now_unix_ms;
        let locked_until_unix_ms = state.now_unix_ms + state.lock_ms;
        let object = StoredObject { content, written_unix_ms, locked_until_unix_ms, is_hidden: false };
        state.objects.insert(path.to_owned(), object);
        Ok(())
    }

    async fn delete(&self, version: &Version) -> Result<Deletion, Failure> {
        let mut state = self.serve();
        let until_unix_ms = state.objects.get(&version.path).map(|it| it.locked_until_unix_ms);
        if state.denies_deletion {
            return Ok(Deletion::Refused(Refusal::Denied { right: "s3:DeleteObjectVersion" }));
        }
        if until_unix_ms > Some(state.now_unix_ms) {
            return Ok(Deletion::Refused(Refusal::Locked { until_unix_ms }));
        }
        let freed = state.objects.remove(&version.path).map_or(0, |object| object.content.len());
        if state.is_full_volume {
            state.free_bytes = state.free_bytes.map(|free| free + freed);
        }
        Ok(Deletion::Deleted)
    }

    fn is_full(&self) -> bool {
        self.0.lock().unwrap().is_full_volume
    }

    async fn lock_period(&self) -> Result<Option<Duration>, LockError> {
        let lock_ms = self.serve().lock_ms;
        Ok((lock_ms > 0).then_some(Duration::from_millis(lock_ms)))
    }

    async fn locked_until(&self, version: &Version) -> Result<Option<u64>, LockError> {
        Ok(self.serve().objects.get(&version.path).map(|object| object.locked_until_unix_ms))
    }

    async fn extend_lock(&self, version: &Version, until_unix_ms: u64) -> Result<(), LockError> {
        self.serve().objects.get_mut(&version.path).unwrap().locked_until_unix_ms = until_unix_ms;
        Ok(())
    }
}

/// A network and its bucket. Writers drop erased bodies at once, and have a retention of an hour.
struct Scene {
    network: RefCell<Network>,
    bucket: Arc<ScriptedBucket>,
    repo: Repository,
}

impl Scene {
    fn new() -> Self {
        let state = BucketState { now_unix_ms: START_UNIX_MS, ..BucketState::default() };
        let bucket = Arc::new(ScriptedBucket(Mutex::new(state)));
        let location = Location::over("s3://bucket".parse().unwrap(), bucket.clone());
        let repo = Repository { location, keys: Keys::default() };
        Self { network: RefCell::new(Network::new(4096)), bucket, repo }
    }

    fn state(&self) -> MutexGuard<'_, BucketState> {
        self.bucket.0.lock().unwrap()
    }

    fn apply(&self, change: Change) {
        self.network.borrow_mut().apply(change);
    }

    fn peer(&self, index: usize) -> ModelPeer<'_> {
        ModelPeer { network: &self.network, index }
    }

    fn start_writer(&self, instance: &str, follows: bool) -> Writer {
        let retention = Some(Duration::from_millis(HOUR_MS));
        let bucket = Arc::clone(&self.bucket);
        let options = WriterOptions {
            deletion: DeletionArgs { retention, erasure_delay: Duration::ZERO },
            network_instance: Some(instance.to_owned()),
            every: follows.then_some(Duration::from_secs(60)),
        };
        Writer::new(options, Clock::new(move || bucket.0.lock().unwrap().now_unix_ms))
    }

    /// One run, a second after the last. The bucket then has the number of its requests.
    async fn run(&self, writer: &mut Writer, peer: &impl Peer) -> (Result<Outcome, Failure>, BackupReport) {
        self.state().now_unix_ms += 1000;
        self.state().requests = 0;
        let mut report = BackupReport::default();
        let result = Box::pin(writer.run(&self.repo, peer, &mut report)).await;
        (result, report)
    }

    /// One run, which must write.
    async fn write(&self, writer: &mut Writer, peer: &impl Peer) -> BackupReport {
        let (result, report) = self.run(writer, peer).await;
        assert!(matches!(result, Ok(Outcome::Written(_))), "{result:?}");
        report
    }

    /// A run as from cron.
    async fn write_once(&self) -> BackupReport {
        self.write(&mut self.start_writer("production", false), &self.peer(0)).await
    }

    /// A run as from cron, while the peers agree on the time. Both times are in hours since the start.
    async fn write_at(&self, writer_hours: u64, peers_hours: u64) -> BackupReport {
        self.state().now_unix_ms = START_UNIX_MS + writer_hours * HOUR_MS;
        let now = Some(START_UNIX_MS + peers_hours * HOUR_MS);
        let add_time = |source: BackupSource| BackupSource {
            earliest_unix_ms: now,
            latest_unix_ms: now,
            clock_confirmed: true,
            ..source
        };
        self.write(&mut self.start_writer("production", false), &AlteredPeer(self.peer(0), add_time)).await
    }

    async fn write_small_runs(&self, count: usize) {
        for _ in 0..count {
            self.apply(Change::Publish(1));
            self.write_once().await;
        }
    }

    fn holds(&self, text: &str) -> bool {
        self.state().objects.values().any(|it| String::from_utf8_lossy(&it.content).contains(text))
    }

    fn copy_objects(&self, part: &str) -> BTreeMap<String, StoredObject> {
        let mut objects = self.state().objects.clone();
        objects.retain(|path, _| path.contains(part));
        objects
    }
}

fn has_kind(findings: &[BackupFinding], kind: &str) -> bool {
    findings.iter().any(|finding| finding.kind == kind)
}

#[tokio::test]
async fn small_runs_leave_few_objects_and_an_erasure_is_cheap() {
    let scene = Scene::new();
    scene.write_small_runs(120).await;
    assert!(scene.state().objects.len() <= 30);
    scene.apply(Change::Erase(0));
    let report = scene.write_once().await;
    assert!(report.transactions == 120 && report.problems.is_empty(), "{report:?}");
    assert!(scene.state().requests <= 100);
    assert!((1..=120).all(|sequence| scene.holds(&body_of(sequence)) == (sequence != 120)));
}

#[tokio::test]
async fn a_loss_outlasts_later_runs_and_merges_and_ends_when_the_pack_returns() {
    let scene = Scene::new();
    scene.write_small_runs(2).await;
    scene.apply(Change::Remove { one_in: 2 });
    let lost = scene.copy_objects("/packs/");
    scene.state().objects.retain(|path, _| !lost.contains_key(path));
    scene.write_small_runs(12).await;
    assert!(has_kind(&scene.write_once().await.problems, "gap"));
    assert!(scene.holds(&body_of(1)));
    scene.state().objects.extend(lost);
    let report = scene.write_once().await;
    assert!(report.transactions == 14 && report.problems.is_empty(), "{report:?}");
}

#[tokio::test]
async fn an_erased_body_leaves_a_full_bucket_and_again_when_an_old_pack_returns() {
    let scene = Scene::new();
    scene.write_small_runs(3).await;
    let old = scene.copy_objects("/packs/");
    scene.apply(Change::Erase(0));
    scene.apply(Change::Publish(60));
    scene.state().free_bytes = Some(4000);
    assert!(scene.run(&mut scene.start_writer("production", false), &scene.peer(0)).await.0.is_err());
    assert!(!scene.holds(&body_of(3)));
    scene.state().free_bytes = None;
    scene.write_once().await;
    scene.state().objects.extend(old);
    scene.write_once().await;
    assert!(!scene.holds(&body_of(3)));
}

#[tokio::test]
async fn a_retention_frees_a_volume_that_has_no_room_for_any_object() {
    let scene = Scene::new();
    scene.write_small_runs(3).await;
    scene.apply(Change::Remove { one_in: 1 });
    scene.state().is_full_volume = true;
    for is_due in [false, true] {
        scene.apply(Change::Publish(1));
        scene.state().free_bytes = Some(0);
        let _full = scene.run(&mut scene.start_writer("production", false), &scene.peer(0)).await;
        assert_eq!(scene.holds(&body_of(1)), !is_due);
        scene.state().now_unix_ms += HOUR_MS;
    }
    scene.state().free_bytes = None;
    let report = scene.write_once().await;
    assert!(report.transactions == 2 && report.problems.is_empty(), "{report:?}");
}

#[tokio::test]
async fn a_transaction_expires_on_time_after_its_pack_was_merged_with_later_ones() {
    let scene = Scene::new();
    scene.write_small_runs(2).await;
    scene.apply(Change::Remove { one_in: 2 });
    scene.write_small_runs(10).await;
    assert!(scene.holds(&body_of(2)));
    scene.state().now_unix_ms += HOUR_MS;
    assert_eq!(scene.write_once().await.transactions, 11);
    assert!(!scene.holds(&body_of(2)));
}

#[tokio::test]
async fn in_a_locked_bucket_leftovers_cost_little_and_needed_objects_stay_locked_and_visible() {
    let scene = Scene::new();
    scene.state().lock_ms = 96 * HOUR_MS;
    scene.write_small_runs(40).await;
    scene.write_once().await;
    assert!(scene.state().requests <= 50);
    scene.state().now_unix_ms += 120 * HOUR_MS;
    assert_eq!(scene.write_once().await.transactions, 40);
    let objects = scene.copy_objects("");
    let now = scene.state().now_unix_ms;
    assert!(objects.len() <= 25 && objects.values().all(|it| it.locked_until_unix_ms > now));

    for object in scene.state().objects.values_mut() {
        object.is_hidden = true;
    }
    scene.write_once().await;
    assert!(scene.copy_objects("").values().all(|it| !it.is_hidden));
}

#[tokio::test]
async fn an_erased_body_is_a_warning_while_it_is_locked_and_a_problem_afterwards() {
    let scene = Scene::new();
    scene.state().lock_ms = 96 * HOUR_MS;
    scene.write_small_runs(1).await;
    scene.apply(Change::Erase(0));
    let report = scene.write_once().await;
    assert!(report.problems.is_empty() && has_kind(&report.warnings, "erasure-locked"), "{report:?}");
    assert_eq!((report.locked_objects.len(), report.pending_erasures), (1, 1));

    scene.state().now_unix_ms += 100 * HOUR_MS;
    scene.state().denies_deletion = true;
    assert!(has_kind(&scene.write_once().await.problems, "erasure-overdue"));
}

#[tokio::test]
async fn a_writer_that_may_not_delete_names_the_right_and_does_not_merge() {
    let scene = Scene::new();
    scene.state().denies_deletion = true;
    scene.write_small_runs(12).await;
    let report = scene.write_once().await;
    assert!(report.warnings.iter().any(|it| it.message.contains("s3:DeleteObjectVersion")), "{report:?}");
    assert_eq!(scene.copy_objects("/packs/").len(), 12);
}

#[tokio::test]
async fn a_copy_of_the_network_stays_out_and_a_successor_writes_but_expires_nothing_of_it() {
    let scene = Scene::new();
    let copy = Scene::new();
    scene.apply(Change::Publish(2));
    copy.apply(Change::ReplaceDisk { catches_up: false });
    copy.apply(Change::Publish(1));
    let mut production = scene.start_writer("production", true);
    let mut test = scene.start_writer("test", true);
    scene.write(&mut production, &scene.peer(0)).await;
    assert!(matches!(scene.run(&mut test, &copy.peer(0)).await.0, Ok(Outcome::Waiting(_))));

    // Production is idle but renews its lease, and then pauses.
    scene.state().now_unix_ms += 120_000;
    scene.write(&mut production, &scene.peer(0)).await;
    scene.state().now_unix_ms += HOUR_MS;
    let objects = scene.copy_objects("");
    let (result, report) = scene.run(&mut test, &copy.peer(0)).await;
    assert!(result.is_err() && has_kind(&report.problems, "foreign-writer"), "{report:?}");
    assert_eq!(scene.copy_objects(""), objects);

    let mut successor = scene.start_writer("successor", true);
    for _ in 0..2 {
        scene.write(&mut successor, &copy.peer(0)).await;
        scene.state().now_unix_ms += 2 * HOUR_MS;
    }
    assert!(objects.keys().all(|path| scene.state().objects.contains_key(path)));
    assert!(has_kind(&scene.write(&mut production, &scene.peer(0)).await.warnings, "foreign-series"));
}

#[tokio::test]
async fn runs_from_cron_wait_only_once_for_a_lease_that_is_dated_in_the_future() {
    let lost = Scene::new();
    let successor = Scene::new();
    lost.apply(Change::Publish(2));
    successor.apply(Change::ReplaceDisk { catches_up: false });
    lost.state().now_unix_ms += 480 * HOUR_MS;
    lost.write(&mut lost.start_writer("lost", true), &lost.peer(0)).await;
    lost.state().now_unix_ms -= 480 * HOUR_MS;

    let (first, report) = lost.run(&mut lost.start_writer("successor", false), &successor.peer(0)).await;
    assert!(matches!(first, Ok(Outcome::Waiting(_))), "{first:?}");
    lost.state().now_unix_ms += 300_000;
    let mut next = lost.start_writer("successor", false);
    next.inherit(&report);
    assert!(lost.write(&mut next, &successor.peer(0)).await.awaited_leases.is_empty());
}

#[tokio::test]
async fn the_series_of_the_previous_peer_expires_after_the_writer_has_moved() {
    let scene = Scene::new();
    scene.write_small_runs(1).await;
    let mut moved = scene.start_writer("production", true);
    for is_expired in [false, true] {
        assert!(scene.write(&mut moved, &scene.peer(1)).await.problems.is_empty());
        assert_eq!(scene.copy_objects("-a/").is_empty(), is_expired);
        scene.state().now_unix_ms += HOUR_MS;
    }
}

#[tokio::test]
async fn an_erasure_outlives_the_only_series_that_recorded_it() {
    let scene = Scene::new();
    scene.apply(Change::Publish(1));
    scene.write(&mut scene.start_writer("earlier", false), &scene.peer(1)).await;
    for change in [Change::Erase(0), Change::ReplaceDisk { catches_up: false }, Change::Publish(1)] {
        scene.state().now_unix_ms += 2 * HOUR_MS;
        scene.apply(change);
        scene.write_once().await;
    }
    let verdict = judge(&Box::pin(examine(&scene.repo)).await.unwrap());
    assert!(verdict.series.len() == 2 && verdict.is_whole(), "{verdict:?}");
    assert!(!scene.holds(&body_of(1)));
}

#[tokio::test]
async fn only_the_first_writer_in_a_location_starts_a_new_backup() {
    let scene = Scene::new();
    for is_first in [true, false] {
        let mut writer = scene.start_writer("production", false);
        scene.write(&mut writer, &scene.peer(0)).await;
        assert_eq!(writer.take_new_backup(), is_first);
        assert!(!writer.take_new_backup());
    }
}

#[tokio::test]
async fn a_series_that_vanishes_from_a_bucket_is_a_loss() {
    let scene = Scene::new();
    let mut writer = scene.start_writer("production", true);
    scene.apply(Change::Publish(1));
    scene.write(&mut writer, &scene.peer(0)).await;
    scene.state().objects.clear();
    assert!(has_kind(&scene.write(&mut writer, &scene.peer(0)).await.problems, "gap"));
}

#[tokio::test]
async fn a_backup_is_converted_to_a_key_and_then_to_another() {
    let mut scene = Scene::new();
    scene.write_small_runs(4).await;
    let old = "01".repeat(32);
    let new = "02".repeat(32);
    for keys in [&old, &format!("{new}\n{old}"), &new] {
        scene.repo.keys = Keys::parse(keys).unwrap();
        let report = scene.write_once().await;
        assert!(report.transactions == 4 && report.problems.is_empty(), "{report:?}");
        assert!(!scene.holds(MARKER) && !has_kind(&report.warnings, "old-key"), "{report:?}");
    }
}

#[tokio::test]
async fn a_renewed_lease_has_current_cursors_and_does_not_override_a_second_writer() {
    let scene = Scene::new();
    let mut writer = scene.start_writer("production", true);
    let peer = scene.peer(0);
    scene.apply(Change::Publish(1));
    scene.write(&mut writer, &peer).await;
    scene.apply(Change::Park);
    scene.state().now_unix_ms += 120_000;
    assert!(writer.renew_lease(&scene.repo, &peer).await.unwrap());
    let cursors = peer.read_records(Kind::Cursors, String::new()).await.unwrap().cursors;
    assert_eq!(Evidence::read(&scene.repo).await.unwrap().series[0].checkpoint.cursors, cursors);

    scene.write_small_runs(1).await;
    scene.state().now_unix_ms += 120_000;
    let objects = scene.copy_objects("");
    assert!(!writer.renew_lease(&scene.repo, &peer).await.unwrap());
    assert_eq!(scene.copy_objects(""), objects);
}

#[tokio::test]
async fn a_run_that_needs_a_new_listing_ends_only_after_it_has_acknowledged() {
    let scene = Scene::new();
    let mut writer = scene.start_writer("production", true);
    scene.write(&mut writer, &scene.peer(0)).await;
    scene.apply(Change::Publish(3));
    scene.apply(Change::Remove { one_in: 2 });
    let report = scene.write(&mut writer, &scene.peer(0)).await;
    assert_eq!((report.transactions, report.completed_unix_ms), (2, scene.state().now_unix_ms));
}

#[tokio::test]
async fn a_clock_that_was_ahead_neither_keeps_the_backup_fresh_nor_delays_an_erasure() {
    let scene = Scene::new();
    scene.write_small_runs(1).await;
    let options = WriterOptions {
        deletion: DeletionArgs { retention: None, erasure_delay: Duration::from_millis(HOUR_MS) },
        network_instance: Some("production".to_owned()),
        every: None,
    };
    let bucket = Arc::clone(&scene.bucket);
    let mut writer = Writer::new(options, Clock::new(move || bucket.0.lock().unwrap().now_unix_ms));
    scene.apply(Change::Erase(0));
    scene.state().now_unix_ms += 1000 * HOUR_MS;
    let mut report = scene.write(&mut writer, &scene.peer(0)).await;

    scene.state().now_unix_ms -= 1000 * HOUR_MS;
    Box::pin(writer.run(&scene.repo, &scene.peer(0), &mut report)).await.unwrap();
    assert_eq!(report.completed_unix_ms, scene.state().now_unix_ms);
    assert!(scene.holds(&body_of(1)));
    scene.state().now_unix_ms += HOUR_MS;
    scene.write(&mut writer, &scene.peer(0)).await;
    assert!(!scene.holds(&body_of(1)));
}

#[tokio::test]
async fn a_clock_that_was_ahead_postpones_the_retention_only_until_the_peers_confirm_the_time() {
    let scene = Scene::new();
    scene.write_small_runs(2).await;
    scene.apply(Change::Remove { one_in: 2 });
    scene.write_at(1000, 1).await;
    scene.state().now_unix_ms = START_UNIX_MS + 2 * HOUR_MS;
    assert!(has_kind(&scene.write_once().await.warnings, "retention-postponed"));

    assert!(!has_kind(&scene.write_at(4, 4).await.warnings, "retention-postponed"));
    assert!(scene.holds(&body_of(2)));
    scene.write_at(6, 6).await;
    assert!(scene.holds(&body_of(1)) && !scene.holds(&body_of(2)));
}

#[tokio::test]
async fn a_wrong_clock_of_the_writer_does_not_shorten_the_retention() {
    let scene = Scene::new();
    scene.write_small_runs(2).await;
    scene.apply(Change::Remove { one_in: 2 });
    for writer_hours in [1, 10, 1000] {
        scene.write_at(writer_hours, 10).await;
        assert!(scene.holds(&body_of(2)), "at {writer_hours} hours");
    }
    scene.write_at(12, 12).await;
    assert!(!scene.holds(&body_of(2)));
}

#[tokio::test]
async fn the_warning_about_a_foreign_series_says_what_a_restore_does_with_it() {
    // A restore recognises only a copy that has the name of production's peer.
    for (index, effect) in [(0, "leaves it out"), (1, "includes it")] {
        let scene = Scene::new();
        let copy = Scene::new();
        scene.write_small_runs(1).await;
        copy.apply(Change::ReplaceDisk { catches_up: false });
        copy.apply(Change::Publish(1));
        scene.write(&mut scene.start_writer("test", false), &copy.peer(index)).await;
        let warnings = scene.write_once().await.warnings;
        assert!(warnings.iter().any(|it| it.message.contains(effect)), "{warnings:?}");
    }
}

/// A peer with a roster, whose description of itself a test changes.
struct AlteredPeer<'a, F>(ModelPeer<'a>, F);

impl<F: Fn(BackupSource) -> BackupSource> Peer for AlteredPeer<'_, F> {
    async fn describe_source(&self, request: DescribeSourceRequest) -> Result<BackupSource, Failure> {
        let roster = Bytes::from(if request.with_roster { "roster" } else { "" });
        let source = self.0.describe_source(request).await?;
        Ok((self.1)(BackupSource { roster, ..source }))
    }

    async fn read_transactions(&self, request: ReadTransactionsRequest) -> Result<TransactionBatch, Failure> {
        self.0.read_transactions(request).await
    }

    async fn read_records(&self, kind: Kind, page: String) -> Result<BackupRecords, Failure> {
        self.0.read_records(kind, page).await
    }
}

#[tokio::test]
async fn the_backup_of_an_isolated_peer_has_its_roster_and_is_as_old_as_the_isolation() {
    let scene = Scene::new();
    let isolate = |source: BackupSource| BackupSource { behind_for_ms: Some(HOUR_MS), ..source };
    let report =
        scene.write(&mut scene.start_writer("production", false), &AlteredPeer(scene.peer(0), isolate)).await;
    assert_eq!(report.completed_unix_ms, scene.state().now_unix_ms - HOUR_MS);
    assert!(has_kind(&report.warnings, "behind"));
    assert_eq!(Evidence::read(&scene.repo).await.unwrap().series[0].journal.roster, "roster");
}
