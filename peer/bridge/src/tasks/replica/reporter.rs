//! Reports a replica's progress to the home. A fork is reported immediately. A new height is reported at most
//! four times per heartbeat interval.

use std::time::Instant;

use crate::network::messages::{NoteContent, Progress};
use crate::registers::agreement::Chain;
use crate::tasks::context::RegisterContext;

#[derive(Default)]
pub(super) struct ProgressReporter {
    attempted_at: Option<Instant>,
    /// `None` if the last attempt has failed.
    reported: Option<Progress>,
}

impl ProgressReporter {
    pub(super) async fn report(&mut self, context: &RegisterContext, chain: Chain) {
        let Chain { height, fork, cause } = chain;
        let RegisterContext { bridge, register, channel } = context;
        let has_paused = self.attempted_at.is_none_or(|at| at.elapsed() > bridge.config.heartbeat / 4);
        if !self.reported.as_ref().map_or(has_paused, |last| {
            (last.fork, last.cause) != (fork, cause) || last.height != height && has_paused
        }) {
            return;
        }
        let progress = Progress { home: context.home().to_owned(), height, fork, cause };
        let published = bridge.publish_note(channel, NoteContent::Progress(progress.clone())).await;
        let published = published
            .map_err(|error| format!("cannot report this copy's progress to the register's home: {error}"));
        self.attempted_at = Some(Instant::now());
        self.reported = register.warn_of("notes", published).map(|()| progress);
    }
}
