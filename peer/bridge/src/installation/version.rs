//! Remembers whether Sorcha is newer than the commit that the bridge was tested with. The bridge infers this
//! from Sorcha's answers.

use std::sync::OnceLock;

const TESTED_COMMIT: &str = "2ad09eb";

/// What Sorcha's answers have shown about its version since the bridge started.
#[derive(Default)]
pub(super) struct SorchaVersion {
    warning: OnceLock<String>,
}

impl SorchaVersion {
    /// Records an answer that the tested commit does not give. `evidence` describes it to the user.
    pub(super) fn mark_later(&self, evidence: &str) {
        self.warning.get_or_init(|| {
            let warning = format!(
                "this Sorcha is newer than commit {TESTED_COMMIT}, which the bridge was tested with ({evidence}). Workflows at copies \
                 and replacing a home may not work: see docs/guides/sorcha.md#later-versions-of-sorcha"
            );
            tracing::warn!("{warning}");
            warning
        });
    }

    pub(super) fn is_later(&self) -> bool {
        self.warning.get().is_some()
    }

    pub(super) fn warning(&self) -> Option<String> {
        self.warning.get().cloned()
    }
}
