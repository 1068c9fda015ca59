//! Decides which damaged segments are kept in the folder `damaged/`, within limits, so that repairs do not
//! fill the disk. Lost transactions may later be recovered from these files.
//!
//! A segment is kept by a hard link, which takes disk space only once a compaction deletes the original. A
//! kept file is *replaceable* if other peers hold all transactions that it has lost. Any other file may be
//! the *only copy* of a transaction. An only copy is never deleted here, and has priority over a replaceable
//! file.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use crate::folder::{Folder, write_synced};
use crate::log::name::{FileName, SEGMENT};
use crate::room::Purpose;

pub(crate) const DAMAGED_DIRECTORY: &str = "damaged";
/// The file in the store's folder that lists the kept files that are [`Loss::HeldElsewhere`]. If this list is
/// missing, every file counts as an only copy.
const REPLACEABLE_FILE: &str = "replaceable";
/// This many files are kept regardless of the disk space. Beyond it, replaceable files are deleted. The
/// oldest is from before anything was lost, and the latest show what still fails, so those go last.
const USUAL_FILES: usize = 3;
/// Further only copies are kept while all kept files take at most 1 / `ROOM_PARTS` of the space that is left
/// for transactions (guess).
const ROOM_PARTS: u64 = 10;

/// What a damaged segment has lost, the most valuable first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Loss {
    /// Like `OnlyCopy`, but on pages that the disk cannot read. The disk may read them again later, so such a
    /// file is always kept.
    UnreadableOnlyCopy,
    /// The loss may include a transaction that no other peer is known to hold.
    OnlyCopy,
    /// Other peers hold all of the lost transactions.
    HeldElsewhere,
}

/// Keeps as many of these segments as the limits allow. Returns their new paths, the most valuable first.
pub(crate) fn keep(folder: &Folder, mut segments: Vec<(Loss, FileName)>) -> Vec<PathBuf> {
    if segments.is_empty() {
        return Vec::new();
    }
    let directory = folder.path().with_file_name(DAMAGED_DIRECTORY);
    let list = folder.path().join(REPLACEABLE_FILE);
    let mut files = read_lengths(&directory);
    let listed = std::fs::read_to_string(&list).unwrap_or_default();
    let mut replaceable: BTreeSet<String> =
        listed.lines().filter(|file| files.contains_key(*file)).map(str::to_owned).collect();
    for (_, name) in segments.iter().filter(|(loss, _)| *loss != Loss::HeldElsewhere) {
        replaceable.remove(&name.with_extension(SEGMENT));
    }
    let bytes_max = folder.room.bytes_for(Purpose::Transactions) / ROOM_PARTS;
    segments.sort_by_key(|(loss, _)| *loss);
    for (loss, name) in &segments {
        let file = name.with_extension(SEGMENT);
        let Ok(original) = folder.path().join(&file).metadata() else { continue };
        let only_copies = files.len() - replaceable.len();
        let is_admitted = only_copies < USUAL_FILES
            || match loss {
                Loss::UnreadableOnlyCopy => true,
                Loss::OnlyCopy => files.values().sum::<u64>() + original.len() <= bytes_max,
                Loss::HeldElsewhere => false,
            };
        if files.contains_key(&file) || !is_admitted || !link(folder, &directory, &file) {
            continue;
        }
        files.insert(file.clone(), original.len());
        // Delete the second oldest replaceable file, so that the oldest stays as long as possible.
        while files.len() > USUAL_FILES
            && let Some(surplus) = replaceable.iter().nth(1).or(replaceable.first()).cloned()
        {
            let _stays = std::fs::remove_file(directory.join(&surplus));
            files.remove(&surplus);
            replaceable.remove(&surplus);
        }
        replaceable.extend((*loss == Loss::HeldElsewhere).then_some(file));
    }
    let names = Vec::from_iter(replaceable).join("\n");
    // An outdated list could mark an only copy as replaceable, so no list is safer.
    if names != listed && write_synced(&list, names.as_bytes()).is_err() {
        let _stays = std::fs::remove_file(list);
    }
    let names = segments.iter().map(|(_, name)| name.with_extension(SEGMENT));
    names.filter(|file| files.contains_key(file)).map(|file| directory.join(file)).collect()
}

fn link(folder: &Folder, directory: &Path, file: &str) -> bool {
    // A link has no data (0 bytes), but the directory needs space. On a full disk, `lend` releases the
    // store's reserve until `_loan` is dropped.
    let _loan = folder.room.lend(0);
    sorcha_pki::files::make_directory(directory).is_ok()
        && std::fs::hard_link(folder.path().join(file), directory.join(file)).is_ok()
}

fn read_lengths(directory: &Path) -> BTreeMap<String, u64> {
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    let files = entries
        .filter_map(|entry| Some((entry.file_name().into_string().ok()?, entry.metadata().ok()?.len())));
    files.filter(|(file, _)| FileName::parse(file, SEGMENT).is_some()).collect()
}
