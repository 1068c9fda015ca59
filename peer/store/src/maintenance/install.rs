//! Swaps new tables into the store's in-memory index, after a segment was indexed, compacted or repaired.
//!
//! The writer may remove transactions from the old parts at any time, so the swap is optimistic: the new
//! parts are built from a view without the lock, and built again if the old parts have changed meanwhile.

use std::sync::Arc;

use roaring::RoaringTreemap;

use crate::contents::Contents;
use crate::error::StoreError;
use crate::index::part::Part;
use crate::index::table::Table;
use crate::index::view::View;
use crate::log::name::FileName;
use crate::log::segment::Segment;
use crate::shared::Shared;

/// Replaces the parts of the `old` segments with parts for the `new` files, which are given the latest first.
///
/// `under_lock` runs atomically with the replacement. It gets the previous view, and the positions that the
/// old parts kept but the new tables lack.
pub(super) fn install(
    shared: &Shared,
    old: &[FileName],
    new: impl IntoIterator<Item = (FileName, Table)>,
    under_lock: impl FnOnce(&mut Contents, &View, RoaringTreemap),
) -> Result<(), StoreError> {
    let new: Vec<_> = new
        .into_iter()
        .map(|(name, table)| {
            (Segment::new(&shared.folder, name, table.header.substitutes.clone()), Arc::new(table))
        })
        .collect();
    loop {
        let view = shared.view();
        let mut kept = view.kept_in(old);
        // Building a part may read its whole table, so do it without the lock, which would block the writer.
        let parts = new
            .iter()
            .map(|(segment, table)| {
                Part::sealed(Arc::clone(segment), table, &mut kept.held, &mut kept.set_aside)
            })
            .collect::<Result<_, _>>()?;
        let mut contents = shared.contents.lock();
        if contents.view.replace(&view, old, parts) {
            under_lock(&mut contents, &view, kept.into_all());
            drop(contents);
            // Tell the readers that files have changed, so that a read that failed on an old file is retried.
            shared.tasks.next_generation();
            return Ok(());
        }
    }
}
