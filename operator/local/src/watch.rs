//! Reads and watches the manifest's file.

use std::fs;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use sorcha_file_watch::FileWatcher;

/// How often the file is read.
const INTERVAL: Duration = Duration::from_millis(500);
/// Longest manifest that is read: the most that a Kubernetes API server accepts (etcd's request limit).
const MANIFEST_BYTES_MAX: u64 = 1536 * 1024;

pub(super) fn read(path: &Path) -> io::Result<String> {
    let mut bytes = Vec::new();
    fs::File::open(path)?.take(MANIFEST_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > MANIFEST_BYTES_MAX {
        let message = format!("it is longer than {MANIFEST_BYTES_MAX} bytes");
        return Err(io::Error::new(io::ErrorKind::InvalidData, message));
    }
    sorcha_text::decode_text(&bytes).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

/// `content` is what the file holds now. A half-written manifest could remove peers, so a change must last
/// for a whole interval.
pub(super) fn watch_manifest(path: PathBuf, content: String) -> FileWatcher<Result<String, String>> {
    let read = move || read(&path).map_err(|error| error.to_string());
    FileWatcher::new(INTERVAL, read).with_settle_time(INTERVAL).starting_from(Ok(content))
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn check_no_change(watch: &mut FileWatcher<Result<String, String>>) {
        let change = tokio::time::timeout(10 * INTERVAL, watch.next_change()).await;
        assert!(change.is_err(), "{change:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_replaced_a_missing_and_a_returned_file_are_each_reported_once() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("network.yaml");
        fs::write(&path, "a").expect("written");
        let mut watch = watch_manifest(path.clone(), "a".to_owned());
        check_no_change(&mut watch).await;

        fs::write(directory.path().join("new"), "b").expect("written");
        fs::rename(directory.path().join("new"), &path).expect("replaced");
        assert_eq!(watch.next_change().await.as_deref(), Ok("b"));

        fs::remove_file(&path).expect("removed");
        assert!(watch.next_change().await.expect_err("missing").contains("No such file"));
        check_no_change(&mut watch).await;

        fs::write(&path, "b").expect("written");
        assert_eq!(watch.next_change().await.as_deref(), Ok("b"));
    }
}
