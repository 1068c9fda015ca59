//! What a run does after copying: it removes what is due, tidies the objects that stay, and protects them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use sorcha_cli::Failure;
use sorcha_proto::v1::BackupFinding;

use super::deleter::Deleter;
use super::expire::{HeldPositions, Retention};
use super::layout::PackRules;
use super::replace::PackReplacer;
use super::{findings, records};
use crate::clock::Clock;
use crate::loaded::LoadedSeries;
use crate::names::{FOLDERS, ObjectName, PackName, SeriesName, parse_path};
use crate::objects::Repository;
use crate::verdict::Evidence;

/// How often the locks are checked. The shortest lock period of S3 is a day.
const LOCK_INTERVAL: Duration = Duration::from_secs(3600);

/// The circumstances of one run.
#[derive(Debug, Clone, Copy)]
pub(super) struct UpkeepRun<'a> {
    /// The writer's own series.
    pub(super) own: &'a SeriesName,
    /// Erasures that were first seen up to this time are due.
    pub(super) seen_before: u64,
    /// Whether the run has listed the location. Only such runs look at leftovers, which saves reads in a
    /// locked bucket.
    pub(super) is_listed: bool,
    /// How long the run may merge packs and change their key. Later runs continue that work.
    pub(super) tidying_max: Duration,
}

/// The upkeep of all series in a location. Only the writer's own series has its packs merged and its
/// transactions expired.
#[derive(Default)]
pub(super) struct Upkeep {
    clock: Clock,
    deleter: Deleter,
    locks_checked_unix_ms: Option<u64>,
    /// Why the locks could not be extended.
    lock_warning: Option<String>,
}

impl Upkeep {
    pub(super) fn new(clock: Clock) -> Self {
        Self { clock, ..Self::default() }
    }

    /// Returns whether the listing has turned out to be stale.
    pub(super) async fn run(
        &mut self,
        repo: &Repository,
        evidence: &mut Evidence,
        retention: &mut Retention,
        run: UpkeepRun<'_>,
    ) -> Result<bool, Failure> {
        let clock = &self.clock;
        let deleter = &mut self.deleter;
        let started = self.clock.now_unix_ms();
        deleter.begin_run(started);
        let has_time = || clock.is_near(started, run.tidying_max);
        let mut with_erased: BTreeMap<SeriesName, BTreeSet<ObjectName>> = BTreeMap::new();
        for (series, object) in evidence.search_erased(repo, run.seen_before).await? {
            with_erased.entry(series).or_default().insert(object);
        }
        let erased = &evidence.due_ids(run.seen_before);
        let all_held = HeldPositions::default();
        let mut needed = BTreeMap::new();
        for index in 0..evidence.series.len() {
            let name = evidence.series[index].series.name.clone();
            let is_own = name == *run.own;
            let is_expired = evidence.is_expired(&name);
            let loaded = &mut evidence.series[index];
            let objects = with_erased.remove(&name).unwrap_or_default();
            if is_expired {
                let all = loaded.deletion_order();
                deleter.delete(repo, &mut loaded.series, objects).await?;
                deleter.delete(repo, &mut loaded.series, all).await?;
                continue;
            }
            if is_own {
                retention.read_due(repo, &mut loaded.series).await?;
            }
            let held = if is_own { &retention.held } else { &all_held };
            let rules = PackRules { erased: &objects, held, key: repo.keys.current() };

            // The steps that make room come first, for a destination that is full.
            records::delete_needless(repo, loaded, deleter).await?;
            records::drop_erased_reasons(repo, loaded, deleter, &objects, erased).await?;
            let series = &mut loaded.series;
            let mut packs = PackReplacer { repo, series, deleter, rules, erased };
            let is_unchecked = |pack: &PackName| !retention.is_applied && held.ends_within(pack);
            packs.rewrite(|pack| rules.has_due_content(pack) || is_unchecked(pack)).await?;
            packs.delete_erased_leftovers().await?;
            if run.is_listed {
                packs.delete_leftovers(started as usize).await?;
            }
            if is_own {
                packs.merge(has_time).await?;
            }
            packs.rewrite(|pack| ObjectName::Pack(*pack).key() != rules.key && has_time()).await?;
            if !run.tidying_max.is_zero() {
                records::change_key(repo, loaded, deleter).await?;
            }

            let in_use = list_needed(loaded, rules, deleter);
            // A lifecycle rule removes hidden versions once their locks have ended.
            for object in &in_use & &loaded.series.hidden {
                loaded.series.rewrite(repo, object).await?;
            }
            needed.insert(name, in_use);
            if is_own {
                retention.is_applied = !loaded.series.is_outdated;
                let spent = retention.list_spent(&loaded.series);
                deleter.delete(repo, &mut loaded.series, spent).await?;
            }
        }
        let is_stale = evidence.series.iter().any(|loaded| loaded.series.is_outdated);
        if run.is_listed && !is_stale {
            self.extend_locks(repo, &needed).await?;
        }
        Ok(is_stale)
    }

    async fn extend_locks(
        &mut self,
        repo: &Repository,
        needed: &BTreeMap<SeriesName, BTreeSet<ObjectName>>,
    ) -> Result<(), Failure> {
        if self.locks_checked_unix_ms.is_some_and(|last| self.clock.is_near(last, LOCK_INTERVAL)) {
            return Ok(());
        }
        let is_needed = |path: &str| {
            parse_path(path)
                .is_some_and(|(series, object)| needed.get(&series).is_some_and(|all| all.contains(&object)))
        };
        let now = self.clock.now_unix_ms();
        let mut warning = None;
        for folder in FOLDERS {
            warning = repo.location.extend_locks(folder, now, is_needed).await?.or(warning);
        }
        self.locks_checked_unix_ms = Some(now);
        self.lock_warning = warning;
        Ok(())
    }

    /// The warnings about rights that the writer lacks.
    pub(super) fn list_warnings(&self, repo: &Repository) -> Vec<BackupFinding> {
        let rights = self.deleter.list_missing_rights(None).into_iter();
        let lock = self.lock_warning.iter().map(|reason| findings::lock(repo, reason));
        rights.map(|right| findings::delete_denied(repo, right)).chain(lock).collect()
    }
}

/// The objects that do not wait for their deletion.
fn list_needed(loaded: &LoadedSeries, rules: PackRules<'_>, deleter: &Deleter) -> BTreeSet<ObjectName> {
    let series = &loaded.series;
    let leftovers = rules.find_live_packs(series).into_iter().flat_map(|pack| pack.leftovers);
    let needless: BTreeSet<ObjectName> = leftovers.map(ObjectName::Pack).chain(loaded.needless()).collect();
    series
        .objects()
        .filter(|object| !needless.contains(object) && !deleter.is_refused(series, *object))
        .collect()
}
