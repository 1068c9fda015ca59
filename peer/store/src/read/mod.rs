//! The reads of a running store, which the methods of `Store` call and document.
//!
//! Each read locks the store's contents for a moment, to consult the state and to clone the view of the
//! index. It then reads the disk without the lock.

pub(crate) mod by_id;
pub(crate) mod by_position;
pub(crate) mod numbers;
pub(crate) mod removed_writers;
pub(crate) mod scan;
pub(crate) mod summaries;
