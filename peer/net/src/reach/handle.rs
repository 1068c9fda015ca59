//! What the peer has found out about its addresses. The detection writes it; the status and the API read it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use sorcha_peer_core::address::{AddressView, DialBackResults, Reachability};
use sorcha_peer_core::types::{Address, Time};
use sorcha_peer_system::clock::Clock;
use tokio::sync::Notify;

use crate::nat::mapping::PortMapping;
use crate::nat::stun::NatInfo;

/// Requests for the status that follow each other more quickly come from a program, and cause no dial-back.
/// Guess.
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(30);

/// The handle to what the peer knows about its addresses. Clones share one state.
#[derive(Debug, Clone)]
pub struct ReachHandle(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    is_configured: bool,
    clock: Clock,
    state: Mutex<State>,
    /// Notified when the next dial-back may be due earlier.
    rescheduled: Notify,
}

#[derive(Debug, Default)]
struct State {
    dial_backs: DialBackResults,
    nat: Vec<NatInfo>,
    mapping: PortMapping,
    published: Vec<Address>,
    /// When an administrator last read the status.
    status_read_at: Option<Time>,
}

/// The current state, for people.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReachView {
    /// The configuration gives the published address.
    pub is_configured: bool,
    /// Whether other peers can dial this peer.
    pub reach: Reachability,
    /// The candidate addresses, each with its successful and failed dials.
    pub addresses: Vec<AddressView>,
    /// The NAT over IPv4, and over IPv6; empty before the first detection.
    pub nat: Vec<NatInfo>,
    /// What the router does for the peer's port.
    pub mapping: PortMapping,
}

impl ReachHandle {
    /// `is_configured`: the configuration gives the published address.
    pub fn new(is_configured: bool) -> Self {
        Self(Arc::new(Inner {
            is_configured,
            clock: Clock::start(),
            state: Mutex::default(),
            rescheduled: Notify::new(),
        }))
    }

    /// A copy of the current state.
    pub fn view(&self) -> ReachView {
        let now = self.0.clock.now().time;
        let state = self.0.state.lock();
        ReachView {
            is_configured: self.0.is_configured,
            reach: state.dial_backs.reachability(),
            addresses: state.dial_backs.views(now),
            nat: state.nat.clone(),
            mapping: state.mapping.clone(),
        }
    }

    /// Notes that an administrator reads the status. An unreachable peer then has its port tested again,
    /// because the administrator may just have forwarded it.
    pub fn note_status_read(&self) {
        let now = self.0.clock.now().time;
        let before = self.0.state.lock().status_read_at.replace(now);
        if before.is_none_or(|at| now.since(at) >= POLL_INTERVAL_MAX)
            && self.reachability() == Reachability::Unreachable
        {
            self.recheck();
        }
    }

    /// Has a remote peer asked soon to dial back.
    pub(super) fn recheck(&self) {
        self.update_dial_backs(DialBackResults::recheck);
        self.0.rescheduled.notify_one();
    }

    /// Waits until [`Self::next_request`] may have changed because of [`Self::recheck`].
    pub(super) async fn wait_for_recheck(&self) {
        self.0.rescheduled.notified().await;
    }

    pub(super) fn is_configured(&self) -> bool {
        self.0.is_configured
    }

    pub(super) fn reachability(&self) -> Reachability {
        self.0.state.lock().dial_backs.reachability()
    }

    /// The port that the router forwards to this peer.
    pub(super) fn mapped_port(&self) -> Option<u16> {
        self.0.state.lock().mapping.external.map(|external| external.port())
    }

    /// When to ask a remote peer to dial back.
    pub(super) fn next_request(&self) -> Instant {
        self.0.clock.instant(self.0.state.lock().dial_backs.next_request())
    }

    /// Changes the results of dial-backs. `change` also gets the present time.
    pub(super) fn update_dial_backs(&self, change: impl FnOnce(&mut DialBackResults, Time)) {
        let now = self.0.clock.now().time;
        change(&mut self.0.state.lock().dial_backs, now);
    }

    pub(super) fn set_nat(&self, nat: Vec<NatInfo>) {
        self.0.state.lock().nat = nat;
    }

    pub(super) fn set_mapping(&self, mapping: PortMapping) {
        self.0.state.lock().mapping = mapping;
    }

    /// The addresses to publish, if they have changed.
    pub(super) fn changed_addresses(&self) -> Option<Vec<Address>> {
        let mut state = self.0.state.lock();
        let current = state.dial_backs.advertised();
        let current: Vec<Address> = current.iter().map(|address| Address::new(address.to_string())).collect();
        if self.0.is_configured || current == state.published {
            return None;
        }
        state.published.clone_from(&current);
        Some(current)
    }
}
