//! Notices that the manifest's file has changed.
//!
//! It reads the file twice a second. That costs little for a few KiB, and also works on network file systems and with editors
//! that replace the file.

use std::fs;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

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

/// Watches a file for changes of its content.
#[derive(Debug)]
pub(super) struct FileWatcher {
    path: PathBuf,
    interval: Duration,
    /// The content or error text that was last reported.
    seen: Result<String, String>,
    /// A different one that has been read only once.
    pending: Option<Result<String, String>>,
}

impl FileWatcher {
    /// `content` is what the file holds now.
    pub(super) fn new(path: PathBuf, content: String) -> Self {
        Self { path, interval: INTERVAL, seen: Ok(content), pending: None }
    }

    /// Waits for new content, or for an error that is new. A change is reported only after two identical reads, which skips most
    /// half-written files.
    pub(super) async fn next_change(&mut self) -> Result<String, String> {
        loop {
            tokio::time::sleep(self.interval).await;
            let now = read(&self.path).map_err(|error| error.to_string());
            if now == self.seen {
                self.pending = None;
            } else if self.pending.as_ref() == Some(&now) {
                self.pending = None;
                self.seen.clone_from(&now);
                return now;
            } else {
                self.pending = Some(now);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn check_no_change(watch: &mut FileWatcher) {
        let change = tokio::time::timeout(Duration::from_millis(100), watch.next_change()).await;
        assert!(change.is_err(), "{change:?}");
    }

    #[tokio::test]
    async fn a_replaced_a_missing_and_a_returned_file_are_each_reported_once() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("network.yaml");
        fs::write(&path, "a").expect("written");
        let mut watch = FileWatcher::new(path.clone(), "a".to_owned());
        watch.interval = Duration::from_millis(1);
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
