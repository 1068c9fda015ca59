//! The fields of a push that say how its receiver passes it on. The receiver keeps them while it fetches or
//! loads the transaction itself.

use crate::message::Push;
use crate::network::site::SiteId;

/// A copy of the routing fields of a [`Push`].
#[derive(Debug, Clone)]
pub(crate) struct Routing {
    /// The number of rows in the sender's grid.
    rows: u32,
    /// The receiver is the head, so it must relay the transaction to its row.
    pub(crate) is_head: bool,
    /// Hops from the origin; 0 if the receiver has requested the transaction.
    pub(crate) hops: u32,
    /// The sites to which the receiver must push the transaction.
    onward_sites: Box<[SiteId]>,
}

impl Routing {
    pub(crate) fn of<E>(push: &Push<E>) -> Self {
        Self { rows: push.rows, is_head: push.head, hops: push.hops, onward_sites: push.onward.clone() }
    }

    /// Replaces the routing fields of `push`.
    pub(crate) fn apply_to<E>(self, push: &mut Push<E>) {
        push.rows = self.rows;
        push.head = self.is_head;
        push.hops = self.hops;
        push.onward = self.onward_sites;
    }
}
