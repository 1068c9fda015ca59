//! Plays the steps of one history with the real writer.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use sorcha_proto::v1::BackupReport;

use super::bucket::{Damage, LOCK_PERIOD, ModelBucket};
use super::checker::{Checker, Promises};
use super::connection::{ConnectionFaults, SharedBucket};
use super::network::{Change, ModelPeer, Network};
use super::steps::{PEER_OF_WRITER, Run, Setup, Step};
use crate::accept::accept_losses;
use crate::encryption::Keys;
use crate::verdict::judge;
use crate::write::{Outcome, Writer};

/// Longer than any lease, and than the erasure delay.
const PAUSE: Duration = Duration::from_secs(61 * 60);
/// The backup must be whole after so many repairs, each a lock period after the last.
const REPAIRS_MAX: usize = 8;

/// A network, its writers and their bucket.
pub(super) struct World {
    setup: Setup,
    network: RefCell<Network>,
    bucket: SharedBucket,
    keys: Keys,
    /// The following writers that are between two runs.
    processes: RefCell<BTreeMap<usize, (Writer, BackupReport)>>,
    promises: RefCell<Promises>,
    /// Whether unencrypted objects may have come back into an encrypted backup, which only an administrator
    /// may admit.
    needs_admission: bool,
    /// Whether a run may have failed between copying a transaction without its body and copying the erasure.
    may_lack_erasure: bool,
    log: RefCell<Vec<String>>,
}

/// The folder of the series to which an object belongs.
fn series_of(path: &str) -> &str {
    path.split('/').nth(1).unwrap()
}

/// A key file with so many keys, the newest first.
fn create_keys(count: usize) -> Keys {
    let lines: Vec<String> = (1..=count).rev().map(|number| format!("{number:064x}")).collect();
    Keys::parse(&lines.join("\n")).unwrap()
}

impl World {
    /// A world with an empty bucket.
    pub(super) fn new(setup: Setup) -> Self {
        Self {
            network: RefCell::new(Network::new(setup.batch_max)),
            bucket: SharedBucket::new(ModelBucket::new(setup.protection)),
            keys: if setup.starts_with_key { create_keys(1) } else { Keys::default() },
            processes: RefCell::default(),
            promises: RefCell::default(),
            needs_admission: false,
            may_lack_erasure: false,
            log: RefCell::new(vec![format!("{setup:?}")]),
            setup,
        }
    }

    /// What has happened so far, and what the bucket holds.
    pub(super) fn describe(&self) -> String {
        format!(
            "{}\nThe bucket holds:\n{}",
            self.log.borrow().join("\n"),
            self.bucket.lock().list_paths().join("\n")
        )
    }

    fn note(&self, line: String) {
        self.log.borrow_mut().push(line);
    }

    /// Plays the steps, and then lets the backup become whole. Panics if a rule is broken.
    pub(super) async fn play(&mut self, steps: Vec<Step>) {
        let mut is_whole_for_writer = false;
        for step in steps {
            self.note(format!("{step:?}"));
            let was_whole = std::mem::take(&mut is_whole_for_writer);
            match step {
                Step::Change(change) => self.network.get_mut().apply(change),
                Step::Wait { minutes } => self.bucket.advance(Duration::from_secs(60 * minutes)),
                Step::Run(run) => is_whole_for_writer = self.run(run).await == Some(true),
                Step::Race { first, after_ms, change, second } => {
                    self.may_lack_erasure |=
                        matches!(change, Change::Erase(_)) && !first.faults.failing.is_empty();
                    self.race(first, after_ms, change, second).await;
                }
                Step::Damage { damage, folder, choice } => self.damage(damage, folder, choice),
                Step::Undelete => {
                    self.bucket.lock().undelete();
                    self.needs_admission |= self.keys.current().is_some() && !self.setup.starts_with_key;
                }
                Step::AddKey => self.keys = create_keys(self.keys.ids().len() + 1),
                Step::Repair => {
                    Box::pin(self.repair()).await;
                }
                Step::Check { interrupted_at } => {
                    self.checker().check(was_whole, interrupted_at).await;
                }
                Step::CopyPartly { omitted } => {
                    let spared = self.setup.spared_folder;
                    self.check_copy(|index, path| {
                        omitted.rotate_right(index as u32) % 2 == 1 && !path.contains(spared)
                    })
                    .await;
                }
                Step::CopyWithoutSeries => self.check_copy_without_series().await,
            }
        }
        self.finish().await;
    }

    async fn finish(&self) {
        let ending = self.keys.current().map_or_default(|id| format!(".{id}"));
        for _ in 0..REPAIRS_MAX {
            self.note("Final repair".to_owned());
            let is_whole = Box::pin(self.repair()).await;
            if is_whole && self.bucket.lock().list_paths().iter().all(|path| path.ends_with(&ending)) {
                return;
            }
            self.bucket.advance(LOCK_PERIOD);
        }
        panic!("the backup does not become whole with all objects under the newest key");
    }

    fn checker(&self) -> Checker<'_> {
        let bucket = self.bucket.clone();
        let keys = self.keys.clone();
        let promises = self.promises.borrow().clone();
        Checker { network: &self.network, bucket, keys, promises }
    }

    /// Returns `None` unless the run succeeds, and otherwise whether a new process has found the backup
    /// whole.
    async fn run(&self, Run { writer, faults, is_killed }: Run) -> Option<bool> {
        let options = &self.setup.writers[writer];
        let running = self.processes.borrow_mut().remove(&writer);
        let is_new = running.is_none();
        let may_fail = !faults.failing.is_empty();
        let (mut process, mut report) = running
            .unwrap_or_else(|| (Writer::new(options.clone(), self.bucket.clock()), BackupReport::default()));
        let peer = ModelPeer { network: &self.network, index: PEER_OF_WRITER[writer] };
        let items = self.network.borrow().list_items(peer.index);
        let started = self.bucket.now_unix_ms();
        let repository = self.bucket.open(&self.keys, faults);
        let outcome = Box::pin(process.run(&repository, &peer, &mut report)).await;

        let time = started..self.bucket.now_unix_ms();
        // A writer that names locked objects does not claim that the erased bodies are gone.
        let is_whole = report.problems.is_empty() && report.locked_objects.is_empty();
        let problems: Vec<&str> = report.problems.iter().map(|problem| problem.kind.as_str()).collect();
        self.note(format!("    writer {writer} at {time:?}: {outcome:?}, problems {problems:?}"));
        assert!(outcome.is_ok() || may_fail || !is_new, "a new writer fails without a cause: {outcome:?}");
        if options.every.is_some() && !is_killed {
            self.processes.borrow_mut().insert(writer, (process, report));
        }
        let Ok(Outcome::Written(_)) = outcome else { return None };
        self.promises.borrow_mut().acknowledge(writer, items, time, options.deletion);
        Some(is_new && is_whole)
    }

    /// Runs a writer as a new process without faults. Returns whether it finds the backup whole.
    async fn restart(&self, writer: usize) -> bool {
        self.processes.borrow_mut().remove(&writer);
        Box::pin(self.run(Run { writer, ..Run::default() }))
            .await
            .expect("a writer waits although no other is alive")
    }

    async fn race(&self, first: Run, after_ms: u64, change: Change, second: Run) {
        let checker = self.checker();
        let delay_seed = first.faults.delay_seed;
        let later = async {
            tokio::time::sleep(Duration::from_millis(after_ms)).await;
            self.network.borrow_mut().apply(change);
            tokio::join!(Box::pin(self.run(second)), Box::pin(checker.check_concurrent_restore(delay_seed)));
        };
        tokio::join!(Box::pin(self.run(first)), Box::pin(later));
    }

    fn damage(&self, damage: Damage, folder: &str, choice: Option<usize>) {
        let mut bucket = self.bucket.lock();
        let destroys = damage.destroys(self.setup.protection);
        let mut paths = bucket.list_paths();
        paths.retain(|path| path.contains(folder) && !(destroys && path.contains(self.setup.spared_folder)));
        if let Some(choice) = choice {
            paths = paths.into_iter().cycle().skip(choice).take(1).collect();
        }
        for path in paths {
            self.note(format!("    {path}"));
            bucket.damage(&path, damage);
            if destroys {
                self.promises.borrow_mut().note_loss(&path);
            }
        }
    }

    /// Follows the advice of `verify`: moves damaged objects away, backs up each peer, and accepts what stays
    /// lost. Returns whether the backup was whole before that acceptance.
    async fn repair(&self) -> bool {
        self.bucket.lock().remove_destroyed();
        self.bucket.advance(PAUSE);
        let mut is_whole_for_writer = self.restart(0).await;
        for writer in (0..self.setup.writers.len()).filter(|writer| PEER_OF_WRITER[*writer] != 0) {
            is_whole_for_writer = self.restart(writer).await;
        }
        let checker = self.checker();
        let mut evidence = checker.check(is_whole_for_writer, None).await.expect("verify fails after a run");
        let verdict = judge(&evidence);
        for problem in &verdict.problems {
            self.note(format!("    {}: {} {}", problem.kind, problem.path, problem.message));
        }
        let is_of_failed_runs = verdict.losses.iter().all(|loss| {
            !evidence.series[loss.series].has_checkpoint()
                || self.may_lack_erasure && loss.finding.kind == "missing-erasure"
        });
        if !verdict.losses.is_empty()
            && (checker.promises.has_losses || self.needs_admission || is_of_failed_runs)
        {
            self.note("    the losses are accepted".to_owned());
            let repository = self.bucket.open(&self.keys, ConnectionFaults::default());
            Box::pin(accept_losses(&repository, &mut evidence, self.bucket.now_unix_ms())).await.unwrap();
            self.promises.borrow_mut().release();
        }
        verdict.is_whole()
    }

    /// Checks a copy of the bucket. `is_omitted` gets the index and the path of each object.
    async fn check_copy(&self, is_omitted: impl Fn(usize, &str) -> bool) {
        let mut checker = self.checker();
        let mut copy = self.bucket.lock().clone();
        for (index, path) in copy.list_paths().iter().enumerate() {
            if is_omitted(index, path) {
                self.note(format!("    the copy lacks {path}"));
                copy.damage(path, Damage::Lose);
                checker.promises.note_loss(path);
            }
        }
        checker.bucket = SharedBucket::new(copy);
        Box::pin(checker.check(false, None)).await;
    }

    /// Lets a writer see all series and write a checkpoint, and then checks a copy without one of the other
    /// series.
    async fn check_copy_without_series(&self) {
        if self.promises.borrow().has_losses {
            return;
        }
        self.network.borrow_mut().apply(Change::EditRegister(0));
        self.bucket.advance(PAUSE);
        self.restart(0).await;
        let mut checkpoints = self.bucket.lock().list_paths();
        checkpoints.retain(|path| path.contains("/checkpoints/"));
        let own = series_of(checkpoints.iter().max_by_key(|&path| path.rsplit('/').next()).unwrap());
        if let Some(omitted) =
            checkpoints.iter().map(String::as_str).map(series_of).find(|series| *series != own)
        {
            self.check_copy(|_, path| series_of(path) == omitted).await;
        }
    }
}
