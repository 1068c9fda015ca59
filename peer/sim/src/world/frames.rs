//! Sends a simulated peer's frames. If the peer is malicious, its frames are tampered with first. Each frame
//! is then encoded, counted in the run's statistics (the ledger), and inspected by the checker.

use sorcha_peer_core::event::SendPriority;
use sorcha_peer_core::message::{Frame, Message};
use sorcha_peer_core::types::LinkId;

use super::state::State;
use super::{power, register_faults, transport};
use crate::check::shortcuts;
use crate::network::Item;
use crate::network::egress::Urgency;
use crate::peers::Moment;
use crate::property::Property;

pub(super) fn send(state: &mut State, peer: usize, link: LinkId, class: SendPriority, mut frame: Frame) {
    if !state.network.is_open(link) {
        return; // the core does not know yet that the link has ended
    }
    if !state.probe.pass_frame(peer, state.network.other(link), &mut frame) {
        return;
    }
    let machine = &state.machines[peer];
    let kept_back = machine.withholds.is_some_and(|how| how.keeps_back(&machine.id, &frame.message));
    let is_frozen = state.settings.records_frozen && matches!(frame.message, Message::Records { .. });
    if kept_back || is_frozen {
        return;
    }
    if machine.clique.as_ref().is_some_and(|clique| !clique.censor(&mut frame.message)) {
        return;
    }
    register_faults::serve_unpurged(state, peer, &mut frame.message);
    for link in register_faults::leaking_links(state, peer, &frame.message) {
        send_unnumbered(state, peer, link, frame.message.clone());
    }
    let machine = &mut state.machines[peer];
    let Some(adversary) = &mut machine.adversary else {
        return send_frame(state, peer, link, class, frame);
    };
    let (garbage, frames) = adversary.twist(&machine.id, frame);
    if let Some(bytes) = garbage {
        let length = bytes.len() as u32;
        transport::write(state, peer, link, Urgency::Frame(class), Item::Garbage(bytes), length);
    }
    for frame in frames {
        send_frame(state, peer, link, class, frame);
    }
}

fn send_frame(state: &mut State, peer: usize, link: LinkId, class: SendPriority, frame: Frame) {
    let (frame, bytes) = if state.settings.through_wire {
        let bytes = sorcha_peer_wire::encode_frame(&frame);
        state.trace.add_frame(&bytes);
        let length = bytes.len() as u32;
        (read_back(state, peer, frame, bytes), length)
    } else {
        let bytes = sorcha_peer_wire::frame_len(&frame) as u32;
        (frame, bytes)
    };
    let to = state.network.other(link);
    let geography = state.network.conditions.geography;
    state.ledger.on_sent(peer, &frame.message, bytes, geography.region(peer) != geography.region(to));
    state.trace.note(state.now, peer, format_args!("sends peer {to} {:?}", frame.message));
    state.ledger.on_traffic([peer, to], bytes);
    if let Some(checker) = state.checker.as_mut().filter(|_| state.machines[peer].adversary.is_none()) {
        checker.on_sent(state.now, peer, link, &frame, &state.machines[peer].disk);
        if let Some(detail) =
            checker.secrecy.inspect(link, &state.machines[peer], &state.machines[to], &frame.message)
        {
            checker.violated(state.now, Property::OnlyMembersLearn, &[peer, to], detail);
        }
        let finding = checker.erasures.inspect(
            &state.machines[peer],
            &state.machines[to],
            &frame.message,
            &checker.secrecy,
        );
        checker.record(state.now, finding);
        checker.record(
            state.now,
            shortcuts::inspect(&state.network.lans, peer, &state.machines[to], &frame.message),
        );
    }
    let is_push = class == SendPriority::Push;
    transport::write(state, peer, link, Urgency::Frame(class), Item::Frame(Box::new(frame), bytes), bytes);
    if is_push {
        power::crash_if_trapped(state, peer, Moment::Pushed);
    }
}

pub(super) fn send_unnumbered(state: &mut State, peer: usize, link: LinkId, message: Message) {
    send_frame(state, peer, link, SendPriority::Bulk, Frame { sequence: 0, ack: 0, ack_bits: 0, message });
}

fn read_back(state: &mut State, peer: usize, frame: Frame, bytes: bytes::Bytes) -> Frame {
    let detail = match sorcha_peer_wire::decode_frame(bytes) {
        Ok(read) if read == frame => return read,
        // A payload that a malicious peer has compressed wrongly decodes differently; that is expected.
        Ok(read) if state.machines[peer].adversary.is_some() => return read,
        Ok(read) => format!("peer {peer} wrote {frame:?}, read as {read:?}"),
        Err(error) => format!("peer {peer} wrote {frame:?}, which is refused: {error}"),
    };
    state.violated(Property::FramesSurviveTheWire, &[peer], detail);
    frame
}
