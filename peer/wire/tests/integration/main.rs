//! Tests of the encoding of frames, through the public interface of the crate.

mod erasures;
mod failover;
mod headers;
mod packed;
mod packed_pushes;
mod push_groups;
mod references;
mod registers;
mod round_trips;
mod traversal;
mod vectors;
