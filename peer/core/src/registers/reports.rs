//! Exchanges the members' reports on pending removals. When a writer is removed from a private register, each
//! member reports the writer's last transaction in its store. `sorcha_registers::PendingRemovals` decides
//! what follows from the reports.
//!
//! A peer sends all reports that it knows of a register, so they also pass between members that are never
//! online together.

use bytes::Bytes;
use rand::seq::SliceRandom;
use sorcha_registers::ReportsOutcome;

use super::exchange::Outgoing;
use crate::context::Context;
use crate::data::register::RegisterId;
use crate::event::SendPriority;
use crate::links::Links;
use crate::message::Message;
use crate::message::digests::OVERHEAD_BYTES;
use crate::types::LinkId;
use crate::types::bounds::{FRAME_BYTES_MAX, REGISTERS_PER_FRAME_MAX};

/// Sends the reports of the registers that are shared with the remote peer of a link. If they do not fit into
/// one frame, a random part is sent, and later exchanges bring the rest.
pub(crate) fn send_reports(link: LinkId, links: &mut Links, ctx: &mut Context) {
    let Some(session) = links.get(link) else {
        return;
    };
    let reports_of = |id: RegisterId| {
        // `is_held_back`: this peer's newest declaration is not on disk yet, and must not be sent.
        let register = ctx.registers.get(&id).filter(|register| !register.is_held_back)?;
        (!register.reports.is_empty()).then(|| (id, register.reports.clone()))
    };
    let mut reports: Vec<_> = session.shared_registers(ctx).into_iter().filter_map(reports_of).collect();
    if reports.is_empty() {
        return;
    }
    reports.shuffle(&mut ctx.rng);
    reports.truncate(REGISTERS_PER_FRAME_MAX);
    let mut bytes = OVERHEAD_BYTES;
    reports.retain(|(_, encoded)| {
        bytes += encoded.len() + OVERHEAD_BYTES;
        bytes <= FRAME_BYTES_MAX
    });
    // Use the same queue as declarations, because the declaration of a removal must arrive before its
    // reports.
    links.send(link, SendPriority::Push, Message::RemovalReports(reports), ctx);
}

/// Merges the reports that have arrived on a link. Returns the registers in which they have changed
/// something.
pub(super) fn merge_reports(
    link: LinkId,
    reports: Vec<(RegisterId, Bytes)>,
    links: &mut Links,
    ctx: &mut Context,
) -> Vec<RegisterId> {
    let Some(session) = links.get(link) else {
        return Vec::new();
    };
    let mut changed = Vec::new();
    let mut differing = Vec::new();
    for (id, encoded) in reports {
        let Some(register) = ctx.registers.get_mut(&id) else { continue };
        if !register.is_shared_with(&session.peer.id) || register.reports == encoded {
            continue;
        }
        let has_changed = register.update_removals(|removals, declaration| {
            let outcome = removals.merge(declaration, &encoded, &session.peer.uri, &ctx.uri);
            differing.extend((outcome == ReportsOutcome::DeclarationsDiffer).then_some(id));
        });
        changed.extend(has_changed.then_some(id));
    }
    // If the reports refer to other declarations than this peer has, exchange the declarations in both
    // directions.
    let ours = Outgoing::with_declarations_of(differing.iter().copied(), session, ctx);
    Outgoing { wanted: differing, ..ours }.send(link, links, ctx);
    changed
}
