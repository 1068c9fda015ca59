//! A model of a bucket with versions and object lock, and of the damage that it can suffer.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;

use super::signer::START_UNIX_MS;
use crate::location::{Deletion, Refusal, Version};

/// How long a locked bucket protects each new version.
pub(super) const LOCK_PERIOD: Duration = Duration::from_secs(4 * 3600);

/// How a bucket is set up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Protection {
    /// It has no versions, like a directory.
    Unversioned,
    Versioned,
    Locked,
}

/// What happens to an object. The first three destroy its versions, whether they are locked or not.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Damage {
    Lose,
    Cut,
    /// Its last byte changes.
    Corrupt,
    /// Another program writes to its path.
    Overwrite {
        keeps_length: bool,
    },
    /// Another program deletes it, which adds a delete marker if the bucket has versions.
    Delete,
}

impl Damage {
    /// Whether no sound version remains.
    pub(super) fn destroys(self, protection: Protection) -> bool {
        protection == Protection::Unversioned || matches!(self, Self::Lose | Self::Cut | Self::Corrupt)
    }
}

#[derive(Debug, Clone)]
struct StoredVersion {
    number: u64,
    /// `None` for a delete marker.
    content: Option<Bytes>,
    written_unix_ms: u64,
    locked_until_unix_ms: Option<u64>,
}

impl StoredVersion {
    /// Every version matches a missing id.
    fn has_id(&self, id: Option<&str>) -> bool {
        id.is_none_or(|id| id == self.number.to_string())
    }
}

/// The content of a bucket, and the time of day.
#[derive(Debug, Clone)]
pub(super) struct ModelBucket {
    pub(super) protection: Protection,
    pub(super) now_unix_ms: u64,
    pub(super) requests: u64,
    /// The versions of each path, the newest first. No list is empty.
    objects: BTreeMap<String, Vec<StoredVersion>>,
    /// Everything that a backup writer has ever written.
    originals: BTreeMap<String, Bytes>,
    last_number: u64,
}

impl ModelBucket {
    /// An empty bucket.
    pub(super) fn new(protection: Protection) -> Self {
        let objects = BTreeMap::new();
        let originals = BTreeMap::new();
        Self { protection, now_unix_ms: START_UNIX_MS, requests: 0, objects, originals, last_number: 0 }
    }

    /// The versions and delete markers of the paths with this prefix.
    pub(super) fn list(&self, prefix: &str) -> Vec<Version> {
        let objects =
            self.objects.range(prefix.to_owned()..).take_while(|(path, _)| path.starts_with(prefix));
        let mut listed = Vec::new();
        for (path, versions) in objects {
            listed.extend(versions.iter().map(|version| Version {
                path: path.clone(),
                id: (self.protection != Protection::Unversioned).then(|| version.number.to_string()),
                bytes: version.content.as_ref().map(|content| content.len() as u64),
                written_unix_ms: version.written_unix_ms,
            }));
        }
        listed
    }

    /// Reads a version, by default the newest.
    pub(super) fn read(&self, path: &str, id: Option<&str>) -> Option<Bytes> {
        self.objects.get(path)?.iter().find(|version| version.has_id(id))?.content.clone()
    }

    /// Stores an object of a backup writer.
    pub(super) fn write(&mut self, path: &str, content: Bytes) {
        let original = self.originals.entry(path.to_owned()).or_insert_with(|| content.clone());
        assert!(content.eq(&*original), "a writer has changed the content of {path}");
        self.add_version(path, Some(content));
    }

    /// Deletes a version unless it is locked.
    pub(super) fn delete(&mut self, version: &Version) -> Deletion {
        let until_unix_ms = self.find_lock(version).copied();
        if until_unix_ms > Some(self.now_unix_ms) {
            return Deletion::Refused(Refusal::Locked { until_unix_ms });
        }
        let mut versions = self.objects.remove(&version.path).unwrap_or_default();
        versions.retain(|stored| !stored.has_id(version.id.as_deref()));
        if !versions.is_empty() {
            self.objects.insert(version.path.clone(), versions);
        }
        Deletion::Deleted
    }

    /// When the lock of a version ends.
    pub(super) fn find_lock(&mut self, version: &Version) -> Option<&mut u64> {
        let versions = self.objects.get_mut(&version.path)?;
        versions.iter_mut().find(|stored| stored.has_id(version.id.as_deref()))?.locked_until_unix_ms.as_mut()
    }

    fn add_version(&mut self, path: &str, content: Option<Bytes>) {
        if self.protection == Protection::Unversioned {
            self.objects.remove(path);
            if content.is_none() {
                return;
            }
        }
        self.last_number += 1;
        let is_locked = self.protection == Protection::Locked && content.is_some();
        let version = StoredVersion {
            number: self.last_number,
            content,
            written_unix_ms: self.now_unix_ms,
            locked_until_unix_ms: is_locked.then_some(self.now_unix_ms + LOCK_PERIOD.as_millis() as u64),
        };
        self.objects.entry(path.to_owned()).or_default().insert(0, version);
    }

    /// Damages an object that a writer has written.
    pub(super) fn damage(&mut self, path: &str, damage: Damage) {
        let mut content = self.originals[path].to_vec();
        match damage {
            Damage::Lose | Damage::Delete => {}
            Damage::Cut => content.truncate(content.len() * 3 / 4),
            Damage::Corrupt => {
                let last = content.pop().unwrap_or_default();
                content.push(!last);
            }
            Damage::Overwrite { keeps_length } => {
                content = vec![b'x'; content.len() + usize::from(!keeps_length)];
            }
        }
        if damage.destroys(self.protection) {
            self.objects.remove(path);
        }
        if damage != Damage::Lose {
            self.add_version(path, (damage != Damage::Delete).then(|| content.into()));
        }
    }

    /// Removes the objects without a sound version.
    pub(super) fn remove_destroyed(&mut self) {
        for path in self.list_paths() {
            if !self.is_sound(&path) {
                self.objects.remove(&path);
            }
        }
    }

    /// Brings back every object that is gone, as if a copy that `rsync -a` has kept became the location.
    pub(super) fn undelete(&mut self) {
        for (path, content) in self.originals.clone() {
            if !self.objects.contains_key(&path) {
                self.add_version(&path, Some(content));
            }
        }
    }

    /// The paths with any version, in the order of their last change.
    pub(super) fn list_paths(&self) -> Vec<String> {
        let paths = self.objects.keys().filter(|path| self.list_contents(path).next().is_some());
        let mut paths: Vec<String> = paths.cloned().collect();
        paths.sort_by_cached_key(|path| self.objects[path][0].number);
        paths
    }

    /// The content of each version of an object.
    pub(super) fn list_contents(&self, path: &str) -> impl Iterator<Item = &Bytes> {
        self.objects.get(path).into_iter().flatten().filter_map(|version| version.content.as_ref())
    }

    /// Whether a version has what the writer wrote.
    pub(super) fn is_sound(&self, path: &str) -> bool {
        self.list_contents(path).any(|content| *content == self.originals[path])
    }

    /// Whether a destroyed object has the right length, so that only reading it reveals the damage.
    pub(super) fn has_concealed_damage(&self) -> bool {
        let mut destroyed = self.objects.keys().filter(|path| !self.is_sound(path));
        destroyed.any(|path| self.list_contents(path).any(|it| it.len() == self.originals[path].len()))
    }
}
