//! Tests of the public interface.

mod commands;
mod lists;
mod reported;
mod runbooks;
mod wording;
