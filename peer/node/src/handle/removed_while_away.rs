//! Transactions that retention removed from all peers while this one was offline. Their sequence numbers will never arrive, so subscribers are
//! told that they are gone. They are computed when the peer has caught up after an absence, from the sequence numbers of the transactions
//! that it had before and of those that have arrived since. Only open registers count: each private one has its own numbers.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use sorcha_peer_core::delivery::{CursorState, Run};
use sorcha_peer_core::event::StoreFault;
use sorcha_peer_core::types::PeerId;
use sorcha_peer_store::Store;

/// Transactions before an absence that are read to find the last sequence number of each origin (guess: those are among the latest).
const LOOK_BACK_TRANSACTIONS: usize = 16_384;
/// Transactions read at a time.
const PAGE_TRANSACTIONS: usize = 1_024;

/// A publishing peer (origin) and its incarnation, the number of its start. Sequence numbers count within one incarnation.
type Origin = (PeerId, u64);

/// The removed sequence numbers of each origin, as inclusive ranges. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct RemovedWhileAway(Arc<Mutex<BTreeMap<Origin, Vec<Run>>>>);

impl RemovedWhileAway {
    /// The number of removed transactions.
    pub fn count(&self) -> u64 {
        self.0.lock().values().flatten().map(|(from, to)| to - from + 1).sum()
    }

    /// Whether all these sequence numbers of an origin were removed.
    pub fn covers(&self, origin: &PeerId, incarnation: u64, (from, to): Run) -> bool {
        let removed = self.0.lock();
        let runs = removed.get(&(*origin, incarnation));
        runs.is_some_and(|runs| runs.iter().any(|(first, last)| *first <= from && to <= *last))
    }

    /// Computes the removed numbers of an absence, which replace those of an earlier one. Call this once the peer has caught up.
    pub(crate) async fn compute(&self, store: Store, before: LastKnown, own: PeerId) {
        match tokio::task::spawn_blocking(move || find_removed(&store, &before, own)).await {
            Ok(Ok(removed)) if !removed.is_empty() => {
                *self.0.lock() = removed;
                let removed = self.count();
                tracing::warn!(
                    removed,
                    "retention removed transactions from all peers while this one was offline"
                );
            }
            Ok(Err(error)) => {
                tracing::debug!(%error, "transactions removed while this peer was offline are not known");
            }
            _ => {}
        }
    }
}

/// What the peer had received before an absence.
#[derive(Debug, Default)]
pub(crate) struct LastKnown {
    position: u64,
    received_unix_ms: u64,
    /// The last incarnation and sequence number of each origin.
    numbers: BTreeMap<PeerId, (u64, u64)>,
}

impl LastKnown {
    /// Reads the transactions up to `position`. Call this when the absence begins, before retention removes them.
    pub(crate) fn read(store: &Store, position: u64) -> Result<Self, StoreFault> {
        let mut known = Self { position, ..Self::default() };
        for stored in store.transactions_around(position, LOOK_BACK_TRANSACTIONS, 0)? {
            let header = stored.envelope.header();
            if header.private.is_none() {
                let last = known.numbers.entry(header.origin).or_default();
                *last = (*last).max((header.incarnation, header.sequence));
            }
            known.received_unix_ms = known.received_unix_ms.max(stored.received.as_unix_ms());
        }
        Ok(known)
    }
}

/// The missing sequence numbers between the transactions before an absence and those after it.
fn find_removed(
    store: &Store,
    before: &LastKnown,
    own: PeerId,
) -> Result<BTreeMap<Origin, Vec<Run>>, StoreFault> {
    let mut numbers: BTreeMap<Origin, (CursorState, u64)> = BTreeMap::new();
    let mut after = before.position;
    // A new peer has missed nothing.
    while !before.numbers.is_empty() {
        let page = store.transactions_after(after, PAGE_TRANSACTIONS)?;
        let Some(last) = page.last() else { break };
        after = last.position;
        for header in page.iter().map(|stored| stored.envelope.header()) {
            if header.origin == own || header.sequence == 0 || header.private.is_some() {
                continue;
            }
            let last_known = match before.numbers.get(&header.origin) {
                Some((incarnation, sequence)) if *incarnation == header.incarnation => *sequence,
                Some((incarnation, _)) if *incarnation > header.incarnation => continue,
                // The incarnation is the time of a start. The origin started while this peer was offline, so its first number is missing too.
                _ if header.incarnation > before.received_unix_ms => 0,
                _ => header.sequence - 1,
            };
            let (seen, highest) = numbers
                .entry((header.origin, header.incarnation))
                .or_insert((CursorState { position: last_known, ahead: Vec::new() }, last_known));
            seen.add((header.sequence, header.sequence));
            *highest = header.sequence.max(*highest);
        }
    }
    let missing = numbers.into_iter().map(|(origin, (seen, highest))| (origin, seen.lacks((1, highest))));
    Ok(missing.filter(|(_, runs)| !runs.is_empty()).collect())
}

#[cfg(test)]
mod tests {
    use sorcha_peer_system::clock::wall_now;

    use super::*;
    use crate::testing::{self, store_options};

    #[tokio::test]
    async fn missing_numbers_are_counted_from_the_last_known_one_of_each_origin() {
        let directory = tempfile::tempdir().expect("a directory");
        let (store, _) = Store::open_counting(&store_options(directory.path())).expect("the store opens");
        let id = |name: &str| PeerId::of_uri(&format!("spiffe://test.local/test/{name}"));
        let arrive = async |numbers: &[(&str, u64, u64)]| {
            for number in numbers {
                testing::arrive(&store, "r", *number, wall_now(), format!("{number:?}").into()).await;
            }
        };
        arrive(&[("a", 100, 1), ("a", 100, 2), ("b", 100, 1)]).await;
        let start = *store.head().borrow();
        let before = LastKnown::read(&store, start).expect("readable");
        let find = || find_removed(&store, &before, id("own")).expect("readable");
        assert_eq!(find(), BTreeMap::new(), "nothing has arrived yet");
        // An origin that started while the peer was offline begins with 1.
        let later = wall_now().as_unix_ms() + 1_000;
        arrive(&[
            ("a", 100, 5),
            ("a", 100, 7),
            ("a", later, 3),
            ("b", 100, 2),
            ("c", 100, 9),
            ("own", 100, 9),
        ])
        .await;
        let expected = [((id("a"), 100), vec![(3, 4), (6, 6)]), ((id("a"), later), vec![(1, 2)])];
        assert_eq!(find(), BTreeMap::from(expected));
        let removed = RemovedWhileAway(Arc::new(Mutex::new(find())));
        assert_eq!(removed.count(), 5);
        assert!(removed.covers(&id("a"), 100, (3, 4)) && !removed.covers(&id("a"), 100, (3, 5)));
        assert!(!removed.covers(&id("b"), 100, (1, 1)));
    }

    #[tokio::test]
    async fn a_new_peer_has_missed_nothing() {
        let directory = tempfile::tempdir().expect("a directory");
        let (store, _) = Store::open_counting(&store_options(directory.path())).expect("the store opens");
        testing::arrive(&store, "r", ("a", 100, 9), wall_now(), "first".into()).await;
        let before = LastKnown::read(&store, 0).expect("readable");
        assert_eq!(find_removed(&store, &before, PeerId::of_uri("own")).expect("readable"), BTreeMap::new());
    }
}
