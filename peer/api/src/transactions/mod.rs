//! Reads stored transactions for REST and gRPC: by id, in pages, with their holders, and summed up by open
//! register.

pub(crate) mod lookup;
pub(crate) mod open_registers;
pub(crate) mod pages;
pub(crate) mod register_filter;
pub(crate) mod trace;
