//! What a peer does as an owner of private registers, series of transactions that only their members get. It signs the changes that people
//! ask for as new declarations (the history of a register's members and roles), and keeps its declarations valid.
//!
//! The core verifies, stores and spreads the declarations (docs/internals/registers.md).

mod change;
mod editor;
mod upkeep;

pub use change::{RegisterChange, RegisterError};
pub use sorcha_registers::Role;
pub(crate) use upkeep::keep_up;
