//! The peer on an ordinary Linux machine as its administrator runs it: with sudo, any umask, a proxy, systemd, a company's DNS and CA.

mod company;
mod hand_written;
mod new_peer;
mod sudo;
mod systemd;

use std::process::Command;
use std::time::Duration;

/// Nothing here takes longer, even on a busy machine.
const SOON: Duration = Duration::from_secs(90);

/// Why a test that needs this program, from the Debian package of the same name, cannot run.
fn lacks_program(program: &str) -> Option<String> {
    let is_missing = Command::new(program).arg("--help").output().is_err();
    is_missing.then(|| format!("{program} is not installed (`apt-get install {program}`)"))
}
