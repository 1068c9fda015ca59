//! Describes the removals of writers from a private register: which members they wait for, and which
//! transactions they have affected here.

use std::collections::BTreeMap;

use sorcha_peer_core::types::{PeerId, WallTime};
use sorcha_peer_core::view::RegisterView;
use sorcha_peer_node::registers::{ShutOut, summarize_names};
use sorcha_peer_store::RemovedWriterTransaction;
use sorcha_proto::v1;

use super::condition::{RegisterCondition, RegisterWarning};
use crate::context::RequestContext;
use crate::error::ApiError;
use crate::store_reads::read_store;

/// Transactions in each of the two lists. Both together take less than 3 MB, so they fit into a gRPC message.
const LISTED_MAX: usize = 10_000;

/// The removals whose last valid transaction is not final yet.
pub(super) fn describe_pending(view: &RegisterView) -> Vec<v1::PendingRemovalInfo> {
    let owned = |uris: Vec<&str>| uris.into_iter().map(str::to_owned).collect();
    let describe = |writer: &str| {
        let awaited = view.removals.awaited(&view.declaration, writer);
        v1::PendingRemovalInfo {
            writer: writer.to_owned(),
            awaited_members: owned(awaited.members),
            awaited_former_members: owned(awaited.former_members),
        }
    };
    // A removed peer gets no reports.
    view.removals.writers().filter(|_| view.is_member).map(describe).collect()
}

/// Adds the void transactions, and the valid ones that were stored after their writer's removal, if the
/// caller may read the register.
pub(super) async fn list_transactions(
    context: &RequestContext,
    view: &RegisterView,
    info: &mut v1::RegisterInfo,
) -> Result<(), ApiError> {
    let id = view.id;
    let declaration = &view.declaration;
    // The transactions of a suspended register are set aside too, and are not void.
    if !context.access.may_read(&declaration.name) || view.participation.is_withdrawn() {
        return Ok(());
    }
    let shut_out = ShutOut::at(&context.node);
    let uris: BTreeMap<PeerId, &str> = declaration.peers().map(|uri| (PeerId::of_uri(uri), uri)).collect();
    let removal_of = |(peer, uri): (&PeerId, &&str)| {
        Some((*peer, WallTime::from_unix_ms(shut_out.writer_removed_at(declaration, uri)?)))
    };
    let removed_at = uris.iter().filter_map(removal_of).collect();
    let found = read_store(context.node.store(), move |store| {
        store.transactions_of_removed_writers(id, &removed_at, LISTED_MAX + 1)
    });
    for RemovedWriterTransaction { id, origin, received, is_void } in found.await? {
        let list = if is_void { &mut info.void_transactions } else { &mut info.stored_after_removal };
        if list.len() == LISTED_MAX {
            info.lists_truncated = true;
            continue;
        }
        list.push(v1::RemovedWriterTransaction {
            id: id.to_string(),
            writer: uris.get(&origin).map_or_else(|| origin.to_string(), |uri| (*uri).to_owned()),
            stored_unix_ms: received.as_unix_ms(),
        });
    }
    Ok(())
}

/// The warnings about removals that wait for members.
pub(super) fn warnings(view: &RegisterView) -> Vec<RegisterWarning> {
    let declaration = &view.declaration;
    let name = &view.declaration.name;
    let mut warnings = Vec::new();
    for writer in view.removals.writers() {
        let awaited = view.removals.awaited(declaration, writer).members;
        let Some(members) = summarize_names(awaited) else { continue };
        let way_out = if declaration.is_of_operator() {
            "take it out of the register's members in the manifest".to_owned()
        } else {
            format!("run `sorcha-peer register remove {name} {writer} --writer --force` at an owner")
        };
        warnings.push(RegisterCondition::RemovalWaits.warn(format!(
            "a removal waits for members: {writer} can no longer publish, and {members} may hold valid transactions from that \
             writer; if such a member never returns, {way_out}, which discards the transactions that only that member holds"
        )));
    }
    warnings
}

/// The warning for a register whose latest change has made a removed writer a writer again. `latest`
/// is the number of that change.
pub(super) fn returning_writer_warning(history: &[v1::RegisterHistoryEntry], latest: u32) -> Option<String> {
    let changes =
        |action: &'static str| history.iter().filter(move |it| it.role == "writer" && it.action == action);
    let granted = changes("granted").filter(|grant| grant.number == latest);
    let returning = granted.filter(|grant| changes("removed").any(|removal| removal.peer == grant.peer));
    let peers = summarize_names(returning.map(|grant| grant.peer.as_str()))?;
    Some(format!(
        "a writer returns: any void transactions of {peers} become valid again, also those of an earlier machine of that name"
    ))
}
