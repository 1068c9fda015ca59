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
pub mod files;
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

/// Reports that the running test is skipped, and why, and returns from it.
#[macro_export]
macro_rules! skip {
    ($reason:expr) => {
        return $crate::report("SKIPPED", &$reason.to_string())
    };
}

/// Returns the value of a `Result`, or skips the running test with the error as the reason.
#[macro_export]
macro_rules! require {
    ($result:expr) => {
        match $result {
            Ok(value) => value,
            Err(reason) => $crate::skip!(reason),
        }
    };
}

/// Prints a measurement of the running test.
pub fn figure(text: &str) -> anyhow::Result<()> {
    report("figure", text)
}

/// Prints `LABEL: TEST: TEXT`. `cargo xtask test` counts the lines with the label `SKIPPED`.
pub fn report(label: &str, text: &str) -> anyhow::Result<()> {
    let line = format!("{label}: {}: {text}\n", test_name());
    // The harness does not capture direct writes to stderr. A single write keeps other threads' output from
    // splitting the line.
    Ok(std::io::stderr().write_all(line.as_bytes())?)
}

/// A builder for a thread whose skips and figures carry the name of the running test.
pub fn test_thread() -> std::thread::Builder {
    std::thread::Builder::new().name(test_name())
}

/// The harness names the thread of each test after the test.
fn test_name() -> String {
    std::thread::current().name().unwrap_or("a thread of a test").to_owned()
}
