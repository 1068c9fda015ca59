//! Computes the peer's [`SyncState`] from the subsystems that each know a part of it. The peer is synced if
//! it has a link, its store takes transactions, it has caught up in every register that it shares with a
//! linked peer, and no body is being fetched. Nothing here changes any state.

use super::Peer;
use crate::context::register_table::Register;
use crate::data::register::RegisterId;
use crate::view::{LagCause, State, SyncPhase, SyncState};

pub(super) fn read_sync_state(peer: &Peer) -> SyncState {
    SyncState { phase: find_phase(peer), is_caught_up: is_caught_up(peer) }
}

fn find_phase(peer: &Peer) -> SyncPhase {
    let Peer { context: ctx, links, membership, dissemination, sync, .. } = peer;
    if links.linked() == 0 {
        // Having no link is a fault only if the network has another peer that it has not removed, revoked or
        // banned. The roster decides that, or else the known and the configured peers do.
        let expects_others = membership.connector.dial_scheduler.expects_others(&membership.directory, ctx);
        return if expects_others { SyncPhase::Behind(LagCause::Unlinked) } else { SyncPhase::Alone };
    }
    // The store is failing, or has no room for a body that this peer has to fetch.
    if ctx.store.fault.is_some() || ctx.store.unfetched_bytes.is_some() {
        return SyncPhase::Behind(LagCause::Store);
    }
    // `ctx.registers` holds only the private registers. `sync.catch_up` covers the open ones.
    let mut private = ctx.registers.iter();
    if !sync.catch_up.is_caught_up || private.any(|(id, register)| is_catching_up(peer, id, register)) {
        return SyncPhase::Behind(LagCause::CatchingUp);
    }
    // `bodies` holds the large bodies that are still being fetched.
    if dissemination.bodies.len() > 0 { SyncPhase::Fetching } else { SyncPhase::Synced }
}

/// Whether this peer has caught up on the open registers, or has no other peer to catch up from. See
/// [`SyncState::is_caught_up`].
pub(super) fn is_caught_up(peer: &Peer) -> bool {
    let Peer { context: ctx, links, membership, sync, .. } = peer;
    let dials = &membership.connector.dial_scheduler;
    let has_no_source = || {
        // Without links, the state is `Online` only if every known or configured peer is excluded. No peer is
        // then left to catch up from, unless one of the first dials after the start still succeeds.
        let knows_none = membership.directory.network_size() == 1
            || dials.state(&membership.directory, links, ctx) == State::Online;
        knows_none && !dials.is_connecting(links, ctx)
    };
    sync.catch_up.is_caught_up || links.linked() == 0 && has_no_source()
}

/// Whether this peer lags in a private register, and is linked to a member from which it can catch up. That
/// member must not have refused this one. A register that this peer has left or suspended does not count.
fn is_catching_up(peer: &Peer, id: &RegisterId, register: &Register) -> bool {
    let mut sessions = register.members.iter().filter_map(|member| peer.links.active_link_to(member));
    register.is_member
        && !register.is_caught_up
        && !peer.context.registers.participation(id).is_withdrawn()
        && sessions.any(|session| !session.registers.refused.contains_key(id))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::config::{Identity, ProtocolConfig};
    use crate::event::Input;
    use crate::peer::Start;
    use crate::types::{Now, PeerId};

    #[test]
    fn a_peer_without_links_is_behind_while_its_roster_has_a_member_that_is_not_shut_out() {
        let own = "spiffe://test/test/me";
        let other = PeerId::of_uri("spiffe://test/test/other");
        let now = Now::default();
        let identity = Identity { uri: own.to_owned() };
        let mut peer = Peer::new(ProtocolConfig::default(), identity, Start::default(), now);
        assert_eq!(read_sync_state(&peer), SyncState { phase: SyncPhase::Alone, is_caught_up: true });

        peer.handle(now, Input::Roster(BTreeSet::from([PeerId::of_uri(own), other])));
        assert_eq!(read_sync_state(&peer).lag_cause(), Some(LagCause::Unlinked));
        assert!(!read_sync_state(&peer).has_links());

        peer.handle(now, Input::Excluded(BTreeSet::from([other])));
        assert_eq!(read_sync_state(&peer).phase, SyncPhase::Alone);
    }
}
