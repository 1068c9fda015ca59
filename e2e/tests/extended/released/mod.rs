//! Backward compatibility: the stored data of every release opens, the latest release's programs work with
//! the current ones, and every name of it that a script, dashboard or application may use still exists.
//!
//! Each program and commit describes its own interface, so the versions are compared without a hand-kept
//! list.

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
mod stored_by_0_3_0;

use serde_json::Value;

/// Today's objects may have further fields.
fn assert_includes(found: &Value, wanted: &Value, path: &str) {
    match (found, wanted) {
        (_, Value::Object(fields)) => {
            for (name, value) in fields {
                assert_includes(&found[name], value, &format!("{path}.{name}"));
            }
        }
        (Value::Array(found), Value::Array(wanted)) if found.len() == wanted.len() => {
            for (index, (found, wanted)) in found.iter().zip(wanted).enumerate() {
                assert_includes(found, wanted, &format!("{path}[{index}]"));
            }
        }
        _ => assert_eq!(found, wanted, "{path}"),
    }
}

/// Lines of `before` that `now` lacks.
fn missing(
    before: &std::collections::BTreeSet<String>,
    now: &std::collections::BTreeSet<String>,
) -> Vec<String> {
    before.difference(now).cloned().collect()
}
