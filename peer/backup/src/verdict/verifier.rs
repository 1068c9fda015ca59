//! Verifies a backup bit by bit, while its writer follows the peer. Each round reads the packs that are new
//! since the last round, and a sample of the older ones. What it finds goes into the writer's evidence, so
//! that the writer repairs it or the verdict reports it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use sorcha_cli::Failure;
use sorcha_proto::v1::BackupFinding;

use super::evidence::Evidence;
use super::findings::finding;
use super::listing::mark_path;
use super::signatures::{Roots, check_journal, check_pack};
use crate::clock::Clock;
use crate::names::{ObjectName, PackName, SeriesName, parse_path};
use crate::objects::{ObjectFault, Repository, compute};
use crate::pack::Pack;

/// A round begins after so many runs, but at least once an hour. By then most small packs are merged, so few
/// are read twice.
const RUNS_PER_ROUND: u32 = 60;
const ROUND_INTERVAL_MAX: Duration = Duration::from_secs(3600);
/// The sample of a round ends at either limit. Guess: 400 MB a day cost little, also where downloads are
/// charged.
const SAMPLE_BYTES: u64 = 16 * 1024 * 1024;
const SAMPLE_PACKS_MAX: usize = 16;
/// Faulty packs that are read again for a new listing: as many as a report has problems.
const SUSPECTS_CHECKED_MAX: usize = 20;
/// The kinds of problems that name a pack, and that only reading the pack reveals.
const KINDS_OF_SUSPECTS: [&str; 2] = ["damaged", "invalid"];

#[derive(Debug, Clone, PartialEq, Eq)]
struct ListedPack {
    series: SeriesName,
    pack: PackName,
}

impl ListedPack {
    fn path(&self) -> String {
        self.series.path_of(&ObjectName::Pack(self.pack))
    }
}

/// The packs that are not known to be damaged, by the hashes of their paths. Expired series are left out.
fn list_packs(evidence: &Evidence) -> BTreeMap<u64, ListedPack> {
    let kept = evidence
        .series
        .iter()
        .map(|loaded| &loaded.series)
        .filter(|series| !evidence.is_expired(&series.name));
    let packs = kept.flat_map(|series| {
        series.packs.iter().map(|pack| ListedPack { series: series.name.clone(), pack: *pack })
    });
    packs.map(|listed| (mark_path(&listed.path()), listed)).collect()
}

/// What some packs have revealed.
#[derive(Debug, Default)]
pub(crate) struct Verified {
    /// Whether the evidence has changed, so that the writer should run now.
    pub(crate) needs_run: bool,
    /// A sentence for each damaged pack. The report will not have it if the writer can repair the pack.
    pub(crate) damage: Vec<String>,
}

/// The last failure to read a pack.
#[derive(Debug)]
struct ReadFailure {
    reason: String,
    /// A single failure may be an outage of the location, which the next run reports.
    is_repeated: bool,
}

/// The progress of one writer's verification. It keeps nothing on disk.
#[derive(Default)]
pub(crate) struct Verifier {
    clock: Clock,
    /// The packs at the start of the last round, or else in the first listing; `None` before that listing.
    old_packs: Option<BTreeSet<u64>>,
    round_unix_ms: Option<u64>,
    /// Where the next sample begins. The start is arbitrary, so that a writer that restarts often does not
    /// read the same packs.
    sample_mark: u64,
    /// Has each pack of the location once at most.
    queue: VecDeque<ListedPack>,
    /// The roots with which the signatures were checked.
    roots: BTreeSet<Bytes>,
    /// The paths of the packs that were damaged or invalid when they were last read.
    suspects: BTreeSet<String>,
    /// By the paths of packs in the queue.
    failures: BTreeMap<String, ReadFailure>,
}

impl Verifier {
    pub(crate) fn new(clock: Clock) -> Self {
        Self { sample_mark: mark_path(&clock.now_unix_ms().to_string()), clock, ..Self::default() }
    }

    /// Takes over the faulty packs among the problems that an earlier writer has reported. It has no effect
    /// after the first listing.
    pub(crate) fn inherit(&mut self, problems: &[BackupFinding]) {
        if self.old_packs.is_none() {
            let of_packs =
                problems.iter().filter(|problem| KINDS_OF_SUSPECTS.contains(&problem.kind.as_str()));
            self.suspects.extend(of_packs.map(|problem| problem.path.clone()));
        }
    }

    /// Adds to a new listing what is known about its packs. A pack with a flipped bit looks sound in a
    /// listing.
    pub(crate) async fn review_listing(&mut self, repo: &Repository, evidence: &mut Evidence) {
        self.old_packs.get_or_insert_with(|| list_packs(evidence).into_keys().collect());
        let mut unchecked = Vec::new();
        self.suspects.retain(|path| {
            let Some((name, object @ ObjectName::Pack(pack))) = parse_path(path) else { return false };
            let Some(loaded) = evidence.series.iter().find(|loaded| loaded.series.name == name) else {
                return false;
            };
            let looks_sound = loaded.series.packs.contains(&pack);
            if looks_sound && !evidence.checked_packs.contains_key(path) {
                unchecked.push(ListedPack { series: name, pack });
            }
            looks_sound || loaded.series.damaged.contains_key(&object)
        });
        for listed in unchecked.iter().take(SUSPECTS_CHECKED_MAX) {
            let roots = Arc::new(Roots::parse(&evidence.roots()));
            // A pack that cannot be read must not stop the backup. It stays a suspect.
            let _unread = self.check(repo, evidence, listed, roots, &mut Verified::default()).await;
        }
    }

    /// Begins a round if one is due for a writer that runs at this interval. Returns whether any pack waits
    /// for [`Self::check_some`].
    pub(crate) fn plan(&mut self, evidence: &mut Evidence, every: Duration) -> bool {
        let interval = every.saturating_mul(RUNS_PER_ROUND).min(ROUND_INTERVAL_MAX);
        let roots = evidence.roots();
        if roots != self.roots || self.round_unix_ms.is_none_or(|last| !self.clock.is_near(last, interval)) {
            self.begin_round(evidence, roots);
        }
        !self.queue.is_empty()
    }

    fn begin_round(&mut self, evidence: &mut Evidence, roots: BTreeSet<Bytes>) {
        let packs = list_packs(evidence);
        let mut old_packs = self.old_packs.replace(packs.keys().copied().collect()).unwrap_or_default();
        evidence.checked_packs.retain(|path, _| packs.contains_key(&mark_path(path)));
        self.failures.retain(|path, _| packs.contains_key(&mark_path(path)));
        self.queue.retain(|listed| packs.contains_key(&mark_path(&listed.path())));
        let queued: BTreeSet<u64> = self.queue.iter().map(|listed| mark_path(&listed.path())).collect();
        if roots != self.roots {
            // A new root may confirm the signatures that could not be checked.
            for path in evidence.checked_packs.keys() {
                old_packs.remove(&mark_path(path));
            }
        }
        let in_turn = packs.range(self.sample_mark..).chain(packs.range(..self.sample_mark));
        let mut sample_packs = 0;
        let mut sample_bytes = 0;
        for (mark, listed) in in_turn.filter(|(mark, _)| !queued.contains(*mark)) {
            if !old_packs.contains(mark) {
                self.queue.push_front(listed.clone());
            } else if sample_packs < SAMPLE_PACKS_MAX && sample_bytes < SAMPLE_BYTES {
                self.queue.push_back(listed.clone());
                self.sample_mark = mark.wrapping_add(1);
                sample_packs += 1;
                sample_bytes += listed.pack.checksum.bytes;
            }
        }
        let parsed = Roots::parse(&roots);
        let journals = evidence.series.iter();
        evidence.journal_faults = journals
            .map(|loaded| (loaded.series.name.clone(), check_journal(&loaded.journal, &parsed)))
            .collect();
        self.roots = roots;
        self.round_unix_ms = Some(self.clock.now_unix_ms());
    }

    /// Reads waiting packs until this time is up, or until one cannot be read.
    pub(crate) async fn check_some(
        &mut self,
        repo: &Repository,
        evidence: &mut Evidence,
        time_max: Duration,
    ) -> Verified {
        let started_unix_ms = self.clock.now_unix_ms();
        let roots = Arc::new(Roots::parse(&evidence.roots()));
        let mut verified = Verified::default();
        while self.clock.is_near(started_unix_ms, time_max)
            && let Some(listed) = self.queue.pop_front()
        {
            let path = listed.path();
            let is_repeated = self.failures.remove(&path).is_some();
            if let Err(failure) = self.check(repo, evidence, &listed, Arc::clone(&roots), &mut verified).await
            {
                self.failures.insert(path, ReadFailure { reason: failure.to_string(), is_repeated });
                self.queue.push_back(listed);
                break;
            }
        }
        verified
    }

    /// Checks the hash and the signatures of one pack, unless the writer has replaced it. The error is one of
    /// the location.
    async fn check(
        &mut self,
        repo: &Repository,
        evidence: &mut Evidence,
        listed: &ListedPack,
        roots: Arc<Roots>,
        verified: &mut Verified,
    ) -> Result<(), Failure> {
        let mut all = evidence.series.iter_mut().map(|loaded| &mut loaded.series);
        let Some(series) =
            all.find(|series| series.name == listed.series && series.packs.contains(&listed.pack))
        else {
            return Ok(());
        };
        let path = listed.path();
        let read = Pack::read(repo, &listed.series, listed.pack).await?;
        let checked = compute(move || read.map(|pack| check_pack(&pack, &roots))).await?;
        self.suspects.remove(&path);
        if let Err(ObjectFault::Damaged(how)) = &checked {
            verified.damage.push(format!("{path} {how}"));
            self.suspects.insert(path.clone());
        }
        let Some(checked) = series.note_read(ObjectName::Pack(listed.pack), checked) else {
            verified.needs_run = true;
            return Ok(());
        };
        if checked.invalid.is_some() {
            self.suspects.insert(path.clone());
        }
        // Only the results with a fault are kept, so that the evidence stays small.
        if checked.invalid.is_none() && checked.unchecked.is_empty() && checked.outside_validity.is_empty() {
            verified.needs_run |= evidence.checked_packs.remove(&path).is_some();
        } else {
            // The judge looks at the signatures of a series only once its journal counts as checked.
            evidence.journal_faults.entry(listed.series.clone()).or_default();
            verified.needs_run |= evidence.checked_packs.insert(path, checked).is_none();
        }
        Ok(())
    }

    /// A warning if the location keeps refusing to read a pack.
    pub(crate) fn describe_failure(&self) -> Option<BackupFinding> {
        let (path, failure) = self.failures.iter().find(|(_, failure)| failure.is_repeated)?;
        let advice = "Correct that, because a restore could not read the object either.";
        Some(finding("unverified", path, format!("cannot be verified: {}", failure.reason), advice))
    }
}
