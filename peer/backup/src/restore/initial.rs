//! The restore with which `backup write --restore` begins. The operator runs it, and follows it through the
//! peer's backup report.

use std::cell::Cell;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{ArgGroup, Args};
use sorcha_cli::Failure;
use sorcha_client::Client;
use sorcha_pki::authority::certificate_to_pem;
use sorcha_proto::v1::{BackupReport, FinishedRestore, RestoreState};
use sorcha_text::parse_fingerprint;
use tokio::sync::watch;

use super::backup::Backup;
use super::outcome::{REMOVED_WRITER, Restored};
use super::rollback::RollbackPlan;
use super::target::RestoreTarget;
use crate::calls::describe;
use crate::inspect::fingerprint_of;
use crate::location::Address;
use crate::objects::Repository;
use crate::options::{LocationArgs, RestoreArgs};
use crate::peer_port::PeerPort;
use crate::verdict::Evidence;

/// A report names so many shortfalls of the restore, and as many warnings.
const LINES_REPORTED_MAX: usize = 5;
/// The pauses in which the operator can give peers their roles back. Guess: one reconcile that is prompt, and
/// one that is late.
const ROLE_PAUSES: [Duration; 2] = [Duration::from_secs(10), Duration::from_secs(50)];

/// The options of `backup write` that restore.
#[derive(Debug, Default, Args)]
#[command(group = ArgGroup::new("restoring").multiple(true))]
pub(crate) struct InitialRestoreArgs {
    /// Restore the backup into the peer before backing up. You can leave this option on: later runs restore
    /// again only if the peer has a new store or you change the restore options
    #[arg(long, requires = "follow", group = "restoring")]
    restore: bool,
    /// Restore as with --restore, but back up nothing. LOCATION is only read
    #[arg(long, requires = "follow", group = "restoring")]
    restore_only: bool,
    /// Restore from this location, which is only read, instead of from the one that is written
    #[arg(long, value_name = "LOCATION", requires = "restore", conflicts_with = "restore_only")]
    restore_from: Option<Address>,
    /// Directory with the AWS variables for --restore-from [default: as --credentials]
    #[arg(long, value_name = "DIR", requires = "restore_from")]
    restore_credentials: Option<PathBuf>,
    /// File with the encryption keys for --restore-from [default: as --key-file]
    #[arg(long, value_name = "FILE", requires = "restore_from")]
    restore_key_file: Option<PathBuf>,
    /// Delay the restore until the peer trusts the root certificate with this fingerprint. By default, the
    /// restore waits until the peer trusts every root certificate in the backup
    #[arg(long, value_name = "FINGERPRINT", value_parser = parse_fingerprint, requires = "restoring")]
    trust_root: Vec<String>,
    #[command(flatten)]
    selection: RestoreArgs,
}

impl InitialRestoreArgs {
    /// Fails if options select what to restore although nothing is restored, or if the location that is only
    /// to be read is the `written` one.
    pub(crate) fn check(&self, written: &Address) -> Result<(), Failure> {
        if self.restore_from.as_ref() == Some(written) {
            return Err(Failure::Usage(format!(
                "--restore-from {written} is also the location that is written: in a test network, write to another location"
            )));
        }
        if self.is_wanted() || self.selection == RestoreArgs::default() {
            return Ok(());
        }
        Err(Failure::usage(
            "a backup always contains everything that the peer holds: filter options belong to `backup restore`",
        ))
    }

    pub(crate) fn is_restore_only(&self) -> bool {
        self.restore_only
    }

    fn is_wanted(&self) -> bool {
        self.restore || self.restore_only
    }
}

/// Restores once for each store of the peer.
pub(crate) struct InitialRestore<'a> {
    args: &'a InitialRestoreArgs,
    from: LocationArgs,
    /// The network's other peers, each with the directory of the certificate for its port.
    other_peers: Vec<(&'a PeerPort, &'a Path)>,
    /// The last attempt ended because the peer lacks roots.
    awaits_roots: Cell<bool>,
}

fn report_phase(report: &watch::Sender<BackupReport>, phase: &str, message: String) {
    report.send_modify(|report| {
        // A wait or a failed attempt was reported as the fault of the last run.
        if phase == "running" {
            report.fault.clear();
            report.awaits_roots = Some(false);
        }
        report.restore_phase = phase.to_owned();
        report.restore_message = message;
    });
}

impl<'a> InitialRestore<'a> {
    /// The first of `peers` is the one that is restored.
    pub(crate) fn new(
        args: &'a InitialRestoreArgs,
        location: &LocationArgs,
        peers: &'a [PeerPort],
        certificates: Option<&'a Path>,
    ) -> Self {
        let LocationArgs { address, credentials, key_file } = location.clone();
        let from = LocationArgs {
            address: args.restore_from.clone().unwrap_or(address),
            credentials: args.restore_credentials.clone().or(credentials),
            key_file: args.restore_key_file.clone().or(key_file),
        };
        let other_peers = peers.iter().skip(1).filter_map(|peer| Some((peer, certificates?))).collect();
        Self { args, from, other_peers, awaits_roots: Cell::new(false) }
    }

    /// Whether an attempt since the last call has ended because the peer lacks roots.
    pub(crate) fn take_wait_for_roots(&self) -> bool {
        self.awaits_roots.take()
    }

    /// Restores, unless that is done or not asked for. Fails while the restore waits, so that nothing is
    /// written or deleted before it.
    pub(crate) async fn run(
        &self,
        client: &Client,
        report: &watch::Sender<BackupReport>,
    ) -> Result<(), Failure> {
        if !self.args.is_wanted() {
            return Ok(());
        }
        let options = format!("{} {}", self.from.address, self.describe_options());
        let known = [client.read_restore_state().await?.finished];
        let finished = if let Some(finished) = find_finished(client, known, &options).await? {
            finished
        } else {
            let finished = FinishedRestore { options, ..Box::pin(self.restore(client, report)).await? };
            let rollbacks = client.read_restore_state().await?.rollbacks;
            let state =
                RestoreState { finished: Some(finished.clone()), rollbacks, ..RestoreState::default() };
            client.save_restore_state(state).await?;
            finished
        };
        report.send_modify(|report| report.restore_incomplete = finished.incomplete);
        report_phase(report, "done", finished.message);
        Ok(())
    }

    fn describe_options(&self) -> String {
        format!("{} {}", self.args.selection.describe(), self.args.trust_root.join(" "))
    }

    async fn restore(
        &self,
        client: &Client,
        report: &watch::Sender<BackupReport>,
    ) -> Result<FinishedRestore, Failure> {
        let repository = self.from.open_read_only()?;
        let uri = client.describe_target().await?.uri;
        let evidence = Evidence::read(&repository).await?;
        // In older backups, the journal records the restores.
        let own = evidence.series.iter().filter(|it| it.series.name.is_of(&uri));
        let recorded: Vec<_> = own.map(|it| it.journal.restore.clone()).collect();
        if let Some(finished) = find_finished(client, recorded, &self.describe_options()).await? {
            return Ok(finished);
        }
        let (message, incomplete) = if evidence.series.is_empty() {
            (format!("{repository} had no backup, so nothing was restored: check the location."), true)
        } else {
            let backup = Backup { repository: &repository, evidence };
            let restored = Box::pin(self.restore_network(backup, client, report)).await?;
            let lines: Vec<String> = std::iter::once(restored.summary())
                .chain(restored.shortfalls().take(LINES_REPORTED_MAX))
                .chain(restored.warnings.iter().take(LINES_REPORTED_MAX).cloned())
                .collect();
            (lines.join(" "), !restored.is_complete())
        };
        let position = client.describe_target().await?.head;
        Ok(FinishedRestore { options: String::new(), message, incomplete, position })
    }

    /// Restores into the peer, and does at the other peers what `backup restore` asks an administrator to do.
    async fn restore_network(
        &self,
        backup: Backup<'_>,
        client: &Client,
        report: &watch::Sender<BackupReport>,
    ) -> Result<Restored, Failure> {
        let repository = backup.repository;
        let args = &self.args.selection;
        backup.check_skipped_series(args)?;
        let notes = backup.restore_access(client, args).await?.notes;
        self.check_roots(&backup, client, report).await?;
        backup.check_revocations(client, args).await?;
        if args.include_expired {
            for (peer, certificates) in &self.other_peers {
                peer.connect(certificates).await?.accept_expired().await?;
            }
        }
        let on_progress = |message: String| report_phase(report, "running", message);
        let plan = Box::pin(RollbackPlan::read(client, &backup, args)).await?;
        let mut restored =
            restore_awaiting_roles(backup, client, &plan.args, &ROLE_PAUSES, on_progress).await?;
        plan.save(client, &restored).await?;
        restored.warnings.extend(plan.list_doubts().into_iter().chain(notes));
        if restored.of_revoked_signers > 0 {
            self.spread_revoked_history(repository, &mut restored).await;
        }
        Ok(restored)
    }

    /// Fails until the peer trusts all roots in the backup, or those of `--trust-root`.
    async fn check_roots(
        &self,
        backup: &Backup<'_>,
        client: &Client,
        report: &watch::Sender<BackupReport>,
    ) -> Result<(), Failure> {
        let trusted = client.describe_target().await?.roots;
        let awaited = &self.args.trust_root;
        let mut unknown = backup.roots(&self.args.selection);
        unknown.retain(|root| !trusted.contains(root));
        report.send_modify(|report| {
            report.unknown_roots = unknown.iter().map(|root| certificate_to_pem(root)).collect();
        });
        let is_trusted =
            |fingerprint: &String| trusted.iter().any(|root| fingerprint_of(root) == *fingerprint);
        if unknown.is_empty() || !awaited.is_empty() && awaited.iter().all(is_trusted) {
            return Ok(());
        }
        let fingerprints: Vec<String> = unknown.iter().map(|root| fingerprint_of(root)).collect();
        let message = format!(
            "the restore waits for roots in the backup that the peer does not trust: {}",
            fingerprints.join(", ")
        );
        self.awaits_roots.set(true);
        report_phase(report, "waiting", message.clone());
        Err(Failure::Refused(message))
    }

    /// Gives each other peer the transactions of revoked signers. A peer that is down makes the restore
    /// incomplete, but must not keep the network from being backed up.
    async fn spread_revoked_history(&self, repository: &Repository, restored: &mut Restored) {
        let args =
            RestoreArgs { revoked_only: true, ignore_revocations: false, ..self.args.selection.clone() };
        for (peer, certificates) in &self.other_peers {
            let restoring = Box::pin(async {
                let other = peer.connect(certificates).await?;
                Backup::read(repository).await?.restore(&other, &args, drop).await
            });
            restored.add_other_peer(restoring.await);
        }
    }
}

/// The first of these restores that had these options and went into the peer's present store.
async fn find_finished(
    client: &Client,
    restores: impl IntoIterator<Item = Option<FinishedRestore>>,
    options: &str,
) -> Result<Option<FinishedRestore>, Failure> {
    for restore in restores.into_iter().flatten().filter(|it| it.options == options) {
        if describe(client, restore.position).await?.knows_position {
            return Ok(Some(restore));
        }
    }
    Ok(None)
}

/// Restores, and does so again after each pause while the transactions of removed writers are refused.
///
/// The backup's declarations remove the peers that the old network had scaled away. If the new network runs
/// such a peer, its transactions are void until the operator has made it a writer again.
pub(super) async fn restore_awaiting_roles(
    backup: Backup<'_>,
    target: &impl RestoreTarget,
    args: &RestoreArgs,
    pauses: &[Duration],
    on_progress: impl Fn(String),
) -> Result<Restored, Failure> {
    let repository = backup.repository;
    let mut restored = Box::pin(backup.restore(target, args, &on_progress)).await?;
    for pause in pauses {
        if restored.refusals.iter().all(|refusal| refusal.cause != REMOVED_WRITER) {
            break;
        }
        tokio::time::sleep(*pause).await;
        let stored_before = restored.stored;
        restored = Box::pin(Backup::read(repository).await?.restore(target, args, &on_progress)).await?;
        restored.stored += stored_before;
        restored.present = restored.present.saturating_sub(stored_before);
    }
    Ok(restored)
}
