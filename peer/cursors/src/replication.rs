//! Sends this peer's cursor progress to the other keepers.
//!
//! Several times a second, a *tick* exports acknowledged positions, imports the numbers that other keepers
//! have sent, and sends the changes.
//!
//! The ticks also drive the [`HandOver`] of a peer that stops:
//!
//! 1. `Closing`: the peer gives no new batches, but still accepts acknowledgements for a moment.
//! 2. `AwaitingExport` and `Exporting`: it accepts no more, and exports the last ones.
//! 3. `Sending`: it sends them, and tells the other keepers to take over. Then it is `Done`.
//!
//! Each message also has the sender's *phase*, from which the keepers decide who serves a cursor. After a
//! start, the phase goes from `Starting` through `CatchingUp` to `Serving`. It is `Leaving` in step 3, and
//! while the peer *steps back* because its disk refuses writes. The keeper's `exchange` holds the phase, and
//! knows what each other keeper has been sent.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use sorcha_peer_core::event::StoreFault;
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::types::{PeerId, Time};

use crate::awaited_workers::limit_entries;
use crate::effects::{Context, WritePurpose};
use crate::event::{Notice, Output};
use crate::failover::{ExchangeMessage, Replicas};
use crate::hand_over::HandOver;
use crate::keeper::{Keeper, hash_name};
use crate::limits::fails_over;
use crate::new_disks::OwnDisk;
use crate::sessions::Sessions;
use crate::storage::{CursorWrite, StoreView};
use crate::translation::Translation;

/// How often progress is exported and sent. A crash repeats what was acknowledged since.
const TICK: Duration = Duration::from_millis(200);
/// The interval of ticks while there is more to export or import, and during a hand-over.
const BUSY_TICK: Duration = Duration::from_millis(10);
/// While a write has been pending for longer than this, the peer sends no messages, so that the other keepers
/// take over if its disk hangs.
const WRITE_STALL: Duration = Duration::from_secs(1);
/// How often a refused write is repeated.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// Messages that wait for the answer to an `Output::CheckDisclosure`, which says which private registers each
/// keeper may learn of.
#[derive(Debug)]
struct PreparedMessages {
    remotes: Vec<PeerId>,
    replicas: Replicas,
}

/// A refused write that is repeated to find out whether the disk works again.
#[derive(Debug)]
struct Probe {
    due: Time,
    cursor: Arc<str>,
    write: CursorWrite,
}

#[derive(Debug, Default)]
pub(crate) struct Replication {
    pub(crate) translation: Translation,
    pub(crate) own_disk: OwnDisk,
    next_tick: Time,
    /// A message may be due for another keeper.
    is_send_due: bool,
    prepared: Option<PreparedMessages>,
    /// The disk has refused a write, and has refused its repetition too.
    refuses_progress: bool,
    probe: Option<Probe>,
    /// The last fault, which is reported once.
    fault: Option<StoreFault>,
}

/// The replicas of the cursors that other keepers store too.
fn shared_replicas(store: &dyn StoreView) -> Replicas {
    let mut replicas = store.replicas();
    replicas.retain(|name, _| fails_over(name));
    replicas
}

impl Replication {
    /// The time of the next tick; `None` if this peer is not a keeper.
    pub(crate) fn deadline(&self, keeper: &Keeper) -> Option<Time> {
        keeper.exchange.as_ref().map(|_| self.next_tick)
    }

    /// Requests that messages to the other keepers are prepared now, without waiting for the next tick.
    pub(crate) fn announce(&mut self) {
        self.is_send_due = true;
    }

    /// Begins a hand-over. A peer that is not a keeper, or has already handed over, reports at once that it
    /// is done.
    pub(crate) fn begin_hand_over(&mut self, cx: &mut Context<'_>, keeper: &mut Keeper) {
        if keeper.exchange.is_none() || keeper.hand_over == HandOver::Done {
            keeper.hand_over = HandOver::Done;
            cx.emit(Output::HandedOver);
        } else if keeper.hand_over == HandOver::NotBegun {
            keeper.hand_over.begin(cx.now.time);
            self.next_tick = cx.now.time;
        }
    }

    pub(crate) fn resume(&mut self, now: Time, keeper: &mut Keeper) {
        keeper.hand_over = HandOver::NotBegun;
        self.next_tick = now;
    }

    /// Schedules a repetition of a write that the disk has refused, unless one is scheduled already.
    pub(crate) fn note_refused_write(&mut self, now: Time, name: &Arc<str>, write: CursorWrite) {
        self.probe.get_or_insert(Probe { due: now + PROBE_INTERVAL, cursor: Arc::clone(name), write });
    }

    /// Notes that the repetition of a refused write has ended. If the disk has refused it again, the caller
    /// has already called `note_refused_write`, which has set `probe`. The disk then counts as failing.
    pub(crate) fn finish_probe(&mut self) {
        self.refuses_progress = self.probe.is_some();
    }

    pub(crate) fn report(&mut self, cx: &mut Context<'_>, fault: StoreFault) {
        if self.fault.as_ref() != Some(&fault) {
            self.fault = Some(fault.clone());
            cx.notify(Notice::ReplicationFailed(fault));
        }
    }

    /// Does whatever is due. Call it after each input.
    pub(crate) fn advance(&mut self, cx: &mut Context<'_>, keeper: &mut Keeper, sessions: &mut Sessions) {
        if self.deadline(keeper).is_some_and(|tick| tick <= cx.now.time) {
            self.tick(cx, keeper, sessions);
        }
        // `translation` runs the exports and imports, and returns a result when it has visited every track.
        if let Some(pass) = self.translation.advance(cx) {
            self.is_send_due = true;
            let is_complete = pass.fault.is_none() && !pass.has_more_to_export;
            keeper.hand_over.end_export(is_complete);
            if let Some(fault) = pass.fault {
                self.report(cx, fault);
                self.next_tick = cx.now.time + TICK;
            } else if pass.has_more_to_export || pass.has_more_to_import {
                self.next_tick = self.next_tick.min(cx.now.time + BUSY_TICK);
            }
        }
        if self.is_send_due && self.prepared.is_none() {
            self.is_send_due = false;
            self.advance_phase(cx, keeper);
            sessions.end_lost_claims(cx, keeper);
            self.prepare_messages(cx, keeper, sessions);
        }
    }

    /// Advances the hand-over, repeats a refused write, and begins the next export and import.
    fn tick(&mut self, cx: &mut Context<'_>, keeper: &mut Keeper, sessions: &Sessions) {
        let now = cx.now.time;
        let hand_over = &mut keeper.hand_over;
        hand_over.close_if_due(now, || sessions.has_failover_leases());
        if let Some(probe) = self.probe.take_if(|probe| probe.due <= now) {
            cx.write(&probe.cursor, probe.write, WritePurpose::Probe);
        }
        if !self.translation.is_running() {
            if !hand_over.accepts_progress() && !cx.effects.is_writing_progress() {
                hand_over.begin_export();
            }
            // A hand-over has no time for imports.
            let may_import = hand_over.accepts_progress() || *hand_over == HandOver::Done;
            // A cursor that this peer serves needs no import: its subscription skips what other keepers have
            // acknowledged.
            let imports = |name: &str| may_import && !sessions.has_claim(name, cx.store);
            self.translation.begin(&shared_replicas(cx.store), imports);
        }
        let interval = if hand_over.is_in_progress() { BUSY_TICK } else { TICK };
        self.next_tick = now + interval;
        self.is_send_due = true;
    }

    /// Updates the phase that this peer announces to the other keepers. It moves towards serving after a
    /// start, and to leaving when the store fails or a hand-over has exported everything.
    fn advance_phase(&self, cx: &mut Context<'_>, keeper: &mut Keeper) {
        let now = cx.now.time;

        let Some(exchange) = &mut keeper.exchange else { return };
        if let Some(health) = keeper.health.filter(|_| !exchange.is_settled()) {
            // A peer without cursors that has not caught up may have a new disk. It has then forgotten the
            // other keepers, so it must assume that some exist.
            let is_new = !health.is_caught_up && shared_replicas(cx.store).is_empty();
            // Whether the start has to wait for word from another keeper.
            let expects_others = exchange.has_heard_any() || is_new || health.knows_keeper;
            exchange.advance(health.is_caught_up, expects_others, now);
        }
        if keeper.hand_over.accepts_progress() {
            let has_store_fault =
                self.refuses_progress || keeper.health.is_some_and(|health| health.has_store_fault);
            // If all disks are full, one keeper continues to serve, so that consumers can process the stored
            // transactions.
            let steps_back = has_store_fault && exchange.is_another_serving(now);
            if steps_back && !exchange.is_leaving() {
                cx.notify(Notice::SteppedBack);
            }
            exchange.set_leaving(steps_back);
        } else if keeper.hand_over == HandOver::Sending {
            // A keeper that announces that it is leaving lets the other keepers take over.
            exchange.set_leaving(true);
            if exchange.has_handed_over(now) {
                keeper.hand_over = HandOver::Done;
                cx.emit(Output::HandedOver);
            }
        }
    }

    /// Sends the messages that are due. If the replicas mention private registers, it first asks the caller
    /// which keeper may learn of them.
    fn prepare_messages(&mut self, cx: &mut Context<'_>, keeper: &mut Keeper, sessions: &Sessions) {
        let remotes = keeper.remotes();
        // While a write is stalled, nothing is sent. The flag stays set, so that messages go out as soon as
        // that write ends, before the next one stalls.
        let is_stalled = cx.effects.writing_since().is_some_and(|since| cx.now.time > since + WRITE_STALL);
        self.is_send_due = is_stalled;
        if remotes.is_empty() || is_stalled {
            return;
        }
        let replicas = shared_replicas(cx.store);
        let private: BTreeSet<_> =
            replicas.values().flat_map(|replica| replica.private_registers()).collect();
        self.prepared = Some(PreparedMessages { remotes: remotes.clone(), replicas });
        if private.is_empty() {
            self.send_messages(cx, keeper, sessions, vec![private; remotes.len()]);
        } else {
            cx.emit(Output::CheckDisclosure(remotes, private));
        }
    }

    /// Sends the messages that `prepare_messages` has prepared. `disclosable` lists the private registers
    /// that each keeper may learn of.
    pub(crate) fn send_messages(
        &mut self,
        cx: &mut Context<'_>,
        keeper: &mut Keeper,
        sessions: &Sessions,
        disclosable: Vec<BTreeSet<RegisterId>>,
    ) {
        let Some(PreparedMessages { remotes, replicas }) = self.prepared.take() else { return };
        let accepts_workers = keeper.hand_over == HandOver::NotBegun && keeper.keeps_subscriptions();
        let Some(exchange) = &mut keeper.exchange else { return };
        for (remote, shared) in remotes.into_iter().zip(disclosable) {
            exchange.set_shared(&remote, shared);
            if let Some(message) = exchange.poll_message(&remote, &replicas, cx.now.time) {
                // If the receiver takes over, it must know which cursors are being read, which workers to
                // wait for, and whether this disk is too new to report a gap.
                let in_use = sessions.in_use(cx.now.time).map(hash_name).collect();
                let workers = limit_entries(sessions.list_workers(cx, accepts_workers));
                let new_disk_age_ms = self.own_disk.age_ms(cx.now.time);
                cx.emit(Output::Send(
                    remote,
                    ExchangeMessage { in_use, workers, new_disk_age_ms, ..message },
                ));
            }
        }
    }
}
