//! Simulates a long-distance connection on one machine: a TCP relay that forwards data to a peer after a
//! delay.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Result;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::time::Instant;

const PIECE_BYTES: usize = 64 * 1024;
/// Maximum pieces in flight in one direction: more than any flow-control window allows.
const PIECES_MAX: usize = 4096;

/// Starts a relay to `to` and returns its listening address. It runs until the process ends.
pub(crate) async fn relay(to: String, delay: Duration) -> Result<SocketAddr> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let at = listener.local_addr()?;
    tokio::spawn(async move {
        while let Ok((near, _)) = listener.accept().await {
            let to = to.clone();
            tokio::spawn(async move {
                // Connecting takes one round trip.
                tokio::time::sleep(delay * 2).await;
                let Ok(far) = TcpStream::connect(to).await else { return };
                if near.set_nodelay(true).is_err() || far.set_nodelay(true).is_err() {
                    return;
                }
                let (near_in, near_out) = near.into_split();
                let (far_in, far_out) = far.into_split();
                tokio::spawn(carry(near_in, far_out, delay));
                carry(far_in, near_out, delay).await;
            });
        }
    });
    Ok(at)
}

async fn carry(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin + Send + 'static,
    delay: Duration,
) {
    let (sender, mut pieces) = mpsc::channel::<(Instant, Vec<u8>)>(PIECES_MAX);
    let out = tokio::spawn(async move {
        while let Some((at, bytes)) = pieces.recv().await {
            tokio::time::sleep_until(at).await;
            if to.write_all(&bytes).await.is_err() {
                return;
            }
        }
        let _gone = to.shutdown().await;
    });
    let mut buffer = vec![0; PIECE_BYTES];
    while let Ok(read @ 1..) = from.read(&mut buffer).await {
        if sender.send((Instant::now() + delay, buffer[..read].to_vec())).await.is_err() {
            break;
        }
    }
    drop(sender);
    let _ended = out.await;
}
