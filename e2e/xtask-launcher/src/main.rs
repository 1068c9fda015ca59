//! Builds and starts xtask with the features that the whole workspace turns on in its dependencies, so that
//! `up` reuses them.
//!
//! An alias cannot do this: `--package xtask` selects only xtask's own features, and `--bin xtask` fails in
//! the folder of another crate.

use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;

fn main() -> std::io::Result<()> {
    let own_folder = std::env::var_os("CARGO_MANIFEST_DIR");
    let own_folder =
        own_folder.ok_or_else(|| std::io::Error::other("start this program with `cargo xtask`"))?;
    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.arg("run");
    // The first build takes minutes, and would look like a hang without cargo's progress.
    if std::env::current_exe()?.with_file_name("xtask").exists() {
        cargo.arg("--quiet");
    }
    cargo.args(["--profile", "light", "--bin", "xtask", "--manifest-path"]);
    cargo.arg(Path::new(&own_folder).join("../../Cargo.toml"));
    cargo.arg("--").args(std::env::args_os().skip(1));
    // These variables describe the launcher. Cargo would build ring again, because ring's build script
    // watches them.
    for (name, _) in std::env::vars_os() {
        if ["CARGO_PKG_", "CARGO_MANIFEST_"].iter().any(|prefix| name.to_string_lossy().starts_with(prefix)) {
            cargo.env_remove(name);
        }
    }
    Err(cargo.exec())
}
