//! The primitives of a versioned bucket, on which a location is built.

use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use sorcha_cli::Failure;

/// One version of an object, or a delete marker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Version {
    pub(crate) path: String,
    /// `None` if the storage has no versions, or does not list them.
    pub(crate) id: Option<String>,
    /// `None` for a delete marker.
    pub(crate) bytes: Option<u64>,
    pub(crate) written_unix_ms: u64,
}

/// The result of [`Storage::list`].
#[derive(Debug, Default)]
pub(crate) struct VersionList {
    /// The versions of one path are ordered from newest to oldest.
    pub(crate) versions: Vec<Version>,
    /// The credentials may not list versions, so there may be more.
    pub(crate) is_current_only: bool,
}

/// The result of a deletion.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Deletion {
    Deleted,
    Refused(Refusal),
}

/// Why an object cannot be deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Refusal {
    Locked { until_unix_ms: Option<u64> },
    Denied { right: &'static str },
}

/// Why a lock cannot be read or extended.
#[derive(Debug)]
pub(crate) enum LockError {
    Denied { right: &'static str },
    Failed(Failure),
}

impl From<Failure> for LockError {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

/// A place that stores objects. Paths are relative to it, with slashes.
#[tonic::async_trait]
pub(crate) trait Storage: fmt::Debug + Send + Sync {
    /// Lists the paths that begin with `prefix`, which is empty, ends with a slash, or is the path of one
    /// object.
    async fn list(&self, prefix: &str) -> Result<VersionList, Failure>;

    /// Reads the first `bytes_max` bytes of a version, by default of the current one. Returns `None` if there
    /// is none.
    async fn read(&self, path: &str, version: Option<&str>, bytes_max: u64)
    -> Result<Option<Bytes>, Failure>;

    /// Returns once the object is durable. No reader sees a part of it.
    async fn write(&self, path: &str, content: Bytes) -> Result<(), Failure>;

    /// Deletes a version for good. One that does not exist counts as deleted.
    async fn delete(&self, version: &Version) -> Result<Deletion, Failure>;

    /// Creates what the first write needs.
    async fn create(&self) -> Result<(), Failure> {
        Ok(())
    }

    /// Deletes the partial objects that a killed writer has left.
    async fn remove_unfinished(&self) -> Result<(), Failure> {
        Ok(())
    }

    /// How long each new version is locked.
    async fn lock_period(&self) -> Result<Option<Duration>, LockError> {
        Ok(None)
    }

    /// When the lock of a version ends, in Unix milliseconds.
    async fn locked_until(&self, _version: &Version) -> Result<Option<u64>, LockError> {
        Ok(None)
    }

    /// Locks a version until this time, unless it is locked for longer or no longer exists.
    async fn extend_lock(&self, _version: &Version, _until_unix_ms: u64) -> Result<(), LockError> {
        Ok(())
    }

    /// Whether the last write has failed for lack of room.
    fn is_full(&self) -> bool {
        false
    }

    /// Describes settings that work, but are probably a mistake.
    fn settings_warning(&self) -> Option<String> {
        None
    }
}
