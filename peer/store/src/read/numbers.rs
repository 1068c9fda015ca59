//! Finds the sequence numbers of the transactions at given positions, for cursors that other peers keep too.

use roaring::RoaringTreemap;
use sorcha_peer_core::delivery::Run;
use sorcha_peer_core::failover::Numbered;

use crate::error::StoreError;
use crate::index::entry::Entry;
use crate::shared::Shared;
use crate::state::positions::after;

/// See `Store::numbers_in`.
pub(crate) fn read_numbers(
    shared: &Shared,
    runs: &[Run],
    limit: usize,
    is_by_register: bool,
) -> Result<Vec<Numbered>, StoreError> {
    let contents = shared.contents.lock();
    let (view, held) = (contents.view.clone(), &contents.state.positions.held);
    let within =
        |&(from, to): &Run| after(held, from.saturating_sub(1)).take_while(move |position| *position <= to);
    let positions: Vec<u64> = runs.iter().flat_map(within).take(limit).collect();
    drop(contents);
    // A damaged transaction returns to its position, which must not count as empty meanwhile.
    let end = positions.last().filter(|_| positions.len() == limit).map_or(u64::MAX, |last| *last);
    runs.iter().try_for_each(|(from, to)| shared.damage.check_gap((*from, end.min(*to))))?;
    let (Some((first, _)), Some(last)) = (runs.first(), positions.last()) else { return Ok(Vec::new()) };
    if is_by_register {
        // The index lacks the numbers within open registers.
        let stored = view.read(&positions)?;
        return Ok(stored.iter().map(|it| Numbered::new(it.position, it.envelope.header(), true)).collect());
    }
    let wanted: RoaringTreemap = positions.iter().collect();
    let mut found = Vec::with_capacity(positions.len());
    for part in view.parts().iter().filter(|part| part.first <= *last && part.last >= *first) {
        found.extend(part.entries_among(&(&wanted & &part.held))?.iter().map(Entry::to_numbered));
    }
    found.sort_unstable_by_key(|numbered| numbered.position);
    Ok(found)
}
