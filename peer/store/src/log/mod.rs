//! The log: append-only segment files, which are the only truth of the store. Everything else is computed from them.
//!
//! From the bottom up: `frame` delimits and verifies bytes; `segment` reads frames at known offsets; `record` and `change` say what they
//! mean; `writer` appends records, and `scan` finds them again, also behind damage. `name` names the files, `tail` notes where the
//! log ends, and `outline` what the last segments contain. `padding` makes the syncs of small groups cheaper.

pub(crate) mod change;
pub(crate) mod frame;
pub(crate) mod name;
pub(crate) mod outline;
pub(crate) mod padding;
pub(crate) mod range_record;
pub(crate) mod record;
pub(crate) mod register_record;
pub(crate) mod scan;
pub(crate) mod segment;
pub(crate) mod tail;
pub(crate) mod writer;

#[cfg(test)]
mod tests;
