//! An attack in the `soak` scenario: a peer asks another for the data of private registers that it is not a
//! member of, as if it had learned their ids. The checker then verifies that the answers leak nothing. A peer
//! that is no owner also offers erasures.

use std::sync::Arc;

use sorcha_peer_core::erasure::{ErasureMessage, ErasureSummary, SignedErasure};
use sorcha_peer_core::event::SendPriority;
use sorcha_peer_core::message::{Frame, Message, Sync, SyncBound, SyncContent, SyncRange, short_id};
use sorcha_peer_core::register::{RegisterId, Scope};
use sorcha_peer_core::types::{LinkId, TxId, WallTime};

use super::state::State;
use super::transport;
use crate::network::Item;
use crate::network::egress::Urgency;

/// Transactions asked for at a time: the latest ones.
const ASKED_MAX: usize = 12;

/// Lets a peer ask one of its linked peers, chosen by `draw`, in every way that the protocol has.
pub(super) fn pry(state: &mut State, peer: usize, draw: u64) {
    let (machine, Some(checker)) = (&state.machines[peer], &mut state.checker) else { return };
    let mut links = state.network.open_ends(peer);
    links.retain(|link| checker.secrecy.has_sent_hello(*link));
    let Some(&link) = links.get(draw as usize % links.len().max(1)) else { return };
    let foreign =
        checker.secrecy.transactions().iter().rev().filter(|(_, of)| !machine.counts_as_member(machine, of));
    let (asked, mut registers): (Vec<TxId>, Vec<RegisterId>) = foreign.take(ASKED_MAX).copied().unzip();
    registers.sort_unstable();
    registers.dedup();
    // For half of the transactions the peer sends only the short id, so that an answer with the whole id
    // counts as a leak.
    let (ids, short): (Vec<TxId>, Vec<TxId>) = asked.iter().partition(|id| id.as_bytes()[0] < 128);
    let salt = sorcha_peer_core::rules::salt(&state.settings.config.network, machine.now(state.now).wall);
    let short_ids = short.iter().map(|id| short_id(salt, id)).collect();
    let everything =
        SyncRange { lower: SyncBound::MIN, upper: SyncBound::MAX, content: SyncContent::Ids(Vec::new()) };
    let sync = |scope, ranges, want| {
        let floor = WallTime::default();
        Message::Sync(Sync { round: draw, scope, ranges, floor, want, opening: true, partial: true })
    };
    let entries = registers.iter().map(|id| (*id, draw)).collect();
    let mut questions = vec![
        Message::Fetch { ids: ids.clone(), salt, short_ids, whole: draw & 1 << 32 == 0 },
        Message::HoldsRequest { ids: ids.clone() },
        sync(Scope::Private, vec![everything], Vec::new()),
        sync(Scope::Open, Vec::new(), ids.clone()),
        Message::RegisterDigest { sums: vec![draw] },
        Message::RegisterList { ids: RegisterId::MIN..=RegisterId::MAX, entries },
        Message::RegisterDeclarations { declarations: Vec::new(), wanted: registers, refused: Vec::new() },
    ];
    questions.extend(ids.iter().map(|id| Message::ChunkRequest { id: *id, first: 0, count: 2 }));
    questions.extend(ids.iter().map(|id| Message::ChunkOffer { id: *id, chunks: (0..2).collect() }));
    let mut erasures = checker.erasures.valid().iter().map(|(mark, signed)| (*mark, signed.erasure.register));
    if let Some((mark, register)) = erasures.find(|(_, of)| !machine.counts_as_member(machine, of)) {
        let steps = [
            ErasureMessage::Summaries(vec![ErasureSummary {
                register,
                sums: vec![draw],
                confirmations: draw,
            }]),
            ErasureMessage::List { register, range: 0..=u64::MAX, marks: vec![draw] },
            ErasureMessage::Request { register, marks: vec![mark] },
        ];
        questions.extend(steps.map(Message::Erasures));
    }
    for message in &questions {
        checker.secrecy.note_revealed(peer, state.network.other(link), message);
    }
    for message in questions {
        write_unchecked(state, peer, link, message);
    }
}

/// Lets a peer send an erasure to all its linked peers, although its core has not admitted it.
pub(super) fn offer_erasure(state: &mut State, peer: usize, signed: &Arc<SignedErasure>) {
    for link in state.network.open_ends(peer) {
        if state.checker.as_ref().is_some_and(|checker| checker.secrecy.has_sent_hello(link)) {
            write_unchecked(
                state,
                peer,
                link,
                Message::Erasures(ErasureMessage::Records(vec![signed.clone()])),
            );
        }
    }
}

/// Sends a message that neither the peer's core nor the checker sees.
fn write_unchecked(state: &mut State, peer: usize, link: LinkId, message: Message) {
    let frame = Frame { sequence: 0, ack: 0, ack_bits: 0, message };
    let bytes = sorcha_peer_wire::frame_len(&frame) as u32;
    let item = Item::Frame(Box::new(frame), bytes);
    transport::write(state, peer, link, Urgency::Frame(SendPriority::Bulk), item, bytes);
}
