//! How the two sides of a call of `Members` tell each other which format of the roster they read
//! (roster.proto).

use sorcha_roster::RosterFormat;
use tonic::Request;
use tonic::metadata::{MetadataMap, MetadataValue};

const FORMAT_KEY: &str = "sorcha-roster-format";

/// Adds this peer's format.
pub(super) fn announce(metadata: &mut MetadataMap) {
    metadata.insert(FORMAT_KEY, MetadataValue::from_static("2"));
}

/// A request that announces this peer's format.
pub(super) fn announced<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    announce(request.metadata_mut());
    request
}

/// What the remote peer reads. A later format includes the earlier ones.
pub(super) fn format_of(metadata: &MetadataMap) -> RosterFormat {
    let number: Option<u32> = metadata.get(FORMAT_KEY).and_then(|value| value.to_str().ok()?.parse().ok());
    if number >= Some(2) { RosterFormat::Changes } else { RosterFormat::Lists }
}
