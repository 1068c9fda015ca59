//! Reads the roster for a backup, and merges it back during a restore.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use sorcha_peer_identity::tls::TlsState;
use sorcha_pki::files::write;
use sorcha_roster::Roster;
use tokio::time::timeout;

use super::files::{MembersError, UNRESTORED_FILE};
use super::shared_roster::SharedRoster;
use crate::handle::RESTORE_TIME_MAX;

/// Exists beside the roster while a restore is unfinished, so that the peer still knows after a restart.
const RESTORING_FILE: &str = "restoring";
/// The name of that file after a restore that has brought only a part of the backup.
const PARTIAL_FILE: &str = "restored-in-part";
/// For loading the roots of a restored roster, which takes half a second on a working disk.
const LOAD_TIMEOUT: Duration = Duration::from_secs(60);

/// Why the roster of a backup is not in force.
#[derive(Debug, thiserror::Error)]
pub enum RosterRestoreError {
    /// The roster is invalid, or a file was not written.
    #[error("the members in the backup cannot be restored: {0}")]
    Members(#[from] MembersError),
    /// The roster is stored, but the peer still uses its earlier roots.
    #[error("the peer has not loaded the restored members: see its log for the cause, and restore again")]
    NotLoaded,
}

/// The source of the private registers that a new machine takes over with its name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Inheritance {
    /// The machine has recovered the network, and the backup is not restored yet.
    FromBackup,
    /// The machine has replaced a member.
    FromPeers,
}

/// Backs up and restores the roster of this peer.
#[derive(Debug, Clone)]
pub struct RosterBackup {
    roster: SharedRoster,
    tls: Arc<TlsState>,
    /// Whether the [`UNRESTORED_FILE`] exists, which each submission asks.
    is_unrestored: Arc<AtomicBool>,
}

impl RosterBackup {
    pub(super) fn new(roster: SharedRoster, tls: Arc<TlsState>) -> Self {
        let is_unrestored = roster.files().directory.join(UNRESTORED_FILE).exists();
        Self { roster, tls, is_unrestored: Arc::new(is_unrestored.into()) }
    }

    /// Where this peer gets the private registers of an earlier machine from; `None` if it expects none.
    pub fn inheritance(&self) -> Option<Inheritance> {
        if self.is_unrestored.load(Ordering::Relaxed) {
            return Some(Inheritance::FromBackup);
        }
        let name = self.roster.files().uri.peer();
        self.roster.current().has_former_machine(name).then_some(Inheritance::FromPeers)
    }

    /// Whether some member of the network belongs or belonged to a private register.
    pub fn has_private_registers(&self) -> bool {
        self.roster.current().has_private_registers
    }

    /// The encoded roster with its history.
    pub async fn export(&self) -> Vec<u8> {
        // A command such as `remove` may have changed the file a moment ago. The task that watches the file
        // logs read errors.
        let _unreadable = self.roster.update(|files| files.roster().map(Some)).await;
        self.roster.current().to_bytes()
    }

    /// Begins a restore: merges an encoded roster, and waits until the peer applies its roots and removals.
    pub async fn restore(&self, encoded: Vec<u8>) -> Result<(), RosterRestoreError> {
        let mut loads = self.tls.loads();
        let marker = self.marker_path(RESTORING_FILE);
        let merging = self.roster.update(move |files| {
            let backed_up = Roster::from_bytes(&encoded)?;
            let (roster, ()) = files.change_roster(|roster| {
                roster.merge_backup(&backed_up)?;
                Ok(write(&marker, &[], 0o600)?)
            })?;
            Ok(Some(roster))
        });
        merging.await?;
        let loading = async { while !self.is_loaded() && loads.changed().await.is_ok() {} };
        timeout(LOAD_TIMEOUT, loading).await.map_err(|_| RosterRestoreError::NotLoaded)
    }

    /// Whether a restore has merged a roster, and may still bring transactions of the members that this
    /// roster removes.
    pub fn is_restoring(&self) -> bool {
        self.read_marker(RESTORING_FILE).is_some()
    }

    /// When the last restore began, in Unix milliseconds, if it was partial and is not yet abandoned.
    pub fn partial_restore_began(&self) -> Option<u64> {
        let began = self.read_marker(PARTIAL_FILE)?.duration_since(SystemTime::UNIX_EPOCH).ok()?;
        began.as_millis().try_into().ok()
    }

    /// Notes that the restore has ended. After a partial one, a later restore may bring further transactions.
    pub fn finish_restore(&self, is_partial: bool) {
        let restoring = self.marker_path(RESTORING_FILE);
        let partial = self.marker_path(PARTIAL_FILE);
        // There is no file if the backup had no roster. A file that cannot be renamed or removed expires.
        if is_partial {
            let _ = fs::rename(restoring, partial);
        } else {
            let _ = fs::remove_file(partial);
            let _ = fs::remove_file(restoring);
            let _ = fs::remove_file(self.marker_path(UNRESTORED_FILE));
            self.is_unrestored.store(false, Ordering::Relaxed);
        }
    }

    /// When a marker was written, unless it has expired.
    fn read_marker(&self, name: &str) -> Option<SystemTime> {
        let began = fs::metadata(self.marker_path(name)).ok()?.modified().ok()?;
        (began.elapsed().unwrap_or_else(|ahead| ahead.duration()) < RESTORE_TIME_MAX).then_some(began)
    }

    fn is_loaded(&self) -> bool {
        self.tls.current().chains.roster() == Some(&*self.roster.current())
    }

    fn marker_path(&self, name: &str) -> PathBuf {
        self.roster.files().directory.join(name)
    }
}
