//! What the command lines of all programs share: tables, JSON and YAML, errors with exit codes, progress,
//! shell completions, and reference pages.

pub mod body;
pub mod browser;
pub mod checks;
pub mod completions;
pub mod confirm;
pub mod consistency;
pub mod console;
pub mod environment;
pub mod escape;
pub mod help;
pub mod limits;
pub mod manual;
pub mod problems;
pub mod progress;
pub mod reference;
pub mod runtime;
mod table;
pub mod terminal;
pub mod text;
mod wrap;

pub use self::console::{Cell, Console, Failure, Format, Tone};
