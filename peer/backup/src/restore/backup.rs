//! Hands the union of a backup's series to a peer, and asks `verdict` whether that was everything.

use std::collections::BTreeSet;

use bytes::Bytes;
use sorcha_cli::Failure;
use sorcha_client::Client;
use sorcha_proto::v1::BackupFinding;

use super::copies::{describe_copies, is_restored};
use super::outcome::Restored;
use super::records::{restore_cursors, restore_records};
use super::revocations::check_revocations;
use super::selection::Selection;
use super::target::RestoreTarget;
use super::transactions::{PackFault, TransactionSender};
use crate::loaded::LoadedSeries;
use crate::members::{MembersOutcome, restore_members};
use crate::names::ObjectName;
use crate::objects::{ObjectFault, Repository};
use crate::options::RestoreArgs;
use crate::verdict::{Evidence, describe_finding, judge};

/// Listings in one restore. Each after the first follows a pack that a writer has replaced meanwhile. Guess.
const LISTINGS_MAX: usize = 100;
/// The kinds of the verdict's warnings and notes that bear on what a restore brings back.
const KINDS_SHOWN: [&str; 3] = ["accepted", "hidden", "versions"];
const LIMITED_CURSORS: &str = "the cursors lack their progress in private registers of which this peer is not a member: if you make it \
                               a member, restore again before your applications read those registers";

/// A backup that is ready to be restored.
pub(crate) struct Backup<'a> {
    pub(super) repository: &'a Repository,
    pub(super) evidence: Evidence,
}

impl<'a> Backup<'a> {
    /// Reads all but the packs. Fails if the location has no backup.
    pub(crate) async fn read(repository: &'a Repository) -> Result<Self, Failure> {
        Ok(Self { repository, evidence: Evidence::read_existing(repository).await? })
    }

    /// The series that a restore with these options uses, the oldest first.
    pub(super) fn sources(&self, args: &RestoreArgs) -> Vec<&LoadedSeries> {
        let all = &self.evidence.series;
        all.iter().filter(|series| is_restored(series, all, args)).collect()
    }

    /// The roots of those series, as DER.
    pub(super) fn roots(&self, args: &RestoreArgs) -> BTreeSet<Bytes> {
        self.sources(args).into_iter().flat_map(|source| source.journal.roots.iter().cloned()).collect()
    }

    /// Fails if `--skip-series` is mistyped, because no command takes restored transactions back.
    pub(super) fn check_skipped_series(&self, args: &RestoreArgs) -> Result<(), Failure> {
        let names: Vec<String> = self.evidence.series.iter().map(|it| it.series.name.to_string()).collect();
        match args.skip_series.iter().find(|name| !names.contains(name)) {
            Some(name) => Err(Failure::Usage(format!(
                "the backup has no series '{name}': give --skip-series one of {}",
                names.join(", ")
            ))),
            None => Ok(()),
        }
    }

    /// Fails if the peer lacks a revocation of the backup, unless the options ignore those.
    pub(super) async fn check_revocations(&self, client: &Client, args: &RestoreArgs) -> Result<(), Failure> {
        if args.ignore_revocations {
            return Ok(());
        }
        check_revocations(&client.describe_target().await?, &self.sources(args))
    }

    /// Restores the members of a network that `init` created.
    pub(super) async fn restore_access(
        &self,
        client: &Client,
        args: &RestoreArgs,
    ) -> Result<MembersOutcome, Failure> {
        if args.revoked_only {
            return Ok(MembersOutcome::default());
        }
        let sources = self.sources(args);
        let rosters: Vec<Bytes> =
            sources.iter().map(|source| source.journal.roster.clone()).filter(|it| !it.is_empty()).collect();
        restore_members(client, &rosters).await
    }

    /// Restores into the peer. `on_progress` gets a sentence, first once the declarations are restored.
    pub(crate) async fn restore(
        mut self,
        target: &impl RestoreTarget,
        args: &RestoreArgs,
        mut on_progress: impl FnMut(String),
    ) -> Result<Restored, Failure> {
        let peer = target.describe_target().await?;
        if args.include_expired {
            target.accept_expired().await?;
        }
        let unknown_registers = args.registers.iter().cloned().collect();
        let mut sender =
            TransactionSender::start(target, Restored { unknown_registers, ..Restored::default() }).await?;
        for _ in 0..LISTINGS_MAX {
            let sources = self.sources(args);
            let selection = Selection::new(args, &peer, &sources);
            // The packs of a new listing may need new declarations and erasures.
            let refusals =
                Box::pin(restore_records(target, &sources, &selection, &mut sender.restored)).await?;
            let mut cursor_refusals =
                Box::pin(restore_cursors(target, &sources, &selection, &mut sender.restored)).await?;
            let mut whole = sources.clone();
            whole.retain(|source| !self.evidence.is_half_deleted(source));
            let faults = sender.send_series(self.repository, &whole, &selection, &mut on_progress).await?;
            if sender.restored.has_limited_cursors {
                // The peer may have become a member meanwhile, and have stored transactions that its cursors
                // must skip.
                cursor_refusals =
                    Box::pin(restore_cursors(target, &sources, &selection, &mut sender.restored)).await?;
            }
            let is_outdated = faults.iter().any(|(_, _, fault)| *fault == ObjectFault::Gone);
            self.note_faults(faults);
            if !is_outdated {
                sender.restored.add_refusals(refusals.into_iter().chain(cursor_refusals));
                let restored = self.add_verdict(sender.finish().await?, args);
                target.finish_restore(args.is_partial() || !restored.is_complete()).await?;
                return Ok(restored);
            }
            Box::pin(self.evidence.refresh(self.repository)).await?;
        }
        Err(Failure::Failed(format!(
            "{} keeps listing packs that are gone when they are read: stop the backup writer, and restore again",
            self.repository
        )))
    }

    fn note_faults(&mut self, faults: Vec<PackFault>) {
        for (series, pack, fault) in faults {
            if let Some(loaded) = self.evidence.series.iter_mut().find(|it| it.series.name == series) {
                loaded.series.note_fault(ObjectName::Pack(pack), fault);
            }
        }
    }

    /// Adds the findings on all but the series that were left out.
    fn add_verdict(&self, mut restored: Restored, args: &RestoreArgs) -> Restored {
        let verdict = judge(&self.evidence);
        let all = &self.evidence.series;
        let left_out: Vec<String> = all
            .iter()
            .filter(|it| !is_restored(it, all, args))
            .map(|it| it.series.name.to_string())
            .collect();
        let applies =
            |finding: &&BackupFinding| left_out.iter().all(|name| !finding.path.contains(name.as_str()));
        restored.damage = verdict.problems.iter().filter(applies).map(describe_finding).collect();
        let remarks = verdict.warnings.iter().chain(&verdict.notes).filter(applies);
        restored.warnings = describe_copies(all, args);
        restored
            .warnings
            .extend(remarks.filter(|it| KINDS_SHOWN.contains(&it.kind.as_str())).map(describe_finding));
        restored.warnings.extend(restored.describe_undone());
        restored.warnings.extend(restored.describe_given_up());
        // A drill restores such registers into further peers.
        if restored.has_limited_cursors && args.registers_elsewhere.is_empty() {
            restored.warnings.push(LIMITED_CURSORS.to_owned());
        }
        if args.revoked_only {
            // Every peer is offered these transactions, whichever registers it holds.
            restored.refusals.retain(|refusal| !["not-held", "register"].contains(&refusal.cause.as_str()));
        }
        restored
    }
}
