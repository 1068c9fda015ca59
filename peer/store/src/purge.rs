//! Removes every byte of erased bodies from the state directory.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::atomic::Ordering;

use sorcha_peer_core::event::StoreFault;

use crate::recovery::findings::DAMAGED_DIRECTORY;
use crate::salvage::{Salvager, salvage};
use crate::shared::Shared;

/// In the names of the files that an import has kept of a damaged store.
const DAMAGED_STORE_MARK: &str = ".damaged-";

/// Compacts the log, and deletes the copies of damaged segments, which cannot be searched. Fails if bytes may be left.
pub(crate) fn purge(shared: &Shared) -> Result<(), StoreFault> {
    // The copies may have the last of other transactions.
    salvage(shared, Salvager::Peer);
    shared.tasks.run(|requests| requests.compacts_all = true)?;
    if shared.counters.is_compaction_blocked.load(Ordering::SeqCst) {
        return Err(StoreFault::Full("there is no room to rewrite a file of the store".to_owned()));
    }
    let copies = shared.folder.path().with_file_name(DAMAGED_DIRECTORY);
    match std::fs::remove_dir_all(&copies) {
        Ok(()) => tracing::info!("deleted {}, which may have held erased bodies", copies.display()),
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        Err(error) => {
            return Err(StoreFault::Failed(format!("{} cannot be deleted: {error}", copies.display())));
        }
    }
    check_no_old_store(copies.parent().unwrap_or(Path::new(".")))
}

/// A damaged store of 0.1.0 may be the last copy of other transactions, so only the administrator deletes it.
fn check_no_old_store(directory: &Path) -> Result<(), StoreFault> {
    let mut files =
        std::fs::read_dir(directory).map_err(|error| StoreFault::Failed(error.to_string()))?.flatten();
    match files.find(|file| file.file_name().to_string_lossy().contains(DAMAGED_STORE_MARK)) {
        Some(file) => Err(StoreFault::Refused(format!("{} may have them: delete it", file.path().display()))),
        None => Ok(()),
    }
}
