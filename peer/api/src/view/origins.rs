//! Caches the SPIFFE URIs of origins. Each delivery names its origin's URI, and parsing it from the
//! certificate takes several times as long as the rest of the delivery.

use std::collections::HashMap;
use std::sync::{LazyLock, Mutex, PoisonError};

use sorcha_peer_core::envelope::Envelope;
use sorcha_peer_core::types::PeerId;

/// Cached origins, about 200 bytes each. Beyond it the cache is cleared. Guess: no network has more active
/// writers.
const CACHED_MAX: usize = 10_000;

static CACHE: LazyLock<Mutex<HashMap<PeerId, String>>> = LazyLock::new(Mutex::default);

/// The SPIFFE URI of an origin, if it is in the cache.
pub(crate) fn cached_uri(origin: &PeerId) -> Option<String> {
    CACHE.lock().unwrap_or_else(PoisonError::into_inner).get(origin).cloned()
}

/// The SPIFFE URI from the origin's certificate, or the hexadecimal id if the certificate has none.
pub(crate) fn origin_uri(envelope: &Envelope) -> String {
    let origin = envelope.header().origin;
    if let Some(uri) = cached_uri(&origin) {
        return uri;
    }
    let Ok(identity) = sorcha_pki::trust::leaf_identity_of(envelope.certificate()) else {
        return origin.to_string();
    };
    let uri = identity.as_str().to_owned();
    // The id is the digest of the URI, so an entry never changes. A URI that does not match the origin's id
    // is not cached.
    if PeerId::of_uri(&uri) == origin {
        let mut cache = CACHE.lock().unwrap_or_else(PoisonError::into_inner);
        if cache.len() >= CACHED_MAX {
            cache.clear();
        }
        cache.insert(origin, uri.clone());
    }
    uri
}
