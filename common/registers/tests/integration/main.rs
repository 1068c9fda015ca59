//! Tests of the rules of private registers, through the public interface of the crate.

mod admission;
mod edits;
mod histories;
mod names;
mod removals;
mod support;
