//! The files in the folder of a store.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use crate::error::{OpenError, StoreError, is_unreadable};
use crate::folder::{Folder, UNFINISHED_SUFFIX};
use crate::log::name::{FileName, OUTLINE, SEGMENT, SNAPSHOT, TABLE};
use crate::log::tail::{TAIL_FILE, Tail};

/// The format that this program writes. Formats 3 to 6 are imported, and a later one is refused.
pub(crate) const FORMAT: u64 = 7;
/// An empty file has the format in its name, where no changed bit reaches it.
pub(crate) const FORMAT_PREFIX: &str = "format-";
/// The folder of the lookup has a number, which rises when the lookup is made anew.
pub(crate) const LOOKUP_PREFIX: &str = "lookup-";

pub(crate) struct Listing {
    /// The number of the store; a new one if no file has it.
    pub(crate) store: u64,
    /// With their lengths.
    pub(crate) segments: BTreeMap<FileName, u64>,
    pub(crate) tables: BTreeSet<FileName>,
    pub(crate) snapshots: BTreeSet<FileName>,
    pub(crate) outlines: BTreeSet<FileName>,
    pub(crate) snapshot_bytes: u64,
    /// `None`: the file is missing or damaged.
    pub(crate) tail: Option<Tail>,
    pub(crate) lookups: BTreeSet<u64>,
    /// Files whose writing was interrupted.
    pub(crate) unfinished: Vec<String>,
}

impl Listing {
    /// Refuses a later format, and the files of several stores. `directory` is the state directory, for messages.
    pub(crate) fn read(folder: &Folder, directory: &Path) -> Result<Self, OpenError> {
        let files = folder.list().map_err(|error| error.to_open_error(directory))?;
        let numbered =
            |prefix| files.keys().filter_map(move |file| file.strip_prefix(prefix)?.parse::<u64>().ok());
        let path = folder.path().display();
        if let Some(found) = numbered(FORMAT_PREFIX).max().filter(|found| *found > FORMAT) {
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
        let tail = match files
            .contains_key(TAIL_FILE)
            .then(|| folder.retries.run(|| folder.read_file(TAIL_FILE)))
        {
            Some(Ok(bytes)) => Tail::decode(&bytes),
            Some(Err(failed)) if !matches!(&failed, StoreError::Io { error, .. } if is_unreadable(error)) => {
                return Err(failed.to_open_error(directory));
            }
            _ => None,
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
            lookups: numbered(LOOKUP_PREFIX).collect(),
            unfinished: files.keys().filter(|file| file.ends_with(UNFINISHED_SUFFIX)).cloned().collect(),
        })
    }
}
