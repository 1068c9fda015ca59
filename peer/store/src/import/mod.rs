//! Imports an *old* store: one of the formats 3 to 6, which version 0.1.0 wrote as a redb database and a
//! journal. This is the only module that knows redb. Afterwards a small *marker* file takes the name of the
//! database, so that version 0.1.0 refuses to start here.
//!
//! The new store is written beside the old one, verified, and renamed; only then is the old one deleted. A
//! kill leaves one of these states, and the next start continues from each:
//!
//! | in the state directory | next step |
//! |---|---|
//! | `store.new` with the file `copying` | copy the remaining transactions |
//! | `store.new` with the file `copied` | verify it, and rename it |
//! | `store.new` with neither | begin again |
//! | `store` with the file `copied` | replace the old files by the `marker` |
//!
//! Both files contain a fingerprint of the old store. If version 0.1.0 has changed that store since, the
//! import begins again.

mod copy;
pub(crate) mod inspect;
mod marker;
pub(crate) mod old;
pub(crate) mod via;

use std::io;
use std::path::Path;
use std::sync::Arc;

use self::copy::{Copier, estimate_rest_bytes};
use self::old::OldStore;
use self::old::schema::{DATABASE_FILE, JOURNAL_FILE};
use crate::directory::{NEW_STORE_FOLDER, STORE_FOLDER, create_store, install_store};
use crate::error::OpenError;
use crate::folder::{Folder, ignore_missing, sync_directory, write_synced};
use crate::open::{Settings, open_folder};
use crate::recovery::findings::{Findings, KeptFiles};
use crate::report::FaultKind;
use crate::room::{DiskSpace, MIB};
use crate::shared::Shared;
use crate::verify::verify_folder;

const COPYING_FILE: &str = "copying";
const COPIED_FILE: &str = "copied";
/// The least free space that an import needs beside the size of the transactions. The operator and the Debian
/// package check for the same.
const ROOM_MARGIN_BYTES: u64 = 16 * 1024 * 1024;
/// Transactions between two reports of progress.
const PROGRESS_INTERVAL: u64 = 4096;

/// How far an import is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ImportProgress {
    /// The number of copied transactions, and the number in the old store if that is known.
    Copied(u64, Option<u64>),
    /// The new store is being read back.
    Verifying,
}

/// Whether a state directory has a store of any format.
pub fn has_store(directory: &Path) -> bool {
    let database = directory.join(DATABASE_FILE);
    directory.join(STORE_FOLDER).is_dir() || database.is_file() || database.is_symlink()
}

/// Opens the old store of a state directory. Returns `None` if there is none, or if the directory already has
/// a store of the current format.
pub(crate) fn open_old(directory: &Path) -> Result<Option<OldStore>, OpenError> {
    let has_old =
        !directory.join(STORE_FOLDER).exists() && directory.join(DATABASE_FILE).symlink_metadata().is_ok();
    if has_old { OldStore::open(directory) } else { Ok(None) }
}

/// Fails if the directory has both an old and a current store. A peer would refuse to start there.
pub(crate) fn check_one_store(directory: &Path) -> Result<(), OpenError> {
    let store = directory.join(STORE_FOLDER);
    let may_have_two = store.exists() && !store.join(COPIED_FILE).exists() && !marker::exists(directory);
    if may_have_two
        && let Ok(Some(old)) = OldStore::open(directory)
        && !is_empty(&old)
    {
        return Err(two_stores(directory));
    }
    Ok(())
}

fn is_empty(old: &OldStore) -> bool {
    old.state.summary.head == 0 && old.journal.is_empty()
}

fn two_stores(directory: &Path) -> OpenError {
    OpenError::Unusable(format!(
        "{} has two stores, the folder {STORE_FOLDER} and {DATABASE_FILE} with {JOURNAL_FILE} of sorcha-peer 0.1.0: move away the one that the peer is not to use; it fetches the other's transactions from other peers",
        directory.display()
    ))
}

/// The free space that the import of a store needs.
pub(crate) fn needed_bytes(old: &OldStore) -> u64 {
    let is_size_unknown = old.state.live_bytes == 0 && old.state.transactions != Some(0);
    if is_size_unknown {
        return old.bytes + ROOM_MARGIN_BYTES;
    }
    old.state.live_bytes + ROOM_MARGIN_BYTES.max(estimate_rest_bytes(old))
}

/// The most free space that the first start needs to import the store of a state directory; `None`: there is
/// nothing to import. Reads no file, so version 0.1.0 may be running.
pub fn estimate_import_bytes(directory: &Path) -> Option<u64> {
    if directory.join(STORE_FOLDER).exists() {
        return None;
    }
    let database = directory.join(DATABASE_FILE).metadata().ok()?;
    Some(ROOM_MARGIN_BYTES + database.len())
}

/// Makes sure that a locked state directory has a store of this format: imports an old one, or creates an
/// empty one. Returns the damage that it has found.
pub(crate) fn prepare(
    directory: &Path,
    settings: &Settings,
    progress: &mut dyn FnMut(ImportProgress),
) -> Result<Findings, OpenError> {
    let store = directory.join(STORE_FOLDER);
    let failed = |error| OpenError::of_directory(directory, &error);
    let has_database = directory.join(DATABASE_FILE).symlink_metadata().is_ok();
    if store.exists() && marker::exists(directory) {
        // A kill may have come after the marker was written, and before the old files were removed.
        if store.join(COPIED_FILE).exists() {
            remove_old(directory).map_err(failed)?;
        }
        return Ok(Findings::default());
    }
    // The marker has the name of the database, and no journal. If that file cannot be opened, it may be a
    // marker that is damaged, or that belongs to root after a restore.
    let may_be_marker = store.exists() && !directory.join(JOURNAL_FILE).exists();
    let old = match has_database.then(|| OldStore::open(directory)) {
        Some(Err(OpenError::Foreign { .. })) if may_be_marker => None,
        Some(Err(_)) if may_be_marker && std::fs::File::open(directory.join(DATABASE_FILE)).is_err() => None,
        old => old.transpose()?.flatten(),
    };
    let mut findings = Findings::default();
    // `old` is `None` if there is no database, or only the marker.
    match old {
        Some(old) if !store.exists() => return import(directory, old, settings, progress),
        Some(old) if store.join(COPIED_FILE).exists() => {
            // No peer has run on the new store yet, but version 0.1.0 may have changed the old one. Give the
            // new store its temporary name again, so that `import` compares the fingerprints.
            let _earlier = std::fs::remove_dir_all(directory.join(NEW_STORE_FOLDER));
            std::fs::rename(&store, directory.join(NEW_STORE_FOLDER)).map_err(failed)?;
            return import(directory, old, settings, progress);
        }
        // A peer may have run on the new store, so an import must not replace it.
        Some(old) if !is_empty(&old) => return Err(two_stores(directory)),
        // Only the marker needs to be written: it is missing or damaged, or an empty old store has its name.
        _ if store.exists() => {}
        _ => {
            if has_database {
                findings.add_unknown_loss(
                    FaultKind::Database,
                    "the folder of the store is missing: the peer starts with an empty one".to_owned(),
                );
            }
            create_store(&directory.join(NEW_STORE_FOLDER))
                .and_then(|()| install_store(directory))
                .map_err(failed)?;
        }
    }
    if let Err(error) = marker::write(directory) {
        tracing::warn!(%error, "{DATABASE_FILE} cannot be written: sorcha-peer 0.1.0 would start here with an empty store");
    }
    Ok(findings)
}

/// Copies the old store unless that is done already, verifies the copy, and installs it.
fn import(
    directory: &Path,
    mut old: OldStore,
    settings: &Settings,
    progress: &mut dyn FnMut(ImportProgress),
) -> Result<Findings, OpenError> {
    let new = directory.join(NEW_STORE_FOLDER);
    let failed = |error| OpenError::of_directory(directory, &error);
    let fingerprint = old.fingerprint();
    let has_fingerprint =
        |file| std::fs::read(new.join(file)).is_ok_and(|content| content == fingerprint.as_bytes());
    if !has_fingerprint(COPIED_FILE) {
        let needed_bytes = needed_bytes(&old);
        let shared = match has_fingerprint(COPYING_FILE).then(|| resume(&new, &old, settings)).flatten() {
            Some(shared) => shared,
            None => begin(directory, &old, settings)?,
        };
        let copied = copy(&shared, directory, &mut old, progress);
        shared.close();
        if copied.is_err()
            && DiskSpace::at(directory).is_some_and(|space| space.free_bytes < ROOM_MARGIN_BYTES)
        {
            // Free the space, because the administrator may have to run version 0.1.0 again.
            let _removed = std::fs::remove_dir_all(&new);
            return Err(lack_of_room(directory, needed_bytes.max(old.bytes)));
        }
        copied?;
        // A damaged store gets no fingerprint. If the process is killed now, the next start then repeats the
        // import, and so finds and reports the damage again.
        let content = if old.findings.has_damage() { "" } else { &fingerprint };
        write_synced(&new.join(COPIED_FILE), content.as_bytes()).map_err(failed)?;
    }
    progress(ImportProgress::Verifying);
    if let Some(fault) = verify_folder(&new, directory)?.faults.first() {
        let _removed = std::fs::remove_dir_all(&new);
        let detail = format_args!(
            "the imported copy failed verification ({}), and the old store is unchanged: check the disk",
            fault.message
        );
        return Err(OpenError::failed(directory, &detail));
    }
    let mut findings = std::mem::take(&mut old.findings);
    drop(old);
    install_store(directory).map_err(failed)?;
    if findings.has_damage() {
        findings.kept = keep_damaged(directory).map_err(failed)?;
    }
    marker::write(directory).and_then(|()| remove_old(directory)).map_err(failed)?;
    Ok(findings)
}

fn lack_of_room(directory: &Path, needed_bytes: u64) -> OpenError {
    let free = DiskSpace::at(directory).map_or(0, |space| space.free_bytes) / MIB;
    let is_moved = directory.join(DATABASE_FILE).is_symlink();
    let directory = directory.display();
    let needed = needed_bytes.div_ceil(MIB);
    let advice = if is_moved {
        "make room and try again; its old files are unchanged, where the links in the directory lead"
            .to_owned()
    } else {
        format!(
            "make room, or run `sorcha-peer store import {directory} --via FOLDER` with a folder on another disk; the store is unchanged"
        )
    };
    OpenError::Unusable(format!(
        "the import of the store in {directory} needs {needed} MiB of free space, and its disk has {free} MiB: {advice}"
    ))
}

/// Creates and opens an empty store, if the disk has room for the import.
fn begin(directory: &Path, old: &OldStore, settings: &Settings) -> Result<Arc<Shared>, OpenError> {
    let new = directory.join(NEW_STORE_FOLDER);
    let failed = |error| OpenError::of_directory(directory, &error);
    let needed_bytes = needed_bytes(old);
    let fingerprint = old.fingerprint();
    ignore_missing(std::fs::remove_dir_all(&new)).map_err(failed)?;
    if DiskSpace::at(directory).is_some_and(|space| space.free_bytes < needed_bytes) {
        return Err(lack_of_room(directory, needed_bytes));
    }
    create_store(&new)
        .and_then(|()| write_synced(&new.join(COPYING_FILE), fingerprint.as_bytes()))
        .map_err(failed)?;
    Ok(open_new(&new, old, settings)?.0)
}

fn open_new(new: &Path, old: &OldStore, settings: &Settings) -> Result<(Arc<Shared>, Findings), OpenError> {
    // Half of the cache is for the folder's blocks, and half for the index of ids.
    let folder = Folder::new(new.to_owned(), settings.cache_bytes / 2, None);
    folder.room.keep_for_import(estimate_rest_bytes(old));
    open_folder(folder, settings, None)
}

/// Opens the store of an interrupted import. Returns `None` if it cannot be opened or has a gap, because the
/// import continues after the last copied transaction and would never fill that gap.
fn resume(new: &Path, old: &OldStore, settings: &Settings) -> Option<Arc<Shared>> {
    let (shared, findings) = open_new(new, old, settings).ok()?;
    let contents = shared.contents.lock();
    // Setting a transaction aside vacates its position, which is no gap. At any other vacated position, a
    // transaction was dropped as incomplete or has moved.
    let is_whole = !findings.has_damage()
        && contents.state.positions.vacated.is_subset(&contents.state.positions.set_aside);
    drop(contents);
    if !is_whole {
        shared.close();
    }
    is_whole.then_some(shared)
}

/// Copies the old store into the open new one. The copy can be resumed only while it is copying transactions
/// and has found no damage; after that, the file `copying` is removed.
fn copy(
    shared: &Shared,
    directory: &Path,
    old: &mut OldStore,
    progress: &mut dyn FnMut(ImportProgress),
) -> Result<(), OpenError> {
    let new = directory.join(NEW_STORE_FOLDER);
    let total = old.state.transactions;
    let mut may_resume = true;
    let mut forbid_resuming = || {
        if !may_resume {
            return Ok(());
        }
        may_resume = false;
        let removed = std::fs::remove_file(new.join(COPYING_FILE)).and_then(|()| sync_directory(&new));
        removed.map_err(|error| OpenError::of_directory(directory, &error))
    };
    let mut copier = Copier::new(shared, directory);
    progress(ImportProgress::Copied(0, total));
    copier.copy_transactions(old, |count, has_damage| {
        if count % PROGRESS_INTERVAL == 0 {
            progress(ImportProgress::Copied(count, total));
        }
        if has_damage { forbid_resuming() } else { Ok(()) }
    })?;
    forbid_resuming()?;
    copier.copy_state(old)?;
    // Wait until the indices are written, as far as there is room, so that the next start need not build
    // them.
    shared.tasks.run(|_| ()).map_err(|fault| OpenError::failed(directory, &fault))
}

/// Ends an import whose marker is written.
fn remove_old(directory: &Path) -> io::Result<()> {
    ignore_missing(std::fs::remove_file(directory.join(JOURNAL_FILE)))?;
    sync_directory(directory)?;
    std::fs::remove_file(directory.join(STORE_FOLDER).join(COPIED_FILE))?;
    sync_directory(&directory.join(STORE_FOLDER))
}

/// Keeps the damaged database and its journal by hard links, whose names end in the first free number.
fn keep_damaged(directory: &Path) -> io::Result<KeptFiles> {
    let path_of = |file: &str, number: u32| directory.join(format!("{file}.damaged-{number}"));
    let is_free = |number: &u32| {
        [DATABASE_FILE, JOURNAL_FILE].iter().all(|file| path_of(file, *number).symlink_metadata().is_err())
    };
    let number = (1..=u32::MAX).find(is_free).unwrap_or(0);
    let keep = |file: &str| match std::fs::hard_link(directory.join(file), path_of(file, number)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        linked => linked.map(|()| Some(path_of(file, number))),
    };
    Ok(KeptFiles { data: keep(DATABASE_FILE)?, journal: keep(JOURNAL_FILE)? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_database_a_link_or_a_folder_is_a_store_and_only_a_lone_database_needs_room() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path();
        let database = directory.path().join(DATABASE_FILE);
        let examine = || (has_store(path), estimate_import_bytes(path));
        assert_eq!(examine(), (false, None));
        std::os::unix::fs::symlink(path.join("missing"), &database).expect("linked");
        assert_eq!(examine(), (true, None));
        std::fs::remove_file(&database).expect("removed");
        std::fs::write(&database, "old").expect("written");
        assert_eq!(examine(), (true, Some(16 * MIB + 3)));
        std::fs::create_dir(path.join(STORE_FOLDER)).expect("created");
        assert_eq!(examine(), (true, None));
        std::fs::remove_file(&database).expect("removed");
        assert_eq!(examine(), (true, None));
    }

    #[test]
    fn each_damaged_database_is_kept_under_the_next_free_number() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path();
        std::fs::write(path.join(DATABASE_FILE), "old").expect("written");
        for name in ["store.redb.damaged-1", "store.redb.damaged-2"] {
            assert_eq!(
                keep_damaged(path).expect("kept"),
                KeptFiles { data: Some(path.join(name)), journal: None }
            );
        }
        // A folder cannot get a second name.
        std::fs::create_dir(path.join(JOURNAL_FILE)).expect("created");
        assert!(keep_damaged(path).is_err());
    }

    #[test]
    fn the_marker_is_told_from_other_files() {
        let directory = tempfile::tempdir().expect("a directory");
        std::fs::write(directory.path().join(DATABASE_FILE), [1_u8; 1000]).expect("written");
        assert!(!marker::exists(directory.path()));
        marker::write(directory.path()).expect("written");
        assert!(marker::exists(directory.path()));
    }
}
