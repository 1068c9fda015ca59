//! Maps for the tables that the core consults for every transaction.

pub(crate) mod generations;
pub(crate) mod sequential_map;
