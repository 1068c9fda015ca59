//! Checks whether a plan is consistent, from the plan itself.
//!
//! Shares no code with the planner, so that one bug is not made twice. Everything that it finds is a bug of this program, not
//! a mistake of the user, and the plan is not executed.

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
