//! Decides which peer the backup's writer copies.
//!
//! A move to another peer costs a full copy in the backup. The writer therefore moves only after a delay, and
//! does not move back merely because the preferred peer has returned.

use crate::model::backup_source::{SourcePeer, SourceRecord};
use crate::model::backup_state::BackupState;
use crate::model::members::Members;
use crate::model::observed::ObservedPeer;

/// How long another peer must be the better source before the writer moves, in milliseconds (a guess: longer
/// than the reboot of a node, and shorter than the 15 minutes of the alert).
const MOVE_AFTER_MS: i64 = 5 * 60 * 1000;

/// The source and its record. There is no record, and the writer does not move, until the source has reported
/// its registers.
pub(super) fn decide<'a>(
    state: &BackupState<'a>,
    members: &Members<'_>,
) -> (SourcePeer<'a>, Option<SourceRecord>) {
    let preferred = &state.wanted.preferred.name;
    let now = state.observed.now_unix_ms;
    let last = state.observed.backup.source.as_ref();
    let remembered = last.filter(|last| last.preferred == *preferred);
    let reported = state.source.map(|source| &source.foreign_registers_digest);
    let digest = reported.or(remembered.map(|it| &it.foreign_registers_digest));
    let Some(digest) = digest.filter(|_| !state.wanted.is_restore_only()) else {
        return (state.peer.clone(), None);
    };
    let since = remembered
        .filter(|it| it.peer == state.peer.name)
        .and_then(|it| it.move_wanted_since_unix_ms)
        .unwrap_or(now);
    let is_due = now.saturating_sub(since) >= MOVE_AFTER_MS;
    let (peer, move_wanted_since_unix_ms) = match find_better_source(state, members, digest) {
        Some((better, report)) if is_due && report.is_caught_up => (better, None),
        Some(_) => (state.peer.clone(), Some(since)),
        None => (state.peer.clone(), None),
    };
    let record = SourceRecord {
        peer: peer.name.clone(),
        preferred: preferred.clone(),
        foreign_registers_digest: digest.clone(),
        move_wanted_since_unix_ms,
        has_moved: last.is_some_and(|last| last.has_moved || last.peer != peer.name),
    };
    (peer, Some(record))
}

/// A peer that should replace the source, with that peer's report. `digest` stands for the source's foreign
/// registers.
fn find_better_source<'a, 'm>(
    state: &BackupState<'a>,
    members: &Members<'m>,
    digest: &str,
) -> Option<(SourcePeer<'a>, &'m ObservedPeer)> {
    let network = state.network;
    let preferred = &state.wanted.preferred;
    // A peer without links is cut off, unless no peer has any.
    let has_links = members.reports().iter().any(|report| report.peers_linked > 0);
    let mut working: Vec<_> = members
        .wanted()
        .filter_map(|member| Some((member.name.as_str(), member.report()?)))
        .filter(|(_, report)| report.store_fault.is_none() && (report.peers_linked > 0 || !has_links))
        .collect();
    let report_of = |peer: &str| working.iter().find(|(name, _)| *name == peer).map(|(_, report)| *report);
    let is_source_working = report_of(&state.peer.name).is_some();
    // The preferred peer defines what the backup holds. A partner may have added only that peer to a
    // register.
    if let Some(report) = report_of(&preferred.name).filter(|_| state.is_on_substitute())
        && (!is_source_working || report.foreign_registers_digest != digest)
    {
        return Some((preferred.clone(), report));
    }
    if is_source_working {
        return None;
    }
    working.retain(|(_, report)| report.foreign_registers_digest == digest);
    working.sort_by_key(|(_, report)| !report.is_caught_up);
    working.into_iter().find_map(|(name, report)| {
        let peer = SourcePeer::named(network, name)?;
        peer.can_replace(preferred, network).then_some((peer, report))
    })
}
