//! Markers: each body contains the number of its order in a form that a search finds in any file.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Result, ensure};
use sorcha_e2e::programs;

const PREFIX: &str = "MARKER-";
/// Without it, a marker that is cut off could pass for that of another order.
const SUFFIX: &str = "-END";

/// A number that no other order of the run has.
pub(crate) fn next_order() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

/// The marker of an order.
pub(crate) fn format(order: u64) -> String {
    format!("{PREFIX}{order}{SUFFIX}")
}

/// The order that a marker names.
pub(crate) fn parse(marker: &str) -> Option<u64> {
    marker.strip_prefix(PREFIX)?.strip_suffix(SUFFIX)?.parse().ok()
}

/// The orders whose markers are in a file, or in any file below a folder. A missing file has none, because a
/// running peer may delete files during the search.
pub(crate) fn search(path: &Path) -> Result<BTreeSet<u64>> {
    // grep is much faster than a search in this program, which is not optimised.
    let mut grep = Command::new("grep");
    grep.args(["--recursive", "--text", "--only-matching", "--no-filename", "--extended-regexp"]);
    let found = programs::run(grep.arg(format!("{PREFIX}[0-9]+{SUFFIX}")).arg(path).env("LC_ALL", "C"))?;
    ensure!(
        found.code.is_some() && found.err.lines().all(|line| line.ends_with("No such file or directory")),
        "cannot search {} for markers: {}",
        path.display(),
        found.err
    );
    Ok(found.text().lines().filter_map(parse).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_search_finds_whole_markers_in_binary_files() -> Result<()> {
        let folder = tempfile::tempdir()?;
        let store = folder.path().join("store");
        assert!(search(&store)?.is_empty());

        std::fs::create_dir(&store)?;
        let text = format!("\0{}{}\n{PREFIX}4", format(7), format(120));
        std::fs::write(store.join("1.log"), [b"\xff".as_slice(), text.as_bytes()].concat())?;
        assert_eq!(search(folder.path())?, BTreeSet::from([7, 120]));
        Ok(())
    }
}
