//! Tests of the parsers of values and text files, through the public interface of the crate.

mod files;
mod values;
