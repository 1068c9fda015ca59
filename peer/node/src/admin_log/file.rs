//! Reads and appends to the log's file, which has one entry in JSON on each line. Several processes may
//! append at a time.

use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::{FileExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::Path;

use rustix::fs::OFlags;
use sorcha_pki::files;

use super::entry::Entry;
use super::eviction::evict;

/// Size of the file: about 20,000 entries (guess: years of administration).
const BYTES_MAX: u64 = 4 * 1024 * 1024;
/// Size of the file after an eviction, so that it is rarely rewritten.
const BYTES_AFTER_EVICTION: usize = 3 * 1024 * 1024;
/// The log names private registers.
pub(super) const MODE: u32 = 0o600;

/// All entries, oldest first.
pub(super) fn read(path: &Path) -> io::Result<Vec<Entry>> {
    match File::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        opened => read_entries(&opened?),
    }
}

/// Skips lines that a crash has torn.
fn read_entries(file: &File) -> io::Result<Vec<Entry>> {
    let mut content = Vec::new();
    file.take(BYTES_MAX).read_to_end(&mut content)?;
    Ok(content.split(|byte| *byte == b'\n').filter_map(|line| serde_json::from_slice(line).ok()).collect())
}

/// Makes the entries durable. After an error the earlier entries are intact.
pub(super) fn append(path: &Path, entries: &[Entry]) -> io::Result<()> {
    let mut file = open_locked(path)?;
    let length = file.metadata()?.len();
    let mut lines = to_lines(entries);
    if length == 0 {
        // This also makes the file's name durable.
        return replace(path, &lines);
    }
    if length + lines.len() as u64 >= BYTES_MAX {
        let mut all = read_entries(&file)?;
        all.extend_from_slice(entries);
        return replace(path, &to_lines(&evict(&all, BYTES_AFTER_EVICTION)));
    }
    let mut last_byte = [0];
    file.read_exact_at(&mut last_byte, length - 1)?;
    if last_byte != *b"\n" {
        lines.insert(0, '\n');
    }
    let written = file.write_all(lines.as_bytes()).and_then(|()| file.sync_data());
    // Otherwise a retry would repeat the entries that did fit on a full disk.
    written.inspect_err(|_| drop(file.set_len(length)))
}

fn to_lines(entries: &[Entry]) -> String {
    entries.iter().map(Entry::to_line).collect()
}

fn replace(path: &Path, lines: &str) -> io::Result<()> {
    files::write(path, lines.as_bytes(), MODE).map_err(io::Error::other)
}

fn open_locked(path: &Path) -> io::Result<File> {
    // A command under sudo must not follow a link that the peer's user has placed there.
    let no_follow = OFlags::NOFOLLOW.bits() as i32;
    loop {
        let file = File::options()
            .read(true)
            .append(true)
            .create(true)
            .mode(MODE)
            .custom_flags(no_follow)
            .open(path)?;
        files::inherit_owner(&file, path);
        file.lock()?;
        // The previous holder of the lock may have replaced the file.
        if file.metadata()?.ino() == fs::metadata(path)?.ino() {
            return Ok(file);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::entry::{Actor, Source};
    use super::*;

    fn entry(source: Source, message: &str) -> Entry {
        Entry::new(Actor::new(source, "actor"), "kind", message.to_owned())
    }

    #[test]
    fn a_torn_line_loses_no_other_entry() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("log");
        let entries = ["two\nlines", "after the crash"].map(|text| entry(Source::Administrator, text));
        fs::write(&path, entries[0].to_line() + "{\"atUnixMs\":17\0\0").unwrap();
        append(&path, &entries[1..]).unwrap();
        assert_eq!(read(&path).unwrap(), entries);
    }

    #[test]
    fn the_file_stays_bounded_and_keeps_the_entries_of_a_quiet_actor() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("log");
        let first = [entry(Source::Administrator, "removed paris")];
        append(&path, &first).unwrap();
        append(&path, &vec![entry(Source::Application, &"x".repeat(5_000)); 2_100]).unwrap();
        assert!(fs::metadata(&path).unwrap().len() < BYTES_MAX);
        let entries = read(&path).unwrap();
        assert_eq!(entries[..1], first);
        assert_eq!(entries.last().unwrap().kind, "log.trimmed");
    }

    #[test]
    fn concurrent_writers_lose_nothing() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("log");
        std::thread::scope(|scope| {
            for _ in 0..8 {
                scope.spawn(|| append(&path, &[entry(Source::Roster, "admitted")]).unwrap());
            }
        });
        assert_eq!(read(&path).unwrap().len(), 8);
    }
}
