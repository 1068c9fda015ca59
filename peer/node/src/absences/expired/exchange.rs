//! Asks linked peers what their retention has removed, and answers their requests. Only members exchange the
//! ranges of a private register.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::try_join_all;
use sorcha_peer_core::types::{LinkId, PeerId};
use sorcha_peer_core::view::PeerView;
use sorcha_peer_net::transport::Transport;
use tokio::time::{Instant, timeout};
use tokio_stream::wrappers::BroadcastStream;

use super::range::ExpiredRange;
use crate::handle::{NodeHandle, Stopped};

/// Ranges in an answer, each at most 100 bytes.
const RANGES_MAX: usize = 512;
/// Peers that are asked at a time. Guess.
const REQUESTS_MAX: usize = 4;
/// Guess: a slow link carries a full answer in this time.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// The longest time between two requests on a link.
const REPEAT_INTERVAL_MAX: Duration = Duration::from_secs(3_600);

/// The times of the first and the next request on each link. A link is asked again whenever its first request
/// has doubled in age, because the remote peer's retention may run later than this peer's.
#[derive(Default)]
pub(super) struct RequestSchedule(BTreeMap<LinkId, (Instant, Instant)>);

impl RequestSchedule {
    /// Asks the peers that are due, and returns their ranges.
    pub(super) async fn ask_due(
        &mut self,
        node: &NodeHandle,
        transport: &Transport,
    ) -> Result<Vec<ExpiredRange>, Stopped> {
        let linked = list_linked(node).await?;
        let now = Instant::now();
        self.0.retain(|link, _| linked.contains_key(link));
        let mut due: Vec<(Instant, LinkId)> =
            linked.keys().map(|link| (self.0.entry(*link).or_insert((now, now)).1, *link)).collect();
        due.retain(|(next, _)| *next <= now);
        due.sort_unstable();
        let mut requests = Vec::new();
        for (_, link) in due.into_iter().take(REQUESTS_MAX) {
            self.0
                .entry(link)
                .and_modify(|(first, next)| *next = now + (now - *first).min(REPEAT_INTERVAL_MAX));
            requests.push(ask_peer(node, transport, link, linked[&link].id));
        }
        Ok(try_join_all(requests).await?.concat())
    }
}

async fn ask_peer(
    node: &NodeHandle,
    transport: &Transport,
    link: LinkId,
    peer: PeerId,
) -> Result<Vec<ExpiredRange>, Stopped> {
    let answer =
        timeout(ANSWER_TIMEOUT, transport.request_expired(link)).await.ok().flatten().unwrap_or_default();
    let ranges = answer.iter().take(RANGES_MAX).filter_map(ExpiredRange::from_proto).collect();
    keep_shared(node, peer, ranges).await
}

/// Answers the requests of linked peers until the peer stops.
pub(super) async fn answer_requests(node: &NodeHandle, transport: &Transport) -> Result<(), Stopped> {
    let mut requests = BroadcastStream::new(transport.subscribe_expired_requests());
    while let Some(request) = requests.next().await {
        // A dropped request is repeated later.
        let Ok(link) = request else { continue };
        let Some(asker) = list_linked(node).await?.remove(&link) else { continue };
        let mut ranges = ExpiredRange::list_own(node.store());
        if asker.is_partial {
            ranges.retain(|range| range.stream.private().is_some());
            ranges.extend(node.store().last_removed_open().into_iter().map(ExpiredRange::unnumbered));
        } else {
            ranges.retain(|range| !range.is_of_open_register());
        }
        let shared = keep_shared(node, asker.id, ranges).await?;
        transport
            .send_expired(link, select_latest(&shared).into_iter().map(ExpiredRange::to_proto).collect());
    }
    Ok(())
}

/// The ranges that fit into an answer: first the last one of each stream, then the one before it, and so on.
fn select_latest(ranges: &[ExpiredRange]) -> Vec<ExpiredRange> {
    let streams = ranges.chunk_by(|one, next| one.stream == next.stream);
    let mut ranked: Vec<_> = streams.flat_map(|ranges| ranges.iter().rev().enumerate()).collect();
    ranked.sort_unstable_by_key(|(rank, range)| (*rank, Reverse(range.published)));
    ranked.into_iter().take(RANGES_MAX).map(|(_, range)| *range).collect()
}

/// Drops the ranges of private registers that this peer does not share with `peer`.
pub(super) async fn keep_shared(
    node: &NodeHandle,
    peer: PeerId,
    mut ranges: Vec<ExpiredRange>,
) -> Result<Vec<ExpiredRange>, Stopped> {
    let private = ranges.iter().filter_map(|range| range.stream.private()).collect();
    let shared = node.disclosable(vec![peer], private).await?.pop().unwrap_or_default();
    ranges.retain(|range| range.stream.private().is_none_or(|id| shared.contains(&id)));
    Ok(ranges)
}

/// The peers whose Hello the core has accepted.
async fn list_linked(node: &NodeHandle) -> Result<BTreeMap<LinkId, PeerView>, Stopped> {
    let peers = node.peers().await?;
    Ok(peers.into_iter().filter_map(|known| Some((known.peer.link.as_ref()?.link, known.peer))).collect())
}
