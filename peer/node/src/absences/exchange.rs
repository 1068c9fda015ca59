//! Carries the reports in which linked peers tell each other what their retention has removed.

use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::sequence::{Series, Stream};
use sorcha_peer_core::types::{LinkId, PeerId, WallTime};
use sorcha_peer_cursors::ledger::{ExpiredRange, REPORTED_RANGES_MAX, keep_shared, select_latest};
use sorcha_peer_net::transport::Transport;
use sorcha_proto::v1;
use tokio::time::timeout;
use tokio_stream::wrappers::BroadcastStream;

use super::storage::LedgerStorage;
use crate::handle::{NodeHandle, Stopped};

/// Guess: a slow link carries a full report in this time.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// Asks a linked peer for its report. The report is empty if the peer does not answer.
pub(super) async fn ask_peer(
    node: &NodeHandle,
    transport: &Transport,
    link: LinkId,
    remote: PeerId,
) -> Result<Vec<ExpiredRange>, Stopped> {
    let answer =
        timeout(ANSWER_TIMEOUT, transport.request_expired(link)).await.ok().flatten().unwrap_or_default();
    let ranges = answer.iter().take(REPORTED_RANGES_MAX).filter_map(decode_range).collect();
    node.inspect(move |peer| keep_shared(peer.view, &remote, ranges)).await
}

/// Answers the requests of linked peers until the peer stops.
pub(super) async fn answer_requests(node: &NodeHandle, transport: &Transport) -> Result<(), Stopped> {
    let storage = LedgerStorage(node.store().clone());
    let mut requests = BroadcastStream::new(transport.subscribe_expired_requests());
    while let Some(request) = requests.next().await {
        // A dropped request is repeated later.
        let Ok(link) = request else { continue };
        let linked = node.inspect(|peer| peer.view.linked_peers()).await?;
        let Some(asker) = linked.into_iter().find(|linked| linked.link == link) else { continue };
        let ranges = ExpiredRange::list_for(asker.is_partial, &storage);
        let shared = node.inspect(move |peer| keep_shared(peer.view, &asker.id, ranges)).await?;
        transport.send_expired(link, select_latest(&shared).iter().map(encode_range).collect());
    }
    Ok(())
}

fn encode_range(range: &ExpiredRange) -> v1::ExpiredRange {
    v1::ExpiredRange {
        origin: Bytes::copy_from_slice(range.stream.origin.as_bytes()),
        incarnation: range.stream.incarnation,
        register_id: match range.stream.series {
            Series::AllOpen => Bytes::new(),
            Series::Open(id) | Series::Private(id) => Bytes::copy_from_slice(&id.0),
        },
        is_private: range.stream.private().is_some(),
        first: range.numbers.0,
        last: range.numbers.1,
        published_unix_ms: range.published.as_unix_ms(),
    }
}

/// `None` if the range is malformed.
fn decode_range(range: &v1::ExpiredRange) -> Option<ExpiredRange> {
    let origin = PeerId::from_slice(&range.origin)?;
    let published = WallTime::from_unix_ms(range.published_unix_ms);
    let register = range.register_id[..].try_into().ok().map(RegisterId);
    let series = if range.is_private {
        Series::Private(register?)
    } else if range.register_id.is_empty() {
        Series::AllOpen
    } else {
        return Some(ExpiredRange::unnumbered(origin, register?, published));
    };
    let stream = Stream { incarnation: range.incarnation, origin, series };
    let is_valid = range.first > 0 && (range.first..u64::MAX).contains(&range.last);
    is_valid.then_some(ExpiredRange { stream, numbers: (range.first, range.last), published })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn malformed_ranges_are_ignored() {
        let series = Series::Private(RegisterId([7; 16]));
        let stream = Stream { incarnation: 100, origin: PeerId::of_uri("origin"), series };
        let valid = ExpiredRange { stream, numbers: (1, 2), published: WallTime::from_unix_ms(2_000) };
        assert_eq!(decode_range(&encode_range(&valid)), Some(valid));
        for numbers in [(0, 1), (2, 1), (1, u64::MAX)] {
            assert_eq!(decode_range(&encode_range(&ExpiredRange { numbers, ..valid })), None);
        }
    }
}
