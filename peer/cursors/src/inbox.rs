//! Stores the updates that this peer receives from other keepers.
//!
//! A message is confirmed only when all its updates are durable, because an update that failed may have
//! contained parked transactions. The sender repeats what is not confirmed. [`Inbox::receive`] begins to
//! store each update, and [`Inbox::finish_update`] confirms the message after the last one.

use std::collections::BTreeMap;
use std::sync::Arc;

use sorcha_peer_core::types::bounds::PUBLISHED_AHEAD_MS_MAX;
use sorcha_peer_core::types::{PeerId, WallTime};

use crate::delivery::CursorState;
use crate::effects::{Context, ReadPurpose, WritePurpose};
use crate::event::Notice;
use crate::failover::{CursorChange, CursorIdentity, CursorReplica, ExchangeMessage, TrackId};
use crate::hidden_registers::merge_histories;
use crate::keeper::Keeper;
use crate::limits::fails_over;
use crate::removed_positions::find_replica_start;
use crate::start_times::leave_out_removed;
use crate::storage::{LogRead, Start};

/// The limit on messages whose updates are being stored. Further messages are not confirmed, so their senders
/// repeat them.
const MESSAGES_MAX: usize = 64;
/// How far the clocks of two keepers may differ. Beyond that they would hold back each other's transactions.
const CLOCK_SKEW_MS_MAX: u64 = PUBLISHED_AHEAD_MS_MAX;

#[derive(Debug)]
struct PendingMessage {
    from: PeerId,
    message: ExchangeMessage,
    /// Updates that are still being stored.
    remaining: usize,
    has_failed: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Inbox {
    /// The messages, by a number that the inbox assigns.
    pending: BTreeMap<u64, PendingMessage>,
    last_message: u64,
}

impl Inbox {
    /// Passes a message to the exchange, and begins to store its updates.
    pub(crate) fn receive(
        &mut self,
        cx: &mut Context<'_>,
        keeper: &mut Keeper,
        from: PeerId,
        mut message: ExchangeMessage,
    ) {
        keeper.set_in_use(from, std::mem::take(&mut message.in_use));
        let Some(exchange) = &mut keeper.exchange else { return };
        let is_accepted = exchange.accepts(&from, &message) && self.pending.len() < MESSAGES_MAX;
        self.last_message += 1;
        let mut remaining = 0;
        for (name, update) in message.updates.iter().filter(|(name, _)| is_accepted && fails_over(name)) {
            begin_update(cx, self.last_message, &name.as_str().into(), update.clone());
            remaining += 1;
        }
        // The message counts as a heartbeat at once, however slow this peer's disk is. The third argument
        // confirms the message now, which is right only if it has nothing to store.
        exchange.receive(&from, &message, is_accepted && remaining == 0, cx.now.time);
        if remaining > 0 {
            self.pending
                .insert(self.last_message, PendingMessage { from, message, remaining, has_failed: false });
        }
    }

    /// Takes the result of storing one update. Returns whether that was the last one of its message.
    pub(crate) fn finish_update(&mut self, keeper: &mut Keeper, number: u64, is_stored: bool) -> bool {
        let pending = self.pending.get_mut(&number).expect("a message waits for all its updates");
        pending.has_failed |= !is_stored;
        pending.remaining -= 1;
        if pending.remaining > 0 {
            return false;
        }
        if let Some(exchange) = keeper.exchange.as_mut().filter(|_| !pending.has_failed) {
            exchange.confirm(&pending.from, &pending.message);
        }
        self.pending.remove(&number);
        true
    }
}

/// Begins to store one update. An update of a cursor that this peer has is written at once. Any other update
/// first needs a read that finds the cursor's start position.
fn begin_update(cx: &mut Context<'_>, message: u64, name: &Arc<str>, mut update: CursorReplica) {
    let known = cx.store.replicated_cursor(name).map(|cursor| cursor.replica);
    // An equal identity means the same cursor, and not another one that was created under its name.
    if let Some(known) = known.as_ref().filter(|known| known.identity == update.identity) {
        if !update.history.uses.is_empty() && update.history.creator != known.history.creator {
            merge_histories(&mut update.history, &known.history);
        }
        // Mark as passed what retention has removed here before the cursor's start, so that it is no gap.
        leave_out_removed(cx.store, Some(known), &mut update);
        cx.write(name, update.into(), WritePurpose::Update { message });
        return;
    }
    // The cursor is new to this peer, or its identity differs. A `rival` is a cursor that was created
    // independently under the same name. It has the same `life`, which counts the deletions and new creations
    // of a name.
    let mut start = Start::Earliest;
    if let Some(rival) = known.filter(|known| known.identity.life == update.identity.life) {
        if let Some(identity) = find_common_start(rival.identity, update.identity) {
            // The start goes by arrival, because an origin's slow clock can date a transaction too early.
            start = Start::ReceivedFrom(WallTime::from_unix_ms(identity.started_unix_ms));
            update = CursorReplica::empty(identity);
        }
        if update.identity > rival.identity && update.identity.started_unix_ms > 0 {
            cx.notify(Notice::CreatedTwice(Arc::clone(name)));
        }
    }
    cx.read(name, LogRead::Start(start), ReadPurpose::Update { message, update: Box::new(update), start });
}

/// Stores an update that creates a cursor at this peer. `position` is what the read of `start` has returned.
pub(crate) fn write_new_replica(
    cx: &mut Context<'_>,
    message: u64,
    name: &Arc<str>,
    mut update: CursorReplica,
    start: Start,
    position: u64,
) {
    leave_out_removed(cx.store, None, &mut update);
    // A cursor from the earliest transaction starts before any removed one for which it owes a gap.
    let find_start = |track| match start {
        Start::Earliest => find_replica_start(cx.store, &update, track, position),
        _ => position,
    };
    let first = find_start(TrackId::FIRST);
    let change = CursorChange {
        start: find_start(TrackId::START).min(first),
        positions: CursorState::at(first),
        ..update.into()
    };
    cx.write(name, change.into(), WritePurpose::Update { message });
}

/// Two keepers have created the same cursor, and each cursor has skipped the transactions before its
/// creation. Normally the earlier cursor replaces the other, and this returns `None`. If the two times are
/// too close for the clocks to tell which is earlier, it returns the identity of a cursor that starts before
/// both.
fn find_common_start(one: CursorIdentity, other: CursorIdentity) -> Option<CursorIdentity> {
    let earlier = one.started_unix_ms.min(other.started_unix_ms);
    let is_uncertain =
        earlier > 0 && one.started_unix_ms.abs_diff(other.started_unix_ms) <= CLOCK_SKEW_MS_MAX;
    is_uncertain
        .then(|| CursorIdentity { started_unix_ms: earlier.saturating_sub(CLOCK_SKEW_MS_MAX + 1), ..one })
}
