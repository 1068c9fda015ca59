//! Tracks pushes that named their signer's certificate by a digest that this peer does not know. `Fetcher`
//! records them, and fetches each transaction again with the full certificate (docs/internals/encoding.md).
//!
//! Stores only which links to ask and how the push was to be relayed (`Route`), not the transaction.
//!
//! Such a push is *unresolved* until a copy with a known certificate arrives.

use std::collections::BTreeMap;
use std::time::Duration;

use super::fetches::{Bounds, DueFetches, Fetches};
use crate::dissemination::tables::routing::Routing;
use crate::message::Push;
use crate::types::bounds::IDS_PER_FRAME_MAX;
use crate::types::{LinkId, Time, TxId};
use crate::view::Size;

/// Limits on pending fetches. A further transaction is dropped, and arrives in full when its sender retries
/// or when the peers compare their stores. Guess: after one such fetch the remote peer sends full
/// certificates for a while, so at most one round trip's worth of pushes is pending.
const BOUNDS: Bounds = Bounds {
    name: "transactions without their certificate",
    missing_max: 2048,
    per_frame_max: IDS_PER_FRAME_MAX,
};

/// What the answer to a fetch does not repeat of the original push.
#[derive(Debug, Clone)]
pub(crate) struct Route {
    routing: Routing,
    /// The frame that first carried the transaction, as link and sequence number, to be acknowledged once the
    /// transaction is durable.
    ack: Option<(LinkId, u64)>,
}

#[derive(Debug)]
pub(crate) struct UnresolvedPushes {
    fetches: Fetches<TxId>,
    routes: BTreeMap<TxId, Route>,
}

impl Default for UnresolvedPushes {
    fn default() -> Self {
        Self { fetches: Fetches::new(BOUNDS), routes: BTreeMap::new() }
    }
}

impl UnresolvedPushes {
    pub(crate) fn size(&self) -> Size {
        self.fetches.size()
    }

    /// Records an unresolved push, and the links (`sources`) from which it can be fetched. Returns when the
    /// fetch is due; `None` if too many fetches are pending.
    pub(crate) fn add<E>(
        &mut self,
        id: TxId,
        push: &Push<E>,
        ack: Option<(LinkId, u64)>,
        sources: impl IntoIterator<Item = LinkId>,
        now: Time,
    ) -> Option<Time> {
        let mut due = None;
        for link in sources {
            due = self.fetches.announced(id, link, now);
        }
        due?;
        let route = Route { routing: Routing::of(push), ack };
        let known = self.routes.entry(id).or_insert_with(|| route.clone());
        // Of several copies, keep the route that makes this peer a head. Any route replaces that of a
        // requested copy.
        let makes_head = route.routing.is_head && !known.routing.is_head;
        let was_requested = known.routing.hops == 0;
        if makes_head || was_requested {
            *known = Route { ack: known.ack.or(ack), ..route };
        }
        due
    }

    /// Restores the original routing fields on a copy that arrived in full, by a fetch or otherwise. Returns
    /// the frame of the first copy, to be acknowledged once the transaction is durable.
    pub(crate) fn arrived<E>(&mut self, id: &TxId, push: &mut Push<E>) -> Option<(LinkId, u64)> {
        let route = self.remove(id)?;
        let makes_head = route.routing.is_head && !push.head;
        if push.was_requested() || makes_head {
            route.routing.apply_to(push);
        }
        route.ack
    }

    /// Cancels the fetch of a transaction.
    pub(crate) fn remove(&mut self, id: &TxId) -> Option<Route> {
        let route = self.routes.remove(id)?;
        self.fetches.arrived(id);
        Some(route)
    }

    /// The fetches that are due, see [`Fetches::due`].
    pub(crate) fn due(&mut self, now: Time, wait: impl Fn(LinkId) -> Option<Duration>) -> DueFetches<TxId> {
        let due_fetches = self.fetches.due(now, wait);
        for id in &due_fetches.abandoned {
            self.routes.remove(id);
        }
        due_fetches
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing;

    #[expect(clippy::unnecessary_wraps, reason = "the shape that due() asks for")]
    fn wait(_: LinkId) -> Option<Duration> {
        Some(Duration::from_millis(10))
    }

    #[test]
    fn a_refetched_push_keeps_its_original_route() {
        let mut unresolved = UnresolvedPushes::default();
        let id = testing::envelope(1, 10).id();
        let push = |rows, head, hops| Push { rows, head, hops, ..testing::push(1, 10) };
        unresolved.add(id, &push(8, false, 2), Some((LinkId(1), 7)), [LinkId(1)], Time::ZERO);
        unresolved.add(id, &push(4, true, 1), Some((LinkId(2), 9)), [LinkId(2)], Time::ZERO);
        assert_eq!(unresolved.due(Time::ZERO, wait).requests.len(), 1);
        let mut whole = push(1, false, 0);
        assert_eq!(unresolved.arrived(&id, &mut whole), Some((LinkId(1), 7)));
        assert_eq!((whole.rows, whole.head, whole.hops), (4, true, 1));
        let mut again = push(1, false, 0);
        assert_eq!(unresolved.arrived(&id, &mut again), None);
        assert_eq!(again.hops, 0, "it is forgotten");
    }

    #[test]
    fn unresolved_pushes_are_bounded_and_abandoned_without_an_answer() {
        let mut unresolved = UnresolvedPushes::default();
        for number in 0..BOUNDS.missing_max as u64 + 9 {
            let id = TxId::of_header(&number.to_le_bytes());
            unresolved.add(id, &testing::push(1, 10), None, [LinkId(1)], Time::ZERO);
        }
        assert_eq!((unresolved.routes.len(), unresolved.size().len), (2048, 2048));
        let mut due_fetches = unresolved.due(Time::ZERO, wait);
        for second in 1..4 {
            assert_eq!(due_fetches.abandoned.len(), 0, "{second}");
            due_fetches = unresolved.due(Time::from_micros(second * 1_000_000), wait);
        }
        assert_eq!((due_fetches.abandoned.len(), due_fetches.unanswered.len()), (2048, 2048));
        assert_eq!((unresolved.routes.len(), unresolved.size().len), (0, 0));
    }
}
