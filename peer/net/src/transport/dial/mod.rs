//! The dialling side: opens links to other peers, and replaces them when a better transport works or a
//! certificate is renewed.
//!
//! | module | job |
//! |---|---|
//! | [`dialer`] | the state that all dials share |
//! | [`attempt`] | one dial: tries the transports that the [`selector`] gives, each within the [`adaptive_timeout`] |
//! | [`handshake`] | TLS, and the check of the remote peer's identity |
//! | [`replace`] | runs a direct link, and dials its replacement |
//! | [`relayed`] | opens a link through a third peer |
//! | [`punched`] | opens and runs a link through two NATs |
//! | [`other_family`] | finds out this peer's public address in the address family that a link does not use |
//! | [`mod@probe`] | finds out which peer answers at an address, without a link |

mod adaptive_timeout;
mod attempt;
mod dialer;
mod handshake;
mod other_family;
mod probe;
mod punched;
mod relayed;
mod replace;
mod selector;

use std::sync::Arc;
use std::time::Duration;

use sorcha_peer_core::Input;
use sorcha_peer_core::event::{DialError, LinkOrigin};
use sorcha_peer_core::path::{LinkPath, Punch};
use sorcha_peer_core::types::{Address, LinkId, OpId, PeerId};
use tokio::sync::mpsc;

use attempt::Dial;
pub(super) use dialer::Dialer;
use handshake::ExpectedPeer;
pub(super) use handshake::check_peer_at;
pub use handshake::server_name;
pub(super) use other_family::observe_other_family;
pub use probe::{ProbedPeer, probe};
pub(super) use punched::PunchedConnection;

/// Opens a link to an address, or tells the driver why that failed.
pub(super) async fn dial_address(
    dialer: Arc<Dialer>,
    op: OpId,
    address: Address,
    expected: Option<PeerId>,
    path: LinkPath,
) {
    let expected = expected.map_or(ExpectedPeer::Any, ExpectedPeer::WithId);
    let _permit = dialer.permits.acquire().await;
    let dial = Dial { dialer: &dialer, opened: LinkOrigin::Dialled(op), address: &address, expected, path };
    // Boxed, so that the dials that wait for a permit stay small.
    let Some(link) = open_or_report(&dialer, op, Box::pin(dial.open())).await else { return };
    replace::run_link(&dialer, link);
    if path == LinkPath::Direct {
        dialer.link_opened.notify_one();
    }
}

/// Opens a link to `peer` through the remote peer of the link `relay` and reads it until it ends, or tells
/// the driver why that failed.
pub(super) async fn dial_through_relay(dialer: Arc<Dialer>, op: OpId, relay: LinkId, peer: PeerId) {
    // Boxed, because this task lasts as long as the link.
    let opening = Box::pin(relayed::open_link(&dialer, op, relay, peer));
    if let Some(link) = open_or_report(&dialer, op, opening).await {
        link.run_until_outdated(&dialer, Duration::ZERO, "a certificate of the relayed link was renewed")
            .await;
    }
}

/// Opens a link through two NATs, or tells the driver why that failed. The client of TLS reads the link until
/// it ends.
pub(super) async fn punch_through_nats(
    dialer: Arc<Dialer>,
    punch: Punch,
    listener: mpsc::Sender<PunchedConnection>,
) {
    let op = punch.op;
    // Boxed, because this task lasts as long as the link.
    let opening = Box::pin(punched::open_link(&dialer, punch, &listener));
    if let Some(Some(link)) = open_or_report(&dialer, op, opening).await {
        punched::run_link(&dialer, link).await;
    }
}

/// Runs a dial until the peer shuts down. If it fails, tells the driver why.
async fn open_or_report<T>(
    dialer: &Dialer,
    op: OpId,
    opening: impl Future<Output = Result<T, DialError>>,
) -> Option<T> {
    let error = match dialer.context.stopping.run_until_cancelled(opening).await {
        Some(Ok(opened)) => return Some(opened),
        Some(Err(error)) => error,
        None => DialError::Unreachable("the peer is shutting down".into()),
    };
    drop(dialer.context.inputs.send(Input::DialFailed { op, error }).await);
    None
}
