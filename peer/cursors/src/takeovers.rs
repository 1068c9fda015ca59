//! Takes a cursor from a peer that is still running, without repeating what was acknowledged there.
//!
//! The previous keeper still accepts acknowledgements of what it has delivered, but reports them only every
//! 200 ms. A subscriber can acknowledge there and arrive here before that report. The first subscription
//! after a takeover therefore waits for `REPORT_WAIT`, counted from the subscriber's arrival.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use sorcha_peer_core::types::PeerId;

use crate::effects::{Context, WritePurpose};
use crate::failover::{CursorReplica, SharedFilter};

/// How long another keeper may need to report an acknowledgement: 200 ms until it sends, a write at each
/// peer, and a message.
const REPORT_WAIT: Duration = Duration::from_secs(1);

/// The cursors that this peer has taken from a running keeper, and that have had no subscription since.
#[derive(Debug, Default)]
pub(crate) struct Takeovers {
    cursors: BTreeSet<Arc<str>>,
}

impl Takeovers {
    /// Claims a cursor although no subscriber has asked for it. Returns `false` if a client's own claim is
    /// being written, which would get the same number.
    pub(crate) fn claim(
        &mut self,
        cx: &mut Context<'_>,
        me: PeerId,
        name: &Arc<str>,
        replica: &CursorReplica,
    ) -> bool {
        if cx.effects.cursors_in_transition().any(|other| other == &**name) {
            return false;
        }
        self.cursors.retain(|other| cx.store.replica(other).is_some());
        self.cursors.insert(Arc::clone(name));
        let update = replica.claimed_by(me, replica.filter.clone());
        cx.write(name, update.into(), WritePurpose::Progress(None));
        true
    }

    /// The update by which this peer claims a cursor for a subscriber with this filter.
    pub(crate) fn claim_for_subscriber(
        &self,
        me: PeerId,
        name: &str,
        stored: &CursorReplica,
        filter: SharedFilter,
    ) -> CursorReplica {
        let is_claimed_elsewhere = stored.claim.is_some_and(|claim| claim.server != me);
        if is_claimed_elsewhere && self.cursors.contains(name) {
            // The claim of the takeover may still be on its way to the disk. The new claim needs a higher
            // number, or the earlier subscriber's filter could win the merge.
            return stored.claimed_by(me, None).claimed_by(me, Some(filter));
        }
        stored.claimed_by(me, Some(filter))
    }

    /// How long a subscriber that arrives now must wait for the previous keeper's report. `takes_now`: its
    /// own subscription takes the cursor from a running keeper.
    pub(crate) fn find_wait(&self, name: &str, takes_now: bool) -> Duration {
        if takes_now || self.cursors.contains(name) { REPORT_WAIT } else { Duration::ZERO }
    }

    /// Notes that a subscription has waited.
    pub(crate) fn finish(&mut self, name: &str) {
        self.cursors.remove(name);
    }
}
