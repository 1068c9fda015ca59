//! Installs the Debian packages that the one-node test cluster needs, and records them so that `cluster down` can say how to remove them.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};

use crate::assets;
use crate::shell::{output, say};

/// A program or file to look for, and the Debian package that provides it.
const NEEDED: [(&str, &str); 7] = [
    ("containerd", "containerd"),
    ("runc", "runc"),
    ("iptables", "iptables"),
    ("conntrack", "conntrack"),
    ("ip", "iproute2"),
    ("nsenter", "util-linux"),
    ("/usr/lib/cni/bridge", "containernetworking-plugins"),
];

/// Directories of programs, also those that are in root's PATH alone.
const DIRECTORIES: [&str; 6] =
    ["/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin"];

/// Packages that are not there.
fn missing() -> Vec<&'static str> {
    NEEDED.iter().filter(|(file, _)| !is_there(file)).map(|(_, package)| *package).collect()
}

/// Fails if packages are missing and there is no `apt-get` to install them.
pub(super) fn check() -> Result<()> {
    let missing = missing().join(" ");
    let can_install = missing.is_empty() || is_there("apt-get");
    ensure!(
        can_install,
        "a node needs programs that are missing here: install the Debian packages {missing}, or their equivalents"
    );
    Ok(())
}

/// Installs the missing packages. If containerd is among them, its system service is disabled and stopped.
pub(super) fn install() -> Result<()> {
    check()?;
    let missing = missing();
    if missing.is_empty() {
        return Ok(());
    }
    let mut all = installed_before();
    all.extend(missing.iter().map(|package| (*package).to_owned()));
    let record = record()?;
    std::fs::create_dir_all(record.parent().unwrap_or(Path::new("/")))?;
    std::fs::write(&record, all.into_iter().map(|package| package + "\n").collect::<String>())?;

    say(&format!("Installing {}", missing.join(" ")));
    let apt = |args: &[&str]| {
        let mut apt = Command::new("apt-get");
        apt.args(["-qq", "-o", "Dpkg::Use-Pty=0"]).args(args).env("DEBIAN_FRONTEND", "noninteractive");
        output(&mut apt)
    };
    apt(&["update"])?;
    apt(&[&["install", "-y", "--no-install-recommends"], missing.as_slice()].concat())?;
    if is_there("systemctl") && missing.contains(&"containerd") {
        // The node runs its own containerd. Without a running systemd the service can only be disabled, not stopped.
        output(Command::new("systemctl").args(["disable", "--quiet", "containerd.service"]))?;
        if Path::new("/run/systemd/system").exists() {
            output(Command::new("systemctl").args(["stop", "containerd.service"]))?;
        }
    }
    Ok(())
}

/// The path of the file that lists the packages installed for a node, one per line. Like them, it outlives the node.
fn record() -> Result<PathBuf> {
    Ok(assets::default_directory()?.join("packages"))
}

/// Packages that were installed for a node and are still there.
pub(super) fn installed_before() -> BTreeSet<String> {
    let missing = missing();
    let text = record().and_then(|record| Ok(std::fs::read_to_string(record)?)).unwrap_or_default();
    text.lines().filter(|package| !missing.contains(package)).map(str::to_owned).collect()
}

fn is_there(file: &str) -> bool {
    // An absolute path replaces the directory.
    DIRECTORIES.iter().any(|directory| Path::new(directory).join(file).exists())
}
