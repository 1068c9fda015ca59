//! The log: the segment files and their records. The indices and the state are computed from it.
//!
//! A record takes one frame. A transaction may depend on two further kinds of frames:
//!
//! - A large body and its chunk tree are split into *pieces*, which lie right before the transaction's
//!   record.
//! - A shared frame is written several times. Transactions refer to it by its *name*, the offset of its first
//!   copy.
//!
//! | module | job |
//! |---|---|
//! | `frame` | delimits records and protects them with checksums |
//! | `segment` | reads frames at known offsets |
//! | `record`, `change`, `range_record`, `register_record` | define the content of frames |
//! | `writer` | appends records |
//! | `shared_frames` | decides when a shared frame is written again |
//! | `scan` | finds all records of a segment, even after a damaged area |
//! | `name` | names the files |
//! | `tail` | notes where the log ends |
//! | `outline` | notes what the newest segments contain, in case they are damaged |
//! | `padding` | makes the syncs of small groups cheaper |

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
mod shared_frames;
pub(crate) mod tail;
pub(crate) mod writer;

#[cfg(test)]
mod tests;
