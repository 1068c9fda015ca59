//! Finds LLVM's programs, which read the counters that instrumented programs write.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};

use crate::shell::output;

/// The directory with `llvm-profdata` of the compiler's major version of LLVM: that of rustup, or one in
/// `PATH`. Other versions may not read the counters.
pub(crate) fn find_tools() -> Result<PathBuf> {
    let rustc = |args: &[&str]| output(Command::new("rustc").args(args));
    let version =
        major_version(&rustc(&["--version", "--verbose"])?).context("rustc names no LLVM version")?;
    let of_rustup = Path::new(rustc(&["--print", "target-libdir"])?.trim()).with_file_name("bin");
    let path = std::env::var_os("PATH").unwrap_or_default();
    let has_tools = |directory: &PathBuf| {
        let printed = output(Command::new(directory.join("llvm-profdata")).args(["merge", "--version"]));
        printed.is_ok_and(|text| major_version(&text) == Some(version))
    };
    std::iter::once(of_rustup).chain(std::env::split_paths(&path)).find(has_tools).with_context(|| {
        format!(
            "llvm-profdata {version} is missing: run `rustup component add llvm-tools`, or put it in PATH"
        )
    })
}

fn major_version(text: &str) -> Option<u32> {
    let (_, version) = text.split_once("LLVM version")?;
    version.trim_start_matches([':', ' ']).split('.').next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_version_is_read_as_rustc_and_llvm_print_it() {
        assert_eq!(major_version("release: 1.95.0\nLLVM version: 22.1.2\n"), Some(22));
        assert_eq!(major_version("Debian LLVM version 14.0.6\n  Optimized build.\n"), Some(14));
        assert_eq!(major_version("rustc 1.95.0"), None);
    }
}
