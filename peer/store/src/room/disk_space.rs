//! Measures the size and the free space of a file system, and caches the result while the disk is far from
//! full.

use std::path::Path;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// A measurement is cached if it finds this much free space (guess: more than a disk writes in
/// [`CACHE_AGE_MAX`]).
const AMPLE_BYTES: u64 = 1 << 30;
/// How long a measurement is cached (guess: some dozen groups of a busy store).
const CACHE_AGE_MAX: Duration = Duration::from_millis(50);

/// The space on the file system that holds a store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskSpace {
    /// Size of the file system.
    pub size_bytes: u64,
    /// The bytes that an unprivileged user can still write.
    pub free_bytes: u64,
}

impl DiskSpace {
    /// The space on the file system of an existing path; `None` where the system does not say, as for ramfs.
    /// Blocks the thread.
    pub fn at(path: &Path) -> Option<Self> {
        let stat = rustix::fs::statvfs(path).ok()?;
        let bytes = |blocks: u64| blocks.saturating_mul(stat.f_frsize);
        let space = Self { size_bytes: bytes(stat.f_blocks), free_bytes: bytes(stat.f_bavail) };
        (space.size_bytes > 0).then_some(space)
    }
}

/// Caches the last measurement, with its time, while the disk is far from full. The writer asks for the space
/// several times for each group.
#[derive(Default)]
pub(crate) struct SpaceCache(Mutex<Option<(Instant, DiskSpace)>>);

impl SpaceCache {
    /// Calls `measure`, unless a recent measurement has found ample space.
    pub(crate) fn get_or_measure(
        &self,
        now: Instant,
        measure: impl FnOnce() -> Option<DiskSpace>,
    ) -> Option<DiskSpace> {
        let cached = *self.0.lock();
        if let Some((measured_at, space)) = cached
            && now < measured_at + CACHE_AGE_MAX
        {
            return Some(space);
        }
        let space = measure();
        *self.0.lock() = space.filter(|space| space.free_bytes >= AMPLE_BYTES).map(|space| (now, space));
        space
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ample_space_is_cached_and_only_briefly() {
        let space = |free_bytes| Some(DiskSpace { size_bytes: 1 << 40, free_bytes });
        for (first, age, expected) in [
            (AMPLE_BYTES, CACHE_AGE_MAX / 2, AMPLE_BYTES),
            (AMPLE_BYTES, CACHE_AGE_MAX, 0),
            (AMPLE_BYTES - 1, Duration::ZERO, 0),
        ] {
            let cache = SpaceCache::default();
            let now = Instant::now();
            assert_eq!(cache.get_or_measure(now, || space(first)), space(first));
            assert_eq!(cache.get_or_measure(now + age, || space(0)), space(expected));
        }
    }
}
