//! Describes in words what a declaration has changed. The text goes into `Event::RegisterChanged`.

use std::time::Duration;

use sorcha_text::{format_duration, peer_name};

use crate::data::register::{Declaration, Role};

/// Most peers that are named for each change of a role. The register's history has all of them.
const NAMED_MAX: usize = 20;

/// Returns a text such as `removes rome as writer; adds paris as member`. It is empty if neither roles nor
/// retention differ.
pub(super) fn describe_changes(before: Option<&Declaration>, after: &Declaration, own_uri: &str) -> String {
    let mut parts = Vec::new();
    // A change of a role is a peer that has the role in the declaration `with`, and lacks it in `without`.
    for (verb, with, without) in [("removes", before, Some(after)), ("adds", Some(after), before)] {
        let Some(with) = with else { continue };
        for role in Role::ALL {
            let mut peers =
                with.with_role(role).filter(|peer| without.is_none_or(|other| !other.has(peer, role)));
            let names: Vec<&str> =
                peers.by_ref().take(NAMED_MAX).map(|uri| peer_name(uri, own_uri)).collect();
            let more = match peers.count() {
                0 => String::new(),
                count => format!(" and {count} more"),
            };
            if !names.is_empty() {
                parts.push(format!("{verb} {}{more} as {}", names.join(", "), role.as_str()));
            }
        }
    }
    if before.and_then(|before| before.retention.age_ms) != after.retention.age_ms {
        let age = after.retention.age_ms.map(|ms| format_duration(Duration::from_millis(ms)));
        parts.push(format!("sets the retention to {}", age.as_deref().unwrap_or("none")));
    }
    parts.join("; ")
}
