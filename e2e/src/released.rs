//! The released programs and the files that they wrote, from `e2e/released/`.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use anyhow::Context as _;

use crate::programs::run;

/// The path of a file in `e2e/released/`.
pub fn released(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("released").join(file)
}

/// The released programs, unpacked once for all tests of a test program.
pub struct Released {
    _directory: tempfile::TempDir,
    /// `sorcha-peer`.
    pub peer: PathBuf,
    /// `sorcha-operator`.
    pub operator: PathBuf,
}

/// The released programs; an error says why they do not run on this machine.
pub fn programs_of_release() -> Result<&'static Released, &'static str> {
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
#[macro_export]
macro_rules! released_programs {
    ($test:expr) => {
        match $crate::released::programs_of_release() {
            Ok(released) => released,
            Err(reason) => $crate::skip!($test, reason),
        }
    };
}
