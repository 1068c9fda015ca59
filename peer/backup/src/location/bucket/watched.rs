//! A connection that fails when it makes no progress. A request itself has no deadline, so an upload may take
//! as long as its line needs.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use hyper_util::client::legacy::connect::{Connected, Connection};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Instant, Sleep, sleep};

/// How long a server may be silent. Guess.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(20);
/// Written bytes still have to leave the kernel. This is their time on the slowest supported line, 32 kbit/s,
/// when four uploads share it.
const TIME_PER_BYTE: Duration = Duration::from_millis(1);
/// The most time that written bytes get: enough for `UNSENT_BYTES_MAX`, the 64 KiB by which the kernel may
/// exceed it, and the bytes in flight.
const DRAIN_TIME_MAX: Duration = Duration::from_secs(128);
/// Without this limit the kernel accepts megabytes at once, and the progress of an upload does not show.
#[cfg(target_os = "linux")]
const UNSENT_BYTES_MAX: u32 = 32 * 1024;

/// One task must both read and write, as hyper does.
#[derive(Debug)]
pub(super) struct Watched<S> {
    stream: S,
    deadline: Pin<Box<Sleep>>,
}

pub(super) type WatchedTcp = TokioIo<Watched<TcpStream>>;

pub(super) fn watch(connection: TokioIo<TcpStream>) -> WatchedTcp {
    #[cfg(target_os = "linux")]
    let _unsupported = socket2::SockRef::from(connection.inner()).set_tcp_notsent_lowat(UNSENT_BYTES_MAX);
    TokioIo::new(Watched::new(connection.into_inner()))
}

impl<S> Watched<S> {
    fn new(stream: S) -> Self {
        Self { stream, deadline: Box::pin(sleep(SILENCE_MAX)) }
    }

    fn note_progress(&mut self, written_bytes: usize) {
        let earliest = Instant::now() + SILENCE_MAX;
        let deadline = self.deadline.deadline().max(earliest) + TIME_PER_BYTE * written_bytes as u32;
        self.deadline.as_mut().reset(deadline.min(earliest + DRAIN_TIME_MAX));
    }

    fn poll_deadline<T>(&mut self, context: &mut Context<'_>) -> Poll<io::Result<T>> {
        ready!(self.deadline.as_mut().poll(context));
        Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, "the server does not respond")))
    }
}

impl Connection for Watched<TcpStream> {
    fn connected(&self) -> Connected {
        self.stream.connected()
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Watched<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match Pin::new(&mut self.stream).poll_read(context, buffer) {
            Poll::Pending => self.poll_deadline(context),
            Poll::Ready(read) => Poll::Ready(read.inspect(|()| self.note_progress(0))),
        }
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Watched<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match Pin::new(&mut self.stream).poll_write(context, bytes) {
            Poll::Pending => self.poll_deadline(context),
            Poll::Ready(written) => Poll::Ready(written.inspect(|length| self.note_progress(*length))),
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_upload_on_the_slowest_line_ends_and_a_silent_server_is_given_up() {
        let (near, mut far) = duplex(100_000);
        let mut connection = Watched::new(near);
        let server = tokio::spawn(async move {
            for _ in 0..1_000 {
                sleep(Duration::from_secs(1)).await;
                far.read_exact(&mut [0; 1_000]).await.unwrap();
            }
            far.write_u8(1).await.unwrap();
            far
        });
        connection.write_all(&vec![0; 1_000_000]).await.unwrap();
        assert_eq!(connection.read_u8().await.unwrap(), 1);

        let _open = server.await.unwrap();
        let began = Instant::now();
        assert_eq!(connection.read_u8().await.unwrap_err().kind(), io::ErrorKind::TimedOut);
        assert!((SILENCE_MAX..=SILENCE_MAX + DRAIN_TIME_MAX).contains(&began.elapsed()));
    }
}
