//! Reads stored transactions for REST and gRPC: by id, in pages, by a search, with their holders and cursors,
//! and summed up by open register.

pub(crate) mod cursor_progress;
pub(crate) mod lookup;
pub(crate) mod open_registers;
pub(crate) mod pages;
pub(crate) mod register_filter;
pub(crate) mod search;
pub(crate) mod trace;
