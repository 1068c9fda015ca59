//! Reads, checks and writes the test vectors in this folder, for the tests of the crates that generate them.
//!
//! `SORCHA_WRITE_VECTORS=1` regenerates them (`cargo xtask generate` sets it). A change to them is a change
//! of the protocol.

use std::path::PathBuf;

use serde_json::Value;

fn path(name: &str) -> PathBuf {
    // Every crate that includes this module is two folders below the repository root.
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../proto/vectors").join(format!("{name}.json"))
}

/// Reads the stored vectors; `None` if the file cannot be read.
pub(crate) fn read(name: &str) -> Option<Value> {
    let text = std::fs::read_to_string(path(name)).ok()?;
    Some(serde_json::from_str(&text).expect("a vector is JSON"))
}

/// Asserts that the stored vectors equal `made`. Writes them first if `SORCHA_WRITE_VECTORS` is set.
pub(crate) fn check(name: &str, made: &Value) {
    if std::env::var_os("SORCHA_WRITE_VECTORS").is_some() {
        let text = serde_json::to_string_pretty(made).expect("JSON") + "\n";
        std::fs::write(path(name), text).expect("the vectors can be written");
    }
    let stored = read(name).expect("the vectors are there");
    assert_eq!(
        stored, *made,
        "proto/vectors/{name}.json is not what this version makes: is the protocol to change?"
    );
}
