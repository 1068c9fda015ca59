//! Lets a long transfer continue after its peer was busy, has restarted, or has lost the connection.

use std::error::Error as _;
use std::time::Duration;

use sorcha_cli::Failure;
use tokio::time::Instant;
use tonic::{Code, Status};

use crate::client::{Client, PeerConnector};

/// How long a transfer retries without any progress, unless `--timeout` is given: as the client libraries.
const RETRY_TIME_DEFAULT: Duration = Duration::from_secs(60);
/// First and longest pause between attempts. Guess: a peer restarts within a second or two.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// Why a stream has ended before its work was done.
#[derive(Debug)]
pub(crate) enum StreamError {
    /// The peer is at a limit, or its disk is full.
    Busy(Failure),
    /// The peer has stopped, or does not answer.
    Broken(Failure),
    /// Another attempt would fail too.
    Final(Failure),
}

impl StreamError {
    /// Classifies the status with which a call has failed.
    pub(crate) fn from_status(client: &Client, status: &Status) -> Self {
        let failure = client.failure(status);
        match status.code() {
            // Only the status of a broken connection has a source.
            _ if status.source().is_some() => Self::Broken(failure),
            Code::Unavailable | Code::DeadlineExceeded => Self::Broken(failure),
            Code::ResourceExhausted => Self::Busy(failure),
            _ => Self::Final(failure),
        }
    }
}

impl From<Failure> for StreamError {
    fn from(failure: Failure) -> Self {
        Self::Final(failure)
    }
}

/// The backoff of one transfer.
#[derive(Debug, Default)]
pub(crate) struct Retries {
    /// The progress of the transfer at its last failure.
    progress: u64,
    /// When the transfer first failed with that progress.
    failing_since: Option<Instant>,
    pause: Duration,
}

impl Retries {
    /// Records a failure. `progress` is any count that grows with the transfer. Returns whether this is the
    /// first failure since the transfer has made progress.
    pub(crate) fn note_failure(&mut self, progress: u64) -> bool {
        let is_first = self.failing_since.is_none() || progress != self.progress;
        if is_first {
            *self = Self { progress, failing_since: Some(Instant::now()), pause: PAUSE_MIN };
        }
        is_first
    }

    /// Pauses before the next attempt. Returns `false` if the transfer has failed for too long.
    pub(crate) async fn pause(&mut self, connector: &impl PeerConnector) -> bool {
        let limit = connector.timeout().unwrap_or(RETRY_TIME_DEFAULT);
        if self.failing_since.is_some_and(|since| since.elapsed() >= limit) {
            return false;
        }
        tokio::time::sleep(self.pause).await;
        self.pause = (2 * self.pause).min(PAUSE_MAX);
        true
    }

    /// Connects to the peer with this URI again. Behind a load balancer, another peer may answer first.
    /// `None`: the transfer has failed for too long.
    pub(crate) async fn reconnect(&mut self, connector: &impl PeerConnector, uri: &str) -> Option<Client> {
        while self.pause(connector).await {
            if let Ok(client) = connector.connect().await
                && client.own_uri().await.is_ok_and(|answering| answering == uri)
            {
                return Some(client);
            }
        }
        None
    }
}

/// The same kind of failure, and thus the same exit code, with another message.
pub(crate) fn reword(failure: Failure, to_message: impl FnOnce(String) -> String) -> Failure {
    match failure {
        Failure::Failed(cause) => Failure::Failed(to_message(cause)),
        Failure::Usage(cause) => Failure::Usage(to_message(cause)),
        Failure::Unreachable(cause) => Failure::Unreachable(to_message(cause)),
        Failure::Refused(cause) => Failure::Refused(to_message(cause)),
        Failure::TimedOut(cause) => Failure::TimedOut(to_message(cause)),
        Failure::Interrupted(cause) => Failure::Interrupted(to_message(cause)),
        Failure::OutputClosed => Failure::OutputClosed,
    }
}
