//! The log: append-only files, called *segments*, that are the store's source of truth. The indices and the
//! state are computed from them. Records are appended to the last (*open*) segment in *groups*, with one sync
//! for each group. All earlier segments are *sealed*.
//!
//! | module | job |
//! |---|---|
//! | `frame` | delimits records and protects them with checksums |
//! | `segment` | reads frames at known offsets |
//! | `record`, `change`, `range_record`, `register_record` | define the content of frames |
//! | `writer` | appends records |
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
