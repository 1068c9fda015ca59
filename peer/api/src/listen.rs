//! The listeners of the APIs: TCP, or a Unix socket for users of this machine.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use axum::extract::connect_info::{ConnectInfo, Connected};
use axum::serve::IncomingStream;
use http::Extensions;
use parking_lot::Mutex;
use sorcha_config::ApiAddress;
use tokio::io::{AsyncRead, Join, ReadBuf};
use tokio::net::{TcpListener, UnixListener, UnixStream, tcp, unix};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::either::Either;

use crate::shares::{HeldShare, Resource, Shares};

/// Connections to one API at a time; more wait in the kernel's backlog. Guess: far more than the applications
/// of one machine need.
pub const CONNECTIONS_MAX: usize = 1_024;
/// Read and write for owner and group.
const SOCKET_MODE: u32 = 0o660;
/// Pause after a failed accept, for example because file descriptors ran out.
const ACCEPT_RETRY: Duration = Duration::from_secs(1);

/// The listener could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum BindError {
    /// Another program listens there.
    #[error("{address} is in use: stop the process that listens there, or choose another address")]
    InUse { address: String },
    /// Any other error.
    #[error("cannot listen at {address}: {source}")]
    Io { address: String, source: io::Error },
}

impl BindError {
    pub(crate) fn new(address: String, source: io::Error) -> Self {
        match source.kind() {
            io::ErrorKind::AddrInUse => Self::InUse { address },
            _ => Self::Io { address, source },
        }
    }
}

/// An open listener.
#[derive(Debug)]
pub struct Listener {
    socket: Socket,
    slots: Arc<Semaphore>,
}

#[derive(Debug)]
enum Socket {
    Tcp(TcpListener),
    Unix { listener: UnixListener, path: PathBuf },
}

/// The address of a listener, against which the `Host` header of a request is checked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BoundAddress {
    /// This address and port.
    Tcp(SocketAddr),
    /// A Unix socket, which no browser reaches.
    Unix,
}

impl Listener {
    /// Opens a listener. Replaces the Unix socket of a dead process.
    pub async fn bind(address: &ApiAddress) -> Result<Self, BindError> {
        let failed = |source| BindError::new(address.to_string(), source);
        let socket = match address {
            ApiAddress::Tcp(address) => Socket::Tcp(sorcha_web::listen::listen(*address).map_err(failed)?),
            ApiAddress::Unix(path) => {
                clear_stale_socket(path).await.map_err(failed)?;
                let listener = UnixListener::bind(path).map_err(failed)?;
                std::fs::set_permissions(path, std::fs::Permissions::from_mode(SOCKET_MODE))
                    .map_err(failed)?;
                Socket::Unix { listener, path: path.clone() }
            }
        };
        Ok(Self { socket, slots: Arc::new(Semaphore::new(CONNECTIONS_MAX)) })
    }

    /// Accepts as many connections again, as the reserve of the returned shares.
    pub(crate) fn add_reserve(&self) -> Shares {
        self.slots.add_permits(CONNECTIONS_MAX);
        Shares::new(Resource::LocalConnections, CONNECTIONS_MAX)
    }

    /// The address, with the real port if port 0 was requested.
    pub fn bound_address(&self) -> io::Result<BoundAddress> {
        match &self.socket {
            Socket::Tcp(listener) => Ok(BoundAddress::Tcp(listener.local_addr()?)),
            Socket::Unix { .. } => Ok(BoundAddress::Unix),
        }
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        if let Socket::Unix { path, .. } = &self.socket {
            // If this fails, the next bind replaces the dead socket.
            let _ = std::fs::remove_file(path);
        }
    }
}

/// Removes the socket of a dead process, and no other kind of file.
async fn clear_stale_socket(path: &Path) -> io::Result<()> {
    match std::fs::symlink_metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
        Ok(found) if !found.file_type().is_socket() => {
            Err(io::Error::new(io::ErrorKind::AlreadyExists, "this path exists and is not a socket"))
        }
        Ok(_) if UnixStream::connect(path).await.is_ok() => Err(io::ErrorKind::AddrInUse.into()),
        Ok(_) => std::fs::remove_file(path),
    }
}

/// Where a connection comes from, and whether it has authenticated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Caller {
    /// This machine or pod, through loopback or a Unix socket.
    Local,
    /// Any machine, with a valid token, see [`crate::auth`].
    Authenticated,
    /// Another machine, without a valid token.
    Unauthenticated,
    /// Another machine, not authenticated: no token is configured.
    Remote,
}

impl Caller {
    /// The caller of a request; one that is not known counts as remote.
    pub(crate) fn of(extensions: &Extensions) -> Self {
        extensions.get::<ConnectInfo<Self>>().map_or(Self::Remote, |info| info.0)
    }
}

/// The other end of a connection, as the operating system reports it.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) enum RemoteEnd {
    Address(IpAddr),
    /// The user id of the process at a Unix socket.
    User(u32),
    #[default]
    Unknown,
}

/// What the requests of one connection share.
#[derive(Debug, Clone)]
pub(crate) struct ConnectionInfo {
    pub(crate) caller: Caller,
    pub(crate) remote: RemoteEnd,
    pub(crate) state: Arc<ConnectionState>,
}

#[derive(Debug, Default)]
pub(crate) struct ConnectionState {
    /// Counts the connection against the caller of its first request.
    pub(crate) share: Mutex<Option<HeldShare>>,
    /// Makes the next read end the connection.
    pub(crate) is_closing: AtomicBool,
}

impl Connected<IncomingStream<'_, Listener>> for ConnectionInfo {
    fn connect_info(stream: IncomingStream<'_, Listener>) -> Self {
        stream.io().reader().info.clone()
    }
}

type ReadHalf = Either<tcp::OwnedReadHalf, unix::OwnedReadHalf>;
type WriteHalf = Either<tcp::OwnedWriteHalf, unix::OwnedWriteHalf>;

impl Socket {
    async fn accept(&self) -> io::Result<(ReadHalf, WriteHalf, Caller, RemoteEnd)> {
        match self {
            Self::Tcp(listener) => {
                let (stream, from) = listener.accept().await?;
                // Sends small answers at once. If this fails they are only delayed.
                let _ = stream.set_nodelay(true);
                let is_here = stream.local_addr().is_ok_and(|to| is_within_machine(from, to));
                let caller = if is_here { Caller::Local } else { Caller::Remote };
                let (read, write) = stream.into_split();
                Ok((
                    Either::Left(read),
                    Either::Left(write),
                    caller,
                    RemoteEnd::Address(from.ip().to_canonical()),
                ))
            }
            Self::Unix { listener, .. } => {
                let (stream, _) = listener.accept().await?;
                let remote =
                    stream.peer_cred().map_or_default(|credentials| RemoteEnd::User(credentials.uid()));
                let (read, write) = stream.into_split();
                Ok((Either::Right(read), Either::Right(write), Caller::Local, remote))
            }
        }
    }
}

impl axum::serve::Listener for Listener {
    type Io = Join<ConnectionReader, WriteHalf>;
    type Addr = ();

    async fn accept(&mut self) -> (Self::Io, ()) {
        let slot = Arc::clone(&self.slots).acquire_owned().await.expect("the semaphore is never closed");
        let (half, write, caller, remote) = accept_with_retries("an API", || self.socket.accept()).await;
        let info = ConnectionInfo { caller, remote, state: Arc::default() };
        (tokio::io::join(ConnectionReader { half, info, _slot: slot }, write), ())
    }

    fn local_addr(&self) -> io::Result<()> {
        Ok(())
    }
}

/// Repeats `accept` until it succeeds. `port` names the listener in the log.
pub(crate) async fn accept_with_retries<T, F: Future<Output = io::Result<T>>>(
    port: &str,
    accept: impl Fn() -> F,
) -> T {
    loop {
        match accept().await {
            Ok(accepted) => return accepted,
            Err(error) => tracing::warn!(%error, "a connection to {port} could not be accepted"),
        }
        tokio::time::sleep(ACCEPT_RETRY).await;
    }
}

/// Whether a connection comes from a program on this machine. The source alone does not tell: Istio's proxy
/// hands on the requests of other pods from 127.0.0.6, to the pod's address.
fn is_within_machine(from: SocketAddr, to: SocketAddr) -> bool {
    [from, to].iter().all(|address| address.ip().to_canonical().is_loopback())
}

/// The reading half of a connection, with the connection's permit among `CONNECTIONS_MAX`.
#[derive(Debug)]
pub struct ConnectionReader {
    half: ReadHalf,
    info: ConnectionInfo,
    _slot: OwnedSemaphorePermit,
}

impl AsyncRead for ConnectionReader {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.info.state.is_closing.load(Ordering::Relaxed) {
            return Poll::Ready(Ok(()));
        }
        Pin::new(&mut self.half).poll_read(cx, into)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_is_local_only_from_loopback_to_loopback() {
        let is_local = |from: &str, to: &str| is_within_machine(from.parse().unwrap(), to.parse().unwrap());
        assert!(is_local("127.0.0.1:1", "127.0.0.1:7452"));
        assert!(is_local("[::ffff:127.0.0.1]:1", "[::ffff:127.0.0.1]:7452"));
        assert!(!is_local("127.0.0.6:1", "10.0.0.5:7452"));
        assert!(!is_local("10.0.0.6:1", "127.0.0.1:7452"));
    }

    #[tokio::test]
    async fn a_stale_socket_is_replaced_and_a_live_one_is_not() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("api.sock");
        drop(std::os::unix::net::UnixListener::bind(&path).expect("free"));
        let address = ApiAddress::Unix(path.clone());
        let live = Listener::bind(&address).await.expect("the stale socket is replaced");
        assert_eq!(std::fs::metadata(&path).expect("there").permissions().mode() & 0o777, SOCKET_MODE);
        assert!(matches!(Listener::bind(&address).await, Err(BindError::InUse { .. })));
        drop(live);
        assert!(!path.exists());
    }

    #[tokio::test]
    async fn a_regular_file_at_the_socket_path_is_kept() {
        let file = tempfile::NamedTempFile::new().expect("a temporary file");
        let refused = Listener::bind(&ApiAddress::Unix(file.path().into())).await.expect_err("not a socket");
        assert!(refused.to_string().contains("not a socket"), "{refused}");
        assert!(file.path().exists());
    }

    #[tokio::test]
    async fn a_port_in_use_is_named() {
        let first = Listener::bind(&ApiAddress::Tcp(([127, 0, 0, 1], 0).into())).await.expect("free");
        let BoundAddress::Tcp(address) = first.bound_address().expect("bound") else { panic!("TCP") };
        let refused = Listener::bind(&ApiAddress::Tcp(address)).await.expect_err("in use");
        assert!(refused.to_string().starts_with(&format!("{address} is in use")), "{refused}");
    }
}
