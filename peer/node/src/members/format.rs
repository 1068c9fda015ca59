//! The metadata with which both sides of a call of `Members` announce the format of the roster. A peer of
//! 0.4.0 leaves out a part of its roster without it (roster.proto).

use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::{Request, Response};

pub(super) fn announce(metadata: &mut MetadataMap) {
    metadata.insert("sorcha-roster-format", MetadataValue::from_static("2"));
}

pub(super) fn announced<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    announce(request.metadata_mut());
    request
}

pub(super) fn answer<T>(message: T) -> Response<T> {
    let mut response = Response::new(message);
    announce(response.metadata_mut());
    response
}
