//! Backward compatibility with the release: its programs work with the current ones, its stored data opens, and every name that a script,
//! dashboard or application may use still exists.
//!
//! `e2e/released/` holds the released programs and a store that they wrote. Each program describes its own interface, so the two versions
//! are compared without a hand-kept list.

mod grpc;
mod interfaces;
mod metrics;
mod programs;
mod routes;
mod store;

use sorcha_e2e::released::released;
use sorcha_e2e::released_programs;

/// Lines of `before` that `now` lacks.
fn missing(
    before: &std::collections::BTreeSet<String>,
    now: &std::collections::BTreeSet<String>,
) -> Vec<String> {
    before.difference(now).cloned().collect()
}
