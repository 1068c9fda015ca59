//! The options that several `backup` commands share.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use sorcha_cli::Failure;
use sorcha_cli::text::long_duration;

use crate::location::{Address, Location};

/// Where a backup lies.
#[derive(Debug, Clone, Args)]
pub struct LocationArgs {
    /// s3://BUCKET/PREFIX, or a directory. A bucket is reached by AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION and AWS_ENDPOINT_URL
    #[arg(value_name = "LOCATION")]
    pub(crate) address: Address,
    /// Directory with a file for each of those variables, as a mounted Secret has them, and perhaps the server's root as ca.crt
    #[arg(long, value_name = "DIR")]
    credentials: Option<PathBuf>,
}

impl LocationArgs {
    pub(crate) fn open(&self) -> Result<Location, Failure> {
        Location::open(&self.address, self.credentials.as_deref())
    }
}

/// What a writer deletes.
#[derive(Debug, Clone, Copy, Args)]
pub(crate) struct DeletionArgs {
    /// Delete a transaction from the backup so long after the peer has removed it, such as 90d [default: never]
    #[arg(long, value_name = "TIME", value_parser = long_duration)]
    pub(crate) retention: Option<Duration>,
    /// Drop an erased body so long after the erasure has reached the backup. Until then `backup extract-erased` can save it
    #[arg(long, value_name = "TIME", value_parser = long_duration, default_value = "7d")]
    pub(crate) erasure_delay: Duration,
}

/// What a restore brings back.
#[derive(Debug, Clone, Default, PartialEq, Eq, Args)]
pub struct RestoreArgs {
    /// Only this register: its label, or the full name of a private one; can be repeated
    #[arg(long = "register", value_name = "R")]
    pub(crate) registers: Vec<String>,
    /// Only transactions published up to this time, such as 2026-01-31T12:00:00Z. Later removals and erasures apply all the same
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    pub(crate) until: Option<u64>,
    /// Also transactions that have expired under an earlier retention, as far as the present one keeps them
    #[arg(long)]
    pub(crate) include_expired: bool,
    /// Leave out the progress of cursors, so that applications get the restored transactions again
    #[arg(long)]
    pub(crate) no_cursors: bool,
    /// Also transactions of signers that were revoked in the backup and are not at this peer
    #[arg(long)]
    pub(crate) ignore_revocations: bool,
}

impl RestoreArgs {
    /// The options as a text that the journal keeps.
    pub(crate) fn describe(&self) -> String {
        let Self { registers, until, include_expired, no_cursors, ignore_revocations } = self;
        let flags = [
            ("include-expired", include_expired),
            ("no-cursors", no_cursors),
            ("ignore-revocations", ignore_revocations),
        ];
        let flags = flags.into_iter().filter(|(_, is_set)| **is_set).map(|(name, _)| name.to_owned());
        let values = registers
            .iter()
            .map(|name| format!("register={name}"))
            .chain(until.map(|time| format!("until={time}")));
        flags.chain(values).collect::<Vec<_>>().join(" ")
    }
}

fn parse_time(text: &str) -> Result<u64, String> {
    let unix_ms = sorcha_text::parse_zoned_time(text).map_err(|error| error.advice().to_owned())?;
    Ok(u64::try_from(unix_ms).unwrap_or(0))
}
