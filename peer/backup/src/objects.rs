//! Reads and writes single objects of a series, and checks each against its name.

use bytes::Bytes;
use prost::Message;
use sorcha_cli::Failure;

use crate::location::Location;
use crate::names::{Checksum, ObjectName, SeriesName};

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

/// Reads, checks and decodes an object. The outer error is one of the location.
pub(crate) async fn read_object<T: Message + Default + 'static>(
    location: &Location,
    series: &SeriesName,
    object: ObjectName,
) -> Result<Result<T, ObjectFault>, Failure> {
    let expected = object.checksum();
    let Some(content) = location.read(series.path_of(&object), expected.bytes.saturating_add(1)).await?
    else {
        return Ok(Err(ObjectFault::Gone));
    };
    let decoded = compute(move || decode(&object, expected, content)).await?;
    Ok(decoded.map_err(ObjectFault::Damaged))
}

fn decode<T: Message + Default>(
    object: &ObjectName,
    expected: Checksum,
    content: Bytes,
) -> Result<T, String> {
    if content.len() as u64 != expected.bytes {
        return Err(describe_length(object, content.len() as u64));
    }
    if Checksum::of(&content) != expected {
        return Err("does not match the hash in its name".to_owned());
    }
    T::decode(content).map_err(|error| format!("cannot be decoded: {error}"))
}
