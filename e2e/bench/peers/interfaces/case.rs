//! What the benchmark times: one feature through one interface.

use std::time::{Duration, Instant};

use anyhow::Result;

use super::trial::Trial;

/// Cases run in this order. Those that read come first, because later ones enlarge the store.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Feature {
    /// Reads the stored transactions of a register, without a cursor.
    Read,
    /// Reads and acknowledges them with a cursor.
    Consume,
    /// Searches them for a text that none has.
    Search,
    /// Gets each body by its id.
    Get,
    Status,
    Members,
    Registers,
    Cursors,
    /// Submits one transaction at a time.
    Submit,
    /// The same with `ack=1`.
    SubmitHeld,
    /// The same in a private register.
    SubmitPrivate,
    SubmitMany,
}

impl Feature {
    /// Whether the size of the bodies matters.
    pub(super) fn has_bodies(self) -> bool {
        !matches!(self, Self::Status | Self::Members | Self::Registers | Self::Cursors)
    }
}

/// How many transactions or calls a case gets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Amount {
    Few,
    Many,
}

/// Handles each body of the trial's input once, and returns the time that this took.
type Run = Box<dyn Fn(&Trial<'_>) -> Result<Duration>>;

pub(super) struct Case {
    pub(super) feature: Feature,
    pub(super) interface: String,
    pub(super) amount: Amount,
    pub(super) run: Run,
}

impl Case {
    pub(super) fn new(
        feature: Feature,
        interface: &str,
        run: impl Fn(&Trial<'_>) -> Result<()> + 'static,
    ) -> Self {
        Self::self_timed(feature, interface, move |trial| {
            let began = Instant::now();
            run(trial).map(|()| began.elapsed())
        })
    }

    /// A case that leaves its preparation out of the time.
    pub(super) fn self_timed(
        feature: Feature,
        interface: &str,
        run: impl Fn(&Trial<'_>) -> Result<Duration> + 'static,
    ) -> Self {
        let is_bulk =
            matches!(feature, Feature::Read | Feature::Consume | Feature::Search | Feature::SubmitMany);
        let amount = if is_bulk { Amount::Many } else { Amount::Few };
        Self { feature, interface: interface.to_owned(), amount, run: Box::new(run) }
    }

    /// For an interface that would take minutes with many transactions.
    pub(super) fn with_few(self) -> Self {
        Self { amount: Amount::Few, ..self }
    }
}
