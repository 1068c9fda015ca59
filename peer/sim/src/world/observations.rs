//! Passes the replies and events of each simulated peer to three observers: the ledger, which collects
//! statistics, the checker, which verifies correctness, and the acquaintance tracker, which records which
//! peers know each other.

use sorcha_peer_core::ban::Subject;
use sorcha_peer_core::event::Event;
use sorcha_peer_core::types::{PeerId, TxId};

use super::state::State;
use crate::property::Property;

pub(super) fn record_reply(state: &mut State, peer: usize, token: u64, reply: Result<TxId, String>) {
    let id = reply.as_ref().ok().copied();
    let was_open = state.ledger.on_reply(token, reply);
    let Some(checker) = state.checker.as_mut().filter(|_| state.machines[peer].adversary.is_none()) else {
        return;
    };
    if !was_open {
        let detail = format!("peer {peer} answered submission {token}, which was not open");
        checker.violated(state.now, Property::AnsweredOnce, &[peer], detail);
    } else if let Some(id) = id {
        let key = &state.ledger.submissions[token as usize].idempotency_key;
        checker.on_acknowledged(state.now, peer, key, id, &state.machines[peer].disk);
    }
}

pub(super) fn record_event(state: &mut State, peer: usize, event: &Event) {
    state.trace.note(state.now, peer, format_args!("reports {event:?}"));
    match event {
        Event::Received { id, hops, .. } => state.ledger.on_received(id, *hops),
        Event::RegisterChanged { .. } => state.machines[peer].read_registers(),
        Event::DuplicateIdentity { detail, .. } => {
            state.ledger.doubles.push((state.now, peer, detail.clone()));
            // No scenario with a checker has a duplicate identity, so this report is false.
            if state.machines[peer].adversary.is_none() {
                state.violated(Property::NobodyAccused, &[peer], detail.clone());
            }
        }
        Event::PeerJoined { peer: other, .. } | Event::PeerLeft { peer: other, .. } => {
            let knows = matches!(event, Event::PeerJoined { .. });
            if let Some(acquaintance) = &mut state.acquaintance {
                acquaintance.set_known(state.now, peer, other, knows);
            }
        }
        Event::Evidence { peer: accused, kind, detail } => {
            *state.ledger.evidence.entry(kind.as_str()).or_default() += 1;
            let now = state.now;
            let accused = honest_machine(state, accused);
            if let (Some(accused), Some(checker)) = (accused, state.checker_of(peer)) {
                checker.on_accused(now, peer, accused, *kind, detail);
            }
        }
        Event::Banned(ban) => {
            *state.ledger.evidence.entry("banned").or_default() += 1;
            let banned = match &ban.subject {
                Subject::Peer(peer) => honest_machine(state, peer),
                Subject::Network(_) => None,
            };
            if let (Some(banned), None) = (banned, &state.machines[peer].adversary) {
                let detail = format!("peer {peer} bans peer {banned}: {}", ban.reason);
                state.violated(Property::NobodyAccused, &[peer, banned], detail);
            }
        }
        _ => {}
    }
}

/// The machine number of this peer, if it is honest.
fn honest_machine(state: &State, peer: &PeerId) -> Option<usize> {
    let machine = state.machines.iter().find(|machine| machine.id == *peer)?;
    machine.adversary.is_none().then_some(machine.number)
}
