//! Problems of a configuration, each with its key and a message that says what to do.

use std::fmt;

pub use sorcha_settings::Origin;

/// A problem of one setting or of the whole file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// The key, such as `listen.peer`; empty for the whole file.
    pub key: String,
    /// As a sentence without the key.
    pub message: String,
    /// Where the value comes from.
    pub origin: Origin,
}

impl Problem {
    pub(crate) fn new(key: &str, origin: Origin, message: impl Into<String>) -> Self {
        Self { key: key.to_owned(), message: message.into(), origin }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.key.is_empty() {
            write!(f, "{}: ", self.key)?;
        }
        f.write_str(&self.message)?;
        match &self.origin {
            Origin::Line(line) => write!(f, " (line {line})"),
            Origin::Environment(variable) => write!(f, " (from the environment's {variable})"),
            Origin::Nowhere => Ok(()),
        }
    }
}

/// All problems, in the order of the file. Displayed one per line.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub struct Problems(Vec<Problem>);

impl Problems {
    pub(crate) fn new(mut problems: Vec<Problem>) -> Self {
        problems.sort_by_key(|problem| match problem.origin {
            Origin::Line(line) => line,
            _ => u64::MAX,
        });
        Self(problems)
    }

    /// Iterates over the problems.
    pub fn iter(&self) -> impl Iterator<Item = &Problem> {
        self.0.iter()
    }

    pub(crate) fn without_lines(mut self) -> Self {
        self.0.iter_mut().for_each(|problem| problem.origin = Origin::Nowhere);
        self
    }
}

impl fmt::Display for Problems {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let lines: Vec<String> = self.0.iter().map(ToString::to_string).collect();
        f.write_str(&lines.join("\n"))
    }
}
