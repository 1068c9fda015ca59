//! The stores, backups and machines that 0.3.0 wrote open with everything that was in them.
//! `e2e/released/README.md` describes the data.

mod contents;
mod machines;
mod network;
