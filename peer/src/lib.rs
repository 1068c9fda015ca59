//! The program `sorcha-peer`: its command line, and `run`, which starts the parts of a peer and connects
//! them. The parts are crates of their own beside this one (ARCHITECTURE.md).

pub mod cli;
pub mod embedded;
mod log;
mod run;
mod sha256;
mod systemd;
