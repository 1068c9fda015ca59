//! Opens a link by hole punching: a simultaneous open through the NATs of two peers, at the time that the
//! core has agreed on.
//!
//! Both sides connect, so the core also says which side is the client of TLS. That side goes on as after a
//! dial. The other side passes the connection to its listener.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use sorcha_peer_core::event::{DialError, LinkOrigin};
use sorcha_peer_core::path::{LinkPath, Punch};
use sorcha_peer_core::types::{Address, PeerId};
use sorcha_peer_system::random;
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_util::either::Either;

use super::attempt::{Dial, DialledLink, SLOW_DIAL_TIMEOUT};
use super::dialer::Dialer;
use super::handshake::{ExpectedPeer, unfinished};
use crate::error_text::io_error_text;
use crate::transport::progress::Progress;
use crate::transport::tcp::ReadAhead;

/// After a renewal, each link closes at a random moment of this time. All peers may get new certificates at
/// once, and closing all their links together would split the network. Guess: a new link takes a second.
const RENEWAL_SPREAD: Duration = Duration::from_secs(10);

/// A punched connection on which this side is the server.
#[derive(Debug)]
pub(crate) struct PunchedConnection {
    pub(crate) tcp: TcpStream,
    pub(crate) remote: SocketAddr,
    /// The peer that was introduced.
    pub(crate) peer: PeerId,
}

/// Returns the link if this side is the client, and otherwise sends the connection to `listener`.
pub(super) async fn open_link(
    dialer: &Arc<Dialer>,
    punch: Punch,
    listener: &mpsc::Sender<PunchedConnection>,
) -> Result<Option<DialledLink>, DialError> {
    let Punch { op, peer, from, to, after, is_client } = punch;
    let address = Address::new(to.to_string());
    let dial = Dial {
        dialer,
        opened: LinkOrigin::Dialled(op),
        address: &address,
        expected: ExpectedPeer::WithId(peer),
        path: LinkPath::Punched,
    };
    dial.check_own_certificate()?;
    // Takes no permit of the dialer, because a wait would spoil the timing. The core limits the attempts.
    let tcp = dialer.opener.open(from, to, after).await.map_err(|error| {
        DialError::unreachable(format!("connect to {to} through its NAT: {}", io_error_text(&error)))
    })?;
    if !is_client {
        let sent = listener.send(PunchedConnection { tcp, remote: to, peer }).await;
        return sent.map(|()| None).map_err(|_| unfinished(&address, "this peer no longer listens"));
    }
    let within = dialer.timeout.get();
    let progress = Progress::new();
    let opening = Box::pin(dial.open_on(Either::Left(ReadAhead::watched(tcp, &progress)), to));
    let opened = timeout(SLOW_DIAL_TIMEOUT, progress.watch(within, opening)).await.ok().flatten();
    opened.ok_or_else(|| unfinished(&address, format!("no answer within {} s", within.as_secs())))?.map(Some)
}

/// Reads a punched link until it ends. Closes it when one of its ends has a new certificate, because a
/// replacement between the same two ports cannot open earlier.
pub(super) async fn run_link(dialer: &Dialer, dialled: DialledLink) {
    let link = &dialled.link;
    // A certificate that was loaded during the handshake sent no notification to this link.
    if link.own_certificate_sha256 != dialer.context.tls.current().certificate_sha256 {
        link.outdated.notify_one();
    }
    let delay = RENEWAL_SPREAD.mul_f64(random::fraction());
    dialled.run_until_outdated(dialer, delay, "a certificate of the link was renewed").await;
}
