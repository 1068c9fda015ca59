//! Collects the peers whose containers have started, from the watch of pods. A pod may come and go between
//! two reconciles, and the planner must still learn that its volume was used.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;
use sorcha_pki::enrolment::NetworkRef;

/// By network: the peers that were seen to have started since its last reconcile. Bounded by the names of the
/// network's peers.
#[derive(Debug, Default)]
pub(crate) struct StartedPeers(Mutex<BTreeMap<NetworkRef, BTreeSet<String>>>);

impl StartedPeers {
    pub(super) fn add(&self, network: &NetworkRef, peer: &str) {
        if let Some(peers) = self.0.lock().get_mut(network) {
            peers.insert(peer.to_owned());
        }
    }

    /// The peers since the last call; `None` at the first call, and if the watch has had a gap since the
    /// last.
    pub(crate) fn take(&self, network: &NetworkRef) -> Option<BTreeSet<String>> {
        self.0.lock().insert(network.clone(), BTreeSet::new())
    }

    pub(crate) fn forget(&self, network: &NetworkRef) {
        self.0.lock().remove(network);
    }

    /// Records that the pods of a namespace, or of all, were listed again. A list does not show pods that
    /// came and went before it.
    pub(super) fn note_gap(&self, namespace: Option<&str>) {
        self.0.lock().retain(|network, _| namespace.is_some_and(|it| it != network.namespace));
    }
}
