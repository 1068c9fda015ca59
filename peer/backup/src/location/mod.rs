//! Where a backup is stored: below a prefix in an S3 bucket, or in a directory. Every error is a sentence
//! that names the location.
//!
//! An object exists as long as any of its versions does. An attacker who overwrites or deletes the objects of
//! a locked bucket therefore hides nothing from the backup commands.

mod address;
mod bucket;
mod directory;
mod listing;
mod locks;
mod rotation;
mod storage;
#[cfg(test)]
mod tests;
mod volumes;

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use sorcha_cli::Failure;

pub(crate) use self::address::Address;
use self::bucket::{Bucket, Credentials};
use self::directory::Directory;
pub(crate) use self::listing::{ListedObject, Listing};
pub(crate) use self::rotation::{Volume, VolumeWatch};
pub(crate) use self::storage::{Deletion, LockError, Refusal, Storage, Version, VersionList};

/// An open location. Paths are relative to it, with slashes.
#[derive(Debug, Clone)]
pub(crate) struct Location {
    address: Address,
    storage: Arc<dyn Storage>,
    is_read_only: bool,
}

impl Location {
    /// Reads the credentials, and sends no request. Files in the directory `credentials` replace the
    /// environment's variables.
    pub(crate) fn open(address: &Address, credentials: Option<&Path>) -> Result<Self, Failure> {
        let storage: Arc<dyn Storage> = match address {
            Address::Bucket { name, prefix } => {
                Arc::new(Bucket::open(name, prefix, &Credentials::read(credentials)?)?)
            }
            Address::Directory(path) => Arc::new(Directory::new(path)),
        };
        Ok(Self::over(address.clone(), storage))
    }

    /// A location in any storage. The address serves only for messages.
    pub(crate) fn over(address: Address, storage: Arc<dyn Storage>) -> Self {
        Self { address, storage, is_read_only: false }
    }

    /// Makes every call fail that would change the location.
    pub(crate) fn read_only(self) -> Self {
        Self { is_read_only: true, ..self }
    }

    /// The location as the user has written it.
    pub(crate) fn address(&self) -> &Address {
        &self.address
    }

    fn writable(&self) -> Result<&dyn Storage, Failure> {
        if self.is_read_only {
            return Err(Failure::Failed(format!("{self} is open only for reading")));
        }
        Ok(&*self.storage)
    }

    /// Creates a directory that does not exist. A writer must not call this after its first write, because a
    /// directory that has vanished since then is on an unmounted volume.
    pub(crate) async fn prepare_for_writing(&self) -> Result<(), Failure> {
        self.address.check_not_remote()?;
        self.writable()?.create().await?;
        self.remove_unfinished().await
    }

    /// Deletes the partial objects that a killed writer has left. They may hold erased bodies.
    pub(crate) async fn remove_unfinished(&self) -> Result<(), Failure> {
        self.writable()?.remove_unfinished().await
    }

    /// Lists the objects below a folder, or all objects if `folder` is empty.
    pub(crate) async fn list(&self, folder: &str) -> Result<Listing, Failure> {
        let VersionList { versions, is_current_only } = self.storage.list(&prefix_of(folder)).await?;
        let objects: Vec<ListedObject> = listing::group_by_path(versions);
        let unlisted = is_current_only.then(|| {
            format!("earlier versions of the objects in {self} can be neither restored nor checked for erased bodies: allow s3:ListBucketVersions")
        });
        Ok(Listing { objects, warning: self.storage.settings_warning().or(unlisted) })
    }

    /// The versions and delete markers of one object, newest first.
    async fn list_versions(&self, path: &str) -> Result<Vec<Version>, Failure> {
        let mut versions = self.storage.list(path).await?.versions;
        versions.retain(|version| version.path == path);
        Ok(versions)
    }

    /// Reads the first `bytes_max` bytes of an object's newest version. Returns `None` if it has no version.
    pub(crate) async fn read(&self, path: String, bytes_max: u64) -> Result<Option<Bytes>, Failure> {
        self.read_checked(path, bytes_max, Ok).await?.transpose()
    }

    /// Reads the first `bytes_max` bytes of an object's versions, newest first, until `check` accepts one. If
    /// it accepts none, the result has its first error. Returns `None` if the object has no version. `check`
    /// runs on a thread that may block.
    pub(crate) async fn read_checked<T: Send + 'static, E: Send + 'static>(
        &self,
        path: String,
        bytes_max: u64,
        check: impl Fn(Bytes) -> Result<T, E> + Send + Sync + 'static,
    ) -> Result<Option<Result<T, E>>, Failure> {
        let check = Arc::new(check);
        let current = self.read_version(&path, None, bytes_max, Arc::clone(&check)).await;
        if matches!(current, Ok(Some(Ok(_))) | Err(Failure::Unreachable(_))) {
            return current;
        }
        // A refused read is not final either. An attacker can add a version that is encrypted with a key of
        // their own, and Ceph can answer 403 for an object that does not exist.
        let mut versions = self.list_versions(&path).await?.into_iter().peekable();
        let has_read_newest =
            !matches!(current, Ok(None)) && versions.next_if(|it| it.bytes.is_some()).is_some();
        let mut result = if has_read_newest { current } else { Ok(None) };
        for version in versions {
            if version.bytes.is_none() {
                continue;
            }
            let earlier =
                self.read_version(&path, version.id.as_deref(), bytes_max, Arc::clone(&check)).await;
            match (&result, &earlier) {
                (_, Ok(Some(Ok(_))) | Err(Failure::Unreachable(_))) => return earlier,
                // An object does not count as damaged while one of its versions cannot be read.
                (Ok(None), _) | (_, Err(_)) => result = earlier,
                _ => {}
            }
        }
        result
    }

    /// Whether an object has a current version that `is_sound` rejects, or that the location refuses to read.
    pub(crate) async fn is_overwritten(
        &self,
        path: &str,
        bytes_max: u64,
        is_sound: impl Fn(Bytes) -> bool + Send + Sync + 'static,
    ) -> Result<bool, Failure> {
        match self.read_version(path, None, bytes_max, Arc::new(is_sound)).await {
            Ok(Some(true) | None) => Ok(false),
            Err(failure @ Failure::Unreachable(_)) => Err(failure),
            Ok(Some(false)) | Err(_) => Ok(true),
        }
    }

    async fn read_version<T: Send + 'static>(
        &self,
        path: &str,
        version: Option<&str>,
        bytes_max: u64,
        check: Arc<impl Fn(Bytes) -> T + Send + Sync + 'static>,
    ) -> Result<Option<T>, Failure> {
        let Some(content) = self.storage.read(path, version, bytes_max).await? else { return Ok(None) };
        tokio::task::spawn_blocking(move || Some(check(content))).await.map_err(Failure::failed)
    }

    /// Returns once the object is durable. No reader sees a part of it.
    pub(crate) async fn write(&self, path: String, content: Bytes) -> Result<(), Failure> {
        self.writable()?.write(&path, content).await
    }

    /// Whether the last write has failed for lack of room. Only a directory tells.
    pub(crate) fn is_full(&self) -> bool {
        self.storage.is_full()
    }

    /// Deletes every version of an object that can be deleted. Its delete markers go only when no version is
    /// left behind them.
    pub(crate) async fn delete(&self, path: String) -> Result<Deletion, Failure> {
        let storage = self.writable()?;
        let (markers, versions): (Vec<_>, Vec<_>) =
            self.list_versions(&path).await?.into_iter().partition(|version| version.bytes.is_none());
        let mut first_refusal: Option<Refusal> = None;
        for version in &versions {
            if let Deletion::Refused(refusal) = storage.delete(version).await? {
                first_refusal.get_or_insert(refusal);
            }
        }
        if let Some(refusal) = first_refusal {
            return Ok(Deletion::Refused(refusal));
        }
        for marker in &markers {
            storage.delete(marker).await?;
        }
        Ok(Deletion::Deleted)
    }

    /// When the last lock of an object ends. Returns `None` if a version has no lock, or if the location does
    /// not tell.
    pub(crate) async fn find_lock_end(&self, path: &str) -> Option<u64> {
        let mut end = None;
        for version in self.list_versions(path).await.ok()?.iter().filter(|version| version.bytes.is_some()) {
            end = end.max(Some(self.storage.locked_until(version).await.ok()??));
        }
        end
    }

    /// Keeps the needed objects below a folder locked for at least three quarters of the lock period. Most
    /// calls cost a listing and one request for each subfolder. Returns a warning if the bucket refuses,
    /// because the backup itself still works.
    pub(crate) async fn extend_locks(
        &self,
        folder: &str,
        now_unix_ms: u64,
        is_needed: impl Fn(&str) -> bool,
    ) -> Result<Option<String>, Failure> {
        let cause = match locks::extend(self.writable()?, &prefix_of(folder), now_unix_ms, is_needed).await {
            Ok(()) => return Ok(None),
            Err(LockError::Failed(failure @ Failure::Unreachable(_))) => return Err(failure),
            Err(LockError::Failed(failure)) => failure.to_string(),
            Err(LockError::Denied { right }) => format!("allow {right}"),
        };
        Ok(Some(format!(
            "if {self} uses object lock, its locks will expire because they cannot be extended: {cause}"
        )))
    }
}

impl fmt::Display for Location {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.address.fmt(out)
    }
}

fn prefix_of(folder: &str) -> String {
    if folder.is_empty() { String::new() } else { format!("{folder}/") }
}
