//! The answers that a link awaits to requests that bypass the core: the reports that describe peers
//! (report.proto), and the sequence numbers that retention has removed.

use parking_lot::Mutex;
use sorcha_peer_core::types::LinkId;
use sorcha_proto::v1;
use tokio::sync::{oneshot, watch};

/// A request for reports, and the link on which it came.
pub type ReportRequest = (LinkId, v1::ReportRequest);

#[derive(Debug, Default)]
pub(super) struct AwaitedAnswers {
    /// Several callers may wait for the next reports.
    pub(super) reports: watch::Sender<v1::Reports>,
    expired: Mutex<Option<oneshot::Sender<Vec<v1::ExpiredRange>>>>,
}

impl AwaitedAnswers {
    /// Replaces an earlier wait.
    pub(super) fn await_expired(&self) -> oneshot::Receiver<Vec<v1::ExpiredRange>> {
        let (sender, answer) = oneshot::channel();
        *self.expired.lock() = Some(sender);
        answer
    }

    /// An answer without a request is dropped.
    pub(super) fn receive_expired(&self, ranges: Vec<v1::ExpiredRange>) {
        if let Some(sender) = self.expired.lock().take() {
            let _timed_out = sender.send(ranges);
        }
    }
}
