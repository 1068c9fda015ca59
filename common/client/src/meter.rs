//! The progress line of a command that handles many transactions.

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use sorcha_cli::progress::AFTER;

/// A progress line on standard error that appears after a second, and is removed when this is dropped.
pub struct Meter(ProgressBar);

impl Meter {
    /// `unit` follows the count, as in "lines checked". With a `total`, the line has a bar and the time left.
    pub fn start(is_shown: bool, unit: &'static str, total: Option<u64>) -> Self {
        let template = match total {
            Some(_) => "{bar:20} {human_pos}/{human_len} {msg}, {eta} left",
            None => "{spinner} {human_pos} {msg} ({elapsed})",
        };
        let target = if is_shown { ProgressDrawTarget::stderr() } else { ProgressDrawTarget::hidden() };
        let style = ProgressStyle::with_template(template).expect("a fixed template");
        Self(ProgressBar::with_draw_target(total, target).with_style(style).with_message(unit))
    }

    /// Shows how many are done.
    pub fn set(&self, count: u64) {
        if self.0.elapsed() > AFTER {
            self.0.set_position(count);
        }
    }

    /// Removes the line while `print` writes a message.
    pub fn suspend<T>(&self, print: impl FnOnce() -> T) -> T {
        self.0.suspend(print)
    }
}

impl Drop for Meter {
    fn drop(&mut self) {
        self.0.finish_and_clear();
    }
}
