//! Runs the backup writer of the setting `backup.to` beside the peer.
//!
//! The writer has its own thread and runtime. A volume that hangs then blocks none of the peer's threads, and
//! a panic ends only the writer, whose backup the peer then reports as overdue.

use std::io::{self, Write};
use std::time::Duration;

use sorcha_cli::runtime::block_on;
use sorcha_cli::{Console, Failure, Format};
use sorcha_client::{Client, PeerConnector};
use sorcha_peer_api::grpc::backup::BackupService;
use sorcha_settings::BackupSection;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

/// The buffer of a connection between the writer and the peer, in each direction. Guess: as large as that of
/// a socket.
const BUFFER_BYTES: usize = 256 * 1024;
/// As for the main thread, on which `backup write` runs.
const STACK_BYTES: usize = 8 * 1024 * 1024;

/// Connects the writer to the peer in memory, so that it needs neither a port nor a token.
struct OwnPeer {
    service: BackupService,
    runtime: Handle,
}

impl PeerConnector for OwnPeer {
    fn output(&self) -> Format {
        Format::Table
    }

    fn timeout(&self) -> Option<Duration> {
        None
    }

    fn options(&self) -> String {
        String::new()
    }

    async fn connect(&self) -> Result<Client, Failure> {
        let (writer_end, peer_end) = tokio::io::duplex(BUFFER_BYTES);
        self.runtime.spawn(self.service.clone().serve_own_writer(peer_end));
        sorcha_backup::connect_over(writer_end).await
    }
}

/// Passes each complete line to a function that logs it.
struct LogLines {
    log: fn(&str),
    unfinished: Vec<u8>,
}

impl Write for LogLines {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        for byte in bytes {
            if *byte == b'\n' {
                (self.log)(&String::from_utf8_lossy(&std::mem::take(&mut self.unfinished)));
            } else {
                self.unfinished.push(*byte);
            }
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Starts the writer, which ends when `stopping` is cancelled. Nothing waits for it, because a writer may be
/// killed at any moment. The peer outlives a panic of the writer: it can work without a backup, and reports
/// the backup once that is stale.
pub(super) fn spawn_writer(settings: BackupSection, service: BackupService, stopping: CancellationToken) {
    let peer = OwnPeer { service, runtime: Handle::current() };
    let write = move || {
        let mut runs = LogLines { log: |line| tracing::debug!("{line}"), unfinished: Vec::new() };
        let mut faults = LogLines { log: |line| tracing::warn!("{line}"), unfinished: Vec::new() };
        let mut console = Console::plain("backup", &mut runs, &mut faults);
        let writing = Box::pin(sorcha_backup::write_configured(&peer, &settings, &mut console));
        if let Err(error) = block_on(async { stopping.run_until_cancelled(writing).await.unwrap_or(Ok(())) })
        {
            tracing::error!("the backup writer has ended: {error}");
        }
    };
    if let Err(error) =
        std::thread::Builder::new().name("backup".to_owned()).stack_size(STACK_BYTES).spawn(write)
    {
        tracing::error!("the backup writer cannot start: {error}");
    }
}
