//! Checks a finished plan against its manifest and against itself, before the plan is executed.
//!
//! The checks share no code with the planner, so that one bug is not made twice. An inconsistency is a bug of
//! the operator, not a mistake of the user, and the plan is then not executed.

mod file;
mod json;
mod network;
mod pods;
mod processes;

pub use network::check_network;
pub use processes::check_processes;

/// Whether a rule holds, and what is wrong otherwise.
type Rule = (bool, &'static str);

/// Something in a plan that contradicts the manifest or the rest of the plan.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{what}: {message}")]
pub struct Inconsistency {
    /// Object, peer or field.
    pub what: String,
    /// What is wrong, as a sentence.
    pub message: String,
}

impl Inconsistency {
    fn new(what: impl Into<String>, message: impl Into<String>) -> Self {
        Self { what: what.into(), message: message.into() }
    }
}
