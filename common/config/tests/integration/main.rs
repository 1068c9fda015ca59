//! Tests of the peer's configuration, through the public interface of the crate.

mod loading;
mod pods;
mod spellings;
