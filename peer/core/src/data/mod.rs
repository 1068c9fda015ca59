//! The data that peers exchange and store: transactions, the registers that hold them, and erasures.
//!
//! These types have no state of a running peer. The store and the wire format use them too.

pub mod chunk_set;
pub(crate) mod distrust;
pub mod envelope;
pub mod erasure;
pub mod headers;
pub mod keeping;
pub mod label;
pub mod participation;
pub mod payload;
pub mod register;
pub mod sequence;
pub mod shared_key;
pub mod sharing;
pub mod tree;
