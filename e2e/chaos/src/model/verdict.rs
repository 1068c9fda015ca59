//! The result of checking one promise.

use std::collections::BTreeMap;

/// The violations that a verdict describes. One fault often breaks a promise for hundreds of orders.
const VIOLATIONS_MAX: usize = 10;
/// The characters of a message, which may quote a program's output.
const MESSAGE_CHARACTERS_MAX: usize = 1_000;

/// The name of a documented exception to a promise.
pub(crate) type Excuse = &'static str;

/// The excuse for the known faults of released programs.
pub(super) const RELEASED: Excuse = "an earlier release";

/// How a promise, or one part of it, has fared.
#[derive(Debug, Clone)]
pub(crate) struct Verdict {
    pub(crate) promise: &'static str,
    /// The cases that held or broke the promise. Excused cases do not count.
    pub(crate) checked: usize,
    /// What a case is, in the plural.
    pub(crate) unit: &'static str,
    pub(crate) excused: BTreeMap<Excuse, usize>,
    pub(crate) broken: usize,
    /// The first few of the broken cases.
    pub(crate) violations: Vec<Violation>,
}

/// A case that breaks a promise.
#[derive(Debug, Clone)]
pub(crate) struct Violation {
    pub(crate) at_ms: u64,
    /// One line without control characters.
    pub(crate) message: String,
}

impl Verdict {
    pub(super) fn new(promise: &'static str, unit: &'static str) -> Self {
        Self { promise, checked: 0, unit, excused: BTreeMap::new(), broken: 0, violations: Vec::new() }
    }

    /// Counts a case that holds the promise.
    pub(super) fn pass(&mut self) {
        self.checked += 1;
    }

    /// Counts a case that the promise does not cover.
    pub(super) fn excuse(&mut self, excuse: Excuse) {
        *self.excused.entry(excuse).or_default() += 1;
    }

    /// Counts a case that breaks the promise.
    pub(super) fn fail(&mut self, at_ms: u64, message: &str) {
        self.checked += 1;
        self.broken += 1;
        if self.violations.len() < VIOLATIONS_MAX {
            let printable = message.chars().map(|c| if c.is_control() { ' ' } else { c });
            self.violations
                .push(Violation { at_ms, message: printable.take(MESSAGE_CHARACTERS_MAX).collect() });
        }
    }
}
