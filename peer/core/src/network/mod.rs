//! Where peers are and how they reach each other: addresses, paths, sites, the grid of rows, and bans.
//!
//! These are values and pure functions. The subsystems `membership`, `traversal` and `trust` act on them.

pub mod address;
pub mod ban;
pub(crate) mod grid;
pub mod path;
pub mod site;
