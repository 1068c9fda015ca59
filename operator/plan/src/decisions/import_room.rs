//! Finds the peers of version 0.1 that a rollout must not replace, because their volumes have no room for the
//! import of the store.
//!
//! A later version copies such a store into its own format at the first start, and refuses to start without
//! room for the copy. A peer whose disk space is unknown is not held back.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use sorcha_text::format_size;

use crate::kubernetes::{pod_template, rendered};
use crate::model::finding::Finding;
use crate::model::members::{Member, Members};
use crate::model::network::Validated;
use crate::model::observed::{ObservedNetwork, ObservedPeer};
use crate::model::reason::Reason;
use crate::names;
use crate::wording::first_and_count;

/// The least free space that an import needs beyond the store's live bytes, as the peer demands it.
/// `peer/packaging/preinst` has the same figure.
const IMPORT_MARGIN_BYTES: u64 = 16 << 20;
/// The message rounds the missing space up to a multiple of this, so that the status does not change with
/// each transaction (a guess).
const SHOWN_STEP_BYTES: u64 = 64 << 20;

/// Returns the names of the peers to hold back, and a finding that says how much space the fullest of them
/// lacks.
pub(crate) fn decide(
    network: &Validated,
    observed: &ObservedNetwork,
    members: &Members<'_>,
) -> (BTreeSet<String>, Option<Finding>) {
    let mut lacking: Vec<(&Member<'_>, u64)> = members
        .wanted()
        .filter_map(|member| Some((member, missing_bytes(member)?)))
        .filter(|(member, _)| would_import(network, observed, member))
        .collect();
    lacking.sort_by_key(|(_, missing)| Reverse(*missing));
    let peers: Vec<&str> = lacking.iter().map(|(member, _)| member.name.as_str()).collect();
    let finding = lacking.first().map(|(fullest, missing)| {
        let field = if fullest.pool == names::POOL {
            "spec.storage.size".to_owned()
        } else {
            format!("storage.size of pool {}", fullest.pool)
        };
        let facts = format!(
            "The rollout does not replace peer {}: the new image imports the store at its first start, and the volume of {} needs {} \
             more free space for that.",
            first_and_count(&peers),
            fullest.name,
            format_size(*missing)
        );
        let step = format!("Raise {field} by at least that much, and the rollout continues.");
Finding::degraded(Reason::NoRoomForImport, facts, step)
    });
    (peers.into_iter().map(str::to_owned).collect(), finding)
}

/// The space that a running, outdated peer lacks for an import, rounded up; `None` if it has enough, or if
/// that is unknown.
fn missing_bytes(member: &Member<'_>) -> Option<u64> {
    let pod = member.pod.filter(|pod| member.is_outdated && pod.is_running && !pod.is_terminating)?;
    let space = pod.disk_space?;
    // The import also copies the idempotency keys. The peer does not report their number, so the size of its
    // database stands in for it.
    let needed = space.live_bytes.saturating_add(IMPORT_MARGIN_BYTES).max(space.store_bytes);
    let missing = needed.saturating_sub(space.free_bytes);
    (missing > 0).then(|| missing.div_ceil(SHOWN_STEP_BYTES).saturating_mul(SHOWN_STEP_BYTES))
}

/// Whether the peer's next pod may import its store. Only the name of an image is known before it runs, so
/// every other image counts as a later version, unless its tag says 0.1.
fn would_import(network: &Validated, observed: &ObservedNetwork, member: &Member<'_>) -> bool {
    let current = member.pod.and_then(|pod| pod.image.as_deref());
    let is_later = |image: &str| Some(image) != current && !image.contains(":0.1.");
    let wanted = network.spec.image.clone().unwrap_or_else(|| rendered::default_image(observed, member.pool));
    // Just after a change of the manifest, the next pod may still get the StatefulSet's previous template.
    let applied = observed.pools.get(member.pool).and_then(|pool| pool.rendered.as_ref());
    let applied = applied.and_then(|applied| pod_template::image_of(&applied.template));
    member.report().is_none_or(ObservedPeer::has_earlier_store)
        && (is_later(&wanted) || applied.is_some_and(is_later))
}
