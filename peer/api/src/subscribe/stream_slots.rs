//! Limits the number of open streams, with a share for each caller.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use sorcha_peer_cursors::{SUBSCRIPTIONS_MAX, SUBSCRIPTIONS_PER_APPLICATION_MAX, has_room};

use crate::error::{ApiError, ErrorKind};
use crate::shares::ShareOwner;

/// Counts the open streams of each caller.
#[derive(Debug, Default)]
pub(crate) struct StreamSlots(Mutex<BTreeMap<ShareOwner, usize>>);

/// A permit for a stream; returned when dropped.
#[derive(Debug)]
pub(super) struct StreamSlot<'a> {
    slots: &'a StreamSlots,
    owner: ShareOwner,
}

impl StreamSlots {
    /// Refuses if too many streams are open.
    pub(super) fn take(&self, owner: ShareOwner) -> Result<StreamSlot<'_>, ApiError> {
        let mut open = self.0.lock();
        let own = open.get(&owner).copied().unwrap_or(0);
        let is_capped =
            matches!(owner, ShareOwner::PortApplication(_)) && own >= SUBSCRIPTIONS_PER_APPLICATION_MAX;
        if is_capped || !has_room(own, open.values().sum(), SUBSCRIPTIONS_MAX) {
            let whose = if owner == ShareOwner::Administrator {
                "this peer serves"
            } else {
                "an application may have"
            };
            let message = format!(
                "{own} subscriptions are open, as many as {whose}: close one, or read pages with GET /v1/transactions"
            );
            return Err(ApiError::new(ErrorKind::Busy, message));
        }
        open.insert(owner.clone(), own + 1);
        Ok(StreamSlot { slots: self, owner })
    }
}

impl Drop for StreamSlot<'_> {
    fn drop(&mut self) {
        let mut open = self.slots.0.lock();
        open.entry(self.owner.clone()).and_modify(|open| *open -= 1);
        open.retain(|_, open| *open > 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dropped_slot_is_free_again() {
        let slots = StreamSlots::default();
        let take = || slots.take(ShareOwner::Administrator);
        let mut taken: Vec<_> = (0..SUBSCRIPTIONS_MAX).map(|_| take().expect("free")).collect();
        assert_eq!(take().expect_err("full").kind, ErrorKind::Busy);
        taken.pop();
        assert!(take().is_ok());
    }

    #[test]
    fn one_application_leaves_streams_for_the_others() {
        let slots = StreamSlots::default();
        let take = |name: &str| slots.take(ShareOwner::PortApplication(name.to_owned()));
        let taken: Vec<_> = std::iter::from_fn(|| take("greedy").ok()).collect();
        assert_eq!(taken.len(), SUBSCRIPTIONS_PER_APPLICATION_MAX);
        assert!(take("modest").is_ok());
    }
}
