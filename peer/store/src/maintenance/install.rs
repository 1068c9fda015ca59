//! Puts a new table in the place of the parts of some segments, while the writer may be removing their transactions.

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

/// Replaces the parts of the `old` segments by `new` ones with their tables, the latest first. `under_lock` runs in the same step. It gets
/// the view from before, and the positions that the old parts kept and the new table lacks.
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
        let (mut held, mut set_aside) = view.kept_in(old);
        // This may read the whole table, so the writer is not held up for it.
        let parts = new
            .iter()
            .map(|(segment, table)| Part::sealed(Arc::clone(segment), table, &mut held, &mut set_aside))
            .collect::<Result<_, _>>()?;
        let mut contents = shared.contents.lock();
        if contents.view.replace(&view, old, parts) {
            under_lock(&mut contents, &view, held | set_aside);
            drop(contents);
            shared.tasks.next_generation();
            return Ok(());
        }
    }
}
