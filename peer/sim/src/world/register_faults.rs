//! Deliberate bugs in the handling of private registers, injected to prove that the checker catches them.
//! They are here and not in `injected_fault` because they need the world's state (links, disks,
//! declarations), not just one input or output.

use sorcha_peer_core::event::{LoadWhat, Loaded};
use sorcha_peer_core::message::{Message, Push};
use sorcha_peer_core::register::{Declaration, Role};
use sorcha_peer_core::types::LinkId;
use sorcha_peer_core::types::bounds::PUSH_BODY_BYTES_MAX;

use super::state::State;
use crate::injected_fault::InjectedFault;

/// The links on which the injected fault, if any, leaks a message that a peer sends.
pub(super) fn leaking_links(state: &State, peer: usize, message: &Message) -> Vec<LinkId> {
    let leaks = match (state.settings.injected, message) {
        (Some(InjectedFault::PushedToAll), Message::Push(push)) => push.envelope.header().private.is_some(),
        (Some(InjectedFault::ErasuresToAll), Message::Erasures(_)) => true,
        _ => false,
    };
    if leaks { state.network.open_ends(peer) } else { Vec::new() }
}

/// Applies [`InjectedFault::UnpurgedServed`], if it is injected, to a message that a peer sends.
pub(super) fn serve_unpurged(state: &State, peer: usize, message: &mut Message) {
    if let (Some(InjectedFault::UnpurgedServed), Message::Push(push)) = (state.settings.injected, message) {
        let unpurged = state.machines[peer].disk.store.erasures.unpurged.get(&push.envelope.id());
        if let Some((_, body)) = unpurged.filter(|(_, body)| body.bytes().len() <= PUSH_BODY_BYTES_MAX) {
            push.body = Some(body.payload().clone());
        }
    }
}

/// Applies the injected fault, if any, to a message that a peer is about to get. Returns the pushes that the
/// peer wrongly answers with.
pub(super) fn mishandle(state: &State, peer: usize, link: LinkId, message: &mut Message) -> Vec<Push> {
    let machine = &state.machines[peer];
    match (state.settings.injected, message) {
        (Some(InjectedFault::RemovedServed), Message::Fetch { ids, .. }) => {
            let asker = &state.machines[state.network.other(link)].identity.uri;
            let loaded = ids.iter().filter_map(|id| machine.disk.store.load(id, &LoadWhat::Envelope));
            let served = |loaded| {
                let Loaded::Envelope { envelope, body } = loaded else { return None };
                let known = machine.registers.get(&envelope.header().private?)?;
                let push = Push::plain(envelope, body, 1, 0);
                known.peers().any(|former| former == asker).then_some(push)
            };
            loaded.filter_map(served).collect()
        }
        (
            Some(InjectedFault::GrantWins),
            Message::RegisterDeclarations { declarations, .. }
            | Message::WitnessedDeclarations { declarations },
        ) => {
            let loses = |new: &Declaration, known: &Declaration| {
                let is_removed = |peer: &str| {
                    new.changes(peer, Role::Member).len() > known.changes(peer, Role::Member).len()
                };
                new.number <= known.number && known.with_role(Role::Member).any(is_removed)
            };
            declarations.retain(|signed| {
                let known = machine.registers.get(&signed.declaration.id());
                !known.is_some_and(|known| loses(&signed.declaration, known))
            });
            Vec::new()
        }
        _ => Vec::new(),
    }
}
