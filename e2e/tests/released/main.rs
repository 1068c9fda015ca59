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

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use anyhow::Context as _;
use sorcha_e2e::programs::run;

/// The path of a file in `e2e/released/`.
fn released(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("released").join(file)
}

/// The released programs, unpacked once for all tests of this file.
struct Released {
    _directory: tempfile::TempDir,
    peer: PathBuf,
    operator: PathBuf,
}

/// The released programs; an error says why they do not run on this machine.
fn programs_of_release() -> Result<&'static Released, &'static str> {
    static PROGRAMS: OnceLock<Result<Released, String>> = OnceLock::new();
    PROGRAMS.get_or_init(|| unpack().map_err(|error| format!("{error:#}"))).as_ref().map_err(String::as_str)
}

fn unpack() -> anyhow::Result<Released> {
    anyhow::ensure!(cfg!(all(target_os = "linux", target_arch = "x86_64")), "they run on Linux x86-64 only");
    let directory = tempfile::Builder::new().prefix("sorcha-released-").tempdir()?;
    let unpacked = |name: &str| -> anyhow::Result<PathBuf> {
        use std::os::unix::fs::PermissionsExt as _;
        let packed = released(&format!("{name}.xz"));
        let said = run(Command::new("xz").args(["--decompress", "--stdout"]).arg(packed))
            .context("xz is missing")?;
        let path = directory.path().join(name);
        std::fs::write(&path, said.ok()?.out)?;
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o755))?;
        run(Command::new(&path).arg("--version"))?
            .ok()
            .with_context(|| format!("{name} does not run here"))?;
        Ok(path)
    };
    let (peer, operator) = (unpacked("sorcha-peer")?, unpacked("sorcha-operator")?);
    Ok(Released { _directory: directory, peer, operator })
}

/// Returns the released programs, or skips the test.
macro_rules! released_programs {
    ($test:expr) => {
        match crate::programs_of_release() {
            Ok(released) => released,
            Err(reason) => sorcha_e2e::skip!($test, reason),
        }
    };
}
use released_programs;

/// Lines of `before` that `now` lacks.
fn missing(
    before: &std::collections::BTreeSet<String>,
    now: &std::collections::BTreeSet<String>,
) -> Vec<String> {
    before.difference(now).cloned().collect()
}
