//! The reads of a running store. The methods of `Store` say what each returns. Each takes the lock of the contents for a moment, to clone
//! the view and to consult the state, and reads the disk without it.

pub(crate) mod by_id;
pub(crate) mod by_position;
pub(crate) mod numbers;
pub(crate) mod removed_writers;
pub(crate) mod summaries;
