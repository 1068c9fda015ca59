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

#[test]
fn a_bridge_starts_neither_without_a_client_secret_nor_with_the_published_one() {
    for (secret, advice) in [("", "services.clientSecret"), ("peer-service-secret", "/rotate-secret?")] {
        for arguments in [&["config", "check"][..], &["run"]] {
            let mut command = Command::new(env!("CARGO_BIN_EXE_sorcha-bridge"));
            let output =
                command.args(arguments).env("SORCHA_BRIDGE_SERVICES_CLIENT_SECRET", secret).output().unwrap();
            assert_eq!(output.status.code(), Some(2), "{output:?}");
            assert!(String::from_utf8_lossy(&output.stderr).contains(advice), "{output:?}");
        }
    }
}
