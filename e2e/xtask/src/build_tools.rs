//! Names what would stop a long build before it starts. Rust and gcc are there already, because they have
//! built xtask.

use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

/// Fails if the build script of jemalloc, the peer's allocator, would fail.
pub(crate) fn check() -> Result<()> {
    check_make(&mut Command::new("make"))?;
    // xtask itself is in cargo's target directory.
    check_no_space(std::env::current_exe()?.parent().context("xtask is in no folder")?)
}

fn check_no_space(build_folder: &Path) -> Result<()> {
    ensure!(
        !build_folder.to_string_lossy().contains(' '),
        "jemalloc cannot be built in '{}', because that path has a space: move the clone, or set \
         CARGO_TARGET_DIR to a path without one",
        build_folder.display()
    );
    Ok(())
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

    #[test]
    fn a_space_in_the_path_of_the_build_is_named() {
        check_no_space(Path::new("/src/sorcha/target/light")).unwrap();
        let error = check_no_space(Path::new("/src/my projects/target/light")).unwrap_err();
        assert!(error.to_string().contains("set CARGO_TARGET_DIR"), "{error}");
    }
}
