//! Notices that another disk has taken the place of the one with the backup, as when USB disks take turns at
//! one mount point.
//!
//! A writer must then begin or continue the backup on that disk. A backup that vanishes from a disk that
//! stays is a fault instead.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use super::volumes::list_mounted;

/// A mounted file system other than the root.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Volume {
    mount_point: PathBuf,
    device: u64,
    /// Two disks often get the same device number. Not every file system records this time.
    created: Option<SystemTime>,
}

impl Volume {
    /// The innermost volume with this directory, which need not exist. It blocks while a network file system
    /// does not answer.
    pub(crate) fn find(directory: &Path) -> Option<Self> {
        let existing =
            std::path::absolute(directory).ok()?.ancestors().find_map(|path| path.canonicalize().ok())?;
        let mount_point = list_mounted(&existing).ok()?.into_iter().max()?;
        let metadata = mount_point.metadata().ok()?;
        Some(Self { mount_point, device: metadata.dev(), created: metadata.created().ok() })
    }
}

/// What a following writer remembers of its directory's volume.
#[derive(Debug, Default)]
pub(crate) struct VolumeWatch {
    last: Option<Volume>,
    was_unmounted: bool,
}

impl VolumeWatch {
    /// Whether the volume has been mounted since the last call, at the mount point of an earlier one.
    pub(crate) fn is_swapped(&mut self, present: Option<Volume>) -> bool {
        let Some(last) = &self.last else {
            self.last = present;
            return false;
        };
        let Some(present) = present.filter(|present| present.mount_point.starts_with(&last.mount_point))
        else {
            self.was_unmounted = true;
            return false;
        };
        let is_swapped = present.mount_point == last.mount_point && (self.was_unmounted || present != *last);
        *self = Self { last: Some(present), was_unmounted: false };
        is_swapped
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_volume_at_the_same_mount_point_is_a_swapped_disk() {
        let mut watch = VolumeWatch::default();
        let mut see = |mount_point: &str, device: u64| {
            watch.is_swapped(Some(Volume { mount_point: mount_point.into(), device, created: None }))
        };
        assert!(!see("/mnt/usb", 1) && !see("/mnt/usb", 1));
        assert!(see("/mnt/usb", 2), "between two runs");
        assert!(!see("/mnt", 3), "what lies beneath the mount point");
        assert!(see("/mnt/usb", 2), "with the same device number");
        assert!(!see("/mnt/usb", 2));
    }
}
