//! Lists who gave and took which role in a private register, in the form of the API.

use sorcha_proto::v1;
use sorcha_registers::{Change, Declaration};

/// The changes in the order in which they were made.
pub(super) fn list_history(declaration: &Declaration) -> Vec<v1::RegisterHistoryEntry> {
    let mut changes: Vec<&Change> = declaration.history.iter().collect();
    changes.sort_by_key(|change| (change.number, change.at_unix_ms));
    let entries = changes.into_iter().map(|change| {
        let last = change.last_valid.as_deref().copied().unwrap_or_default();
        v1::RegisterHistoryEntry {
            number: change.number,
            at_unix_ms: change.at_unix_ms,
            by: change.by.to_string(),
            peer: change.peer.to_string(),
            role: change.role.as_str().to_owned(),
            action: if change.is_grant { "granted" } else { "removed" }.to_owned(),
            last_incarnation: last.incarnation,
            last_sequence: last.sequence,
        }
    });
    entries.collect()
}
