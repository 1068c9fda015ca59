//! Names a missing build tool before a long build starts. Rust and gcc are there already, because they have
//! built xtask.

use std::process::Command;

use anyhow::{Context as _, Result};

/// Fails without `make`, which the build script of jemalloc, the peer's allocator, runs.
pub(crate) fn require_make() -> Result<()> {
    check_make(&mut Command::new("make"))
}

fn check_make(make: &mut Command) -> Result<()> {
    let started = make.arg("--version").output().map(drop);
    started.context("this build needs `make` (on Debian and Ubuntu, run `sudo apt-get install make`)")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_without_make_is_told_how_to_install_it() {
        let empty = tempfile::tempdir().unwrap();
        let error = check_make(Command::new("make").env("PATH", empty.path())).unwrap_err();
        assert!(error.to_string().contains("apt-get install make"), "{error}");
    }
}
