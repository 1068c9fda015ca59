//! The options that several `backup` commands share.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use sorcha_cli::Failure;
use sorcha_cli::escape::shell_word;
use sorcha_cli::text::{long_duration, retention};
use sorcha_settings::NONE;

use crate::encryption::Keys;
use crate::location::{Address, Location};
use crate::objects::Repository;

/// The variable of `backup write --network-instance`.
pub(crate) const INSTANCE_VARIABLE: &str = "SORCHA_BACKUP_NETWORK_INSTANCE";

/// Where a backup lies.
#[derive(Debug, Clone, Args)]
pub struct LocationArgs {
    /// Location of the backup: s3://BUCKET/PREFIX or a directory. Configure access to a bucket with the
    /// environment variables AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION and AWS_ENDPOINT_URL
    #[arg(value_name = "LOCATION")]
    pub(crate) address: Address,
    /// Directory with one file per AWS variable, such as a mounted Kubernetes Secret. It may also contain the
    /// S3 server's root certificate as ca.crt
    #[arg(long, value_name = "DIR")]
    pub(crate) credentials: Option<PathBuf>,
    /// File with the backup's encryption keys from `backup key`, one per line. The first key encrypts, and
    /// all keys decrypt. To write a new backup without encryption, give `none`
    #[arg(long, value_name = "FILE")]
    pub(crate) key_file: Option<PathBuf>,
}

impl LocationArgs {
    /// The key file, unless it is missing or `none`.
    pub(crate) fn key_path(&self) -> Option<&Path> {
        self.key_file.as_deref().filter(|path| !path.as_os_str().eq_ignore_ascii_case(NONE))
    }

    /// Reads the credentials and the keys as they are now.
    pub(crate) fn open(&self) -> Result<Repository, Failure> {
        let keys = self.key_path().map(Keys::read).transpose()?.unwrap_or_default();
        Ok(Repository { location: Location::open(&self.address, self.credentials.as_deref())?, keys })
    }

    /// As [`Self::open`], for a command that must not change the backup.
    pub(crate) fn open_read_only(&self) -> Result<Repository, Failure> {
        let Repository { location, keys } = self.open()?;
        Ok(Repository { location: location.read_only(), keys })
    }

    /// The arguments that select the same backup in another command.
    pub fn to_shell_words(&self) -> String {
        let mut words = vec![shell_word(&self.address.to_string())];
        for (option, path) in
            [("--credentials", self.credentials.as_deref()), ("--key-file", self.key_path())]
        {
            words.extend(path.iter().map(|path| format!("{option} {}", shell_word(&path.to_string_lossy()))));
        }
        words.join(" ")
    }
}

/// What a writer deletes.
#[derive(Debug, Clone, Copy, Args)]
pub(crate) struct DeletionArgs {
    /// How long the backup keeps a transaction after the peer has deleted it, such as 90d [default:
    /// indefinitely]
    #[arg(long, value_name = "TIME", value_parser = parse_retention)]
    pub(crate) retention: Option<Duration>,
    /// How long an erased transaction body stays in the backup, counted from when this command first sees the
    /// erasure. During this time, `backup extract-erased` can recover the body
    #[arg(long, value_name = "TIME", value_parser = long_duration, default_value = "7d")]
    pub(crate) erasure_delay: Duration,
}

/// What a restore brings back.
#[derive(Debug, Clone, Default, PartialEq, Eq, Args)]
pub struct RestoreArgs {
    /// Restore only this register; can be repeated. For a private register, give the full name
    #[arg(long = "register", value_name = "R")]
    pub(crate) registers: Vec<String>,
    /// Restore only transactions published up to this time, such as 2026-01-31T12:00:00Z. Member removals and
    /// erasures made after that time still apply. A restore removes nothing, so start all peers with empty
    /// disks to undo transactions
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    pub(crate) until: Option<u64>,
    /// Also restore transactions that were deleted by retention. Raise the retention limits first, because
    /// the current limits still apply
    #[arg(long)]
    pub(crate) include_expired: bool,
    /// Do not restore the progress of cursors. Applications then receive the restored transactions again
    #[arg(long)]
    pub(crate) no_cursors: bool,
    /// Restore although this peer lacks revocations of the backup. Also restore transactions that may have
    /// been signed after their certificate was revoked. Revocations on this peer still apply, unless the
    /// backup lacks them and you add --revoked-only
    #[arg(long)]
    pub(crate) ignore_revocations: bool,
    /// Restore only the earlier transactions of signers that this peer has revoked. Peers do not fetch those
    /// transactions from each other
    #[arg(long)]
    pub(crate) revoked_only: bool,
    /// Leave out this series, such as one that a test network wrote; can be repeated. A series is the backup
    /// of one peer's disk
    #[arg(long, value_name = "SERIES")]
    pub(crate) skip_series: Vec<String>,
    /// Also restore what another network with the same names wrote while the backed-up network was running
    #[arg(long)]
    pub(crate) include_copies: bool,
    /// The private registers that a drill restores into other peers.
    #[arg(skip)]
    pub(crate) registers_elsewhere: BTreeSet<String>,
    /// The rollbacks of the peer's own store, by the time at which they were made. This restore takes their
    /// place.
    #[arg(skip)]
    pub(crate) replaced_rollbacks: BTreeSet<u64>,
}

impl RestoreArgs {
    /// Whether the options select only a part of the backup's transactions.
    pub(crate) fn is_partial(&self) -> bool {
        self.until.is_some()
            || self.revoked_only
            || !self.registers.is_empty()
            || !self.skip_series.is_empty()
    }

    /// The options as a text, by which a writer recognises a restore that it has already made.
    pub(crate) fn describe(&self) -> String {
        let flags = [
            ("include-expired", self.include_expired),
            ("no-cursors", self.no_cursors),
            ("ignore-revocations", self.ignore_revocations),
            ("revoked-only", self.revoked_only),
            ("include-copies", self.include_copies),
        ];
        let flags = flags.into_iter().filter(|(_, is_set)| *is_set).map(|(name, _)| name.to_owned());
        let values = self
            .registers
            .iter()
            .map(|name| format!("register={name}"))
            .chain(self.until.map(|time| format!("until={time}")))
            .chain(self.skip_series.iter().map(|name| format!("skip-series={name}")));
        flags.chain(values).collect::<Vec<_>>().join(" ")
    }
}

/// The operator's writer, which has the variable of `--network-instance`, accepts `6m`. The operator has
/// checked the manifest, and may be older than this program.
fn parse_retention(text: &str) -> Result<Duration, String> {
    if std::env::var_os(INSTANCE_VARIABLE).is_some() { long_duration(text) } else { retention(text) }
}

fn parse_time(text: &str) -> Result<u64, String> {
    let unix_ms = sorcha_text::parse_zoned_time(text).map_err(|error| error.advice().to_owned())?;
    Ok(u64::try_from(unix_ms).unwrap_or(0))
}
