//! Remembers what the writers have acknowledged, and compares that with the verdict and with a restore. Its
//! expectations come from the model network, and never from the backup's own records.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::connection::{ConnectionFaults, SharedBucket};
use super::network::{Item, Network};
use super::signer::body_of;
use super::target::ModelTarget;
use crate::encryption::Keys;
use crate::names::parse_path;
use crate::objects::{Repository, read_content};
use crate::options::DeletionArgs;
use crate::verdict::{Evidence, Verdict, judge};
use crate::verify::examine;

/// The retention may end so much earlier, because a following writer does not list the location in every run.
const RETENTION_MARGIN_MS: u64 = 15 * 60 * 1000;

/// What the backup must hold, and what it must no longer hold.
#[derive(Clone, Default)]
pub(super) struct Promises {
    /// Until when the backup must keep each acknowledged item.
    kept_until_unix_ms: BTreeMap<Item, u64>,
    /// When each writer first acknowledged the erasure of each transaction.
    seen_unix_ms: BTreeMap<(usize, u64), u64>,
    /// The erased transactions for which a writer has finished a run after the delay.
    overdue: BTreeSet<u64>,
    /// Whether any object was ever destroyed.
    pub(super) has_losses: bool,
    has_lost_journal: bool,
}

impl Promises {
    /// Records a successful run. The peer held `items` when the run began.
    pub(super) fn acknowledge(
        &mut self,
        writer: usize,
        items: Vec<Item>,
        run_unix_ms: Range<u64>,
        deletion: DeletionArgs,
    ) {
        let Range { start, end } = run_unix_ms;
        let until = deletion.retention.map_or(u64::MAX, |period| start + period.as_millis() as u64);
        for item in items {
            if let Item::Erasure(sequence) = item {
                self.seen_unix_ms.entry((writer, sequence)).or_insert(end);
            }
            self.kept_until_unix_ms.insert(item, until - RETENTION_MARGIN_MS);
        }
        let delay_ms = deletion.erasure_delay.as_millis() as u64;
        for (&(seen_by, sequence), &seen) in &self.seen_unix_ms {
            if seen_by == writer && (delay_ms == 0 || seen + delay_ms <= start) {
                self.overdue.insert(sequence);
            }
        }
    }

    /// Records that an object was destroyed.
    pub(super) fn note_loss(&mut self, path: &str) {
        self.has_losses = true;
        self.has_lost_journal |= path.contains("/journal/");
    }

    /// After `backup accept-loss`, only what later runs acknowledge counts.
    pub(super) fn release(&mut self) {
        self.kept_until_unix_ms.clear();
    }
}

/// Checks one state of a bucket. Each method panics if a rule is broken.
pub(super) struct Checker<'a> {
    pub(super) network: &'a RefCell<Network>,
    pub(super) bucket: SharedBucket,
    pub(super) keys: Keys,
    pub(super) promises: Promises,
}

impl Checker<'_> {
    fn open(&self, faults: ConnectionFaults) -> Repository {
        let Repository { location, keys } = self.bucket.open(&self.keys, faults);
        Repository { location: location.read_only(), keys }
    }

    /// The items that a restore must bring back now.
    fn list_promised(&self) -> Vec<Item> {
        let now = self.bucket.now_unix_ms();
        let kept = self.promises.kept_until_unix_ms.iter().filter(|(_, until)| **until > now);
        kept.map(|(item, _)| item.clone()).collect()
    }

    /// Leaves out the transactions whose erasure may be lost. Only `verify` and the restored peer can notice
    /// that loss.
    fn omit_erased(&self, items: &[Item]) -> Vec<Item> {
        let network = self.network.borrow();
        let may_lack_erasure = |item: &Item| {
            self.promises.has_lost_journal && matches!(item, Item::Transaction(it) if network.is_erased(*it))
        };
        items.iter().filter(|item| !may_lack_erasure(item)).cloned().collect()
    }

    /// Verifies and restores, and returns the evidence of `verify` unless that has found no backup.
    pub(super) async fn check(
        &self,
        is_whole_for_writer: bool,
        interrupted_at: Option<u64>,
    ) -> Option<Evidence> {
        let repository = self.open(ConnectionFaults::default());
        let evidence = Box::pin(examine(&repository)).await.ok();
        let verdict = evidence.as_ref().map(judge);
        for problem in verdict.iter().flat_map(|verdict| &verdict.problems) {
            // No history forges a signature, so nothing is ever invalid.
            let is_wrong = problem.kind == "invalid"
                || problem.kind == "damaged" && self.bucket.lock().is_sound(&problem.path);
            assert!(!is_wrong, "verify calls sound data invalid or damaged: {problem:?}");
        }

        let target = ModelTarget::new(self.network);
        if let Some(request) = interrupted_at {
            let faults = ConnectionFaults { failing: request..u64::MAX, ..ConnectionFaults::default() };
            let _interrupted = target.restore(&self.open(faults)).await;
        }
        let restored = target.restore(&repository).await;
        let promised = self.list_promised();
        let has_no_damage = restored.as_ref().is_ok_and(|restored| restored.damage.is_empty());
        if restored.as_ref().is_ok_and(|restored| restored.is_complete) {
            target.assert_holds(&promised, "the restore succeeds");
        }
        if verdict.as_ref().is_some_and(Verdict::is_whole) {
            assert!(has_no_damage, "verify says whole, but the restore ends with {restored:?}");
            target.assert_holds(&promised, "verify says whole");
            self.check_erased(&promised, "/", "verify says whole").await;
        } else if is_whole_for_writer && !self.bucket.lock().has_concealed_damage() {
            target.assert_holds(&self.omit_erased(&promised), "the writer says whole");
            self.check_erased(&promised, "/packs/", "the writer says whole").await;
        } else if has_no_damage {
            target.assert_holds(&self.omit_erased(&promised), "the restore reports no damage");
        } else if !self.promises.has_losses {
            target.assert_holds(&promised, "no object was destroyed");
        }
        evidence
    }

    /// Restores while writers change the bucket.
    pub(super) async fn check_concurrent_restore(&self, delay_seed: Option<u64>) {
        let repository = self.open(ConnectionFaults { delay_seed, ..ConnectionFaults::default() });
        let target = ModelTarget::new(self.network);
        if target.restore(&repository).await.is_ok_and(|restored| restored.is_complete) {
            target.assert_holds(&self.list_promised(), "a restore beside running writers succeeds");
        }
    }

    /// Searches the bytes of the objects in a folder for overdue bodies. That includes the versions behind
    /// delete markers.
    async fn check_erased(&self, promised: &[Item], folder: &str, claim: &str) {
        let overdue =
            self.promises.overdue.iter().copied().filter(|it| promised.contains(&Item::Erasure(*it)));
        let bodies: Vec<String> = overdue.map(body_of).collect();
        if bodies.is_empty() || self.promises.has_lost_journal {
            return;
        }
        let repository = self.open(ConnectionFaults::default());
        let paths = self.bucket.lock().list_paths();
        for path in paths.iter().filter(|path| path.contains(folder)) {
            let (series, object) = parse_path(path).unwrap();
            let content = match read_content(&repository, &series, object).await.unwrap() {
                Ok(decrypted) => decrypted,
                Err(_) => self.bucket.lock().read(path, None).unwrap_or_default(),
            };
            let text = String::from_utf8_lossy(&content);
            for body in &bodies {
                assert!(!text.contains(body.as_str()), "{claim}, but the erased body {body} is in {path}");
            }
        }
    }
}
