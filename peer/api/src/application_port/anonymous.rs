//! The connections that have shown no valid token yet.
//!
//! At the bound, the address with the most of them loses its oldest. So a flood evicts its own connections,
//! and a real caller gets in.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

#[derive(Debug)]
pub(super) struct AnonymousConnections {
    state: Mutex<State>,
    connections_max: usize,
}

#[derive(Debug, Default)]
struct State {
    next_id: u64,
    count: usize,
    /// The connections of each source, the oldest first, each with the token that evicts it.
    by_source: HashMap<IpAddr, BTreeMap<u64, CancellationToken>>,
}

/// A place among the anonymous connections, which is free again when this is dropped.
#[derive(Debug)]
pub(super) struct AnonymousSlot {
    source: IpAddr,
    id: u64,
    pub(super) evicted: CancellationToken,
    connections: Arc<AnonymousConnections>,
}

impl AnonymousConnections {
    pub(super) fn new(connections_max: usize) -> Self {
        Self { state: Mutex::default(), connections_max }
    }

    pub(super) fn add(self: &Arc<Self>, from: IpAddr) -> AnonymousSlot {
        let source = source_of(from);
        let evicted = CancellationToken::new();
        let mut state = self.state.lock();
        let id = state.next_id;
        state.next_id += 1;
        state.count += 1;
        state.by_source.entry(source).or_default().insert(id, evicted.clone());
        if state.count > self.connections_max {
            state.evict();
        }
        AnonymousSlot { source, id, evicted, connections: Arc::clone(self) }
    }
}

impl State {
    fn evict(&mut self) {
        let oldest_of_each = self
            .by_source
            .iter()
            .filter_map(|(source, ids)| Some((ids.len(), Reverse(*ids.first_key_value()?.0), *source)));
        if let Some((_, Reverse(id), source)) = oldest_of_each.max()
            && let Some(evicted) = self.remove(source, id)
        {
            evicted.cancel();
        }
    }

    fn remove(&mut self, source: IpAddr, id: u64) -> Option<CancellationToken> {
        let ids = self.by_source.get_mut(&source)?;
        let evicted = ids.remove(&id)?;
        if ids.is_empty() {
            self.by_source.remove(&source);
        }
        self.count -= 1;
        Some(evicted)
    }
}

impl Drop for AnonymousSlot {
    fn drop(&mut self) {
        self.connections.state.lock().remove(self.source, self.id);
    }
}

/// One machine has a whole /64 of IPv6.
fn source_of(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address @ IpAddr::V4(_) => address,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_busiest_source_loses_its_oldest_connection() {
        let connections = Arc::new(AnonymousConnections::new(3));
        let slots = ["10.0.0.1", "2001:db8::1", "2001:db8::2", "10.0.0.2", "::ffff:10.0.0.3"]
            .map(|address| connections.add(address.parse().expect("an address")));
        // With one connection from each source, the oldest of all goes.
        assert_eq!(
            slots.each_ref().map(|slot| slot.evicted.is_cancelled()),
            [true, true, false, false, false]
        );
        drop(slots);
        let state = connections.state.lock();
        assert!(state.count == 0 && state.by_source.is_empty());
    }
}
