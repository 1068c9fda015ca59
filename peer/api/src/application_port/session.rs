//! What a connection and its requests share: whether an application has authenticated on it, and how much it
//! may send until then.

use std::io;
use std::pin::Pin;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicI64, AtomicU32};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};

use futures::task::AtomicWaker;
use parking_lot::Mutex;
use sorcha_peer_node::telemetry::metrics::{Metrics, OpenConnection};
use tokio::io::{AsyncRead, ReadBuf};
use tokio::net::tcp::OwnedReadHalf;
use tokio_util::sync::CancellationToken;

use super::anonymous::AnonymousSlot;
use crate::error::ApiError;
use crate::shares::{HeldShare, ShareOwner, Shares};

/// Bytes that are read before a valid token: a handshake and the heads of requests. HTTP/2 would buffer a
/// megabyte of bodies otherwise.
const ANONYMOUS_BYTES_MAX: i64 = 64 * 1024;
/// Refused tokens after which a connection is closed. Guess: a client reads its token again after the first.
const REFUSALS_MAX: u32 = 8;

/// The state of one connection.
#[derive(Debug)]
pub(super) struct Session {
    anonymous: Mutex<Option<AnonymousSlot>>,
    owner: OnceLock<ConnectionOwner>,
    /// Cancelled once there is an owner.
    pub(super) authenticated: CancellationToken,
    /// Cancelled when the connection is to end after its open requests.
    pub(super) closing: CancellationToken,
    /// The connection's one place in the queue for checks of signatures.
    pub(super) signature_turn: tokio::sync::Mutex<()>,
    refusals: AtomicU32,
    /// Bytes that may still be read while there is no owner.
    readable_bytes: AtomicI64,
    reader: AtomicWaker,
}

/// The application that a connection counts for: the first that has authenticated on it.
#[derive(Debug)]
struct ConnectionOwner {
    application: String,
    _share: HeldShare,
    _counted: OpenConnection,
}

impl Session {
    pub(super) fn new(slot: AnonymousSlot) -> Self {
        Self {
            anonymous: Mutex::new(Some(slot)),
            owner: OnceLock::new(),
            authenticated: CancellationToken::new(),
            closing: CancellationToken::new(),
            signature_turn: tokio::sync::Mutex::new(()),
            refusals: AtomicU32::new(0),
            readable_bytes: AtomicI64::new(ANONYMOUS_BYTES_MAX),
            reader: AtomicWaker::new(),
        }
    }

    /// The name of the application that the connection counts for.
    pub(super) fn owner(&self) -> Option<&str> {
        self.owner.get().map(|owner| owner.application.as_str())
    }

    /// Counts an anonymous connection for an application. Fails, and closes the connection, if the
    /// application has its share already.
    pub(super) fn assign_to(
        &self,
        application: &str,
        connections: &Shares,
        metrics: &Metrics,
    ) -> Result<(), ApiError> {
        if self.owner.get().is_some() {
            return Ok(());
        }
        let mut anonymous = self.anonymous.lock();
        if anonymous.is_some() {
            let share = connections
                .take(ShareOwner::PortApplication(application.to_owned()))
                .inspect_err(|_| self.closing.cancel())?;
            self.owner.get_or_init(|| ConnectionOwner {
                application: application.to_owned(),
                _share: share,
                _counted: metrics.count_connection(),
            });
            *anonymous = None;
            self.authenticated.cancel();
            self.reader.wake();
        }
        Ok(())
    }

    pub(super) fn count_refusal(&self) {
        if self.refusals.fetch_add(1, Relaxed) >= REFUSALS_MAX - 1 {
            self.closing.cancel();
        }
    }

    /// Lets an anonymous connection send so many more bytes.
    pub(super) fn allow_bytes(&self, bytes: u64) {
        self.readable_bytes.fetch_add(bytes as i64, Release);
        self.reader.wake();
    }

    fn may_read(&self) -> bool {
        self.owner.get().is_some() || self.readable_bytes.load(Acquire) > 0
    }
}

/// The reading half of a socket, which is not read beyond what its session allows.
#[derive(Debug)]
pub(super) struct MeteredReader {
    pub(super) half: OwnedReadHalf,
    pub(super) session: Arc<Session>,
}

impl AsyncRead for MeteredReader {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let Self { half, session } = self.get_mut();
        if !session.may_read() {
            session.reader.register(cx.waker());
            if !session.may_read() {
                return Poll::Pending;
            }
        }
        let before = into.filled().len();
        ready!(Pin::new(half).poll_read(cx, into))?;
        session.readable_bytes.fetch_sub((into.filled().len() - before) as i64, Relaxed);
        Poll::Ready(Ok(()))
    }
}
