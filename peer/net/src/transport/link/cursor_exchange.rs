//! Passes on what the keepers of cursors send each other (failover.proto). These frames bypass the core.

use parking_lot::Mutex;
use sorcha_peer_core::types::PeerId;
use sorcha_proto::v1;
use tokio::sync::mpsc;

/// A message, and the keeper that has sent it.
pub type KeeperMessage = (PeerId, v1::CursorExchange);

/// Takes the messages of keepers, and of no other peer.
#[derive(Debug, Default)]
pub(crate) struct CursorInbox(Mutex<Option<(Vec<PeerId>, mpsc::Sender<KeeperMessage>)>>);

impl CursorInbox {
    pub(crate) fn open(&self, keepers: Vec<PeerId>, messages: mpsc::Sender<KeeperMessage>) {
        *self.0.lock() = Some((keepers, messages));
    }

    /// Returns whether the sender is a keeper. A message for which there is no room is dropped, and its
    /// sender repeats it.
    pub(super) fn receive(&self, from: PeerId, message: v1::CursorExchange) -> bool {
        let inbox = self.0.lock();
        let messages = inbox.as_ref().filter(|(keepers, _)| keepers.contains(&from));
        messages.map(|(_, messages)| messages.try_send((from, message)).ok()).is_some()
    }
}
