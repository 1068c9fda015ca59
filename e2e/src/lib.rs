//! Shared helpers of the end-to-end tests: the real binaries, networks in temporary directories, and
//! timeouts.
//!
//! Tests use the programs as a user would, through command lines and files. Nothing here links the code under
//! test.

use std::io::Write as _;

pub mod apiserver;
pub mod audit;
pub mod browser;
pub mod chart;
pub mod client;
pub mod clock;
pub mod cluster;
pub mod definitions;
pub mod enrolment;
pub mod helm;
pub mod http_client;
pub mod image;
pub mod kubelet;
pub mod lab;
pub mod libraries;
pub mod load;
pub mod needs;
pub mod network;
pub mod node;
mod object_cache;
pub mod office;
pub mod operator;
pub mod peer;
pub mod peer_program;
pub mod peers;
pub mod plain;
mod pod_files;
mod pod_peer;
pub mod ports;
pub mod process;
pub mod programs;
pub mod prometheus;
pub mod proxy;
pub mod random;
pub mod released;
pub mod rest;
pub mod s3;
pub mod shops;
pub mod small_disk;
pub mod space;
pub mod store_files;
pub mod supervisor;
mod thread_namespace;
pub mod transcript;
pub mod wait;
pub mod worker;

/// Reports that a test was skipped, and why, and returns from it. `cargo xtask test` counts these lines.
#[macro_export]
macro_rules! skip {
    ($test:expr, $reason:expr) => {{
        use std::io::Write as _;
        // Write directly to stderr, so that the harness does not capture the line. A single write keeps other
        // threads' output from splitting it.
        drop(std::io::stderr().write_all(format!("SKIPPED: {}: {}\n", $test, $reason).as_bytes()));
        return Ok(());
    }};
}

/// Prints a test's measurement, bypassing the harness's output capture.
pub fn figure(test: &str, text: &str) -> anyhow::Result<()> {
    writeln!(std::io::stderr(), "figure: {test}: {text}")?;
    Ok(())
}
