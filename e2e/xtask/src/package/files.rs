//! The files of a package, and their compressed archive.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, ensure};

use crate::image::archive::{Entry, ROOT, write_tar_at};

/// A file to install below `/usr` or `/usr/local`, with its mode.
pub(super) struct File {
    pub(super) path: String,
    pub(super) mode: u32,
    pub(super) content: Vec<u8>,
}

impl File {
    /// A file that every user may read.
    pub(super) fn plain(path: impl Into<String>, content: impl Into<Vec<u8>>) -> Self {
        Self { path: path.into(), mode: 0o644, content: content.into() }
    }
}

/// A `.tar.gz` with the files below the directory `top`, together with all their parent directories.
pub(super) fn archive(files: &[&File], top: &str, unix_seconds: u64) -> Result<Vec<u8>> {
    let mut contents: BTreeMap<String, (u32, &[u8])> = BTreeMap::new();
    for File { path, mode, content } in files {
        let path = format!("{top}{path}");
        for (slash, _) in path.match_indices('/') {
            contents.insert(path[..=slash].to_owned(), (0o755, &[]));
        }
        contents.insert(path, (*mode, content));
    }
    let entries: Vec<Entry<'_>> =
        contents.iter().map(|(path, (mode, content))| (path.as_str(), *mode, ROOT, *content)).collect();
    gzip(&write_tar_at(&entries, unix_seconds)?)
}

/// Larger than any manual page, and smaller than any program.
const BEST_COMPRESSION_BYTES_MAX: usize = 1 << 20;

/// Compresses with gzip, leaving out name and time so that the result is reproducible.
pub(super) fn gzip(content: &[u8]) -> Result<Vec<u8>> {
    // Debian's policy asks for -9 in manual pages. Programs take over twice as long with it, and shrink by
    // under 1 %.
    let level = if content.len() <= BEST_COMPRESSION_BYTES_MAX { "-9" } else { "-6" };
    let mut gzip = Command::new("gzip")
        .args([level, "--no-name", "--stdout"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .context("gzip does not start")?;
    let mut input = gzip.stdin.take().context("gzip has an input")?;
    std::thread::scope(|scope| {
        let writing = scope.spawn(move || input.write_all(content));
        let output = gzip.wait_with_output()?;
        writing.join().expect("the writer does not panic")?;
        ensure!(output.status.success(), "gzip: {}", output.status);
        Ok(output.stdout)
    })
}
