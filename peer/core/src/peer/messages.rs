//! Dispatches each frame that arrives on a link to the subsystem that handles its message.

use super::holders::note_draining;
use super::{Peer, link_events};
use crate::dissemination::{self, ReceivedChunk};
use crate::event::{EvidenceKind, SendPriority};
use crate::links::budget::Lane;
use crate::links::handshake;
use crate::membership::{ReceivedRecord, RecordSource, RecordsRequest};
use crate::message::{Frame, Message, Missing};
use crate::sync::note_served;
use crate::traversal::Topology;
use crate::types::{LinkId, PeerId, Time};
use crate::{erasures, registers};

/// Applies the acknowledgement that a frame carries, checks the frame, and dispatches its message.
pub(super) fn receive_frame(local: &mut Peer, link: LinkId, frame: Frame) {
    let Peer { context: ctx, links, membership, dissemination, durability, .. } = local;
    let Some(peer) = links.get(link).map(|session| session.peer.id) else { return };
    let acknowledged = links.receive(link, &frame, ctx);
    if acknowledged.bulk {
        dissemination.bulk_acknowledged(link, &mut membership.network(links, ctx));
    }
    // By acknowledging transactions that this peer has published, the remote peer confirms that it holds
    // them.
    durability.confirmed(&peer, &acknowledged.own, links, ctx);
    let sequence = frame.sequence;
    if let Some(message) = handshake::check_frame(links, link, frame, ctx) {
        dispatch(local, link, peer, sequence, message);
    }
}

fn dispatch(local: &mut Peer, link: LinkId, peer: PeerId, sequence: u64, message: Message) {
    let Peer { context: ctx, links, membership, dissemination, sync, durability, registers, .. } = local;
    if let (Message::RegisterDigest { .. }, Some(session)) = (&message, links.get_mut(link)) {
        // Forget the remote peer's refusals of private registers once they have expired, because it may have
        // admitted these registers since. If not, this exchange ends in another refusal.
        session.registers.refused.retain(|_, until| *until > ctx.now.time);
    }
    match message {
        Message::Hello(hello) => link_events::receive_hello(local, link, peer, hello),
        Message::Goodbye { reason, detail } => {
            membership.connector.receive_goodbye(link, reason, &detail, links, ctx);
        }
        Message::Ping { nonce, members, notice } => {
            // `members` is a checksum of the peers that the sender knows. If it differs, the two peers soon
            // compare their member lists.
            membership.exchange.compare_checksum(members, &membership.directory, ctx);
            // Idle links are pinged seldom. A `notice` asks this peer to start or stop regular heartbeats on
            // this link, or to check all its links.
            local.heartbeats.receive_ping(link, notice, links, ctx);
            // If this digest of the stored transactions equals the remote peer's own, that peer can skip a
            // round of reconciliation.
            let transactions = sync.agreement.digest(&ctx.store);
            // An equal checksum would tell the remote peer nothing.
            let members = Some(membership.directory.checksum()).filter(|ours| *ours != members).unwrap_or(0);
            let clock = Some(ctx.now.wall);
            links.send(
                link,
                SendPriority::Control,
                Message::Pong { nonce, members, clock, transactions },
                ctx,
            );
        }
        Message::Pong { nonce, members, clock, transactions } => {
            sync.agreement.compare(transactions, &ctx.store);
            membership.exchange.compare_checksum(members, &membership.directory, ctx);
            // The nonce is the time at which this peer sent the ping.
            local.pings.receive_pong(link, Time::from_micros(nonce), ctx);
            local.heartbeats.receive_pong(link, nonce, clock, links, ctx);
            membership.superseded_links.note_pong(link, Time::from_micros(nonce));
            dissemination.send_bulk(link, &mut membership.network(links, ctx));
        }
        Message::RecordsRequest { limit, digest, known } => {
            let request = RecordsRequest { limit, digest: &digest, known: known.as_ref() };
            membership.answer_records_request(link, request, links, ctx);
        }
        Message::Records { records, news, routed } => {
            let source = RecordSource::of(news, routed);
            let offered = records.iter().map(|signed| Missing::from(&**signed));
            membership.exchange.send_departures(link, offered, &membership.directory, links, ctx);
            for record in records {
                if let Some(session) = links.get_mut(link) {
                    note_draining(&record, session, membership);
                }
                membership.receive_record(ReceivedRecord { record, from: peer, source }, ctx);
            }
        }
        Message::Missed { peers } => membership.receive_missing(link, &peers, links, ctx),
        Message::Traversal(message) => {
            local.traversal.receive(
                link,
                message,
                &mut Topology { membership, trust: &local.trust, links, ctx },
            );
        }

        Message::Push(push) => {
            // Reconciliation tracks which of its requests the remote peer has served.
            if push.was_requested() {
                note_served(link, &push.envelope, &mut sync.schedule, dissemination, links, ctx.now.time);
            }
            let network = &mut membership.network(links, ctx);
            dissemination.receive(link, sequence, push, |id| sync.schedule.is_wanted(id), network);
        }
        Message::Announce { salt, short_ids } => {
            dissemination.receive_announcement(link, salt, &short_ids, links, ctx);
        }
        Message::Fetch { ids, salt, short_ids, whole } => {
            let network = &mut membership.network(links, ctx);
            dissemination.serve_fetch(link, ids, salt, &short_ids, whole, network);
        }
        Message::ChunkRequest { id, first, count } => {
            let asked = first..first.saturating_add(count);
            dissemination.serve_chunks(link, id, asked, Lane::Normal, &mut membership.network(links, ctx));
        }
        Message::Chunk { id, index, data, proof } => {
            if let Some(session) = links.get_mut(link) {
                session.downloads.served_at = ctx.now.time;
            }
            let chunk = ReceivedChunk { data, proof };
            dissemination.receive_chunk(peer, id, index, chunk, &mut membership.network(links, ctx));
        }
        Message::ChunkOffer { id, chunks } => {
            dissemination.receive_offer(peer, id, &chunks, &mut membership.network(links, ctx));
        }
        Message::Garbled { id, chunk: Some(chunk), detail } => {
            let detail = format!("chunk {chunk} of transaction {id}: {detail}");
            dissemination.refuse_chunk(peer, &id, detail, &mut membership.network(links, ctx));
        }
        Message::Garbled { id, chunk: None, detail } => {
            let detail = format!("the body of transaction {id}: {detail}");
            let network = &mut membership.network(links, ctx);
            dissemination::refuse(link, id, EvidenceKind::BadBody, detail, network);
        }
        Message::Unavailable { ids } => dissemination.unavailable(peer, &ids, links, ctx),
        Message::HoldsRequest { ids } => {
            dissemination.answer_holds(link, ids, &mut membership.network(links, ctx));
        }
        Message::Holds { ids } => durability.receive_holds(&peer, &ids, links, ctx),

        Message::Sync(message) => {
            if let Some((wanted, comparison)) = sync.receive(link, message, links, ctx) {
                dissemination.serve_sync(link, wanted, &mut membership.network(links, ctx));
                if let Some(comparison) = comparison {
                    sync.compare(comparison, ctx);
                }
            }
        }
        Message::Backlog(message) => sync.receive_backlog(link, message, links, ctx),
        Message::RegisterDigest { sums } => {
            registers::answer_digest(link, &sums, links, ctx);
            registers::send_reports(link, links, ctx);
            // Members send digests when a link comes up, after a change, and periodically: erasures are
            // compared as often.
            erasures::send_summaries(link, links, ctx);
        }
        Message::RemovalReports(reports) => registers.receive_reports(link, reports, links, ctx),
        Message::Erasures(message) => local.erasures.receive(link, peer, message, links, ctx),
        Message::RegisterList { ids, entries } => registers::answer_list(link, &ids, entries, links, ctx),
        Message::RegisterDeclarations { declarations, wanted, refused } => {
            // Note the trust domains of these private registers, so that a submission to a name in such a
            // domain is not published to all peers.
            local.submissions.permissions.note_offers(&declarations, ctx);
            // `false`: the sender does not claim to be a witness; see the next message.
            registers.receive(link, declarations, false, links, ctx);
            registers::answer_requests(link, &wanted, &refused, links, ctx);
        }
        Message::WitnessedDeclarations { declarations } => {
            local.submissions.permissions.note_offers(&declarations, ctx);
            // `true`: the sender says that it is a witness, which counts if the signer was removed since.
            registers.receive(link, declarations, true, links, ctx);
        }
        Message::Ack | Message::Unknown => {}
    }
}
