//! Shows a progress line on a terminal while a command waits for more than a second.

use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};

use crate::console::is_dumb_terminal;

/// Waits up to this long show no progress.
pub const AFTER: Duration = Duration::from_secs(1);
/// Interval at which the line is redrawn.
const TICK: Duration = Duration::from_millis(120);

/// Waits for `work`, and shows `message` meanwhile. Removes the line before it returns.
pub async fn shown<T>(message: &str, work: impl Future<Output = T>) -> T {
    tokio::pin!(work);
    if is_dumb_terminal() {
        return work.await;
    }
    if let Ok(done) = tokio::time::timeout(AFTER, &mut work).await {
        return done;
    }
    let bar = spinner(message);
    let done = work.await;
    bar.finish_and_clear();
    done
}

/// Starts a line with a spinner, `message` and the time that has passed.
pub fn spinner(message: &str) -> ProgressBar {
    // indicatif draws on standard error, and only if that is a terminal.
    let bar = ProgressBar::new_spinner().with_message(crate::escape::text(message));
    bar.set_style(ProgressStyle::with_template("{spinner} {msg} ({elapsed})").expect("a fixed template"));
    bar.enable_steady_tick(TICK);
    bar
}
