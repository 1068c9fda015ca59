//! The address book: everything that this peer remembers across restarts about where other peers are.
//!
//! - The store has the *records*, in which the peers advertise their addresses. With them, this peer finds
//!   its network while its bootstrap peers are away.
//! - `neighbours.json` has the local addresses of the peers on this LAN.
//! - `punched-paths.json` has the addresses of the last links through NATs.
//! - `holders.json` says where some peers are, and how long they keep transactions.
//! - `members/fallback-addresses` has a few addresses that this peer has dialled. They are outside the store,
//!   so that they survive its loss.
//!
//! The core decides which addresses to dial. It starts from `SavedAddresses`, and reports each change of
//! the records, the neighbours, the paths and the holders to the book.

mod fallback;
mod holders;
mod neighbours;
mod punched_paths;

use std::path::Path;
use std::sync::Arc;

use sorcha_peer_core::envelope::SignedRecord;
use sorcha_peer_core::types::PeerId;
use sorcha_peer_core::view::PeerView;
use sorcha_peer_store::Store;
use sorcha_state_file::StateFile;
use tokio::sync::watch;

use self::fallback::{FallbackAddresses, KnownMember};
use self::holders::{Holders, SavedHolder};
use self::neighbours::{Neighbours, SavedNeighbour};
use self::punched_paths::{PunchedPaths, SavedPath};

/// The addresses from earlier runs with which the core starts.
#[derive(Debug)]
pub(crate) struct SavedAddresses {
    pub(crate) records: Vec<Arc<SignedRecord>>,
    pub(crate) neighbours: Neighbours,
    pub(crate) punched_paths: PunchedPaths,
    pub(crate) holders: Holders,
}

/// Loads and saves the addresses of other peers. Clones share one book. No change waits for the disk, because
/// the peer learns a lost address again.
#[derive(Debug, Clone)]
pub struct AddressBook {
    store: Store,
    neighbours: watch::Sender<Neighbours>,
    neighbours_file: StateFile<Vec<SavedNeighbour>>,
    punched_paths: watch::Sender<PunchedPaths>,
    punched_paths_file: StateFile<Vec<SavedPath>>,
    holders: watch::Sender<Holders>,
    holders_file: StateFile<Vec<SavedHolder>>,
    fallback: watch::Sender<FallbackAddresses>,
    fallback_file: StateFile<FallbackAddresses>,
}

impl AddressBook {
    /// Reads the book's files. `records` are those that `store` has found when it opened. Blocks the thread.
    pub(crate) fn open(
        state_directory: &Path,
        members_directory: &Path,
        store: Store,
        records: Vec<Arc<SignedRecord>>,
    ) -> (Self, SavedAddresses) {
        let neighbours_file = neighbours::open_file(state_directory);
        let neighbours = neighbours::load(&neighbours_file);
        let punched_paths_file = punched_paths::open_file(state_directory);
        let punched_paths = punched_paths::load(&punched_paths_file);
        let holders_file = holders::open_file(state_directory);
        let holders = holders::load(&holders_file);
        let fallback_file = fallback::open_file(members_directory);
        let book = Self {
            store,
            neighbours: watch::Sender::new(neighbours.clone()),
            neighbours_file,
            punched_paths: watch::Sender::new(punched_paths.clone()),
            punched_paths_file,
            holders: watch::Sender::new(holders.clone()),
            holders_file,
            fallback: watch::Sender::new(fallback_file.load().unwrap_or_default()),
            fallback_file,
        };
        (book, SavedAddresses { records, neighbours, punched_paths, holders })
    }

    /// Returns a task that writes the book's files after each later change. It ends when all clones of the
    /// book are dropped.
    pub(crate) fn save_changes(&self) -> impl Future<Output = ()> + use<> {
        let neighbours =
            self.neighbours_file.clone().save_changes(self.neighbours.subscribe(), neighbours::to_saved);
        let punched_paths = self
            .punched_paths_file
            .clone()
            .save_changes(self.punched_paths.subscribe(), punched_paths::to_saved);
        let holders = self.holders_file.clone().save_changes(self.holders.subscribe(), holders::to_saved);
        let fallback =
            self.fallback_file.clone().save_changes(self.fallback.subscribe(), FallbackAddresses::clone);
        async move {
            tokio::join!(neighbours, punched_paths, holders, fallback);
        }
    }

    pub(crate) fn save_record(&self, record: Arc<SignedRecord>) {
        self.store.save_record(record);
    }

    pub(crate) fn delete_record(&self, peer: PeerId) {
        self.store.delete_record(peer);
    }

    pub(crate) fn set_neighbours(&self, neighbours: Neighbours) {
        self.neighbours.send_replace(neighbours);
    }

    pub(crate) fn set_punched_paths(&self, paths: PunchedPaths) {
        self.punched_paths.send_replace(paths);
    }

    /// Replaces the peers that this peer's transactions may have to wait for.
    pub(crate) fn set_holders(&self, holders: Holders) {
        self.holders.send_replace(holders);
    }

    /// Remembers the addresses at which this peer has dialled its linked `peers`, except the `configured`
    /// ones, and forgets those of former members. Returns the fallback addresses to dial now.
    pub(crate) fn refresh_fallback(
        &self,
        peers: &[PeerView],
        configured: &[String],
        is_member: impl Fn(&str) -> bool,
    ) -> Vec<String> {
        let known: Vec<_> = peers.iter().map(KnownMember::from).collect();
        self.fallback.send_if_modified(|fallback| {
            let before = fallback.clone();
            fallback.update(&known, configured, is_member);
            *fallback != before
        });
        self.fallback.borrow().list_needed(&known)
    }
}
