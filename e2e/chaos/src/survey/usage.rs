//! Measures what a peer uses, through the kernel and not through the peer's own metrics.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use sorcha_e2e::process::memory_bytes;

/// The unit of `st_blocks`, see stat(2).
const BLOCK_BYTES: u64 = 512;

/// The anonymous resident memory of a process in bytes, unless the process has ended.
pub(super) fn measure_memory(pid: i32) -> Option<u64> {
    memory_bytes(pid, "RssAnon").ok()
}

/// The open file descriptors of a process, unless the process has ended.
pub(super) fn count_descriptors(pid: i32) -> Option<u64> {
    Some(fs::read_dir(format!("/proc/{pid}/fd")).ok()?.count() as u64)
}

/// The bytes that the files below a folder occupy. A file that is deleted meanwhile does not count.
pub(super) fn measure_disk(folder: &Path) -> u64 {
    let measure = |entry: fs::DirEntry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => measure_disk(&entry.path()),
        Ok(metadata) => metadata.blocks() * BLOCK_BYTES,
        Err(_) => 0,
    };
    fs::read_dir(folder).map_or(0, |entries| entries.flatten().map(measure).sum())
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn only_a_running_process_is_measured() {
        let pid = std::process::id().cast_signed();
        assert!(measure_memory(pid) > Some(0) && count_descriptors(pid) > Some(0));
        assert_eq!((measure_memory(i32::MAX), count_descriptors(i32::MAX)), (None, None));
    }
}
