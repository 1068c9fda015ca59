//! The accepted ranges of durations and sizes, shared by the CEL rules of the schema and by
//! [`crate::bounds`].

use sorcha_settings::{Range, SETTINGS, ValueKind};

/// Size of a peer's volume.
pub(crate) const VOLUME_SIZE: Range = Range::new("16Mi", "64Ti");

/// The range of a duration or a size, by the path of its field.
pub(crate) fn range_of(path: &str) -> Option<Range> {
    match path {
        "spec.backup.erasureDelay" => Some(Range::new("1s", "8760h")),
        "spec.backup.every" => Some(Range::new("1s", "24h")),
        "spec.backup.retention" => Some(Range::new("1m", "87600h")),
        "spec.monitoring.interval" => Some(Range::new("5s", "1h")),
        "spec.pools[].retention.privateAge" => range_of("spec.retention.privateAge"),
        // Up to the largest volume.
        "spec.retention.bytes" => Some(Range::new("1Mi", VOLUME_SIZE.max)),
        "spec.shutdown.drainDeadline" => Some(Range::new("10s", "24h")),
        "spec.storage.size" | "spec.pools[].storage.size" => Some(VOLUME_SIZE),
        "spec.tls.rotateAuthorityAfter" => Some(Range::new("24h", "87600h")),
        _ => {
            let field = Some(path.strip_prefix("spec.")?);
            match SETTINGS.iter().find(|setting| setting.manifest_field == field)?.kind {
                ValueKind::Duration(range) | ValueKind::Bytes(range) => Some(range),
                _ => None,
            }
        }
    }
}
