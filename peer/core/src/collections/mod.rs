//! Maps for the tables that the core consults for every transaction, and a set of numbers.

pub(crate) mod generations;
pub(crate) mod run_set;
pub(crate) mod sequential_map;
