//! Backward compatibility with the releases: their programs work with the current ones, their stored data opens, and every name that a
//! script, dashboard or application may use still exists.
//!
//! Each program and commit describes its own interface, so the versions are compared without a hand-kept list.

mod difference;
mod doubtful;
mod format_7;
mod grpc;
mod headers;
mod import;
mod interfaces;
mod metrics;
mod programs;
mod routes;
mod store;

use sorcha_e2e::all_released_programs;
use sorcha_e2e::released::released;

/// Lines of `before` that `now` lacks.
fn missing(
    before: &std::collections::BTreeSet<String>,
    now: &std::collections::BTreeSet<String>,
) -> Vec<String> {
    before.difference(now).cloned().collect()
}
