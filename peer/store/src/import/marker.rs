//! The marker: a small file that takes the place of the imported database `store.redb`. It shows that the
//! state directory has had a store, so a deleted store is noticed.

use std::io::{self, Write as _};
use std::path::Path;

use super::old::schema::DATABASE_FILE;
use crate::folder::{IfExists, UNFINISHED_SUFFIX, ignore_missing, open_or_create, sync_directory};

/// The marker contains this text, by which every release of this store format recognises it.
const TEXT: &str =
    "This file only keeps sorcha-peer 0.1.0 away. The store is in the folder 'store' beside it.";
/// A larger file is a real database, and is not searched for the text.
const MARKER_BYTES_MAX: u64 = 2 * 1024 * 1024;

/// Whether a state directory has the marker.
pub(super) fn exists(directory: &Path) -> bool {
    let file = directory.join(DATABASE_FILE);
    std::fs::metadata(&file).is_ok_and(|metadata| metadata.len() <= MARKER_BYTES_MAX)
        && std::fs::read(file)
            .is_ok_and(|bytes| bytes.windows(TEXT.len()).any(|window| window == TEXT.as_bytes()))
}

/// Writes the marker, which atomically replaces the old database.
pub(super) fn write(directory: &Path) -> io::Result<()> {
    let unfinished = directory.join(format!("{DATABASE_FILE}{UNFINISHED_SUFFIX}"));
    // An interrupted `store import --via` may have left a link of this name, which must not be followed.
    ignore_missing(std::fs::remove_file(&unfinished))?;
    let mut file = open_or_create(&unfinished, IfExists::Truncate)?;
    file.write_all(TEXT.as_bytes())?;
    file.sync_all()?;
    std::fs::rename(unfinished, directory.join(DATABASE_FILE))?;
    sync_directory(directory)
}
