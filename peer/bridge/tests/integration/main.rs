//! Starts the program. A plain `cargo test` builds the program for the end-to-end tests only because this
//! crate has an integration test.

use std::process::Command;

#[test]
fn the_program_prints_its_version() {
    let output = Command::new(env!("CARGO_BIN_EXE_sorcha-bridge")).arg("--version").output().unwrap();
    assert!(output.status.success(), "{output:?}");
    assert_eq!(
        String::from_utf8_lossy(&output.stdout).trim(),
        concat!("sorcha-bridge ", env!("CARGO_PKG_VERSION"))
    );
}
