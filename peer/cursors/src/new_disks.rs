//! Takes a cursor over from a keeper that has got a new disk, if the cursor has a gap which that keeper
//! cannot know.
//!
//! A keeper with a new disk never gets the transactions that retention has removed, so it would continue
//! after them without reporting a gap. It therefore says in its messages that its disk is new, and a keeper
//! that remembers the removal claims the cursor.

use std::collections::BTreeMap;
use std::sync::Arc;

use sorcha_peer_core::types::{PeerId, Time};

use crate::effects::Context;
use crate::event::Notice;
use crate::failover::{Claim, ExchangeMessage};
use crate::keeper::Keeper;
use crate::limits::fails_over;
use crate::removed_positions::owes_old_transaction;

/// How often a cursor is taken from one start of a keeper. One claim can lose against a simultaneous one, but
/// a subscriber that reaches only that keeper must get the cursor in the end.
const TAKEOVERS_MAX: u32 = 3;

/// What this peer knows about its own disk.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum OwnDisk {
    /// The service has not looked at the store yet.
    #[default]
    Unknown,
    Used,
    /// The peer has started with a new disk, and is catching up.
    New,
    /// The peer has started with a new disk, and caught up at this time.
    Filled(Time),
}

impl OwnDisk {
    /// Call this before each input is handled, because the first message of another keeper fills the store.
    pub(crate) fn update(&mut self, cx: &Context<'_>, keeper: &Keeper) {
        if *self == Self::Unknown {
            let is_new = cx.store.removed_ranges().last_position() == 0
                && !cx.store.replicas().keys().any(|name| fails_over(name));
            *self = if is_new { Self::New } else { Self::Used };
        }
        if *self == Self::New && keeper.is_caught_up() {
            *self = Self::Filled(cx.now.time);
        }
    }

    /// The value of [`ExchangeMessage::new_disk_age_ms`].
    pub(crate) fn age_ms(self, now: Time) -> Option<u64> {
        match self {
            Self::Unknown | Self::Used => None,
            Self::New => Some(0),
            Self::Filled(since) => Some(now.since(since).as_millis() as u64),
        }
    }
}

/// One start of another keeper with a new disk.
#[derive(Debug)]
struct NewDisk {
    incarnation: u64,
    /// The keeper may never have had what this peer has removed up to this position.
    removed_to: u64,
    /// For each cursor, the keeper's last claim that was examined for a gap.
    examined: BTreeMap<String, Claim>,
    /// How often each cursor was taken from the keeper.
    takeovers: BTreeMap<String, u32>,
}

/// The other keepers that have started with a new disk.
#[derive(Debug, Default)]
pub(crate) struct NewDisks {
    by_keeper: BTreeMap<PeerId, NewDisk>,
}

impl NewDisks {
    /// Takes a message of the keeper `from`. If its disk is new, this peer examines each claim of that keeper
    /// once. This peer takes the cursor over if the cursor has not passed a transaction that it may want, and
    /// retention had removed that transaction here before `from` caught up.
    pub(crate) fn receive(
        &mut self,
        cx: &mut Context<'_>,
        keeper: &mut Keeper,
        from: PeerId,
        message: &ExchangeMessage,
    ) {
        let Some(age_ms) = message.new_disk_age_ms else { return };
        let remotes = keeper.remotes();
        let incarnation = message.incarnation;
        self.by_keeper
            .retain(|id, disk| remotes.contains(id) && (*id != from || disk.incarnation == incarnation));
        let removed_to = cx.store.removed_ranges().last_position();
        let disk = self.by_keeper.entry(from).or_insert(NewDisk {
            incarnation,
            removed_to,
            examined: BTreeMap::new(),
            takeovers: BTreeMap::new(),
        });
        // Age 0 means that the keeper is still catching up, so it may also miss the latest removals.
        if age_ms == 0 && removed_to > disk.removed_to {
            disk.removed_to = removed_to;
            disk.examined.clear();
        }
        if disk.removed_to == 0 || !keeper.is_serving() {
            return;
        }
        let caught_up_unix_ms = cx.now.wall.as_unix_ms().saturating_sub(age_ms);
        let replicas = cx.store.replicas();
        disk.examined.retain(|name, _| replicas.contains_key(name));
        disk.takeovers.retain(|name, _| replicas.contains_key(name));
        for (name, replica) in replicas {
            if let Some(claim) = replica.claim.filter(|claim| claim.server == from)
                && disk.examined.insert(name.clone(), claim) != Some(claim)
                && disk.takeovers.get(&name).is_none_or(|count| *count < TAKEOVERS_MAX)
                && let Some(cursor) = cx.store.replicated_cursor(&name)
                && owes_old_transaction(cx.store, &cursor, disk.removed_to, caught_up_unix_ms)
            {
                *disk.takeovers.entry(name.clone()).or_default() += 1;
                let name: Arc<str> = name.into();
                if keeper.takeovers.claim(cx, keeper.me, &name, &replica) {
                    cx.notify(Notice::TookOverForGap(name));
                }
            }
        }
    }
}
