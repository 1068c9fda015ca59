//! What an owner of private registers does: it signs the changes that people ask for, and keeps its declarations valid.
//!
//! The core verifies, stores and spreads the declarations (docs/internals/registers.md).

mod change;
mod editor;
mod upkeep;

pub use change::{RegisterChange, RegisterError};
pub use sorcha_registers::Role;
pub(crate) use upkeep::keep_up;
