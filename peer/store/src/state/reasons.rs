//! Which files may have the reason of a parked private transaction. A reason may quote the body, so a purge must find every copy, also of
//! an entry that has left its list since.

use std::collections::BTreeSet;

use roaring::RoaringTreemap;
use sorcha_peer_core::register::RegisterId;

use crate::log::name::FileName;

#[derive(Default)]
pub(crate) struct ReasonFiles {
    /// The numbers of the sealed segments that are known to have none. A purge searches the others.
    pub(crate) clean: RoaringTreemap,
    /// Segments in which a purge has found one. A compaction rewrites them, which leaves out all records of cursors.
    pub(crate) to_rewrite: BTreeSet<FileName>,
    /// One was read or written since the store was opened, so the snapshot or the open segment may have it.
    pub(crate) has_any: bool,
    is_in_open_segment: bool,
    /// The registers of which a reason was removed from memory since the store was opened.
    pub(crate) erased_in: BTreeSet<RegisterId>,
}

impl ReasonFiles {
    pub(super) fn note_reason(&mut self) {
        self.has_any = true;
        self.is_in_open_segment = true;
    }

    pub(crate) fn note_sealed(&mut self, segment: u64) {
        if !std::mem::take(&mut self.is_in_open_segment) {
            self.clean.insert(segment);
        }
    }
}
