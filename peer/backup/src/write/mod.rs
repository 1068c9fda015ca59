//! The backup writer. A run copies what the series of its peer lacks, acknowledges that with a checkpoint,
//! deletes what is due, and reports the verdict on the location.
//!
//! The writer keeps no progress on disk. A listing says which positions the packs cover, so it continues
//! after a kill, and writes a pack again that is missing or cut short.
//!
//! | module | job |
//! |---|---|
//! | `preview` | what a retention would delete |
//! | `lease`, `network` | which series the writer continues, and whether another network keeps it out |
//! | `open_series`, `news`, `copy`, `validity` | add to that series |
//! | `upkeep` | the order of all that follows |
//! | `expire`, `layout`, `tiers` | decide which packs are replaced |
//! | `replace`, `union`, `records`, `deleter` | replace and delete objects |

mod copy;
mod deleter;
mod expire;
mod findings;
mod layout;
mod lease;
mod network;
mod news;
mod open_series;
mod preview;
mod records;
mod replace;
mod tiers;
mod union;
mod upkeep;
mod validity;

use std::time::Duration;

use sorcha_cli::Failure;
use sorcha_proto::v1::{BackupFinding, BackupJournalEntry, BackupReport, DescribeSourceRequest};

pub(crate) use self::copy::Copied;
use self::expire::{Retention, carry_records, find_lacking_register};
pub(crate) use self::findings::AWAY;
pub(crate) use self::lease::LEASE_CHECK_INTERVAL;
use self::lease::{LeaseWatch, LocationAccess, choose_lease_ms};
use self::network::{NetworkIdentity, NetworkRelation};
use self::open_series::OpenSeries;
pub(crate) use self::preview::preview_writing;
use self::upkeep::{Upkeep, UpkeepRun};
use crate::calls::{Peer, describe};
use crate::clock::Clock;
use crate::location::Address;
use crate::names::SeriesName;
use crate::objects::Repository;
use crate::options::{DeletionArgs, RestoreArgs};
use crate::restore::is_restored;
use crate::verdict::{Evidence, Verified, Verifier, describe_finding, judge};

/// How often a run begins if it finds packs replaced by another writer, or damaged.
const ATTEMPTS_MAX: usize = 3;
/// A following writer merges packs for as long as its interval, within these limits, so that a backlog does
/// not delay new transactions.
const TIDYING_MIN: Duration = Duration::from_secs(1);
const TIDYING_MAX: Duration = Duration::from_secs(30);
/// Warnings in a report (`backup.proto`).
const WARNINGS_MAX: usize = 20;

/// The settings of a writer.
#[derive(Debug, Clone)]
pub(crate) struct WriterOptions {
    pub(crate) deletion: DeletionArgs,
    pub(crate) network_instance: Option<String>,
    /// The interval of `--follow`.
    pub(crate) every: Option<Duration>,
}

/// How a run has ended without an error.
#[derive(Debug)]
pub(crate) enum Outcome {
    /// The backup has acknowledged all that the peer held. The report says whether the backup is whole.
    Written(Copied),
    /// Nothing was written, because another network's lease has not ended. The text says so.
    Waiting(String),
}

/// The result of copying and acknowledging.
struct Acknowledgement {
    copied: Copied,
    /// When the peer last had all of its network's transactions; 0: not known.
    complete_unix_ms: u64,
    warnings: Vec<BackupFinding>,
}

/// Backs up one peer to one location. It can run again after an error.
pub(crate) struct Writer {
    options: WriterOptions,
    clock: Clock,
    is_prepared: bool,
    is_new_backup: bool,
    /// The option or setting for the key, if the user has given neither a key nor `none`.
    missing_key_option: Option<&'static str>,
    open: Option<OpenSeries>,
    /// The series in which this writer has last acknowledged a run.
    last_series: Option<SeriesName>,
    /// How many erased bodies were due in the last run.
    due_bodies: usize,
    leases: LeaseWatch,
    retention: Retention,
    upkeep: Upkeep,
    verifier: Verifier,
}

impl Writer {
    /// Sends no request.
    pub(crate) fn new(options: WriterOptions, clock: Clock) -> Self {
        Self {
            is_prepared: false,
            is_new_backup: false,
            missing_key_option: None,
            open: None,
            last_series: None,
            due_bodies: 0,
            leases: LeaseWatch::default(),
            retention: Retention::new(options.deletion.retention, clock.clone()),
            upkeep: Upkeep::new(clock.clone()),
            verifier: Verifier::new(clock.clone()),
            options,
            clock,
        }
    }

    /// Makes the writer continue only an existing backup, because the user has not given `key_option`.
    pub(crate) fn refusing_new_backup(self, key_option: &'static str) -> Self {
        Self { missing_key_option: Some(key_option), ..self }
    }

    /// Creates the directory if the peer accepts the writer. It does so only once: a directory that is
    /// missing later was unmounted.
    pub(crate) async fn prepare(&mut self, repo: &Repository, peer: &impl Peer) -> Result<(), Failure> {
        if !self.is_prepared {
            describe(peer, 0).await?;
            repo.location.prepare_for_writing().await?;
            self.is_prepared = true;
        }
        Ok(())
    }

    /// One run. It updates what the report says about the backup's content, also if it fails.
    pub(crate) async fn run(
        &mut self,
        repo: &Repository,
        peer: &impl Peer,
        report: &mut BackupReport,
    ) -> Result<Outcome, Failure> {
        self.clock.forget_if_future(&mut report.completed_unix_ms);
        self.prepare(repo, peer).await?;
        let mut acknowledged: Option<Copied> = None;
        for _ in 0..ATTEMPTS_MAX {
            let is_current = match &self.open {
                Some(open) => open.is_recent() && open.is_current(repo, peer).await?,
                None => false,
            };
            let mut open = match self.open.take_if(|_| is_current) {
                Some(open) => open,
                None => match Box::pin(self.list_and_open(repo, peer, report)).await? {
                    Ok(open) => open,
                    Err(reason) => return Ok(Outcome::Waiting(reason)),
                },
            };
            let result = Box::pin(self.attempt(repo, peer, &mut open, report)).await;
            open.is_listed = false;
            // A problem can end through another process, such as `backup accept-loss`.
            open.is_reusable = matches!(result, Ok(Some((_, false)))) && report.problems.is_empty();
            self.open = Some(open);
            let Some((copied, is_stale)) = result? else { continue };
            *acknowledged.get_or_insert_default() += copied;
            if !is_stale {
                break;
            }
        }
        acknowledged.map(Outcome::Written).ok_or_else(|| {
            Failure::Failed(format!("{repo} kept changing, so this run has not ended: back up again"))
        })
    }

    /// Whether a run since the last call has found the location empty.
    pub(crate) fn take_new_backup(&mut self) -> bool {
        std::mem::take(&mut self.is_new_backup)
    }

    /// Renews the lease between two runs. Returns false if that takes a run.
    pub(crate) async fn renew_lease(&mut self, repo: &Repository, peer: &impl Peer) -> Result<bool, Failure> {
        let Some(open) = &mut self.open else { return Ok(false) };
        open.renew_lease(repo, peer, choose_lease_ms(self.options.every)).await
    }

    /// Takes over from the previous writer of this location, so that a restart hides no damage and prolongs
    /// no wait.
    pub(crate) fn inherit(&mut self, earlier: &BackupReport) {
        self.verifier.inherit(&earlier.problems);
        self.leases.inherit(&earlier.awaited_leases);
    }

    /// Whether a following writer has packs to [verify](Self::verify) now.
    pub(crate) fn plan_verification(&mut self) -> bool {
        let (Some(open), Some(every)) = (&mut self.open, self.options.every) else { return false };
        self.verifier.plan(&mut open.evidence, every)
    }

    /// Verifies packs between two runs, for as long as a run may tidy them.
    pub(crate) async fn verify(&mut self, repo: &Repository) -> Verified {
        // With other keys, sound packs would look damaged.
        let Some(open) = self.open.as_mut().filter(|open| open.evidence.has_keys_of(repo)) else {
            return Verified::default();
        };
        let time_max = self.options.every.unwrap_or_default().clamp(TIDYING_MIN, TIDYING_MAX);
        let verified = self.verifier.check_some(repo, &mut open.evidence, time_max).await;
        open.is_reusable &= !verified.needs_run;
        verified
    }

    /// Lists the location, and opens the series of the peer's store. The inner error says why the writer must
    /// wait.
    async fn list_and_open(
        &mut self,
        repo: &Repository,
        peer: &impl Peer,
        report: &mut BackupReport,
    ) -> Result<Result<OpenSeries, String>, Failure> {
        // The earlier evidence saves searching the same packs for erased bodies again.
        let mut evidence = self.open.take().map_or_default(|open| open.evidence);
        evidence.refresh(repo).await?;
        evidence.require_keys()?;
        let vanished = self.last_series.as_ref().filter(|name| {
            !evidence.is_expired(name) && evidence.series.iter().all(|loaded| loaded.series.name != **name)
        });
        if vanished.is_some() && matches!(repo.location.address(), Address::Directory(_)) {
            return Err(Failure::Failed(format!(
                "the backup has vanished from {repo}: mount its volume again, or restart the writer (with backup.to, the peer) to begin a new backup there"
            )));
        }
        if let Some(option) = self.missing_key_option.filter(|_| evidence.series.is_empty()) {
            return Err(Failure::Refused(format!(
                "a new backup in {repo} needs a key: set {option} to a file from `sorcha-peer backup key`, or to none to write all bodies in plain text"
            )));
        }
        let instance = self.options.network_instance.as_deref();
        let access = self.leases.request_access(&evidence, peer, instance, &self.clock).await?;
        report.awaited_leases.clear();
        let name = match access {
            LocationAccess::Granted(name) => name,
            LocationAccess::Leased(uri) => {
                report.awaited_leases = self.leases.list_leases();
                report.problems = vec![findings::foreign_lease(repo, &uri)];
                return Ok(Err(describe_finding(&report.problems[0])));
            }
            LocationAccess::Taken(uri) => {
                report.problems = vec![findings::foreign_writer(repo, &uri)];
                return Err(Failure::Refused(describe_finding(&report.problems[0])));
            }
        };
        evidence.search_overwritten(repo).await?;
        Box::pin(self.verifier.review_listing(repo, &mut evidence)).await;
        // The files of a killed writer may have erased bodies.
        repo.location.remove_unfinished().await?;
        evidence.begin_writing(repo, self.clock.now_unix_ms()).await?;
        self.is_new_backup |= evidence.series.is_empty();
        let mut open = OpenSeries::new(evidence, name, self.clock.clone());
        // An emptied bucket does not come back as a volume does. The writer begins again, and the verdict
        // reports the lost series.
        let known_series = vanished.map(ToString::to_string).into_iter().collect();
        let entry = BackupJournalEntry { known_series, ..BackupJournalEntry::default() };
        open.own_mut().append(repo, entry, self.clock.now_unix_ms()).await?;
        Ok(Ok(open))
    }

    /// Backs up, does the upkeep and reports. Also returns whether the listing has turned out to be stale.
    /// `None`: nothing was acknowledged, because that takes a new listing.
    async fn attempt(
        &mut self,
        repo: &Repository,
        peer: &impl Peer,
        open: &mut OpenSeries,
        report: &mut BackupReport,
    ) -> Result<Option<(Copied, bool)>, Failure> {
        let Some(backed_up) = Box::pin(self.back_up(repo, peer, open)).await.transpose() else {
            return Ok(None);
        };
        let is_full = backed_up.is_err() && repo.location.is_full();
        let bytes_before = count_pack_bytes(&open.evidence);
        let tidying_max = match backed_up {
            Err(Failure::Unreachable(reason)) => return Err(Failure::Unreachable(reason)),
            // What is due must go even if the destination has no room for new transactions.
            Err(_) => {
                // The run reports its first failure.
                let _unrecorded = Box::pin(self.expire_without_copy(repo, peer, open, is_full)).await;
                Duration::ZERO
            }
            Ok(_) => self.options.every.map_or(Duration::MAX, |every| every.clamp(TIDYING_MIN, TIDYING_MAX)),
        };
        let own = &open.own().series.name.clone();
        let seen_before = self.find_erasure_cutoff();
        let run = UpkeepRun { own, seen_before, is_listed: open.is_listed, tidying_max };
        let upkeep = Box::pin(self.upkeep.run(repo, &mut open.evidence, &mut self.retention, run)).await;
        open.evidence.read_locks(repo, self.retention.latest_unix_ms()).await;
        describe_content(open, report);
        let Acknowledgement { copied, complete_unix_ms, warnings } = match backed_up {
            Err(_) if is_full && count_pack_bytes(&open.evidence) < bytes_before => return Ok(None),
            Err(failure) if is_full => {
                let advice = self.retention.advise_on_room(&open.own().series);
                return Err(Failure::Failed(format!("{failure}, or {advice}")));
            }
            result => result?,
        };
        report.completed_unix_ms = report.completed_unix_ms.max(complete_unix_ms);
        report.warnings.splice(..0, self.upkeep.list_warnings(repo).into_iter().chain(warnings));
        report.warnings.truncate(WARNINGS_MAX);
        let is_stale = upkeep?;
        // Since the last listing, another writer may have stored a body that has become due now.
        let due_bodies = open.evidence.due_ids(seen_before).ids().count();
        let has_new_due = std::mem::replace(&mut self.due_bodies, due_bodies) < due_bodies;
        Ok(Some((copied, is_stale || has_new_due && !open.is_listed)))
    }

    /// Records what expires after a run has failed to copy, because only that can make room on a full volume.
    async fn expire_without_copy(
        &mut self,
        repo: &Repository,
        peer: &impl Peer,
        open: &mut OpenSeries,
        is_full: bool,
    ) -> Result<(), Failure> {
        if is_full && self.options.deletion.retention.is_some() {
            records::delete_spare_checkpoints(repo, &mut open.own_mut().series).await?;
            let source = describe(peer, 0).await?;
            let own = open.own();
            let identity = NetworkIdentity::new(&source, self.options.network_instance.as_deref())
                .with_history(&own.checkpoint);
            let mut superseded = self.retention.find_superseded(&open.evidence, own, &identity);
            // A series that went on after the writer's last checkpoint has transactions that are not copied
            // yet.
            superseded.retain(|other| {
                other.checkpoint.written_unix_ms < own.checkpoint.written_unix_ms
                    && find_lacking_register(other, own).is_none()
            });
            let expired_series = superseded.iter().map(|other| other.series.name.to_string()).collect();
            let mut news = BackupJournalEntry { expired_series, ..BackupJournalEntry::default() };
            carry_records(&open.evidence, own, &mut news);
            open.own_mut().append(repo, news, self.clock.now_unix_ms()).await?;
        }
        self.retention.record_removals(repo, &mut open.own_mut().series, peer).await
    }

    /// Erasures that were first seen up to this time are due.
    fn find_erasure_cutoff(&self) -> u64 {
        self.clock.now_unix_ms().saturating_sub(self.options.deletion.erasure_delay.as_millis() as u64)
    }

    /// Copies all that the peer holds now, records what has expired, and acknowledges both. Returns `None` if
    /// that takes a new listing.
    async fn back_up(
        &mut self,
        repo: &Repository,
        peer: &impl Peer,
        open: &mut OpenSeries,
    ) -> Result<Option<Acknowledgement>, Failure> {
        let started_unix_ms = self.clock.now_unix_ms();
        let request = DescribeSourceRequest { with_roster: true, ..DescribeSourceRequest::default() };
        let source = peer.describe_source(request).await?;
        self.retention.compare_clocks(&source);
        let Some(mut copied) = open.copy(repo, peer, &source, self.find_erasure_cutoff()).await? else {
            return Ok(None);
        };
        let now_unix_ms = self.clock.now_unix_ms();
        // A clock that is before the start of the series is probably the wrong one, and would cut the delay
        // short.
        if now_unix_ms >= open.own().series.name.started_unix_ms {
            let redated = open.own().journal.redate_erasures(now_unix_ms);
            open.own_mut().append(repo, redated, now_unix_ms).await?;
        }

        let evidence = &open.evidence;
        let own = open.own();
        let identity = NetworkIdentity::new(&source, self.options.network_instance.as_deref())
            .with_history(&own.checkpoint);
        let behind_for_ms = source.behind_for_ms.unwrap_or(0);
        let mut warnings: Vec<BackupFinding> = Vec::new();
        if behind_for_ms > 0 {
            warnings.push(findings::behind(repo, &source.behind_reason));
        } else if !source.behind_reason.is_empty() {
            warnings.push(findings::away(repo, &source.behind_reason));
        }
        warnings.extend(self.verifier.describe_failure());
        warnings.extend(
            self.retention.find_postponement(&own.series).map(|date| findings::postponed(repo, date)),
        );
        let mut news = evidence.news_for(own, self.find_erasure_cutoff());
        for other in self.retention.find_superseded(evidence, own, &identity) {
            match find_lacking_register(other, own) {
                Some(register) => warnings.push(findings::unexpired(&other.series.name, register)),
                None => news.expired_series.push(other.series.name.to_string()),
            }
        }
        carry_records(evidence, own, &mut news);
        open.own_mut().append(repo, news, self.clock.now_unix_ms()).await?;

        copied.changed |= open
            .acknowledge(repo, peer, &source, identity.clone(), choose_lease_ms(self.options.every))
            .await?;
        // The new checkpoint can decide whether a restore takes another series for a copy.
        warnings.extend(find_intruders(open, &identity));
        self.last_series = Some(open.own().series.name.clone());
        self.retention.record_removals(repo, &mut open.own_mut().series, peer).await?;
        let complete_unix_ms = started_unix_ms.saturating_sub(behind_for_ms);
        Ok(Some(Acknowledgement { copied, complete_unix_ms, warnings }))
    }
}

fn count_pack_bytes(evidence: &Evidence) -> u64 {
    evidence.series.iter().flat_map(|loaded| &loaded.series.packs).map(|pack| pack.checksum.bytes).sum()
}

/// A warning for each series that another network has begun after the writer's own.
fn find_intruders(open: &OpenSeries, identity: &NetworkIdentity) -> Vec<BackupFinding> {
    let all = &open.evidence.series;
    let args = RestoreArgs::default();
    all.iter()
        .filter(|other| other.series.name > open.own().series.name)
        .filter(|other| identity.relate(&other.checkpoint, &other.journal.roots) == NetworkRelation::Foreign)
        .map(|other| findings::foreign_series(&other.series.name, is_restored(other, all, &args)))
        .collect()
}

/// Puts the verdict into a report, and what the writer's series has.
fn describe_content(open: &OpenSeries, report: &mut BackupReport) {
    judge(&open.evidence).fill_report(report);
    let names = |is_member: bool| {
        let registers = open.own().journal.registers.values();
        registers.filter(|it| it.member == is_member).map(|it| it.name.clone()).collect()
    };
    report.registers = names(true);
    report.lacking_registers = names(false);
    report.transactions = open.own().series.count_transactions();
}
