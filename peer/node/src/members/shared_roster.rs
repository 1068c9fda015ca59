//! The roster of a running peer: its file, and a copy in memory that notifies of changes.

use std::sync::Arc;

use sorcha_pki::PublicKey;
use sorcha_proto::v1;
use sorcha_roster::Roster;
use tokio::sync::{Mutex, watch};
use tokio::task::spawn_blocking;

use super::files::{MemberFiles, MembersError};

/// The roster of this peer. Clones share one state.
#[derive(Debug, Clone)]
pub struct SharedRoster {
    files: Arc<MemberFiles>,
    current: watch::Sender<Arc<Roster>>,
    /// Held from reading the file until `current` has the result, so that an older roster never replaces a
    /// newer one.
    order: Arc<Mutex<()>>,
}

impl SharedRoster {
    pub(crate) fn load(files: MemberFiles) -> Result<Self, MembersError> {
        let current = watch::Sender::new(Arc::new(files.roster()?));
        Ok(Self { files: Arc::new(files), current, order: Arc::default() })
    }

    pub(crate) fn files(&self) -> &MemberFiles {
        &self.files
    }

    pub(crate) fn current(&self) -> Arc<Roster> {
        Arc::clone(&self.current.borrow())
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Arc<Roster>> {
        self.current.subscribe()
    }

    /// Works on the files on a blocking thread.
    pub(crate) async fn with_files<T: Send + 'static>(
        &self,
        work: impl FnOnce(&MemberFiles) -> Result<T, MembersError> + Send + 'static,
    ) -> Result<T, MembersError> {
        let files = Arc::clone(&self.files);
        let worked = spawn_blocking(move || work(&files)).await;
        worked.unwrap_or_else(|panic| std::panic::resume_unwind(panic.into_panic()))
    }

    /// Reads or changes the roster in its file, and notifies the subscribers if it is new. Returns whether
    /// `work` had a roster.
    pub(super) async fn update(
        &self,
        work: impl FnOnce(&MemberFiles) -> Result<Option<Roster>, MembersError> + Send + 'static,
    ) -> Result<bool, MembersError> {
        let _order = self.order.lock().await;
        let Some(roster) = self.with_files(work).await? else { return Ok(false) };
        self.current.send_if_modified(|current| {
            let is_new = **current != roster;
            if is_new {
                *current = Arc::new(roster);
            }
            is_new
        });
        Ok(true)
    }

    /// Adds the roster of another peer to the own one. `sender`: the key that this peer has proved to hold.
    pub(super) async fn merge(
        &self,
        received: v1::Roster,
        sender: Option<PublicKey>,
    ) -> Result<(), MembersError> {
        if received == self.current().to_message() {
            return Ok(());
        }
        let merging = self.update(move |files| {
            let received = Roster::from_message(received)?;
            Ok(Some(files.change_roster(|roster| Ok(roster.merge(&received, sender.as_ref())?))?.0))
        });
        merging.await.map(drop)
    }
}
