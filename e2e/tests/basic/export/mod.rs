//! `export`, `submit --each-line` and `submit --import`.

mod cursor;
mod harness;
mod interruptions;
mod lines;
mod round_trip;
mod selection;
mod signed;
