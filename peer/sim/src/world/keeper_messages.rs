//! Carries the messages between the *keepers*, the peers that store copies of the same cursors. As in the
//! real peer, a message travels as a frame on the newest link of the two cores, passes neither core, and is
//! lost if there is no link.

use bytes::Bytes;
use prost::Message as _;
use sorcha_peer_core::event::SendPriority;
use sorcha_peer_core::types::PeerId;
use sorcha_peer_cursors::failover::ExchangeMessage;
use sorcha_peer_wire::{exchange_from_proto, exchange_to_proto};
use sorcha_proto::v1;

use super::events::Happening;
use super::state::State;
use super::transport;
use crate::network::Item;
use crate::network::egress::Urgency;
use crate::property::Property;
use crate::queue::{Micros, SECOND};
use crate::random::{self, Purpose};

/// A repeated message follows its original within this time.
const REPEATED_WITHIN: Micros = 5 * SECOND;
/// A late message arrives within this time.
const LATE_WITHIN: Micros = 2 * SECOND;

/// Encodes a message, shows it to the checker, and puts it on a link.
pub(super) fn send(state: &mut State, peer: usize, keeper: PeerId, message: &ExchangeMessage) {
    let to = state.machines.iter().position(|machine| machine.id == keeper).expect("a keeper is a machine");
    let body = Some(v1::frame::Body::CursorExchange(exchange_to_proto(message)));
    let frame = Bytes::from(v1::Frame { body, ..v1::Frame::default() }.encode_to_vec());
    state.trace.add_frame(&frame);
    state.trace.note(state.now, peer, format_args!("tells keeper {to} {message:?}"));
    if decode(frame.clone()).as_ref() != Some(message) {
        let detail = format!("a message of keeper {peer} is changed by its encoding");
        return state.violated(Property::FramesSurviveTheWire, &[peer], detail);
    }
    let now = state.now;
    state
        .check_cursors(|checker, machines| checker.check_message(now, [peer, to], message, &frame, machines));
    let links = state.network.open_ends(peer);
    let Some(link) = links.into_iter().rfind(|link| state.network.other(*link) == to) else {
        return state.count("lost messages");
    };
    let bytes = frame.len() as u32;
    transport::write(
        state,
        peer,
        link,
        Urgency::Frame(SendPriority::Control),
        Item::KeeperMessage(frame),
        bytes,
    );
}

/// Applies `Conditions::stray` to a frame that has arrived, as if the keepers had several links of which some
/// break. Returns whether the receiver gets the frame now.
pub(super) fn disturb(state: &mut State, from: usize, to: usize, frame: &Bytes) -> bool {
    let stray = state.network.conditions.stray;
    let pair = (from << 32 | to) as u64;
    let [loss, repetition, lateness, delay] =
        [0, 1, 2, 3].map(|draw| random::unit(state.settings.seed, Purpose::Stray, pair, state.now, draw));
    if loss < stray {
        state.count("lost messages");
        return false;
    }
    let deliver_within = |state: &mut State, within: Micros| {
        let at = state.now + (delay * within as f64) as Micros;
        state.queue.push(at, Happening::StrayMessage { from, to, frame: Box::new(frame.clone()) });
    };
    if repetition < stray {
        state.count("repeated messages");
        deliver_within(state, REPEATED_WITHIN);
    }
    if lateness < stray {
        deliver_within(state, LATE_WITHIN);
    }
    lateness >= stray
}

/// The message in a frame; `None` if the frame is invalid.
pub(super) fn decode(frame: Bytes) -> Option<ExchangeMessage> {
    match v1::Frame::decode(frame).ok()?.body? {
        v1::frame::Body::CursorExchange(body) => exchange_from_proto(body).ok(),
        _ => None,
    }
}
