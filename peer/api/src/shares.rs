//! Divides the limits of the whole peer between its callers, so that one application of the local API cannot
//! starve the others.
//!
//! A caller that is alone may use all of a limit. The others still find room, in one of two ways:
//!
//! - What is held for long, such as subscriptions, has a reserve of the limit's size. See [`has_room`].
//! - What submissions hold for a moment has a configured limit that must not be exceeded. Once a caller was
//!   refused at that limit, the other applications are kept to their shares for a while. See
//!   [`HeldShare::grow_to`].

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use sorcha_peer_cursors::has_room;
use tokio::time::Instant;

use crate::error::{ApiError, ErrorKind};

/// How long the shares apply after a refusal: twice the longest backoff of the client libraries.
const CONTENTION_PERIOD: Duration = Duration::from_secs(60);

/// The owner of a share: an application of one port, or all callers without an application's token together.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ShareOwner {
    #[default]
    Administrator,
    LocalApplication(String),
    PortApplication(String),
}

/// Counts how much each caller holds of one resource. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct Shares {
    limit: usize,
    counts: Arc<Mutex<Counts>>,
}

#[derive(Debug, Default)]
struct Counts {
    /// Has only the callers that hold something.
    held: BTreeMap<ShareOwner, usize>,
    total: usize,
    /// The last two callers that were refused at the limit, the latest first. One of them differs from any
    /// caller that asks.
    refused: [Option<(ShareOwner, Instant)>; 2],
}

impl Counts {
    fn held_by(&self, owner: &ShareOwner) -> usize {
        self.held.get(owner).copied().unwrap_or(0)
    }

    fn set(&mut self, owner: &ShareOwner, amount: usize) {
        let before =
            if amount == 0 { self.held.remove(owner) } else { self.held.insert(owner.clone(), amount) };
        self.total = self.total + amount - before.unwrap_or(0);
    }

    fn is_needed_by_other(&self, owner: &ShareOwner) -> bool {
        self.refused.iter().flatten().any(|(other, at)| other != owner && at.elapsed() < CONTENTION_PERIOD)
    }
}

impl Shares {
    pub(crate) fn new(limit: usize) -> Self {
        Self { limit, counts: Arc::default() }
    }

    /// Takes one item of a resource that has a reserve. The error is the number of items that the caller
    /// holds.
    pub(crate) fn take(&self, owner: ShareOwner) -> Result<HeldShare, usize> {
        let mut counts = self.counts.lock();
        let own = counts.held_by(&owner);
        if !has_room(own, counts.total, self.limit) {
            return Err(own);
        }
        counts.set(&owner, own + 1);
        Ok(HeldShare { shares: self.clone(), owner, amount: 1 })
    }

    /// Starts with nothing of a resource that has no reserve.
    pub(crate) fn start(&self, owner: ShareOwner) -> HeldShare {
        HeldShare { shares: self.clone(), owner, amount: 0 }
    }
}

/// A part of a caller's share, which is free again when this is dropped.
#[derive(Debug)]
pub(crate) struct HeldShare {
    shares: Shares,
    owner: ShareOwner,
    amount: usize,
}

impl HeldShare {
    /// While another caller needs room, fails for an application of the local API that would hold more than
    /// is free. An application's only submission is never refused here.
    pub(crate) fn grow_to(&mut self, amount: usize) -> Result<(), ApiError> {
        let mut counts = self.shares.counts.lock();
        let own = counts.held_by(&self.owner);
        let more = amount.saturating_sub(self.amount);
        if let ShareOwner::LocalApplication(name) = &self.owner
            && own > self.amount
            && own + more > self.shares.limit.saturating_sub(counts.total)
            && counts.is_needed_by_other(&self.owner)
        {
            let message = format!(
                "the submissions of application '{name}' fill its share of this peer, and other callers need the rest: try again when some have finished"
            );
            return Err(ApiError::new(ErrorKind::Busy, message));
        }
        counts.set(&self.owner, own + more);
        self.amount += more;
        Ok(())
    }

    /// Records that the caller was refused at the limit of the whole peer.
    pub(crate) fn note_refusal(&self) {
        let refused = &mut self.shares.counts.lock().refused;
        if refused[0].as_ref().is_some_and(|(latest, _)| *latest != self.owner) {
            refused.swap(0, 1);
        }
        refused[0] = Some((self.owner.clone(), Instant::now()));
    }
}

impl Drop for HeldShare {
    fn drop(&mut self) {
        let mut counts = self.shares.counts.lock();
        let own = counts.held_by(&self.owner);
        counts.set(&self.owner, own - self.amount);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn application(name: &str) -> ShareOwner {
        ShareOwner::LocalApplication(name.to_owned())
    }

    #[test]
    fn a_lone_caller_gets_the_limit_and_each_further_one_finds_room() {
        let shares = Shares::new(64);
        let take_all = |name| std::iter::from_fn(|| shares.take(application(name)).ok()).collect::<Vec<_>>();
        let held = ["a", "b", "c"].map(take_all);
        assert_eq!(held.each_ref().map(Vec::len), [64, 32, 16]);
        drop(held);
        assert_eq!(take_all("c").len(), 64);
    }

    #[tokio::test(start_paused = true)]
    async fn submissions_are_kept_to_a_share_only_while_another_caller_needs_room() {
        let shares = Shares::new(64);
        let count_admitted = || {
            let mut held: Vec<_> = (0..64).map(|_| shares.start(application("greedy"))).collect();
            held[0].note_refusal();
            held.iter_mut().filter_map(|share| share.grow_to(1).ok()).count()
        };
        assert_eq!(count_admitted(), 64);
        shares.start(ShareOwner::Administrator).note_refusal();
        assert_eq!([count_admitted(), count_admitted()], [32, 32]);
        assert!(shares.start(application("greedy")).grow_to(64).is_ok(), "its only body");
        tokio::time::advance(CONTENTION_PERIOD).await;
        assert_eq!(count_admitted(), 64);
    }
}
