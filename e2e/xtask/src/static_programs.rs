//! Builds the programs for container images and packages: statically linked, so that they run on any Linux,
//! and without paths of the build machine.

use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};

use crate::shell::{Workspace, human, print_line, run};

/// The cargo profile of these builds (Cargo.toml).
const PROFILE: &str = "image";
/// Builds jemalloc for pages of 2^16 bytes (64 KiB), which some arm64 kernels have. It then also runs with
/// smaller pages.
const ARM_PAGES: (&str, &str) = ("JEMALLOC_SYS_WITH_LG_PAGE", "16");

/// Processors that programs are built for.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Platform {
    /// 64-bit Intel and AMD
    #[default]
    #[value(name = "x86_64-unknown-linux-gnu")]
    X86,
    /// 64-bit ARM; needs `rustup target add aarch64-unknown-linux-gnu` and gcc-aarch64-linux-gnu
    #[value(name = "aarch64-unknown-linux-gnu")]
    Arm,
}

impl Platform {
    pub(crate) fn of_this_machine() -> Self {
        if cfg!(target_arch = "aarch64") { Self::Arm } else { Self::X86 }
    }

    /// The Rust target triple, with glibc.
    pub(crate) fn target(self) -> &'static str {
        match self {
            Self::X86 => "x86_64-unknown-linux-gnu",
            Self::Arm => "aarch64-unknown-linux-gnu",
        }
    }

    /// The C compiler that links the programs. Debian's gcc for arm64 has its long name on arm64 too.
    pub(crate) fn linker(self) -> &'static str {
        match self {
            Self::X86 => "cc",
            Self::Arm => "aarch64-linux-gnu-gcc",
        }
    }

    /// The name that images and Debian packages use.
    pub(crate) fn architecture(self) -> &'static str {
        match self {
            Self::X86 => "amd64",
            Self::Arm => "arm64",
        }
    }

    /// A variable that cargo reads for this target alone, not for build scripts and macros.
    fn variable(self, name: &str) -> String {
        format!("CARGO_TARGET_{}_{name}", self.target().to_uppercase().replace('-', "_"))
    }
}

/// Builds programs, each given as its package and its name; returns their directory.
pub(crate) fn build(workspace: &Workspace, platform: Platform, programs: &[(&str, &str)]) -> Result<PathBuf> {
    build_with(workspace, platform, programs, PROFILE, "")
}

/// As [`build`], with another cargo profile and further compiler flags.
pub(crate) fn build_with(
    workspace: &Workspace,
    platform: Platform,
    programs: &[(&str, &str)],
    profile: &str,
    more_flags: &str,
) -> Result<PathBuf> {
    if programs.iter().any(|(package, _)| *package == "sorcha-peer") {
        crate::build_tools::check()?;
    }
    let started = Instant::now();
    print_line("Building static programs. Optimising them can take half an hour on two cores.");
    let mut cargo = workspace.cargo(["build", "--profile", profile, "--target", platform.target()]);
    for (package, program) in programs {
        cargo.args(["--package", package, "--bin", program]);
    }
    if platform == Platform::Arm {
        cargo.env(platform.variable("LINKER"), platform.linker()).env(ARM_PAGES.0, ARM_PAGES.1);
    }
    run(cargo.env(platform.variable("RUSTFLAGS"), format!("{} {more_flags}", flags())))?;
    print_line(&format!("built in {}", human(started.elapsed())));
    Ok(workspace.target_directory()?.join(platform.target()).join(profile))
}

/// The compiler flags that link statically and remove the paths of the build machine.
fn flags() -> String {
    let mut flags = String::from("-C target-feature=+crt-static");
    for (variable, below_home, shown) in
        [("CARGO_HOME", ".cargo", "cargo"), ("RUSTUP_HOME", ".rustup", "rustup")]
    {
        let given = std::env::var_os(variable).map(PathBuf::from);
        let home = given.or_else(|| std::env::home_dir().map(|home| home.join(below_home)));
        if let Some(home) = home.filter(|home| !home.to_string_lossy().contains(' ')) {
            flags.extend([" --remap-path-prefix=", &home.to_string_lossy(), "=", shown]);
        }
    }
    flags
}

/// Reads a program, which must be linked statically.
pub(crate) fn read_static(program: &Path) -> Result<Vec<u8>> {
    let binary = std::fs::read(program).with_context(|| format!("{} cannot be read", program.display()))?;
    ensure!(is_static(&binary), "{} needs a loader: it is not linked statically", program.display());
    Ok(binary)
}

/// Whether an ELF file of 64 bits names no program interpreter (System V ABI, "Program Header": `PT_INTERP`
/// is 3).
fn is_static(elf: &[u8]) -> bool {
    let number = |at: usize, length: usize| -> Option<u64> {
        let bytes = elf.get(at..at.checked_add(length)?)?;
        Some(bytes.iter().rev().fold(0, |sum, byte| sum << 8 | u64::from(*byte)))
    };
    let headers = || {
        let start = number(32, 8)?;
        let size = number(54, 2)?;
        let count = number(56, 2)?;
        (0..count).map(|at| number((start + at * size) as usize, 4)).collect::<Option<Vec<u64>>>()
    };
    elf.starts_with(b"\x7fELF\x02\x01") && headers().is_some_and(|kinds| !kinds.contains(&3))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_with_a_loader_is_distinguished_from_a_static_one() {
        let own = std::fs::read(std::env::current_exe().expect("it has a path")).expect("it can be read");
        assert!(!is_static(&own), "tests are linked dynamically");
        assert!(!is_static(b"#!/bin/sh\n"));
        assert!(!is_static(b"\x7fELF\x02\x01"), "cut off");
    }
}
