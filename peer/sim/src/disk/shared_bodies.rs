//! Lets the disks of all machines share equal large bodies, so that thousands of disks need the memory of
//! one.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use sorcha_peer_core::tree::Body;
use sorcha_peer_core::types::Hash;

/// The large bodies on all disks, by their first leaf.
#[derive(Debug, Default)]
pub(crate) struct SharedBodies(BTreeMap<Hash, Weak<Body>>);

impl SharedBodies {
    /// Returns an equal large body that another machine stores, if there is one.
    pub(crate) fn share(&mut self, body: Arc<Body>) -> Arc<Body> {
        let [first, _, ..] = body.leaves() else { return body };
        let known = self.0.entry(*first).or_default();
        known.upgrade().filter(|known| *known == body).unwrap_or_else(|| {
            *known = Arc::downgrade(&body);
            body
        })
    }
}
