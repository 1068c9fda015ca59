//! Tells subscriptions which origins have a backlog on its way, so that they keep waiting for it instead of
//! reporting a gap.

use std::collections::BTreeSet;
use std::sync::Arc;

use arc_swap::ArcSwap;
use sorcha_peer_core::types::PeerId;

/// A recent copy of the core's `awaited_origins`. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct AwaitedOrigins(Arc<ArcSwap<BTreeSet<PeerId>>>);

impl AwaitedOrigins {
    /// Whether earlier transactions of this origin are on their way.
    pub fn contains(&self, origin: &PeerId) -> bool {
        self.0.load().contains(origin)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.load().is_empty()
    }

    pub(crate) fn set(&self, origins: BTreeSet<PeerId>) {
        if **self.0.load() != origins {
            self.0.store(Arc::new(origins));
        }
    }
}
