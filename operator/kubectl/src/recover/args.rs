//! The command line of `recover`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};
use sorcha_cli::text::duration;

#[derive(Debug, Args)]
pub(crate) struct RecoverArgs {
    /// File with the network's manifest or with exported Secrets, or - for standard input. Repeat the flag
    /// for several files. The manifest is needed only if the network no longer exists
    #[arg(short, long = "file", value_name = "FILE")]
    pub(super) files: Vec<PathBuf>,
    /// Accept the transactions that were signed under this old root certificate. Give its SHA-256
    /// fingerprint. Repeat the flag for several roots
    #[arg(long = "trust-root", value_name = "FINGERPRINT", value_parser = parse_fingerprint)]
    pub(super) trusted_roots: Vec<String>,
    /// PEM file with old root certificates that no volume has. You still have to name each one with
    /// --trust-root
    #[arg(long, value_name = "FILE")]
    pub(super) roots_file: Option<PathBuf>,
    /// Continue without the old roots that --trust-root does not name, for example if their key was stolen.
    /// New peers then do not get the transactions that were signed under those roots
    #[arg(long)]
    pub(super) drop_old_roots: bool,
    /// Which volumes to use if the network was recreated on new volumes [default: old, if the network has no
    /// transactions]
    #[arg(long, value_enum, value_name = "WHICH")]
    pub(super) use_volumes: Option<VolumeChoice>,
    /// Give this released PersistentVolume back to its peer. Needed if the peer has had several. Repeat the
    /// flag for several peers
    #[arg(long = "volume", value_name = "NAME")]
    pub(super) volumes: Vec<String>,
    /// How long to wait for the network
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = duration)]
    pub(super) wait: Duration,
    /// Show the steps, and change nothing
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Do not ask for confirmation. This flag never trusts a root
    #[arg(short, long)]
    pub(super) yes: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum VolumeChoice {
    /// The volumes from before the loss. The new volumes are kept, but the network no longer has their
    /// transactions
    Old,
    /// The volumes that the peers have now
    Current,
}

fn parse_fingerprint(text: &str) -> Result<String, String> {
    sorcha_text::parse_fingerprint(text).map_err(|error| error.advice().to_owned())
}
