//! The lines between peers, which tests cut. Each peer advertises a port that forwards to its own.
//!
//! A cut line stalls every connection from or to its peer, as an outage does; the peer and its local API keep
//! running.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use sorcha_e2e::rest::runtime;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinHandle, JoinSet};

/// How often a stalled connection looks whether its line is back.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The line of one peer.
#[derive(Debug, Default)]
pub(crate) struct Line {
    pub(crate) is_cut: AtomicBool,
    /// The peer's process, by which its outgoing connections are recognised.
    pub(crate) process: AtomicU32,
}

/// The advertised port of one peer; dropping it closes the port and its connections.
pub(crate) struct Forwarder {
    pub(crate) address: String,
    task: JoinHandle<()>,
}

impl Forwarder {
    /// Forwards to `target`, the address of the peer whose line is `lines[index]`.
    pub(crate) fn start(lines: Vec<Arc<Line>>, index: usize, target: String) -> anyhow::Result<Self> {
        let listener = runtime().block_on(TcpListener::bind("127.0.0.1:0"))?;
        let address = listener.local_addr()?.to_string();
        let task = runtime().spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                connections.spawn(forward(stream, lines.clone(), index, target.clone()));
                while connections.try_join_next().is_some() {}
            }
        });
        Ok(Self { address, task })
    }
}

impl Drop for Forwarder {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn forward(
    mut near: TcpStream,
    lines: Vec<Arc<Line>>,
    index: usize,
    target: String,
) -> std::io::Result<()> {
    let mut far = TcpStream::connect(target).await?;
    near.set_nodelay(true)?;
    far.set_nodelay(true)?;
    let ports = (near.peer_addr()?.port(), near.local_addr()?.port());
    // Looked up only at the first cut, because it reads the kernel's table of all sockets.
    let caller = std::sync::OnceLock::new();
    let is_cut = || {
        let is_cut = |line: &Arc<Line>| line.is_cut.load(Ordering::Relaxed);
        is_cut(&lines[index])
            || lines.iter().any(is_cut)
                && caller.get_or_init(|| find_caller(&lines, ports)).is_some_and(is_cut)
    };
    let (from_near, to_near) = near.split();
    let (from_far, to_far) = far.split();
    tokio::select! {
        ended = copy(from_near, to_far, &is_cut) => ended,
        ended = copy(from_far, to_near, &is_cut) => ended,
    }
}

async fn copy(
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    is_cut: &impl Fn() -> bool,
) -> std::io::Result<()> {
    let mut bytes = vec![0; 64 << 10];
    loop {
        let length = from.read(&mut bytes).await?;
        while is_cut() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        if length == 0 {
            return Ok(());
        }
        to.write_all(&bytes[..length]).await?;
    }
}

/// The line of the process that owns the connection between two loopback ports.
fn find_caller(lines: &[Arc<Line>], (from, to): (u16, u16)) -> Option<&Arc<Line>> {
    let from = format!(":{from:04X}");
    let to = format!(":{to:04X}");
    // The columns are the number, the local and the remote address, six more, and the inode (proc_net(5)).
    let socket = std::fs::read_to_string("/proc/net/tcp").ok()?.lines().find_map(|row| {
        let columns: Vec<&str> = row.split_whitespace().collect();
        let inode = columns.get(9)?;
        (columns[1].ends_with(&from) && columns[2].ends_with(&to)).then(|| format!("socket:[{inode}]"))
    })?;
    lines.iter().find(|line| {
        let files = std::fs::read_dir(format!("/proc/{}/fd", line.process.load(Ordering::Relaxed)));
        files
            .into_iter()
            .flatten()
            .flatten()
            .any(|file| std::fs::read_link(file.path()).is_ok_and(|link| link.as_os_str() == &*socket))
    })
}
