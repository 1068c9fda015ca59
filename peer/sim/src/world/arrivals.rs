//! The receiving side of simulated connections: completes dials, direct or through a relaying peer, and hands
//! what arrives on links to the peers. A `LinkId` names one end of a link; `Network::other` gives the peer at
//! the opposite end.

use bytes::Bytes;
use sorcha_peer_core::event::{DialError, Input, LinkOrigin, TransportKind};
use sorcha_peer_core::path::LinkPath;
use sorcha_peer_core::types::{Address, LinkId, OpId};

use super::events::{Happening, PendingDial};
use super::state::State;
use super::{
    absences, cursors, driver, frames, keeper_messages, power, register_faults, shortcuts, transport,
};
use crate::ledger::Kind;
use crate::network::{Item, opposite};
use crate::peers::{Moment, Power};
use crate::queue::Micros;
use crate::trace::Mark;

/// The next item sent from this link end has reached the receiver's downlink, which passes items in the order
/// of their arrival.
pub(super) fn arrive(state: &mut State, sent_at: LinkId) {
    let Some(item) = state.network.arrive(sent_at) else { return };
    if find_download_time(state, sent_at, &item).is_none() {
        return receive(state, sent_at, item);
    }
    let receiver = state.network.other(sent_at);
    state.machines[receiver].downloads.push_back((sent_at, item));
    if state.machines[receiver].downloads.len() == 1 {
        begin_download(state, receiver);
    }
}

/// How long an item occupies the receiver's downlink at its present rate; `None` if the rate is unlimited.
fn find_download_time(state: &State, sent_at: LinkId, item: &Item) -> Option<Micros> {
    let bytes = match item {
        Item::Frame(_, bytes) => u64::from(*bytes),
        Item::KeeperMessage(frame) => frame.len() as u64,
        _ => 0,
    };
    let receiver = state.network.other(sent_at);
    let is_local = || state.network.lans.are_neighbours(receiver, state.network.other(opposite(sent_at)));
    let line = state.machines[receiver].line.filter(|_| !is_local());
    let download_bps = line.map_or(state.network.conditions.download_bps, |line| line.down_bps);
    (bytes * 8 * 1_000_000).checked_div(download_bps)
}

/// Items are timed one by one, so that a queue drains quickly once its line has recovered.
fn begin_download(state: &mut State, receiver: usize) {
    if let Some((sent_at, item)) = state.machines[receiver].downloads.front() {
        let takes = find_download_time(state, *sent_at, item).unwrap_or(0);
        state.queue.push(state.now + takes, Happening::Downloaded(receiver));
    }
}

/// Delivers the item that has passed a machine's downlink.
pub(super) fn finish_download(state: &mut State, receiver: usize) {
    let (sent_at, item) = state.machines[receiver].downloads.pop_front().expect("a download has begun");
    begin_download(state, receiver);
    receive(state, sent_at, item);
}

/// Delivers an item that was sent from this link end to the other end.
fn receive(state: &mut State, sent_at: LinkId, item: Item) {
    let link = opposite(sent_at);
    let sender = state.network.other(link);
    let peer = state.network.other(sent_at);
    match item {
        Item::Up => match state.machines[peer].power {
            Power::Running => {
                state.network.set_open(link, true);
                let address = match state.sockets.connected.get(&link) {
                    Some((_, ends)) => Address::new(ends.remote.to_string()),
                    None => state.machines[sender].source_address(),
                };
                link_up(state, peer, link, LinkOrigin::Accepted, sender, address);
            }
            Power::Stopped => transport::transmit(state, link, Item::Down("connection reset".into())),
            Power::Dead => {}
        },
        _ if !state.network.is_open(link) => {}
        Item::Frame(mut frame, bytes) => {
            let detail = link.0 << 20 ^ (Kind::of(&frame.message) as u64) << 17 ^ u64::from(bytes);
            state.trace.add(state.now, Mark::Frame, peer, detail);
            state.ledger.on_arrived(peer, &frame.message);
            let honest = state.machines[sender].adversary.is_none();
            if let Some(checker) = state.checker.as_mut().filter(|_| honest) {
                checker.on_frame(link, &frame);
            }
            for push in register_faults::mishandle(state, peer, link, &mut frame.message) {
                frames::send_unnumbered(state, peer, link, push.into());
            }
            driver::handle(state, peer, Input::Frame { link, frame: *frame, bytes });
        }
        Item::KeeperMessage(frame) => {
            if keeper_messages::disturb(state, sender, peer, &frame) {
                receive_keeper_message(state, sender, peer, frame);
            }
        }
        Item::ExpiredRequest => absences::answer_request(state, peer, link),
        Item::ExpiredReport(report) => absences::receive_report(state, peer, sender, report.into()),
        Item::Garbage(bytes) => receive_garbage(state, peer, link, bytes),
        Item::Down(reason) => {
            transport::close_end(state, link);
            state.trace.add(state.now, Mark::Link, peer, link.0 << 1);
            driver::handle(state, peer, Input::LinkDown { link, reason });
        }
    }
}

/// Hands the frame of another keeper of cursors to a peer's cursor service.
pub(super) fn receive_keeper_message(state: &mut State, sender: usize, peer: usize, frame: Bytes) {
    let message = keeper_messages::decode(frame).expect("the sender has checked the encoding");
    cursors::handle(state, peer, sorcha_peer_cursors::Input::Message(state.machines[sender].id, message));
}

pub(super) fn lose_relay(state: &mut State, link: LinkId) {
    if state.network.is_open(link) {
        let peer = state.network.other(opposite(link));
        transport::close_end(state, link);
        state.trace.add(state.now, Mark::Link, peer, link.0 << 1);
        driver::handle(state, peer, Input::LinkDown { link, reason: "the relay no longer forwards".into() });
    }
}

pub(super) fn dialled(state: &mut State, peer: usize, dial: PendingDial) {
    let PendingDial { op, address, target, expect, path } = dial;
    if !state.machines[target].runs() || state.network.is_cut(peer, target) {
        let error = DialError::unreachable(format!("{address}: the connection broke while it was made"));
        return transport::fail_dial(state, peer, state.now, op, error);
    }
    if expect.is_some_and(|expected| expected != state.machines[target].id) {
        let found = state.machines[target].identity.uri.clone();
        let error = DialError::OtherPeer { address: address.as_str().to_owned(), found };
        return transport::fail_dial(state, peer, state.now, op, error);
    }
    let link = state.network.link(peer, target);
    if state.settings.has_routers {
        shortcuts::bind_dialled(state, peer, link, path);
    }
    transport::transmit(state, link, Item::Up);
    link_up(state, peer, link, LinkOrigin::Dialled(op), target, address);
}

/// Completes a punch at its client. If it has broken meanwhile, each side runs into its timeout.
pub(super) fn punched(state: &mut State, peer: usize, op: OpId, server: (usize, OpId)) {
    let sides = [(peer, op), server];
    let [Some(client), Some(server)] = sides.map(|side| state.sockets.punching.get(&side).copied()) else {
        return;
    };
    if state.network.is_cut(peer, server.peer) {
        return;
    }
    state.sockets.punching.retain(|side, _| !sides.contains(side));
    let link = state.network.link(peer, server.peer);
    state.sockets.connect(link, LinkPath::Punched, [client.socket, server.socket]);
    state.ledger.punched_links += 1;
    transport::transmit(state, link, Item::Up);
    link_up(
        state,
        peer,
        link,
        LinkOrigin::Dialled(op),
        server.peer,
        Address::new(client.request.to.to_string()),
    );
}

pub(super) fn dialled_through(state: &mut State, peer: usize, op: OpId, relay: LinkId, target: usize) {
    let network = &state.network;
    let through = state.network.other(relay);
    let is_passable =
        network.can_carry(relay) && !network.is_cut(peer, through) && !network.is_cut(through, target);
    let Some(far) = network.carrier(target, through).filter(|_| is_passable) else {
        let error = DialError::Unreachable("the relayed connection broke while it was made".into());
        return transport::fail_dial(state, peer, state.now, op, error);
    };
    let link = state.network.link_through([relay, far]);
    transport::transmit(state, link, Item::Up);
    link_up(state, peer, link, LinkOrigin::Dialled(op), target, state.machines[through].address.clone());
}

fn link_up(state: &mut State, peer: usize, link: LinkId, opened: LinkOrigin, other: usize, address: Address) {
    state.trace.add(state.now, Mark::Link, peer, link.0 << 1 | 1);
    let mut input = state.machines[other].link_up(link, opened, address);
    if let Input::LinkUp(up) = &mut input {
        if state.network.is_relayed(link) {
            up.transport = TransportKind::Relayed;
        } else if let Some(&(path, ends)) = state.sockets.connected.get(&link) {
            up.path = path;
            up.ends = Some(ends);
        }
    }
    driver::handle(state, peer, input);
    power::crash_if_trapped(state, peer, Moment::Linked);
}

/// Delivers garbage bytes to a peer: as a bad frame, or as a frame if they happen to decode.
fn receive_garbage(state: &mut State, peer: usize, link: LinkId, bytes: Bytes) {
    let length = bytes.len() as u32;
    let input = match sorcha_peer_wire::decode_frame(bytes) {
        Ok(frame) => Input::Frame { link, frame, bytes: length },
        Err(error) => Input::BadFrame { link, error: error.to_string() },
    };
    driver::handle(state, peer, input);
}
