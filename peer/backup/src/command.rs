//! The subcommands of `sorcha-peer backup`.

use std::path::PathBuf;

use clap::Subcommand;
use sorcha_cli::confirm::ConfirmArgs;
use sorcha_cli::{Console, Failure, escape};
use sorcha_client::PeerConnector;
use sorcha_proto::v1::BackupLocationRequest;

use crate::accept::accept_loss;
use crate::encryption::generate_key;
use crate::follow::{self, WriteArgs};
use crate::inspect;
use crate::options::{LocationArgs, RestoreArgs};
use crate::restore::{DrillHost, RestoreTarget as _, drill, restore};
use crate::verify::verify;

/// The subcommands of `backup`.
#[derive(Debug, Subcommand)]
pub enum BackupCommand {
    /// Print a new encryption key for --key-file. Keep a copy in a safe place: without the key, the backup
    /// cannot be restored
    Key,
    /// Copy the peer's new transactions to a backup. A new backup needs --key-file. For a backup that
    /// continues after a reboot, set backup.to in the peer's configuration instead
    Write(Box<WriteArgs>),
    /// Tell the peer that a backup location is no longer used, so that it stops reporting the location as
    /// overdue. Deletes nothing
    Retire {
        /// The location, as `status` shows it
        location: String,
    },
    /// Check every hash and signature in a backup, and report missing data. Does not need a running peer
    Verify(LocationArgs),
    /// List what a backup has lost, and with --yes accept it, so that the backup counts as whole again. Run
    /// `backup write` first, which copies what the peer still holds. Does not need a running peer
    AcceptLoss {
        /// Where the backup lies.
        #[command(flatten)]
        location: LocationArgs,
        /// Record in the backup that these losses are accepted
        #[arg(long)]
        yes: bool,
    },
    /// Restore a backup into a running peer. The other peers then fetch the transactions from that peer. If a
    /// restore is interrupted, run it again, and it resumes
    Restore {
        /// Where the backup lies.
        #[command(flatten)]
        location: LocationArgs,
        /// What is restored.
        #[command(flatten)]
        args: RestoreArgs,
        /// Whether the command asks.
        #[command(flatten)]
        confirm: ConfirmArgs,
    },
    /// Rehearse a restore in a temporary peer without links, and report the result. Only reads the backup,
    /// and does not need a running peer. Needs room for all transactions in TMPDIR
    Drill {
        /// Where the backup lies.
        #[command(flatten)]
        location: LocationArgs,
        /// What is restored.
        #[command(flatten)]
        args: RestoreArgs,
    },
    /// Allow this peer to fetch transactions that were deleted by retention. Run this command after
    /// `backup restore --include-expired` on another peer
    AcceptExpired,
    /// List the root certificates in a backup. Does not need a running peer
    Roots {
        /// Where the backup lies.
        #[command(flatten)]
        location: LocationArgs,
        /// Print the root certificate with this fingerprint as PEM; can be repeated. Append the output to a
        /// peer's retired.crt file, so that the peer can verify the backup's transactions
        #[arg(long, value_name = "FINGERPRINT")]
        confirm: Vec<String>,
    },
    /// Recover erased transaction bodies that are still in a backup, after an accidental or malicious
    /// erasure. Does not need a running peer
    ExtractErased {
        /// Where the backup lies.
        #[command(flatten)]
        location: LocationArgs,
        /// Directory to write the recovered bodies to
        directory: PathBuf,
    },
}

/// Runs one of them.
pub async fn run(
    connector: &impl PeerConnector,
    host: &impl DrillHost,
    command: &BackupCommand,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    match command {
        BackupCommand::Key => Ok(writeln!(console.out, "{}", generate_key()?)?),
        BackupCommand::Write(args) => Box::pin(follow::write(connector, args, console)).await,
        BackupCommand::Retire { location } => retire(connector, location, console).await,
        BackupCommand::Verify(location) => {
            Box::pin(verify(&location.open_read_only()?, connector.output(), console)).await
        }
        BackupCommand::AcceptLoss { location, yes } => {
            Box::pin(accept_loss(&location.open()?, *yes, connector.output(), console)).await
        }
        BackupCommand::Restore { location, args, confirm } => {
            Box::pin(restore(connector, location, args, *confirm, console)).await
        }
        BackupCommand::Drill { location, args } => {
            Box::pin(drill(host, location, args, connector.output(), console)).await
        }
        BackupCommand::Roots { location, confirm } => {
            inspect::roots(&location.open_read_only()?, confirm, connector.output(), console).await
        }
        BackupCommand::ExtractErased { location, directory } => {
            inspect::extract_erased(&location.open_read_only()?, directory, console).await
        }
        BackupCommand::AcceptExpired => {
            connector.connect().await?.accept_expired().await?;
            Ok(writeln!(
                console.out,
                "This peer now accepts all transactions that its present retention keeps."
            )?)
        }
    }
}

async fn retire(
    connector: &impl PeerConnector,
    location: &str,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let client = connector.connect().await?;
    let request = BackupLocationRequest { location: location.to_owned() };
    let report = client.answer(client.backup().retire_location(request)).await?;
    let location = escape::text(&report.location);
    Ok(writeln!(
        console.out,
        "The peer no longer expects backups in {location}, unless a writer reports it again. Nothing was deleted there."
    )?)
}
