//! What a caller passes to `NodeHandle::submit_for`.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use sorcha_peer_core::event::{Privacy, SubmitRefused};
use sorcha_peer_core::headers::Headers;

use super::serving::SubmissionKey;

/// A transaction to submit, with the caller's conditions.
#[derive(Debug)]
pub struct NewSubmission {
    pub register: String,
    pub body: Bytes,
    pub headers: Headers,
    pub key: SubmissionKey,
    /// Other peers that the caller will wait for. A private register with fewer other members refuses the submission.
    pub holders_wanted: u32,
    pub privacy: Privacy,
    /// Set if the caller has several submissions in flight whose order matters.
    pub series: Option<SubmissionSeries>,
}

/// Ties together submissions that are numbered in the order in which they are queued. After a temporary refusal of one, the driver refuses
/// those that it has yet to start, because they would overtake the retry. Clones stand for the same series.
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
