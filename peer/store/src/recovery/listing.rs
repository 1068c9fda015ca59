//! Lists the files in the store's folder and sorts them by kind. This is the first step of opening a store.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use crate::error::{OpenError, StoreError};
use crate::folder::{Folder, UNFINISHED_SUFFIX};
use crate::log::name::{FileName, OUTLINE, SEGMENT, SNAPSHOT, TABLE};
use crate::log::tail::{TAIL_FILE, Tail};

/// The format that this program writes. Formats 3 to 6 are imported, and a later one is refused.
pub(crate) const FORMAT: u64 = 7;
/// The format is stored in the name of an empty file, where a flipped bit in a file's content cannot change
/// it.
pub(crate) const FORMAT_PREFIX: &str = "format-";
/// Begins the folder name of the lookup. The name ends in a number, which rises when a running store rebuilds
/// the lookup.
pub(crate) const LOOKUP_PREFIX: &str = "lookup-";

pub(crate) struct Listing {
    /// The random number that identifies the store in its file names. It is newly generated if no file has
    /// one.
    pub(crate) store: u64,
    /// The segments, each with its length in bytes.
    pub(crate) segments: BTreeMap<FileName, u64>,
    pub(crate) tables: BTreeSet<FileName>,
    pub(crate) snapshots: BTreeSet<FileName>,
    pub(crate) outlines: BTreeSet<FileName>,
    /// The size of all snapshot files together.
    pub(crate) snapshot_bytes: u64,
    /// Where the log ends, according to the file `tail`. `None`: that file is missing or damaged.
    pub(crate) tail: Option<Tail>,
    pub(crate) lookups: BTreeSet<u64>,
    /// Files whose writing was interrupted.
    pub(crate) unfinished: Vec<String>,
}

impl Listing {
    /// Lists the folder. Fails if the store has a later format, or if the folder has files of several stores.
    /// `directory` is the state directory, for error messages.
    pub(crate) fn read(folder: &Folder, directory: &Path) -> Result<Self, OpenError> {
        let files = folder.list().map_err(|error| error.to_open_error(directory))?;
        let numbers_after =
            |prefix| files.keys().filter_map(move |file| file.strip_prefix(prefix)?.parse::<u64>().ok());
        let path = folder.path().display();
        if let Some(found) = numbers_after(FORMAT_PREFIX).max().filter(|found| *found > FORMAT) {
            return Err(OpenError::Unusable(format!(
                "the store {path} has format {found}, this program reads formats up to {FORMAT}: run the newer sorcha-peer that wrote it, or start with an empty state directory"
            )));
        }
        let named = |extension| {
            files.iter().filter_map(move |(file, length)| Some((FileName::parse(file, extension)?, *length)))
        };
        let stores: BTreeSet<u64> =
            named(SEGMENT).chain(named(SNAPSHOT)).map(|(name, _)| name.store).collect();
        if stores.len() > 1 {
            let names: Vec<String> = stores.iter().map(|store| format!("{store:016x}")).collect();
            return Err(OpenError::Unusable(format!(
                "{path} has files of several stores, with {} in their names: restore a backup into an empty folder, or move all but one store away",
                names.join(" and ")
            )));
        }
        let tail = if files.contains_key(TAIL_FILE) {
            read_tail(folder).map_err(|error| error.to_open_error(directory))?
        } else {
            None
        };
        let store = stores
            .first()
            .copied()
            .or(tail.map(|tail| tail.store))
            .unwrap_or_else(sorcha_peer_system::random::number);
        Ok(Self {
            store,
            segments: named(SEGMENT).collect(),
            tables: named(TABLE).map(|(name, _)| name).collect(),
            snapshots: named(SNAPSHOT).map(|(name, _)| name).collect(),
            outlines: named(OUTLINE).map(|(name, _)| name).filter(|name| name.store == store).collect(),
            snapshot_bytes: named(SNAPSHOT).map(|(_, length)| length).sum(),
            tail: tail.filter(|tail| tail.store == store),
            lookups: numbers_after(LOOKUP_PREFIX).collect(),
            unfinished: files.keys().filter(|file| file.ends_with(UNFINISHED_SUFFIX)).cloned().collect(),
        })
    }
}

/// Reads the file `tail`. Returns `None` if it is damaged, or if the disk cannot read it.
fn read_tail(folder: &Folder) -> Result<Option<Tail>, StoreError> {
    match folder.retries.run(|| folder.read_file(TAIL_FILE)) {
        Ok(bytes) => Ok(Tail::decode(&bytes)),
        Err(error) if error.is_unreadable_sector() => Ok(None),
        Err(error) => Err(error),
    }
}
