//! The files of a peer's store, for tests that damage them or check that they are unchanged.

use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use anyhow::Context as _;

/// The segments of the log in a state directory, oldest first.
fn list_segments(state: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let folder = state.join("store");
    let files = std::fs::read_dir(&folder).with_context(|| folder.display().to_string())?;
    let paths = files.flatten().map(|file| file.path());
    let mut segments: Vec<PathBuf> =
        paths.filter(|path| path.extension().is_some_and(|end| end == "log")).collect();
    segments.sort();
    Ok(segments)
}

/// The segment to which the peer of a state directory appends.
pub fn last_segment(state: &Path) -> anyhow::Result<PathBuf> {
    list_segments(state)?.pop().with_context(|| format!("{} has no segment", state.display()))
}

/// The last segment that contains `text`, and the offset of the text in it.
pub fn find_in_log(state: &Path, text: &str) -> anyhow::Result<(PathBuf, u64)> {
    for segment in list_segments(state)?.into_iter().rev() {
        let content = std::fs::read(&segment)?;
        if let Some(offset) = content.windows(text.len()).rposition(|part| part == text.as_bytes()) {
            return Ok((segment, offset as u64));
        }
    }
    anyhow::bail!("no segment in {} contains '{text}'", state.display())
}

/// Flips one bit of `text` in the log, in place, as disk corruption does.
pub fn flip_bit(state: &Path, text: &str) -> anyhow::Result<()> {
    let (segment, offset) = find_in_log(state, text)?;
    Ok(File::options().write(true).open(segment)?.write_all_at(&[text.as_bytes()[0] ^ 4], offset)?)
}

/// Cuts off the segment that contains `text` where the text begins.
pub fn cut_at(state: &Path, text: &str) -> anyhow::Result<()> {
    let (segment, offset) = find_in_log(state, text)?;
    Ok(File::options().write(true).open(segment)?.set_len(offset)?)
}

/// The content of every file below a folder, except the lock file, into which each program writes its process
/// id.
pub fn read_files(folder: &Path) -> anyhow::Result<BTreeMap<PathBuf, Vec<u8>>> {
    let mut files = BTreeMap::new();
    for entry in std::fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            files.extend(read_files(&path)?);
        } else if path.is_file() && !path.ends_with("store.lock") {
            let content = std::fs::read(&path)?;
            files.insert(path, content);
        }
    }
    Ok(files)
}

/// Fails with the names of the files below a folder that are not as [`read_files`] has found them before.
pub fn check_unchanged(folder: &Path, before: &BTreeMap<PathBuf, Vec<u8>>) -> anyhow::Result<()> {
    let now = read_files(folder)?;
    let new = now.keys().filter(|path| !before.contains_key(*path));
    let changed: Vec<&PathBuf> =
        before.keys().filter(|path| before.get(*path) != now.get(*path)).chain(new).collect();
    anyhow::ensure!(changed.is_empty(), "these files have changed: {changed:?}");
    Ok(())
}
