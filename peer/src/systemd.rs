//! Tells systemd the state of the peer, for a service with `Type=notify` (sd_notify(3)). Without systemd
//! nothing happens.
//!
//! Own code, because the crate sd-notify cannot reach a socket in the abstract namespace.

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

/// Between two requests for more time (guess).
const EXTEND_INTERVAL: Duration = Duration::from_secs(5);
/// The time that each request asks for. Many intervals, because a repair can keep the machine busy (guess).
const EXTEND_BY: Duration = Duration::from_secs(90);
/// A full socket must not hold up the peer (guess).
const SEND_TIMEOUT: Duration = Duration::from_secs(5);

/// The peer serves: its start has ended.
pub(crate) fn notify_ready() {
    notify("READY=1\nSTATUS=\n");
}

/// The peer has begun to stop, and ends within `deadline`, which may exceed the unit's `TimeoutStopSec=`.
pub(crate) fn notify_stopping(deadline: Duration) {
    notify(&format!("STOPPING=1\nEXTEND_TIMEOUT_USEC={}\n", (deadline + EXTEND_INTERVAL).as_micros()));
}

/// Does a part of the start that may take any time. systemd would kill the peer after 90 s, and the work
/// would begin again for ever.
pub(crate) async fn extend_start<T>(status: &str, work: impl Future<Output = T>) -> T {
    let mut work = std::pin::pin!(work);
    loop {
        notify(&format!("STATUS={status}\nEXTEND_TIMEOUT_USEC={}\n", EXTEND_BY.as_micros()));
        if let Ok(result) = tokio::time::timeout(EXTEND_INTERVAL, &mut work).await {
            return result;
        }
    }
}

fn notify(message: &str) {
    let Some(socket) = std::env::var_os("NOTIFY_SOCKET").filter(|socket| !socket.is_empty()) else { return };
    if let Err(error) = send(&socket, message) {
        tracing::warn!("cannot notify systemd at {}: {error}", socket.display());
    }
}

fn send(socket: &OsStr, message: &str) -> io::Result<()> {
    let address = match socket.as_bytes() {
        #[cfg(target_os = "linux")]
        [b'@', name @ ..] => <SocketAddr as std::os::linux::net::SocketAddrExt>::from_abstract_name(name)?,
        _ => SocketAddr::from_pathname(socket)?,
    };
    let sender = UnixDatagram::unbound()?;
    sender.set_write_timeout(Some(SEND_TIMEOUT))?;
    sender.send_to_addr(message.as_bytes(), &address).map(drop)
}
