//! Opens a TCP connection through two NATs: both sides connect to each other at the same time (RFC 9293 §
//! 3.5, RFC 5128 § 3.4).
//!
//! A side's SYN opens its own NAT for the SYN of the remote side. Unless the two SYNs cross, one of them
//! arrives early:
//!
//! | the remote NAT | the connection opens because |
//! |---|---|
//! | drops the early SYN | the socket still waits when the late SYN arrives, and answers it |
//! | forwards it | the remote side also listens on its port |
//! | resets it, which closes the sender's NAT again | the sender connects again. If both NATs reset, two SYNs have to cross |
//!
//! Only one connection can exist between two ports, so both sides always end up with the same one.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::shared_port::bind_reusable;

/// From the first SYN until the attempt fails. Linux repeats an unanswered SYN at most once a second.
const OPEN_TIMEOUT: Duration = Duration::from_secs(5);
/// The pauses between a reset and the next connect. They are few, because another peer has chosen the
/// address. Guess: the first covers an error in the timing, and the last a busy remote peer.
const RETRY_PAUSES: [Duration; 3] =
    [Duration::from_millis(100), Duration::from_millis(400), Duration::from_millis(1500)];
/// Accepted connections that no attempt has claimed; a further one closes the oldest. Guess: more than the
/// attempts at a time.
const UNCLAIMED_MAX: usize = 16;

/// Makes simultaneous opens. A port listens only while an attempt uses it.
#[derive(Debug, Default)]
pub(crate) struct SimultaneousOpener {
    /// At most one for each attempt in progress.
    listeners: Mutex<BTreeMap<SocketAddr, Weak<SharedListener>>>,
}

impl SimultaneousOpener {
    /// Accepts a connection from `remote` at once, and starts to connect to it after `delay`.
    pub(crate) async fn open(
        &self,
        local: SocketAddr,
        remote: SocketAddr,
        delay: Duration,
    ) -> io::Result<TcpStream> {
        let listener = self.listen(local)?;
        let opening = async {
            tokio::select! {
                Some(tcp) = connect_with_retries(local, remote, delay) => Ok(tcp),
                accepted = listener.accept_from(remote) => accepted,
            }
        };
        let tcp = timeout(delay + OPEN_TIMEOUT, opening).await??;
        tcp.set_nodelay(true)?;
        // After a plain close on a dead path, the kernel would keep the connection for minutes, and refuse a
        // new one between these ports.
        tcp.set_zero_linger()?;
        Ok(tcp)
    }

    fn listen(&self, local: SocketAddr) -> io::Result<Arc<SharedListener>> {
        let mut listeners = self.listeners.lock();
        listeners.retain(|_, listener| listener.strong_count() > 0);
        if let Some(listener) = listeners.get(&local).and_then(Weak::upgrade) {
            return Ok(listener);
        }
        let socket = bind_reusable(local)?.listen(UNCLAIMED_MAX as u32)?;
        let listener =
            Arc::new(SharedListener { socket, unclaimed: Mutex::default(), accepted: Notify::new() });
        listeners.insert(local, Arc::downgrade(&listener));
        Ok(listener)
    }
}

/// `None` if every connect has failed. A connect also fails if the listener has the connection already.
async fn connect_with_retries(local: SocketAddr, remote: SocketAddr, delay: Duration) -> Option<TcpStream> {
    for pause in std::iter::once(delay).chain(RETRY_PAUSES) {
        sleep(pause).await;
        match async { bind_reusable(local)?.connect(remote).await }.await {
            Ok(tcp) => return Some(tcp),
            Err(error) => tracing::debug!(%remote, %error, "a connect through a NAT failed"),
        }
    }
    None
}

/// The listener of all attempts from one port. With a listener for each, Linux would give a connection to any
/// of them.
#[derive(Debug)]
struct SharedListener {
    socket: TcpListener,
    unclaimed: Mutex<VecDeque<(TcpStream, SocketAddr)>>,
    /// Notified when a connection is added to `unclaimed`.
    accepted: Notify,
}

impl SharedListener {
    /// Waits for the connection of `remote`, and leaves other connections to the other attempts.
    async fn accept_from(&self, remote: SocketAddr) -> io::Result<TcpStream> {
        loop {
            let accepted_elsewhere = self.accepted.notified();
            if let Some(tcp) = self.claim(remote) {
                return Ok(tcp);
            }
            tokio::select! {
                connection = self.socket.accept() => self.add_unclaimed(connection?),
                () = accepted_elsewhere => {}
            }
        }
    }

    fn claim(&self, remote: SocketAddr) -> Option<TcpStream> {
        let mut unclaimed = self.unclaimed.lock();
        let index = unclaimed.iter().rposition(|(_, source)| *source == remote)?;
        unclaimed.remove(index).map(|(tcp, _)| tcp)
    }

    fn add_unclaimed(&self, connection: (TcpStream, SocketAddr)) {
        let mut unclaimed = self.unclaimed.lock();
        if unclaimed.len() == UNCLAIMED_MAX {
            unclaimed.pop_front();
        }
        unclaimed.push_back(connection);
        self.accepted.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpSocket;

    use super::*;

    /// A delay after which a side connects too late to matter.
    const NEVER: Duration = Duration::from_secs(60);

    /// The socket keeps the port from other tests. It does not listen, so a SYN is reset.
    fn reserve_port() -> (SocketAddr, TcpSocket) {
        let socket = bind_reusable(SocketAddr::from(([127, 0, 0, 1], 0))).unwrap();
        (socket.local_addr().unwrap(), socket)
    }

    #[tokio::test]
    async fn a_syn_that_was_reset_is_sent_again() {
        let (early, _early) = reserve_port();
        let (late, _late) = reserve_port();
        let opener = SimultaneousOpener::default();
        let (connected, accepted) = tokio::join!(opener.open(early, late, Duration::ZERO), async {
            sleep(RETRY_PAUSES[0] / 2).await;
            opener.open(late, early, NEVER).await
        });
        let connected = connected.unwrap();
        let accepted = accepted.unwrap();
        assert_eq!(connected.peer_addr().unwrap(), late);
        assert_eq!(accepted.peer_addr().unwrap(), early);
    }

    #[tokio::test]
    async fn attempts_from_one_port_each_get_their_own_connection() {
        let (own, _own) = reserve_port();
        let (paris, _paris) = reserve_port();
        let (rome, _rome) = reserve_port();
        let opener = SimultaneousOpener::default();
        let (from_paris, from_rome, _connections) =
            tokio::join!(opener.open(own, paris, NEVER), opener.open(own, rome, NEVER), async {
                let stranger = TcpStream::connect(own).await.unwrap();
                let rome = opener.open(rome, own, Duration::ZERO).await.unwrap();
                [stranger, rome, opener.open(paris, own, Duration::ZERO).await.unwrap()]
            });
        assert_eq!(from_paris.unwrap().peer_addr().unwrap(), paris);
        assert_eq!(from_rome.unwrap().peer_addr().unwrap(), rome);
        assert!(TcpStream::connect(own).await.is_err(), "the port no longer listens");
    }

    #[tokio::test]
    async fn two_ports_connect_again_although_only_one_side_has_closed() {
        let (paris, _paris) = reserve_port();
        let (rome, _rome) = reserve_port();
        let opener = SimultaneousOpener::default();
        let open = || {
            futures::future::try_join(
                opener.open(rome, paris, NEVER),
                opener.open(paris, rome, Duration::ZERO),
            )
        };
        let (_at_rome, at_paris) = open().await.unwrap();
        drop(at_paris);
        open().await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn an_attempt_without_a_remote_side_times_out() {
        let (own, _own) = reserve_port();
        let (absent, _absent) = reserve_port();
        let error = SimultaneousOpener::default().open(own, absent, Duration::ZERO).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
    }
}
