//! Decides which cursors of a backup one peer gets, and how much of each.
//!
//! A peer gets its own cursors whole. From the cursors of other peers, it gets the progress in a private
//! register only as a member, as it would by failover. A member by the backup's definitions counts too,
//! because the peer may learn of its membership after the restore.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use sorcha_cli::Failure;
use sorcha_peer_cursors::failover::CursorReplica;
use sorcha_peer_wire::{decode_replica, encode_replica};
use sorcha_registers::{RegisterId, Role};

use super::definitions::merge_definitions;
use super::target::RestoreTarget;
use crate::loaded::LoadedSeries;

/// In the stored name of a cursor that fails over, after that of its application.
const FAILOVER_SEPARATOR: char = '/';

#[derive(Default)]
pub(super) struct SelectedCursors {
    pub(super) encoded: Vec<Bytes>,
    /// Whether the progress in a private register was left out.
    pub(super) is_limited: bool,
}

/// A cursor in a checkpoint.
struct BackedUpCursor {
    encoded: Bytes,
    replica: CursorReplica,
    /// The checkpoint is of the peer that is restored.
    is_own: bool,
}

impl BackedUpCursor {
    fn needs_limit(&self, shared: &BTreeSet<RegisterId>) -> bool {
        !self.is_own && self.replica.private_registers().any(|id| !shared.contains(&id))
    }
}

/// The cursors that the peer with this URI may get now.
pub(super) async fn select_cursors(
    target: &impl RestoreTarget,
    sources: &[&LoadedSeries],
    uri: &str,
) -> Result<SelectedCursors, Failure> {
    let cursors = find_latest(sources, uri);
    let mut shared = list_backed_up_memberships(sources, uri);
    if cursors.values().any(|cursor| cursor.needs_limit(&shared)) {
        shared.extend(target.list_memberships().await?);
    }
    let mut selected = SelectedCursors::default();
    for (name, cursor) in cursors {
        if cursor.needs_limit(&shared) {
            selected.is_limited = true;
            selected.encoded.push(encode_replica(&name, &cursor.replica.limited_to(&shared)).into());
        } else {
            selected.encoded.push(cursor.encoded);
        }
    }
    Ok(selected)
}

fn list_backed_up_memberships(sources: &[&LoadedSeries], uri: &str) -> BTreeSet<RegisterId> {
    let all = merge_definitions(sources.iter().flat_map(|source| source.journal.registers.values()));
    all.into_iter().filter(|(_, register)| register.has(uri, Role::Member)).map(|(id, _)| id).collect()
}

/// Each cursor by name, from the latest checkpoint that has it. Of other peers only those that fail over: the
/// rest belong to other applications, also where their names are equal.
fn find_latest(sources: &[&LoadedSeries], uri: &str) -> BTreeMap<String, BackedUpCursor> {
    let mut sources = sources.to_vec();
    sources.sort_by_key(|source| source.changed_unix_ms());
    let mut cursors = BTreeMap::new();
    for LoadedSeries { series, checkpoint, .. } in sources {
        let is_own = series.name.is_of(uri);
        for encoded in &checkpoint.cursors {
            if let Ok((name, replica)) = decode_replica(encoded)
                && (is_own || name.contains(FAILOVER_SEPARATOR))
            {
                cursors.insert(name, BackedUpCursor { encoded: encoded.clone(), replica, is_own });
            }
        }
    }
    cursors
}
