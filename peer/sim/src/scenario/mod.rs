//! The simulator's scenarios. Each sets up a simulated network, applies load and faults, and evaluates the
//! results.

pub mod bulk;
pub mod cell_report;
pub mod cells;
pub mod discovery;
pub mod files;
pub mod matrix;
pub mod reach;
pub mod scripted;
pub mod soak;
mod turnover;
