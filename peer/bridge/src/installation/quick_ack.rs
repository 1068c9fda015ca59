//! A TCP connection that acknowledges the beginning of an answer at once.
//!
//! A server that writes HTTP headers and body separately, without `TCP_NODELAY`, holds the body back until
//! the headers are acknowledged (RFC 9293, § 3.7.4). Linux delays that acknowledgement by 40 ms, which would
//! limit the bridge to copying about ten dockets a second.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use hyper::rt::{Read, ReadBufCursor, Write};
use hyper_util::client::legacy::connect::{Connected, Connection};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;

/// A connection for hyper's client.
#[derive(Debug)]
pub(crate) struct QuickAck(pub(crate) TokioIo<TcpStream>);

impl Connection for QuickAck {
    fn connected(&self) -> Connected {
        self.0.connected()
    }
}

impl Read for QuickAck {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(context, buffer)
    }
}

impl Write for QuickAck {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.0).poll_write(context, bytes);
        // A write switches the option off again (tcp(7)). Without it the connection is only slower.
        #[cfg(target_os = "linux")]
        let _unsupported = self.0.inner().set_quickack(true);
        written
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(context)
    }
}
