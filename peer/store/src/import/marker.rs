//! The *marker* is the file `store.redb` beside a store of the current format. Version 0.1.0 keeps its whole
//! store in a database of that name. The marker is such a database with nothing but a later format number, so
//! version 0.1.0 refuses the state directory instead of starting with an empty store.

use std::io;
use std::path::Path;

use redb::Builder;
use redb::backends::FileBackend;

use super::old::schema::{DATABASE_FILE, META, META_FORMAT};
use crate::folder::{IfExists, UNFINISHED_SUFFIX, ignore_missing, open_or_create, sync_directory};
use crate::recovery::listing::FORMAT;

/// The marker contains this text, so that a start can recognise it without opening it as a database.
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
    let file = open_or_create(&unfinished, IfExists::Truncate)?;
    let fill = || {
        let mut database = Builder::new().create_with_backend(FileBackend::new(file)?)?;
        let changes = database.begin_write()?;
        for key in [META_FORMAT, TEXT] {
            changes.open_table(META)?.insert(key, FORMAT)?;
        }
        changes.commit()?;
        database.compact()?;
        Ok::<_, redb::Error>(database.close()?)
    };
    fill()
        .map_err(|error| if let redb::Error::Io(error) = error { error } else { io::Error::other(error) })?;
    std::fs::rename(unfinished, directory.join(DATABASE_FILE))?;
    sync_directory(directory)
}
