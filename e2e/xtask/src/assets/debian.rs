//! Finds programs of this machine, and installs the Debian packages of those that are missing.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use crate::shell::{output, print_line};

/// Directories of programs that may be in root's PATH alone.
const DIRECTORIES: [&str; 6] =
    ["/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin"];
/// The services that packages start when they are installed. Tests run these programs themselves.
const SERVICES: [(&str, &str); 11] = [
    ("containerd", "containerd"),
    ("coturn", "coturn"),
    ("haproxy", "haproxy"),
    ("miniupnpd", "miniupnpd"),
    ("mosquitto", "mosquitto"),
    ("nginx-light", "nginx"),
    ("postgresql", "postgresql"),
    ("prometheus", "prometheus"),
    ("prometheus-alertmanager", "prometheus-alertmanager"),
    ("redis-server", "redis-server"),
    ("squid-openssl", "squid"),
];

/// Whether this machine has a program, or a file that is given by its absolute path.
pub(crate) fn is_there(file: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let mut directories = std::env::split_paths(&path).chain(DIRECTORIES.map(PathBuf::from));
    // An absolute path replaces the directory.
    directories.any(|directory| directory.join(file).exists())
}

/// Of pairs of a program and its package, the packages whose program is missing.
pub(crate) fn missing(needed: &[(&str, &'static str)]) -> Vec<&'static str> {
    needed.iter().filter(|(file, _)| !is_there(file)).map(|(_, package)| *package).collect()
}

/// Installs packages, with `sudo` unless the caller is root, and disables and stops their services.
pub(crate) fn install(packages: &[&str]) -> Result<()> {
    print_line(&format!("Installing {}", packages.join(" ")));
    let apt = ["apt-get", "-qq", "-o", "Dpkg::Use-Pty=0", "-o", "DPkg::Lock::Timeout=300"];
    output(as_root().args(apt).arg("update"))?;
    output(as_root().args(apt).args(["install", "-y", "--no-install-recommends"]).args(packages))?;
    // Without a running systemd a service can only be disabled, not stopped.
    let now = Path::new("/run/systemd/system").exists().then_some("--now");
    for (_, service) in SERVICES.iter().filter(|(package, _)| packages.contains(package)) {
        let mut systemctl = as_root();
        systemctl.args(["systemctl", "disable", "--quiet"]).args(now).arg(format!("{service}.service"));
        if is_there("systemctl") && output(&mut systemctl).is_err() {
            print_line(&format!(
                "warning: the service {service} may run: the tests do not need it, so stop it"
            ));
        }
    }
    Ok(())
}

/// A command that runs its arguments as root, and lets them ask no questions.
fn as_root() -> Command {
    let is_root = rustix::process::geteuid().is_root();
    let mut command = Command::new(if is_root { "env" } else { "sudo" });
    command.args((!is_root).then_some("env")).arg("DEBIAN_FRONTEND=noninteractive");
    command
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_packages_without_their_program_or_file_are_missing() {
        let needed = [("sh", "dash"), ("no-such-program", "a"), ("/bin/sh", "dash"), ("/no/such/file", "b")];
        assert_eq!(missing(&needed), ["a", "b"]);
    }
}
