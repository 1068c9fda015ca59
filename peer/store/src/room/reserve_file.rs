//! The file `reserve`, which keeps other programs from taking the room that the store needs to free space.
//!
//! The file's blocks are allocated beyond its end, and nothing is ever written to it. It therefore takes disk
//! space, but looks empty to every program that reads or copies it.

use std::fs::File;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use rustix::fs::{FallocateFlags, fallocate};
use rustix::io::Errno;
use rustix::process::{Resource, getrlimit};
use sorcha_pki::files::inherit_owner;

pub(crate) const RESERVE_FILE: &str = "reserve";
/// The file grows and shrinks by whole multiples of this, which is a multiple of the usual block sizes.
const STEP_BYTES: u64 = 64 * 1024;

pub(super) struct ReserveFile {
    path: PathBuf,
    /// The disk space that the file took at the last measurement.
    bytes: u64,
    /// The most that the file can take: the process's limit on file sizes, or 0 if the file system cannot
    /// allocate blocks in advance.
    bytes_max: u64,
}

impl ReserveFile {
    /// Finds the file in the folder of a store, and changes nothing.
    pub(super) fn find(folder: &Path) -> Self {
        let bytes_max = getrlimit(Resource::Fsize).current.unwrap_or(u64::MAX);
        let mut file = Self { path: folder.join(RESERVE_FILE), bytes: 0, bytes_max };
        file.measure();
        file
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Reads the file's size again, because an administrator may have deleted the file.
    pub(super) fn measure(&mut self) {
        let bytes = self.path.symlink_metadata().map_or(0, |file| file.blocks() * 512);
        self.bytes = bytes - bytes % STEP_BYTES;
    }

    /// Makes the file take `bytes` of disk space, as far as the disk allows. Errors are ignored; `bytes()`
    /// shows the result.
    pub(super) fn resize(&mut self, bytes: u64) {
        let bytes = bytes.min(self.bytes_max) / STEP_BYTES * STEP_BYTES;
        if bytes == self.bytes {
            return;
        }
        if bytes < self.bytes {
            // Shrink the file by creating it again. On some file systems, nothing else frees blocks beyond
            // the end of a file.
            let _measured_below = std::fs::remove_file(&self.path);
        }
        if bytes > 0
            && let Ok(file) =
                File::options().write(true).create(true).truncate(false).mode(0o600).open(&self.path)
        {
            inherit_owner(&file, &self.path);
            let allocated = fallocate(&file, FallocateFlags::KEEP_SIZE, 0, bytes);
            self.measure();
            // ZFS reports a success and allocates nothing.
            let had_no_effect = allocated.is_ok() && self.bytes == 0;
            if allocated == Err(Errno::OPNOTSUPP) || had_no_effect {
                self.bytes_max = 0;
            }
        } else {
            self.measure();
        }
    }
}
