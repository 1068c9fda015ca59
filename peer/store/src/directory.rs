//! Creates and locks the state directory, and creates the store's folder inside it. The state directory is
//! where a peer keeps its files; the lock keeps a second process from using the same store.

use std::fs::{DirBuilder, File, TryLockError};
use std::io::{self, Read, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

use crate::error::OpenError;
use crate::folder::{
    IfExists, ignore_missing, inherit_owner_of_tree, open_or_create, sync_directory, write_synced,
};
use crate::log::tail::{TAIL_FILE, Tail};
use crate::recovery::listing::{FORMAT, FORMAT_PREFIX};

pub(crate) const STORE_FOLDER: &str = "store";
/// A store that is being created or imported. It gets its final name once it is complete.
pub(crate) const NEW_STORE_FOLDER: &str = "store.new";
/// Locked while a store is open; contains the id of the process that has locked it.
const LOCK_FILE: &str = "store.lock";

pub(crate) fn create_directory(directory: &Path) -> Result<(), OpenError> {
    let missing = directory.ancestors().take_while(|part| !part.exists()).count();
    let created = DirBuilder::new().recursive(true).mode(0o700).create(directory);
    // A new directory is durable once its parent is synced.
    let synced =
        created.and_then(|()| directory.ancestors().skip(1).take(missing).try_for_each(sync_directory));
    synced.map_err(|error| OpenError::of_directory(directory, &error))
}

/// Locks the state directory until the returned file is dropped. If another process has the lock, the error
/// names that process.
pub(crate) fn lock_directory(directory: &Path) -> Result<File, OpenError> {
    let opened = open_or_create(&directory.join(LOCK_FILE), IfExists::Keep);
    let mut file = opened.map_err(|error| OpenError::of_directory(directory, &error))?;
    match file.try_lock() {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => {
            let mut text = String::new();
            let read = Read::by_ref(&mut file).take(20).read_to_string(&mut text);
            let process = read.ok().and_then(|_| text.trim().parse::<u32>().ok());
            let holder = process.map_or("another process".to_owned(), |id| format!("process {id}"));
            return Err(OpenError::in_use(directory, &holder));
        }
        Err(TryLockError::Error(error)) => return Err(OpenError::of_directory(directory, &error)),
    }
    // The process id only serves error messages, so a failed write (on a full disk) is ignored.
    let _ = file.set_len(0).and_then(|()| writeln!(file, "{}", std::process::id()));
    Ok(file)
}

/// Whether a process has the store in this state directory open. Writes nothing.
pub fn is_in_use(directory: &Path) -> bool {
    File::open(directory.join(LOCK_FILE))
        .is_ok_and(|file| matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)))
}

/// Creates an empty store with a random id in `folder`. Deletes whatever the folder contained.
pub(crate) fn create_store(folder: &Path) -> io::Result<()> {
    ignore_missing(std::fs::remove_dir_all(folder))?;
    DirBuilder::new().mode(0o700).create(folder)?;
    inherit_owner_of_tree(folder);
    // The name of this empty file records the store's format. The tail file below holds the store's id.
    open_or_create(&folder.join(format!("{FORMAT_PREFIX}{FORMAT}")), IfExists::Truncate)?;
    let tail = Tail { store: sorcha_peer_system::random::number(), ..Tail::default() };
    write_synced(&folder.join(TAIL_FILE), &tail.encode())
}

/// Renames the complete new store from `store.new` to `store`, durably.
pub(crate) fn install_store(directory: &Path) -> io::Result<()> {
    std::fs::rename(directory.join(NEW_STORE_FOLDER), directory.join(STORE_FOLDER))?;
    sync_directory(directory)
}
