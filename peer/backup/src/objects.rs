//! Encrypts and reads single objects of a series, and checks each against its name.

use std::fmt;

use bytes::Bytes;
use prost::Message;
use sorcha_cli::Failure;

use crate::encryption::{Keys, START_BYTES};
use crate::location::Location;
use crate::names::{Checksum, ObjectName, SeriesName};

/// A location together with the keys of its objects.
#[derive(Debug, Clone)]
pub(crate) struct Repository {
    pub(crate) location: Location,
    pub(crate) keys: Keys,
}

impl fmt::Display for Repository {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}", self.location)
    }
}

/// Why an object that was listed cannot be used.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ObjectFault {
    /// It was deleted since, usually because a writer has replaced it.
    Gone,
    /// Says how, as the rest of a sentence about the object.
    Damaged(String),
}

/// Says how the length of an object differs from that in its name.
pub(crate) fn describe_length(object: &ObjectName, bytes: u64) -> String {
    let expected = object.checksum().bytes;
    if bytes < expected {
        format!("is cut short: it has {bytes} of {expected} bytes")
    } else {
        format!("has more than its {expected} bytes")
    }
}

/// Runs work that takes milliseconds, so that transfers go on meanwhile.
pub(crate) async fn compute<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Failure> {
    tokio::task::spawn_blocking(work).await.map_err(Failure::failed)
}

/// The associated data of the encryption, which keeps an object from being used under another name.
fn encryption_context(series: &SeriesName, object: &ObjectName) -> String {
    format!("{series}/{}", object.stem())
}

/// Encrypts an object's content if there is a key. Returns the checksum that completes its name, and the
/// bytes to store.
pub(crate) fn seal(
    keys: &Keys,
    series: &SeriesName,
    object: &ObjectName,
    content: Bytes,
) -> (Checksum, Bytes) {
    let stored = match keys.current().and_then(|id| keys.find(id)) {
        Some(key) => Bytes::from(key.encrypt(&encryption_context(series, object), &content)),
        None => content,
    };
    (Checksum::of(&stored).with_key(keys.current()), stored)
}

/// Checks stored bytes against their name, and returns them.
pub(crate) fn check_stored(object: &ObjectName, stored: Bytes) -> Result<Bytes, String> {
    if stored.len() as u64 != object.checksum().bytes {
        return Err(describe_length(object, stored.len() as u64));
    }
    if Checksum::of(&stored).with_key(object.key()) != object.checksum() {
        return Err("does not match the hash in its name".to_owned());
    }
    Ok(stored)
}

/// Checks stored bytes against their name, and decrypts them.
fn unseal(keys: &Keys, series: &SeriesName, object: &ObjectName, stored: Bytes) -> Result<Bytes, String> {
    let stored = check_stored(object, stored)?;
    let Some(id) = object.key() else { return Ok(stored) };
    let content = keys.find(id).and_then(|key| key.decrypt(&encryption_context(series, object), &stored));
    content.map(Bytes::from).ok_or_else(|| format!("was not encrypted with the key {id} under this name"))
}

/// Reads the content of the newest version that matches the object's name. The outer error is one of the
/// location.
pub(crate) async fn read_content(
    repository: &Repository,
    series: &SeriesName,
    object: ObjectName,
) -> Result<Result<Bytes, ObjectFault>, Failure> {
    let path = series.path_of(&object);
    let bytes_max = object.checksum().bytes.saturating_add(1);
    let keys = repository.keys.clone();
    let series = series.clone();
    let check = move |stored: Bytes| unseal(&keys, &series, &object, stored).map_err(ObjectFault::Damaged);
    Ok(repository.location.read_checked(path, bytes_max, check).await?.unwrap_or(Err(ObjectFault::Gone)))
}

/// As [`read_content`], but does not decrypt.
pub(crate) async fn read_stored(
    repository: &Repository,
    series: &SeriesName,
    object: ObjectName,
) -> Result<Result<Bytes, ObjectFault>, Failure> {
    let path = series.path_of(&object);
    let bytes_max = object.checksum().bytes.saturating_add(1);
    let check = move |stored: Bytes| check_stored(&object, stored).map_err(ObjectFault::Damaged);
    Ok(repository.location.read_checked(path, bytes_max, check).await?.unwrap_or(Err(ObjectFault::Gone)))
}

/// As [`read_content`], and decodes the content.
pub(crate) async fn read_object<T: Message + Default + 'static>(
    repository: &Repository,
    series: &SeriesName,
    object: ObjectName,
) -> Result<Result<T, ObjectFault>, Failure> {
    let content = read_content(repository, series, object).await?;
    compute(move || {
        T::decode(content?).map_err(|error| ObjectFault::Damaged(format!("cannot be decoded: {error}")))
    })
    .await
}

/// Reads the start of an object's content without checking its hash: `bytes` of it, or the first encrypted
/// segment. The result is shorter if the object is gone or damaged.
pub(crate) async fn read_start(
    repository: &Repository,
    series: &SeriesName,
    object: ObjectName,
    bytes: u64,
) -> Result<Bytes, Failure> {
    let bytes = if object.key().is_some() { START_BYTES } else { bytes };
    let stored = repository.location.read(series.path_of(&object), bytes).await?.unwrap_or_default();
    let Some(id) = object.key() else { return Ok(stored) };
    let context = encryption_context(series, &object);
    let start = repository.keys.find(id).and_then(|key| key.decrypt_start(&context, &stored));
    Ok(start.unwrap_or_default().into())
}
