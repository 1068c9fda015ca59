//! Reads what a new machine needs from a backup before it can run a peer.

use bytes::Bytes;
use sorcha_cli::Failure;

use super::backup::Backup;
use crate::loaded::LoadedSeries;
use crate::options::{LocationArgs, RestoreArgs};
use crate::verdict::{describe_finding, judge};

/// What one series of a backup says about its network. Nothing of it is verified.
#[derive(Debug, Clone, Default)]
pub struct BackedUpNetwork {
    /// The URI of the backed-up peer. It is empty if the series has no checkpoint.
    pub uri: String,
    /// The time of the latest checkpoint.
    pub written_unix_ms: u64,
    /// Every root that the peer has trusted, as DER.
    pub roots: Vec<Bytes>,
    /// The encoded roster. It is empty unless `init` created the network. Older backups lack it too. If
    /// journal entries are lost, it may be empty or older than the checkpoint.
    pub roster: Bytes,
    /// In the form of the file `denied`.
    pub revocations: String,
}

/// Describes each series that a restore would use, the oldest first. Also returns the backup's problems and
/// accepted losses, as lines that the caller must escape. Fails if the location has no backup.
pub async fn read_networks(location: &LocationArgs) -> Result<(Vec<BackedUpNetwork>, Vec<String>), Failure> {
    let repository = location.open_read_only()?;
    let backup = Box::pin(Backup::read(&repository)).await?;
    let verdict = judge(&backup.evidence);
    // Accepting a loss does not bring a lost roster back.
    let accepted = verdict.notes.iter().filter(|note| note.kind == "accepted");
    let problems = verdict.problems.iter().chain(accepted).map(describe_finding).collect();
    Ok((list_networks(&backup, &RestoreArgs::default()), problems))
}

/// Describes each series that a restore with these options uses.
pub(super) fn list_networks(backup: &Backup<'_>, args: &RestoreArgs) -> Vec<BackedUpNetwork> {
    let describe = |source: &LoadedSeries| BackedUpNetwork {
        uri: source.checkpoint.uri.clone(),
        written_unix_ms: source.checkpoint.written_unix_ms,
        roots: source.journal.roots.iter().cloned().collect(),
        roster: source.journal.roster.clone(),
        revocations: source.checkpoint.revocations.clone(),
    };
    backup.sources(args).into_iter().map(describe).collect()
}
