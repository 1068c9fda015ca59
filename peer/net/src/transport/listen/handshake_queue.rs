//! Connections whose TLS handshake is not done. The newest is served first; the oldest is dropped when the
//! queue is full.
//!
//! A handshake costs a hundred times what accepting a connection does. Served in the order of arrival, an
//! overloaded peer would only reach clients that have timed out already (adaptive LIFO: Maurer, "Fail at
//! Scale", ACM Queue 13(8), 2015).

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

#[derive(Debug)]
pub(super) struct HandshakeQueue {
    state: Mutex<State>,
    connections_max: usize,
}

#[derive(Debug)]
struct State {
    next_id: u64,
    /// All connections of the queue, the oldest first, each with the token that evicts it.
    connections: BTreeMap<u64, CancellationToken>,
    permits: usize,
    /// Connections that wait for a permit, the newest last.
    waiting: Vec<oneshot::Sender<HandshakePermit>>,
}

/// A connection in the queue; leaves it when dropped.
#[derive(Debug)]
pub(super) struct IncomingConnection {
    id: u64,
    evicted: CancellationToken,
    queue: Arc<HandshakeQueue>,
}

/// Allows one handshake; goes to the next connection when it is dropped.
#[derive(Debug)]
pub(super) struct HandshakePermit(Arc<HandshakeQueue>);

impl HandshakeQueue {
    /// `permits`: handshakes at a time.
    pub(super) fn new(connections_max: usize, permits: usize) -> Self {
        let state = State { next_id: 0, connections: BTreeMap::new(), permits, waiting: Vec::new() };
        Self { state: Mutex::new(state), connections_max }
    }

    /// Adds a connection, and evicts the oldest if the queue is full.
    pub(super) fn add(self: &Arc<Self>) -> IncomingConnection {
        let mut state = self.state.lock();
        if state.connections.len() >= self.connections_max
            && let Some((_, oldest)) = state.connections.pop_first()
        {
            oldest.cancel();
        }
        let id = state.next_id;
        let evicted = CancellationToken::new();
        state.next_id += 1;
        state.connections.insert(id, evicted.clone());
        IncomingConnection { id, evicted, queue: Arc::clone(self) }
    }

    fn release_permit(self: &Arc<Self>) {
        let mut state = self.state.lock();
        while let Some(next) = state.waiting.pop() {
            if !next.is_closed() {
                // If the receiver has just gone, the permit is dropped and comes back here: not under the
                // lock.
                drop(state);
                drop(next.send(HandshakePermit(Arc::clone(self))));
                return;
            }
        }
        state.permits += 1;
    }
}

impl IncomingConnection {
    /// Returns once this connection has to make room for newer ones.
    pub(super) async fn evicted(&self) {
        self.evicted.cancelled().await;
    }

    /// Waits for a permit.
    pub(super) async fn permit(&self) -> HandshakePermit {
        let permit = {
            let mut state = self.queue.state.lock();
            if state.permits > 0 {
                state.permits -= 1;
                return HandshakePermit(Arc::clone(&self.queue));
            }
            // Closed connections stay in the list until it has grown to twice the size of the queue.
            if state.waiting.len() > 2 * self.queue.connections_max {
                state.waiting.retain(|waiting| !waiting.is_closed());
            }
            let (sender, permit) = oneshot::channel();
            state.waiting.push(sender);
            permit
        };
        permit.await.expect("the queue keeps the sender, and this connection the queue")
    }
}

impl Drop for IncomingConnection {
    fn drop(&mut self) {
        self.queue.state.lock().connections.remove(&self.id);
    }
}

impl Drop for HandshakePermit {
    fn drop(&mut self) {
        self.0.release_permit();
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn the_newest_connection_gets_the_next_permit_and_closed_ones_are_skipped() {
        let queue = Arc::new(HandshakeQueue::new(9, 1));
        let connections: Vec<IncomingConnection> = (0..4).map(|_| queue.add()).collect();
        let permit = connections[0].permit().now_or_never().expect("no other connection has asked");
        let mut waiting: Vec<_> =
            connections[1..].iter().map(|connection| Box::pin(connection.permit())).collect();
        assert!(waiting.iter_mut().all(|permit| permit.as_mut().now_or_never().is_none()));
        drop(waiting.pop());
        drop(permit);
        assert!(waiting[0].as_mut().now_or_never().is_none());
        let permit = waiting[1].as_mut().now_or_never().expect("it is the newest that still waits");
        drop(permit);
        // The permit was sent to a connection that is dropped before it takes it.
        drop(waiting);
        let next = connections[3].permit().now_or_never();
        assert!(next.is_some());
    }

    #[test]
    fn a_full_queue_evicts_the_oldest_connection() {
        let queue = Arc::new(HandshakeQueue::new(2, 1));
        let connections: Vec<IncomingConnection> = (0..3).map(|_| queue.add()).collect();
        let evicted: Vec<bool> =
            connections.iter().map(|connection| connection.evicted().now_or_never().is_some()).collect();
        assert_eq!(evicted, [true, false, false]);
        drop(connections);
        assert!(queue.state.lock().connections.is_empty());
    }

    #[test]
    fn connections_that_give_up_take_no_memory() {
        let queue = Arc::new(HandshakeQueue::new(2, 0));
        let connection = queue.add();
        for _ in 0..100 {
            assert!(connection.permit().now_or_never().is_none());
        }
        assert!(queue.state.lock().waiting.len() <= 5);
    }
}
