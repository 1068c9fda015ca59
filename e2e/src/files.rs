//! Files of the repository, and folders that tests copy, search and measure.

use std::fs::Metadata;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context as _;

use crate::programs;

/// Resolves a path relative to the root of the repository.
pub fn repository(path: impl AsRef<Path>) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path)
}

/// The text of a file of the repository.
pub fn read_source(path: &str) -> anyhow::Result<String> {
    std::fs::read_to_string(repository(path)).with_context(|| format!("{path} cannot be read"))
}

/// All regular files below a directory. A file that a running program removes meanwhile is left out.
pub fn files_below(directory: &Path) -> anyhow::Result<Vec<(PathBuf, Metadata)>> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(directory)? {
        let entry = entry?;
        match entry.metadata() {
            Ok(metadata) if metadata.is_dir() => files.extend(files_below(&entry.path())?),
            Ok(metadata) if metadata.is_file() => files.push((entry.path(), metadata)),
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error.into()),
            _ => {}
        }
    }
    Ok(files)
}

/// The bytes that the files below a directory take on the disk.
pub fn allocated_bytes(directory: &Path) -> anyhow::Result<u64> {
    /// The unit of `st_blocks` in stat(2).
    const BLOCK_BYTES: u64 = 512;
    Ok(files_below(directory)?.iter().map(|(_, metadata)| metadata.blocks() * BLOCK_BYTES).sum())
}

/// Copies a directory with its owners, modes and times, as `cp -a` does.
pub fn copy_directory(from: &Path, to: &Path) -> anyhow::Result<()> {
    programs::run(Command::new("cp").arg("-a").args([from, to]))?.ok().map(drop)
}

/// The end of a log.
pub fn last_lines(log: &str, count: usize) -> String {
    let lines: Vec<&str> = log.lines().collect();
    lines[lines.len().saturating_sub(count)..].join("\n")
}
