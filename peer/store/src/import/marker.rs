//! The file `store.redb` beside a store of this format. It is a database that has nothing but the format's
//! number, so that a released peer refuses the state directory instead of starting with an empty store.

use std::io;
use std::path::Path;

use redb::Builder;
use redb::backends::FileBackend;

use super::old::schema::{DATABASE_FILE, META, META_FORMAT};
use crate::folder::{IfExists, UNFINISHED_SUFFIX, ignore_missing, open_or_create, sync_directory};
use crate::recovery::listing::FORMAT;

/// By this a start tells the marker from a database without opening it.
const TEXT: &str =
    "This file only keeps sorcha-peer 0.1.0 away. The store is in the folder 'store' beside it.";
const MARKER_BYTES_MAX: u64 = 2 * 1024 * 1024;

/// Whether a state directory has the marker.
pub(super) fn exists(directory: &Path) -> bool {
    let file = directory.join(DATABASE_FILE);
    std::fs::metadata(&file).is_ok_and(|metadata| metadata.len() <= MARKER_BYTES_MAX)
        && std::fs::read(file)
            .is_ok_and(|bytes| bytes.windows(TEXT.len()).any(|window| window == TEXT.as_bytes()))
}

/// Writes the marker, in one step in the place of the old database.
pub(super) fn write(directory: &Path) -> io::Result<()> {
    let unfinished = directory.join(format!("{DATABASE_FILE}{UNFINISHED_SUFFIX}"));
    // It may be a link that an interrupted `via` has left.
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
