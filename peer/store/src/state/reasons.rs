//! Tracks which files may contain the *reason* of a parked private transaction: the text that says why a
//! subscriber failed to process it.
//!
//! A reason may quote the transaction's body. A purge must therefore also find every copy of the reasons of
//! erased transactions, even if these are no longer parked.

use std::collections::BTreeSet;

use roaring::RoaringTreemap;
use sorcha_peer_core::register::RegisterId;

use crate::log::name::FileName;

#[derive(Default)]
pub(crate) struct ReasonFiles {
    /// The numbers of the sealed segments that are known to contain no reason. A purge searches the other
    /// segments.
    pub(crate) clean: RoaringTreemap,
    /// The segments in which a purge has found a reason. A compaction rewrites them, which leaves out all
    /// records of cursors.
    pub(crate) to_rewrite: BTreeSet<FileName>,
    /// A reason was read or written since the store was opened, so the snapshot or the open segment may
    /// contain one.
    pub(crate) has_any: bool,
    /// The segment that is being appended to may contain a reason.
    is_in_open_segment: bool,
    /// The registers in which a reason was erased from memory since the store was opened. A start makes the
    /// peer purge these registers again, because it has read those reasons from the disk.
    pub(crate) erased_in: BTreeSet<RegisterId>,
}

impl ReasonFiles {
    /// Notes that a record with a reason was applied to the state.
    pub(super) fn note_reason(&mut self) {
        self.has_any = true;
        self.is_in_open_segment = true;
    }

    /// Notes that the open segment is sealed. It is clean unless a reason was noted while it was open.
    pub(crate) fn note_sealed(&mut self, segment: u64) {
        if !std::mem::take(&mut self.is_in_open_segment) {
            self.clean.insert(segment);
        }
    }
}
