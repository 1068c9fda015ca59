//! One entry of the outbox, and the rules for when its transaction is undeliverable or worth republishing. A
//! peer *denies* a transaction if it is asked about it and does not report holding it. A transaction is
//! *returned* if the store has put it back in the outbox, because this peer was removed as a writer.

use std::time::Duration;

use crate::context::Context;
use crate::data::envelope::SyncKey;
use crate::data::register::RegisterId;
use crate::durability::obstacle::Obstacle;
use crate::types::bounds::PUBLISHED_AHEAD_MS_MAX;
use crate::types::{Now, Time, TxId, WallTime};

/// A transaction counts as undeliverable after linked peers have denied holding it this many times and
/// `UNDELIVERABLE_AFTER` has passed. Guess: long enough for a large body on a slow line. Each republication
/// doubles the denials needed for the next one.
pub(super) const DENIED_MIN: u32 = 10;
/// A transaction counts as undeliverable only after it has been tracked for this long.
const UNDELIVERABLE_AFTER: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct OutboxEntry {
    /// When tracking began.
    pub(super) at: Time,
    pub(super) published: WallTime,
    /// The value of `published` when tracking began. It is part of the entry's key in the outbox's queues,
    /// which republishing does not change.
    pub(super) first_published: WallTime,
    /// The transaction's private register; `None` for an open register.
    pub(super) private: Option<RegisterId>,
    /// The store has set the transaction aside, or may be about to. No confirmation removes such an entry.
    pub(super) is_returned: bool,
    /// A peer that is no destination has confirmed a second copy of the transaction.
    pub(super) is_copied: bool,
    /// How often a peer has denied the transaction since it was last republished.
    pub(super) denied: u32,
    /// The number of denials before the transaction was last republished.
    pub(super) denied_earlier: u32,
    pub(super) republications: u32,
    /// When the store confirmed the last republication.
    pub(super) republished_at: Time,
    /// Other peers would refuse the certificate under which the transaction is signed.
    pub(super) is_untrusted: bool,
    pub(super) republishing: Republishing,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Republishing {
    #[default]
    Idle,
    Running,
    /// Confirmed or discarded meanwhile. The removal waits, because the store's key includes the publication
    /// time.
    RemoveAfterwards,
}

/// The facts about a transaction in the outbox that decide whether a copy of it counts.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Publication {
    /// The transaction's private register; `None` for an open register.
    pub(crate) private: Option<RegisterId>,
    pub(crate) published: WallTime,
}

/// Maps a private register, or `None` for the open registers, to its floor. Returns `None` for a register
/// whose entries are to be ignored.
pub(crate) trait Floors: Fn(Option<RegisterId>) -> Option<WallTime> {}

impl<F: Fn(Option<RegisterId>) -> Option<WallTime>> Floors for F {}

impl OutboxEntry {
    pub(super) fn queue_key(&self, id: TxId) -> (Time, SyncKey) {
        (self.at, SyncKey { published: self.first_published, id })
    }

    /// The register and the publication time; `None` if the transaction was returned.
    pub(super) fn publication(&self) -> Option<Publication> {
        (!self.is_returned).then_some(Publication { private: self.private, published: self.published })
    }

    /// Whether the transaction was published at or after its floor. `None` if `floors` ignores its register,
    /// or it was returned.
    pub(super) fn is_above(&self, floors: &impl Floors) -> Option<bool> {
        floors(self.private).filter(|_| !self.is_returned).map(|floor| self.published >= floor)
    }

    /// Why no other peer will take the transaction; `None` while it merely waits for links or is in flight.
    pub(super) fn obstacle(&self, now: Now, ctx: &Context) -> Option<Obstacle> {
        let refusal = if self.held_back_for(now.wall).is_zero() {
            Obstacle::Denied { times: self.denied }
        } else {
            Obstacle::DatedAhead
        };
        let of_register = self.private.and_then(|id| Obstacle::of_register(id, self.is_returned, ctx));
        of_register.or(self.is_stuck(now.time).then_some(refusal))
    }

    /// How long peers with the same clock will still refuse the transaction because it is dated in the
    /// future. Republishing cannot give it an earlier date.
    pub(super) fn held_back_for(&self, now: WallTime) -> Duration {
        let ahead_ms = self.published.as_unix_ms().saturating_sub(now.as_unix_ms());
        Duration::from_millis(ahead_ms.saturating_sub(PUBLISHED_AHEAD_MS_MAX))
    }

    /// Whether linked peers keep denying that they hold the transaction.
    fn is_stuck(&self, now: Time) -> bool {
        self.denied >= DENIED_MIN && now.since(self.at) >= UNDELIVERABLE_AFTER
    }

    /// Whether republishing may get the transaction accepted, because the certificate or a clock may have
    /// changed since it was signed. A transaction that is only dated in the future keeps its signature,
    /// because the present certificate may have expired by that date.
    pub(super) fn may_republishing_help(&self, now: Now) -> bool {
        let denials_needed = DENIED_MIN.saturating_mul(1 << self.republications.min(20));
        let is_dated_ahead = !self.held_back_for(now.wall).is_zero();
        self.is_untrusted || (self.is_stuck(now.time) && !is_dated_ahead && self.denied >= denials_needed)
    }
}
