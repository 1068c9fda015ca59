//! Shows how far a long command is: on a terminal in one line, elsewhere with a line now and then.

use std::cell::Cell;
use std::io::{IsTerminal as _, Write as _};
use std::time::{Duration, Instant};

use indicatif::ProgressBar;
use sorcha_cli::progress::{AFTER, spinner};

/// Between two lines in a log.
const LINE_INTERVAL: Duration = Duration::from_secs(10);

thread_local! {
    static IS_HIDDEN: Cell<bool> = const { Cell::new(false) };
}

/// Shows no progress of the work on this thread. Within a peer, standard error is the log, which may be JSON.
pub(crate) fn hide_on_this_thread() {
    IS_HIDDEN.set(true);
}

/// The line ends when this is dropped.
pub(crate) struct Progress {
    bar: Option<ProgressBar>,
    /// The start, and then the time of the last line.
    since: Instant,
}

impl Progress {
    pub(crate) fn start() -> Self {
        Self { bar: None, since: Instant::now() }
    }

    pub(crate) fn show(&mut self, message: &str) {
        if IS_HIDDEN.get() {
            return;
        }
        if !std::io::stderr().is_terminal() {
            if self.since.elapsed() >= LINE_INTERVAL {
                self.since = Instant::now();
                let _lost = writeln!(std::io::stderr(), "{message}");
            }
        } else if self.since.elapsed() >= AFTER {
            self.bar.get_or_insert_with(|| spinner(message)).set_message(message.to_owned());
        }
    }
}
