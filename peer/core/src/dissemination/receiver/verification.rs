//! Takes an admitted transaction through the store lookup and the signature check. The driver performs both,
//! and their results return through `looked_up` and `finish`. The state of each transaction is in the
//! `Intake` table.
//!
//! A transaction whose signer is not trusted goes into the quarantine, and is checked again later.

use std::sync::Arc;
use std::time::Duration;

use super::download;
use crate::context::timers::Timer;
use crate::context::{Context, Signal};
use crate::data::register::StoredAs;
use crate::data::tree::Body;
use crate::dissemination::sender::Sender;
use crate::dissemination::tables::intake::{Incoming, Refetch, VerifiedPart};
use crate::dissemination::tables::{DisseminationOperation, Tables};
use crate::event::{Event, EvidenceKind, Output, Verdict, Verifiable};
use crate::links::Links;
use crate::links::session::AckTiming;
use crate::membership::Network;
use crate::types::TxId;

/// How long a refused transaction is not requested again; the trusted certificates may have changed by then.
/// Guess.
pub(crate) const REFUSED_FOR: Duration = Duration::from_secs(10 * 60);

/// Handles the store's answer whether it has an admitted transaction already. If it has, the copy is
/// acknowledged and dropped without a signature check.
pub(crate) fn looked_up(id: TxId, held: &[StoredAs], tables: &mut Tables<'_>, net: &mut Network<'_>) {
    let is_stored = held.first().is_some_and(|held| *held != StoredAs::Absent);
    let Some(incoming) = tables.intake.get_mut(&id) else { return };
    // A republished transaction (`again`) is verified even if it is stored, because its new envelope replaces
    // the stored one.
    if !is_stored || incoming.push.envelope.again().is_some() {
        incoming.is_stored = is_stored;
        return start(id, tables, net.ctx);
    }
    if let Some(incoming) = tables.intake.remove(&id) {
        tables.seen.held(id, incoming.key().published, net.ctx.now.time);
        net.ctx.signal(Signal::Arrived { id, is_kept: false });
        acknowledge_all(&incoming, net.links, net.ctx);
        net.ctx.event(Event::Duplicate { from: incoming.from });
    }
}

/// Asks the driver to verify the signature and the certificate.
pub(super) fn start(id: TxId, tables: &mut Tables<'_>, ctx: &mut Context) {
    let trust_changes = tables.intake.trust_changes;
    if let Some(incoming) = tables.intake.get_mut(&id) {
        incoming.checked_under = trust_changes;
        let op = tables.operations.begin(DisseminationOperation::Verify(id), ctx);
        let item = Verifiable::Envelope(incoming.push.envelope.clone());
        ctx.output(Output::Verify { op, item });
    }
}

/// Handles the result of verifying a transaction's signature and certificate.
pub(crate) fn finish(
    id: TxId,
    verdict: Verdict,
    sender: &mut Sender,
    tables: &mut Tables<'_>,
    net: &mut Network<'_>,
) {
    let Some(incoming) = tables.intake.get(&id) else { return };
    let from = incoming.from;
    let published = incoming.key().published;
    match verdict {
        // The origin may no longer publish in this private register.
        Verdict::Valid if !net.ctx.registers.is_valid(incoming.push.envelope.header()) => {
            tables.give_up(id, net.ctx);
        }
        // A stored transaction was republished.
        Verdict::Valid if incoming.is_stored => {
            let envelope = incoming.push.envelope.clone();
            let op = tables.operations.begin(DisseminationOperation::Persist(id), net.ctx);
            net.ctx.output(Output::Replace { op, envelope });
        }
        // The body is erased, so only the header is stored.
        Verdict::Valid if net.ctx.erasures.covers(&incoming.push.envelope) => {
            persist_header(id, tables, net.ctx);
        }
        Verdict::Valid => match incoming.push.body.clone() {
            Some(body) => {
                // The body is a single chunk, so its hash is the root. `check_body` compared it with the
                // header on arrival.
                let leaves = vec![incoming.push.envelope.header().body_root];
                let body = Arc::new(Body::from_verified(body, leaves));
                download::complete(id, body, Vec::new(), sender, tables, net);
            }
            None if net.ctx.check_room(incoming.push.envelope.header().body_bytes) => {
                accept_header(id, sender, tables, net);
            }
            // The store has no room for the body. Reconciliation brings the header again.
            None => tables.give_up(id, net.ctx),
        },
        Verdict::Forged(detail) => {
            net.ctx.report(from, EvidenceKind::BadSignature, detail);
            // Another peer may have sent the same transaction with its real signature.
            if tables.intake.next_copy(&id).is_some() {
                start(id, tables, net.ctx);
            } else {
                tables.seen.release(&id);
                net.ctx.signal(Signal::Arrived { id, is_kept: false });
            }
        }
        // Which signers are trusted has changed during the check, so the check is repeated.
        Verdict::Untrusted(_) if incoming.checked_under != tables.intake.trust_changes => {
            start(id, tables, net.ctx);
        }
        Verdict::Untrusted(distrust) => {
            let until = net.ctx.now.time + REFUSED_FOR;
            match incoming.refetch {
                Refetch::Later => tables.seen.refused(id, published, until),
                Refetch::AtOnce => tables.seen.release(&id),
            }
            // The transaction is quarantined. It is not acknowledged, or its origin would assume that this
            // peer stores it.
            if let Some(incoming) = tables.intake.remove(&id) {
                net.ctx.signal(Signal::Untrusted { push: incoming.push, from, distrust });
                net.ctx.wake_at(Timer::Quarantine, until);
            }
            net.ctx.signal(Signal::Arrived { id, is_kept: false });
        }
    }
}

/// Stores a verified transaction without its body, which is erased.
pub(crate) fn persist_header(id: TxId, tables: &mut Tables<'_>, ctx: &mut Context) {
    tables.bodies.cancel(&id, ctx.now.time);
    let Some(incoming) = tables.intake.get_mut(&id) else { return };
    // The origin may have been removed as a writer of the private register while the body was awaited.
    if !ctx.registers.is_valid(incoming.push.envelope.header()) {
        return tables.give_up(id, ctx);
    }
    incoming.verified = VerifiedPart::Erased;
    incoming.push.body = None;
    let envelope = incoming.push.envelope.clone();
    let op = tables.operations.begin(DisseminationOperation::Persist(id), ctx);
    ctx.output(Output::PersistHeader { op, envelope });
}

/// Handles the verified header of a chunked body: relays the header at once, and the chunks as they arrive.
fn accept_header(id: TxId, sender: &mut Sender, tables: &mut Tables<'_>, net: &mut Network<'_>) {
    // The chunks that arrived during the signature check. They are handled once the download has started.
    let early = tables.intake.take_early(&id);
    let Some(incoming) = tables.intake.get_mut(&id) else { return };
    incoming.verified = VerifiedPart::Header;
    let from = incoming.from;
    download::start(id, tables, net);
    sender.relay(&id, tables, net);
    for (index, piece) in early {
        download::receive_chunk(from, id, index, piece, sender, tables, net);
    }
}

/// Acknowledges the frames that brought a transaction, which tells their senders that it is durable here.
pub(super) fn acknowledge_all(incoming: &Incoming, links: &mut Links, ctx: &mut Context) {
    for (link, sequence) in &incoming.acks {
        links.acknowledge(*link, *sequence, AckTiming::Soon, ctx);
    }
}
