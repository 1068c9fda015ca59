//! The names of a store's files: `NUMBER.REVISION.STORE.EXTENSION`. Each file belongs to one segment.
//!
//! The name has everything that a reader needs to verify the file's checksums. In a header, the same data
//! would let one damaged page make the whole file unreadable.

use twox_hash::XxHash3_64;

/// The extension of a segment, which contains the records.
pub(crate) const SEGMENT: &str = "log";
/// The extension of a sealed segment's table.
pub(crate) const TABLE: &str = "index";
/// The extension of a segment's outline (see `outline`).
pub(crate) const OUTLINE: &str = "outline";
/// The extension of a snapshot of the store's state before a segment. The copies of one snapshot differ in
/// their revision.
pub(crate) const SNAPSHOT: &str = "snapshot";

/// The name of a file without its extension. Names sort in the order of the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FileName {
    /// The number of the segment, counted from 1.
    pub(crate) number: u64,
    /// How often a compaction has rewritten the segment.
    pub(crate) revision: u32,
    /// A random number that all files of one store share. No other peer knows it.
    pub(crate) store: u64,
}

impl FileName {
    /// The name of a segment that was not rewritten.
    pub(crate) fn new(store: u64, number: u64) -> Self {
        Self { number, revision: 0, store }
    }

    pub(crate) fn with_extension(self, extension: &str) -> String {
        format!("{:010}.{}.{:016x}.{extension}", self.number, self.revision, self.store)
    }

    /// Returns `None` if the name has another extension, or is not that of a store's file.
    pub(crate) fn parse(text: &str, extension: &str) -> Option<Self> {
        let mut parts = text.split('.');
        let number = parts.next()?.parse().ok()?;
        let revision = parts.next()?.parse().ok()?;
        let name = Self { number, revision, store: u64::from_str_radix(parts.next()?, 16).ok()? };
        (name.with_extension(extension) == text).then_some(name)
    }

    /// The seed of the file's checksums, so that bytes of another file never verify in this one.
    pub(crate) fn seed(self) -> u64 {
        let numbers = [self.number.to_le_bytes(), u64::from(self.revision).to_le_bytes()];
        XxHash3_64::oneshot_with_seed(self.store, numbers.as_flattened())
    }
}
