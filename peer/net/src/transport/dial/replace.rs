//! Runs the links that this side has dialled, and replaces a link by a new one in two cases: a better
//! transport works again (a *promotion*, such as from a tunnel to a gRPC stream), or either peer has a new
//! certificate.
//!
//! The new link opens first; the core closes the old one when the new one has exchanged hellos. The side that
//! dialled opens the replacement, because the other side may be unable to dial. It learns of a new
//! certificate of the remote peer from the core: the record of a peer carries its certificate.
//!
//! Two tasks wait beside each link, and most never dial. They box the future of a dial, so that it takes
//! memory only while it runs.

use std::sync::Arc;
use std::time::Duration;

use backon::{BackoffBuilder as _, ExponentialBuilder};
use bytes::Bytes;
use http_body_util::Empty;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use sorcha_peer_core::event::{DialError, LinkOrigin, TransportKind};
use sorcha_peer_core::path::LinkPath;
use sorcha_peer_core::types::{Address, PeerId};
use sorcha_peer_system::random;
use tokio::time::{Instant, sleep, timeout};

use super::attempt::{DIAL_TIMEOUT, Dial, DialledLink};
use super::dialer::Dialer;
use super::handshake::{ExpectedPeer, unfinished};
use crate::transport::connection::ConnectionError;
use crate::transport::link::{Link, LinkEnd};
use crate::transport::progress::Progress;

/// The replacement dials are spread over this time multiplied by the number of links. All peers of a network
/// may get new certificates at once, and each has some hundred links. Guess: a handshake costs a millisecond
/// at both ends.
const SPREAD_PER_LINK: Duration = Duration::from_millis(50);
/// The shortest time over which the dials are spread.
const SPREAD_MIN: Duration = Duration::from_secs(1);
/// After a failed dial that time doubles, up to this.
const SPREAD_MAX: Duration = Duration::from_secs(60);
/// The core closes the old link two seconds after the hello on the new one. If the old link is still open
/// after this time, the replacement has failed.
const REPLACEMENT_TIMEOUT: Duration = Duration::from_secs(10);
/// Divisor of `links.climbAfter` for the wait before the best transport's second chance: about a second, in
/// which hellos are exchanged.
const SECOND_CHANCE_DIVISOR: u32 = 32;

/// Reads a link in the background until it ends, and replaces it meanwhile if that becomes necessary.
pub(super) fn run_link(dialer: &Arc<Dialer>, dialled: DialledLink) {
    let DialledLink { id, link, opened, address, remote, incoming } = dialled;
    let dialer = Arc::clone(dialer);
    tokio::spawn(async move {
        let start = Instant::now();
        let peer = link.info.peer.id;
        let transport = link.info.transport;
        let at = [address.clone(), Address::new(remote.to_string())];
        let promoting = tokio::spawn(promote(Arc::clone(&dialer), address.clone(), peer, transport));
        let renewing = tokio::spawn(replace_outdated(Arc::clone(&dialer), Arc::clone(&link), at, peer));
        let end = dialer.context.links.run(id, link, opened, address.clone(), incoming).await;
        dialer.selector.record_link_end(&address, transport, start.elapsed(), end == LinkEnd::Broken);
        promoting.abort();
        renewing.abort();
    });
}

/// From a link on a worse transport: tries the best one again soon, and then the better ones from time to
/// time, until one opens a link.
async fn promote(dialer: Arc<Dialer>, address: Address, peer: PeerId, from: TransportKind) {
    if dialer.selector.better_than(from).is_empty()
        || Box::pin(retry_best_transport(&dialer, &address, peer)).await
    {
        return;
    }
    loop {
        dialer.selector.wait_for_promotion(&address).await;
        if dialer.context.stopping.is_cancelled() {
            return;
        }
        match Box::pin(dial_better_transport(&dialer, &address, peer, from)).await {
            Ok(()) => return dialer.selector.record_promotion(&address),
            Err(error) => {
                tracing::debug!(%address, %error, "no better transport to a peer yet");
                dialer.selector.record_success(&address, from);
            }
        }
    }
}

/// Returns whether a new link is open.
async fn retry_best_transport(dialer: &Arc<Dialer>, address: &Address, peer: PeerId) -> bool {
    sleep(dialer.context.config.links.climb_after / SECOND_CHANCE_DIVISOR).await;
    let Some(best) = dialer.selector.take_second_chance(address) else { return false };
    let _permit = dialer.permits.acquire().await;
    if dialer.context.stopping.is_cancelled() {
        return false;
    }
    let opened = replacement(dialer, address, peer).open_with(&[best]).await;
    opened.map(|link| run_link(dialer, link)).is_ok()
}

async fn dial_better_transport(
    dialer: &Arc<Dialer>,
    address: &Address,
    peer: PeerId,
    from: TransportKind,
) -> Result<(), DialError> {
    let mut better = dialer.selector.better_than(from);
    // Where connections are cut a stream would break, but not a tunnel.
    if better.contains(&TransportKind::Stream) && !is_connection_stable(dialer, address).await? {
        better.retain(|transport| *transport != TransportKind::Stream);
    }
    let _permit = dialer.permits.acquire().await;
    let link = replacement(dialer, address, peer).open_with(&better).await?;
    run_link(dialer, link);
    Ok(())
}

fn replacement<'a>(dialer: &'a Arc<Dialer>, address: &'a Address, peer: PeerId) -> Dial<'a> {
    Dial {
        dialer,
        opened: LinkOrigin::Replacement,
        address,
        expected: ExpectedPeer::WithId(peer),
        path: LinkPath::Direct,
    }
}

/// Whether an HTTP/2 connection to this address lasts longer than middleboxes take to cut it.
async fn is_connection_stable(dialer: &Arc<Dialer>, address: &Address) -> Result<bool, DialError> {
    let config = Arc::clone(&dialer.context.tls.current().client);
    let connect = dialer.tls_connector(address, dialer.connect(address).await?, config, Arc::default());
    let tls = timeout(DIAL_TIMEOUT, connect(Progress::new()))
        .await
        .map_err(|_| unfinished(address, "TLS timed out"))?;
    let tls = tls.map_err(|error| unfinished(address, ConnectionError::of(&error)))?;
    let handshake = timeout(DIAL_TIMEOUT, http2::handshake(TokioExecutor::new(), TokioIo::new(tls)));
    let (requests, connection) =
        handshake.await.map_err(|_| unfinished(address, "HTTP/2 timed out"))?.map_err(|error| {
            unfinished(address, format!("HTTP/2 failed: {}", sorcha_text::error_chain(&error)))
        })?;
    let is_stable = timeout(dialer.context.config.timeouts.stable_after, connection).await.is_err();
    drop::<http2::SendRequest<Empty<Bytes>>>(requests);
    Ok(is_stable)
}

/// Once the link is outdated: dials until the core closes the link, which aborts this. `at`: the address that
/// was dialled and the one it resolved to, since a name may lead to several peers.
async fn replace_outdated(dialer: Arc<Dialer>, link: Arc<Link>, at: [Address; 2], peer: PeerId) {
    // A certificate that was loaded during the handshake sent no notification to this link, so the digests
    // are compared first.
    if link.own_certificate_sha256 == dialer.context.tls.current().certificate_sha256 {
        link.outdated.notified().await;
    }
    let first = SPREAD_MIN.max(SPREAD_PER_LINK * dialer.context.links.count() as u32);
    // Not the library's jitter: it only lengthens a delay, and the dials are to begin at once.
    let backoff =
        ExponentialBuilder::new().with_min_delay(first).with_max_delay(SPREAD_MAX).without_max_times();
    for spread in backoff.build() {
        sleep(spread.mul_f64(random::fraction())).await;
        if dialer.context.stopping.is_cancelled() {
            return;
        }
        if Box::pin(dial_replacement(&dialer, &at, peer, link.info.path)).await {
            sleep(REPLACEMENT_TIMEOUT).await;
        }
    }
}

/// Returns whether a new link is open.
async fn dial_replacement(dialer: &Arc<Dialer>, at: &[Address; 2], peer: PeerId, path: LinkPath) -> bool {
    let _permit = dialer.permits.acquire().await;
    for address in at {
        let dial = Dial { path, ..replacement(dialer, address, peer) };
        match dial.open_with(&dial.transports()).await {
            Ok(link) => {
                run_link(dialer, link);
                return true;
            }
            Err(DialError::OtherPeer { .. }) => {}
            Err(error) => {
                tracing::debug!(%address, %error, "a link with an old certificate is not replaced yet");
                break;
            }
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    fn future_bytes<A, B, C, D, F>(_function: fn(A, B, C, D) -> F) -> usize {
        size_of::<F>()
    }

    #[test]
    fn the_tasks_that_wait_beside_each_link_are_small() {
        let bytes = future_bytes(promote) + future_bytes(replace_outdated);
        assert!(bytes <= 2048, "{bytes} bytes");
    }
}
