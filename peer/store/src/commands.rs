//! The commands for the store of a stopped peer: `sorcha-peer store check`, `stats`, `repair` and `import`.
//!
//! Each command takes the peer's state directory, which contains the store's folder, and locks it. A command
//! therefore fails while a peer runs there. The directory may instead contain an *old* store, in an earlier
//! format: `check` and `stats` read an old store as it is, and `repair` and `import` convert it.

use std::fs::File;
use std::path::Path;

use crate::directory::{STORE_FOLDER, lock_directory};
use crate::error::OpenError;
use crate::folder::{Folder, inherit_owner_of_tree};
use crate::import::inspect::inspect;
use crate::import::old::schema::{DATABASE_FILE, JOURNAL_FILE};
use crate::import::via::Detour;
use crate::import::{self, ImportProgress, has_store};
use crate::open::{Settings, open_folder};
use crate::report::{CheckReport, RepairReport, StatsReport};
use crate::salvage::{Salvager, salvage};
use crate::startup::record_import_losses;
use crate::verify::{read_folder_stats, verify_folder};

/// Locks the state directory until the returned file is dropped. Fails if the directory has no store.
fn lock(directory: &Path) -> Result<File, OpenError> {
    if has_store(directory) {
        lock_directory(directory)
    } else {
        Err(OpenError::Missing(directory.to_owned()))
    }
}

/// Calls `read` with the store's folder and the state directory. Fails if the folder is missing.
fn read_folder<T>(directory: &Path, read: fn(&Path, &Path) -> Result<T, OpenError>) -> Result<T, OpenError> {
    let folder = directory.join(STORE_FOLDER);
    if folder.exists() {
        return read(&folder, directory);
    }
    Err(OpenError::Unusable(format!(
        "the store {} is missing, though a peer has run here: restore it from a backup, or start the peer, which fetches from other peers what they hold",
        folder.display()
    )))
}

/// Checks the store of a state directory that no peer uses. Reads all of it, and changes nothing but the lock
/// file.
pub fn check(directory: &Path) -> Result<CheckReport, OpenError> {
    let _lock = lock(directory)?;
    import::check_one_store(directory)?;
    match import::open_old(directory)? {
        Some(old) => Ok(inspect(old)?.check),
        None => read_folder(directory, verify_folder),
    }
}

/// Reads the statistics of the store in a state directory. Changes nothing but the lock file.
pub fn read_stats(directory: &Path) -> Result<StatsReport, OpenError> {
    let _lock = lock(directory)?;
    match import::open_old(directory)? {
        Some(old) => Ok(inspect(old)?.stats),
        None => read_folder(directory, read_folder_stats),
    }
}

/// Repairs the store of a state directory that no peer uses: reads all of it, rebuilds its indices, and
/// rewrites the segments that have damage or removed transactions. Needs no disk space beyond the store's
/// reserve. Imports a store of an earlier format.
pub fn repair(directory: &Path) -> Result<RepairReport, OpenError> {
    let settings = Settings { distrusts_indices: true, ..Settings::default() };
    open_and_compact(directory, lock(directory)?, &settings, &mut |_| ())
}

/// Imports a store of an earlier format, as the first start of a peer does. With `via`, the old store's files
/// are first moved to that folder, so that the disk need not hold both stores. A store of the current format
/// is only opened and compacted.
pub fn import(
    directory: &Path,
    via: Option<&Path>,
    progress: &mut dyn FnMut(ImportProgress),
) -> Result<RepairReport, OpenError> {
    let lock = lock(directory)?;
    let detour = via.map(|via| Detour::new(directory, via)).transpose()?;
    if let Some(detour) = &detour
        && let Some(needed_bytes) = import::open_old(directory)?.as_ref().map(import::needed_bytes)
    {
        detour.move_old_files(needed_bytes)?;
    }
    let imported = detour.as_ref().map_or_default(Detour::linked_files);
    let mut report = open_and_compact(directory, lock, &Settings::default(), progress)?;
    report.notes.extend(detour.and_then(|detour| detour.remove_imported(&imported)));
    Ok(report)
}

/// Does the work that `repair` and `import` share: imports an old store, opens the store, recovers lost
/// transactions from the copies in `damaged/`, compacts the log and closes the store.
fn open_and_compact(
    directory: &Path,
    lock: File,
    settings: &Settings,
    progress: &mut dyn FnMut(ImportProgress),
) -> Result<RepairReport, OpenError> {
    // Half of the cache is for the folder's blocks, and half for the index of ids. `None`: no faults are
    // injected.
    let folder = Folder::new(directory.join(STORE_FOLDER), settings.cache_bytes / 2, None);
    let old_bytes = || {
        [DATABASE_FILE, JOURNAL_FILE]
            .iter()
            .filter_map(|file| Some(directory.join(file).metadata().ok()?.len()))
            .sum()
    };
    let bytes_before = if folder.path().exists() { folder.disk_bytes() } else { old_bytes() };
    let mut findings = import::prepare(directory, settings, progress)?;
    let (shared, open_findings) = open_folder(folder, settings, Some(lock))?;
    if let Err(error) = record_import_losses(&shared, &findings) {
        findings.notes.push(format!("the peer's status will not show all of this loss: {error}"));
    }
    findings.extend(open_findings);
    let salvaged = salvage(&shared, Salvager::Repair);
    // The transactions that were recovered from `damaged/` no longer count as lost.
    findings.lost -= salvaged.positions;
    findings.notes.extend(salvaged.notes);
    if let Err(fault) = shared.compact() {
        findings.notes.push(format!("not all unused space could be freed: {fault}"));
    }
    // Under `sudo`, new files would belong to root, and the peer could not open them.
    inherit_owner_of_tree(shared.folder.path());
    inherit_owner_of_tree(&directory.join(DATABASE_FILE));
    let stats = shared.stats();
    shared.close();
    let lost = findings.list_lost();

    Ok(RepairReport {
        file: shared.folder.path().to_owned(),
        bytes_before,
        bytes: stats.bytes,
        transactions: stats.transactions,
        lost_unlisted: findings.lost.len() - lost.len() as u64,
        lost,
        missing: stats.damaged_missing,
        more_may_be_lost: findings.more_may_be_lost || stats.damaged > 0,
        notes: findings.faults.into_iter().map(|fault| fault.message).chain(findings.notes).collect(),
        set_aside: findings.kept.data,
        journal_set_aside: findings.kept.journal,
    })
}
