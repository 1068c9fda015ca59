//! A problem of a manifest, as loading and validation report it.

use std::fmt;

/// A problem of one field of a manifest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// The field, such as `spec.limits.linksMax`.
    pub path: String,
    /// Line of the text, from 1, if the manifest was read from text.
    pub line: Option<u64>,
    /// What is wrong with which value, and what to do.
    pub message: String,
}

impl Problem {
    /// Without a line.
    pub fn new(path: impl Into<String>, message: impl Into<String>) -> Self {
        Self { path: path.into(), line: None, message: message.into() }
    }

    pub(crate) fn at(line: u64, path: impl Into<String>, message: impl Into<String>) -> Self {
        Self { path: path.into(), line: (line > 0).then_some(line), message: message.into() }
    }

    /// Problems as lines of text, one each.
    pub fn list(problems: &[Self]) -> String {
        problems.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n")
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(line) = self.line {
            write!(out, "line {line}: ")?;
        }
        write!(out, "{}: {}", self.path, self.message)
    }
}
