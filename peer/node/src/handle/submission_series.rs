//! Keeps a caller's submissions in order when one of them has to be retried.

use std::sync::{Arc, OnceLock};

use sorcha_peer_core::event::SubmitRefused;

/// Ties together submissions that are numbered in the order in which they are queued. After a temporary
/// refusal of one, the driver refuses those that it has yet to start, because they would overtake the retry.
/// Clones stand for the same series.
#[derive(Debug, Clone, Default)]
pub struct SubmissionSeries(Arc<OnceLock<SubmitRefused>>);

impl SubmissionSeries {
    /// Ends the series if the refusal is temporary.
    pub(crate) fn note_refusal(&self, refused: &SubmitRefused) {
        if refused.is_temporary() {
            self.0.get_or_init(|| refused.clone());
        }
    }

    /// The refusal that has ended the series.
    pub(crate) fn refusal(&self) -> Option<&SubmitRefused> {
        self.0.get()
    }
}
