//! Divides the peer's bounded resources between its callers, so that one application cannot starve another.
//!
//! The rule is that a caller may hold no more than remains free. Of 64 items, a first greedy application gets
//! 32 and a second one 16, and a newcomer always finds some (dynamic thresholds: Choudhury and Hahne,
//! IEEE/ACM Transactions on Networking 6(2), 1998). The rule is applied in three ways:
//!
//! - On the port for applications, it divides the limit between the applications of that port.
//! - A resource that is held for long, such as a stream, has a reserve of the limit's size. A caller that is
//!   alone thus gets the whole limit. See [`has_room`].
//! - Submissions and their bodies must not exceed the configured limit, so they have no reserve. An
//!   application of the local API may use the whole limit until another caller is refused. The rule then
//!   applies to it for [`CONTENTION_PERIOD`].

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use sorcha_peer_cursors::{SUBSCRIPTIONS_PER_APPLICATION_MAX, has_room};
use sorcha_text::format_size;
use tokio::time::Instant;

use crate::error::{ApiError, ErrorKind};

/// How long the shares apply after a refusal: twice the longest backoff of the client libraries.
const CONTENTION_PERIOD: Duration = Duration::from_secs(60);

/// What callers share.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Resource {
    /// Connections to the local API or the admin port.
    LocalConnections,
    PortConnections,
    /// Requests in progress on the port for applications, including open streams.
    PortRequests,
    /// Submissions that are not durable yet.
    Submissions,
    /// The memory that their bodies take.
    BodyBytes,
    /// Requests that wait for holders.
    HolderWaits,
    /// Open subscriptions.
    Streams,
    /// Steps of searches that run or wait.
    Searches,
}

/// The owner of a share: an application of one port, or all callers without an application's token together.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ShareOwner {
    Administrator,
    LocalApplication(String),
    PortApplication(String),
}

/// Counts how much each caller holds of one resource. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct Shares {
    resource: Resource,
    limit: usize,
    counts: Arc<Mutex<Counts>>,
}

#[derive(Debug, Default)]
struct Counts {
    /// Has only the callers that hold something.
    held: BTreeMap<ShareOwner, usize>,
    total: usize,
    /// The part of `total` that the applications of the port hold.
    port_total: usize,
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
        if matches!(owner, ShareOwner::PortApplication(_)) {
            self.port_total = self.port_total + amount - before.unwrap_or(0);
        }
    }

    fn note_refusal(&mut self, owner: &ShareOwner) {
        if self.refused[0].as_ref().is_some_and(|(latest, _)| latest != owner) {
            self.refused.swap(0, 1);
        }
        self.refused[0] = Some((owner.clone(), Instant::now()));
    }

    fn is_needed_by_other(&self, owner: &ShareOwner) -> bool {
        self.refused.iter().flatten().any(|(other, at)| other != owner && at.elapsed() < CONTENTION_PERIOD)
    }
}

impl Shares {
    pub(crate) fn new(resource: Resource, limit: usize) -> Self {
        Self { resource, limit, counts: Arc::default() }
    }

    /// Takes one item.
    pub(crate) fn take(&self, owner: ShareOwner) -> Result<HeldShare, ApiError> {
        let mut share = self.start(owner);
        share.grow_to(1).map(|()| share)
    }

    /// How much of the limit no caller holds.
    pub(crate) fn count_free(&self) -> usize {
        self.limit.saturating_sub(self.counts.lock().total)
    }

    /// Returns an empty share, which the caller can grow.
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
    /// Refuses as busy if the caller may not hold that much.
    pub(crate) fn grow_to(&mut self, amount: usize) -> Result<(), ApiError> {
        let mut counts = self.shares.counts.lock();
        let own = counts.held_by(&self.owner);
        let more = amount.saturating_sub(self.amount);
        let refusal = self
            .check_peer_limit(&mut counts, own, more)
            .or_else(|| self.check_port_share(&counts, own, more));
        if let Some(message) = refusal {
            return Err(ApiError::new(ErrorKind::Busy, message));
        }
        counts.set(&self.owner, own + more);
        self.amount += more;
        Ok(())
    }

    /// Records that the main loop has refused the caller at the limit of the whole peer.
    pub(crate) fn note_refusal(&self) {
        self.shares.counts.lock().note_refusal(&self.owner);
    }

    /// Returns the refusal if a caller that holds `own` may not have `more` of the whole peer's limit.
    fn check_peer_limit(&self, counts: &mut Counts, own: usize, more: usize) -> Option<String> {
        let Shares { resource, limit, .. } = self.shares;
        let free = limit.saturating_sub(counts.total);
        let is_full = !has_room(own, counts.total, limit);
        let is_on_port = matches!(self.owner, ShareOwner::PortApplication(_));
        let message = match (resource, &self.owner) {
            (Resource::LocalConnections, _) if is_full => format!(
                "the caller has {own} connections, which is its share of this peer: close some, and try again"
            ),
            (Resource::HolderWaits, _) if is_full => format!(
                "{own} requests are waiting for replication, which is this peer's limit: try again, or use ack=local"
            ),
            (Resource::Searches, _) if is_full => {
                "too many searches are running at this peer: try again in a moment".to_owned()
            }
            (Resource::Streams, owner)
                if is_full || is_on_port && own >= SUBSCRIPTIONS_PER_APPLICATION_MAX =>
            {
                let is_administrator = *owner == ShareOwner::Administrator;
                let whose = if is_administrator { "this peer serves" } else { "an application may have" };
                format!(
                    "{own} subscriptions are open, as many as {whose}: close one, or read pages with GET /v1/transactions"
                )
            }
            // An application's only submission never has to give way.
            (Resource::Submissions | Resource::BodyBytes, ShareOwner::LocalApplication(name))
                if own > self.amount && own + more > free && counts.is_needed_by_other(&self.owner) =>
            {
                format!(
                    "the submissions of application '{name}' fill its share of this peer, and other callers need the rest: try again when some have finished"
                )
            }
            (Resource::BodyBytes, _) if more > free => {
                counts.note_refusal(&self.owner);
                format!(
                    "bodies of {} MiB are being submitted, as much as this peer allows at once: try again in a moment, or raise limits.submitBytesMax",
                    limit >> 20
                )
            }
            _ => return None,
        };
        Some(message)
    }

    /// Returns the refusal if an application of the port would hold more than is free for that port.
    fn check_port_share(&self, counts: &Counts, own: usize, more: usize) -> Option<String> {
        let ShareOwner::PortApplication(name) = &self.owner else { return None };
        // An application's only body may take all that is free, so that the largest body is accepted.
        let needed = if own == self.amount { more } else { own + more };
        if more == 0 || needed <= self.shares.limit.saturating_sub(counts.port_total) {
            return None;
        }
        let held = match self.shares.resource {
            Resource::PortConnections => format!("{own} connections"),
            Resource::PortRequests => format!("{own} requests in progress"),
            Resource::Submissions => format!("{own} submissions in progress"),
            Resource::BodyBytes => format!("bodies of {} in progress", format_size(own as u64)),
            Resource::HolderWaits => format!("{own} submissions that are waiting for replication"),
            Resource::LocalConnections | Resource::Streams | Resource::Searches => return None,
        };
        Some(format!(
            "application '{name}' has {held}, which is its share of this peer: try again when some have finished"
        ))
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
    use sorcha_peer_cursors::SUBSCRIPTIONS_MAX;

    use super::*;

    fn application(name: &str) -> ShareOwner {
        ShareOwner::LocalApplication(name.to_owned())
    }

    fn on_port(name: &str) -> ShareOwner {
        ShareOwner::PortApplication(name.to_owned())
    }

    fn take_all(shares: &Shares, owner: &ShareOwner) -> Vec<HeldShare> {
        std::iter::from_fn(|| shares.take(owner.clone()).ok()).collect()
    }

    #[test]
    fn each_greedy_application_leaves_room_for_the_next() {
        for (resource, owners, expected) in [
            (Resource::LocalConnections, ["a", "b", "c"].map(application), [64, 32, 16]),
            (Resource::PortRequests, ["a", "b", "c"].map(on_port), [32, 16, 8]),
        ] {
            let shares = Shares::new(resource, 64);
            let held = owners.each_ref().map(|owner| take_all(&shares, owner));
            assert_eq!(held.each_ref().map(Vec::len), expected);
            drop(held);
            assert_eq!(take_all(&shares, &owners[2]).len(), expected[0]);
        }
    }

    #[test]
    fn a_dropped_stream_is_free_again() {
        let streams = Shares::new(Resource::Streams, SUBSCRIPTIONS_MAX);
        let mut taken = take_all(&streams, &ShareOwner::Administrator);
        assert_eq!(taken.len(), SUBSCRIPTIONS_MAX);
        assert_eq!(streams.take(ShareOwner::Administrator).expect_err("full").kind, ErrorKind::Busy);
        taken.pop();
        assert!(streams.take(ShareOwner::Administrator).is_ok());
    }

    #[test]
    fn one_application_leaves_streams_for_the_others() {
        let streams = Shares::new(Resource::Streams, SUBSCRIPTIONS_MAX);
        let taken = take_all(&streams, &on_port("greedy"));
        assert_eq!(taken.len(), SUBSCRIPTIONS_PER_APPLICATION_MAX);
        assert!(streams.take(on_port("modest")).is_ok());
    }

    #[test]
    fn one_body_may_exceed_the_share_but_not_the_limit() {
        let shares = Shares::new(Resource::BodyBytes, 100);
        let mut body = shares.start(on_port("shop"));
        body.grow_to(60).expect("the only one");
        assert!(shares.take(on_port("shop")).is_err());
        body.grow_to(100).expect("still the only one");
        assert!(body.grow_to(101).is_err());
        drop(body);
        assert!(shares.start(on_port("shop")).grow_to(100).is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn submissions_are_kept_to_a_share_only_while_another_caller_needs_room() {
        let shares = Shares::new(Resource::Submissions, 64);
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
