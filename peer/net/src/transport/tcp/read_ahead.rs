//! A TCP connection that reads ahead while much data arrives. rustls reads 4 KiB at a time, which costs a
//! system call each.
//!
//! The buffer exists only while it holds data, because a peer has hundreds of idle links.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_util::io::poll_read_buf;

use crate::transport::progress::Progress;

/// Two TLS records; the largest size that jemalloc serves from a thread's cache.
const READ_AHEAD_BYTES: usize = 32 * 1024;

#[derive(Debug)]
pub(crate) struct ReadAhead {
    pub(crate) tcp: TcpStream,
    /// Read from `tcp`, and not yet by the caller.
    ahead: Bytes,
    /// The last read of `tcp` filled its buffer, so more is probably waiting.
    is_busy: bool,
    /// Weak, so that a link stops reading the clock once its dial has ended.
    progress: Weak<Progress>,
}

impl ReadAhead {
    pub(crate) const fn new(tcp: TcpStream) -> Self {
        Self { tcp, ahead: Bytes::new(), is_busy: false, progress: Weak::new() }
    }

    /// A connection that records each read in `progress`.
    pub(crate) fn watched(tcp: TcpStream, progress: &Arc<Progress>) -> Self {
        Self { progress: Arc::downgrade(progress), ..Self::new(tcp) }
    }

    fn record_progress(&self) {
        if let Some(progress) = self.progress.upgrade() {
            progress.record();
        }
    }
}

impl AsyncRead for ReadAhead {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.ahead.is_empty() {
            if !std::mem::take(&mut self.is_busy) {
                ready!(Pin::new(&mut self.tcp).poll_read(context, buffer))?;
                self.record_progress();
                self.is_busy = buffer.remaining() == 0;
                return Poll::Ready(Ok(()));
            }
            let mut ahead = BytesMut::with_capacity(READ_AHEAD_BYTES);
            let read = ready!(poll_read_buf(Pin::new(&mut self.tcp), context, &mut ahead))?;
            self.record_progress();
            self.ahead = ahead.freeze();
            self.is_busy = read == READ_AHEAD_BYTES;
        }
        let length = self.ahead.len().min(buffer.remaining());
        // Splitting off the last part leaves an empty value without the allocation.
        buffer.put_slice(&self.ahead.split_to(length));
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for ReadAhead {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.tcp).poll_write(context, data)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.tcp).poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.tcp.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tcp).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tcp).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn small_reads_get_all_bytes_in_order_and_then_the_end() {
        for length in [0, 100, 4096, 4096 + READ_AHEAD_BYTES, 300_001] {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let mut sender = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
            let mut reader = ReadAhead::new(listener.accept().await.unwrap().0);
            let sent: Vec<u8> = (0..length).map(|at| (at % 251) as u8).collect();
            let send = async {
                sender.write_all(&sent).await.unwrap();
                sender.shutdown().await.unwrap();
            };
            let mut received = Vec::new();
            let mut part = [0; 4096];
            let mut has_read_ahead = false;
            let receive = async {
                while let read @ 1.. = reader.read(&mut part).await.unwrap() {
                    received.extend_from_slice(&part[..read]);
                    has_read_ahead |= !reader.ahead.is_empty();
                }
            };
            tokio::join!(send, receive);
            assert!(received == sent, "{length} bytes");
            assert_eq!(has_read_ahead, length > part.len(), "{length} bytes");
        }
    }
}
