//! Tells a slow line from a silent peer, by the bytes that a connection carries.

use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::MetadataExt as _;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{AsyncRead, ReadBuf};
use tokio::net::TcpStream;
use tokio::net::tcp::OwnedReadHalf;
use tokio::time::Instant;

use crate::admin::Connected;

/// Bounds how much later than its timeout a wait ends. Guess.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// What the TCP connection of a client carries. For any other connection it shows no progress.
#[derive(Debug, Default)]
pub(crate) struct Traffic {
    received_bytes: AtomicU64,
    /// Names the socket in the tables of Linux; 0 if it is unknown.
    inode: AtomicU64,
}

impl Traffic {
    /// Follows this connection from now on.
    pub(crate) fn watch(self: Arc<Self>, stream: TcpStream) -> Connected {
        let socket = std::fs::metadata(format!("/proc/self/fd/{}", stream.as_raw_fd()));
        self.inode.store(socket.map_or(0, |socket| socket.ino()), Ordering::Relaxed);
        let (reader, writer) = stream.into_split();
        Box::pin(tokio::io::join(CountedReader { reader, traffic: self }, writer))
    }

    /// Returns `None` once the connection has made no progress for `silence`.
    pub(crate) async fn wait<T>(&self, silence: Duration, work: impl Future<Output = T>) -> Option<T> {
        let mut work = pin!(work);
        let mut moved_at = Instant::now();
        let mut last = None;
        loop {
            if let Ok(result) = tokio::time::timeout(CHECK_INTERVAL.min(silence), &mut work).await {
                return Some(result);
            }
            let state = (self.received_bytes.load(Ordering::Relaxed), self.count_unconfirmed_bytes().await);
            if last.replace(state).is_some_and(|earlier| earlier != state) {
                moved_at = Instant::now();
            } else if moved_at.elapsed() >= silence {
                return None;
            }
        }
    }

    /// The bytes that are written and have not reached the other machine. Asking the socket itself would need
    /// unsafe code.
    async fn count_unconfirmed_bytes(&self) -> Option<u64> {
        let inode = std::num::NonZeroU64::new(self.inode.load(Ordering::Relaxed))?.to_string();
        for path in ["/proc/self/net/tcp", "/proc/self/net/tcp6"] {
            let table = tokio::fs::read_to_string(path).await.ok()?;
            // The fifth column is `tx_queue:rx_queue`, and the tenth is the inode.
            if let Some(row) = table.lines().find(|row| row.split_whitespace().nth(9) == Some(inode.as_str()))
            {
                return u64::from_str_radix(row.split_whitespace().nth(4)?.split_once(':')?.0, 16).ok();
            }
        }
        None
    }
}

struct CountedReader {
    reader: OwnedReadHalf,
    traffic: Arc<Traffic>,
}

impl AsyncRead for CountedReader {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let result = Pin::new(&mut self.reader).poll_read(context, buffer);
        self.traffic.received_bytes.fetch_add((buffer.filled().len() - before) as u64, Ordering::Relaxed);
        result
    }
}
