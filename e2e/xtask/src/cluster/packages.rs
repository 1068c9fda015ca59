//! Installs the Debian packages that the test cluster needs, and records them so that `cluster down`
//! can say how to remove them.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};

use crate::assets;
use crate::assets::debian::{self, is_there};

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

fn missing() -> Vec<&'static str> {
    debian::missing(&NEEDED)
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
    debian::install(&missing)
}

/// The path of the file that lists the packages installed for a node, one per line. Like them, it outlives
/// the node.
fn record() -> Result<PathBuf> {
    Ok(assets::default_directory()?.join("packages"))
}

/// Packages that were installed for a node and are still there.
pub(super) fn installed_before() -> BTreeSet<String> {
    let missing = missing();
    let text = record().and_then(|record| Ok(std::fs::read_to_string(record)?)).unwrap_or_default();
    text.lines().filter(|package| !missing.contains(package)).map(str::to_owned).collect()
}
