//! Schedules the store's purges, which remove the bytes of erased bodies from the disk. Owns `Timer::Purge`.
//!
//! After a purge, this peer confirms the erasures to the other members of the private register. This file
//! also saves and forwards the confirmations of those members.
//!
//! A *confirmation* states which erasures a member has purged, or that the member has left the register and
//! holds no bodies. A confirmation with a higher version replaces an earlier one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::exchange;
use crate::context::timers::Timer;
use crate::context::{Context, Operations};
use crate::data::erasure::{Confirmation, Confirmations, ErasureMessage};
use crate::data::participation::Participation;
use crate::data::register::RegisterId;
use crate::event::Output;
use crate::links::Links;
use crate::types::{LinkId, OpId, PeerId, Time};

/// Delay between an erasure and the purge, so that a series of commands costs one purge. Guess.
const PURGE_DELAY: Duration = Duration::from_secs(2);
/// Shortest pause between two purges, because each rewrites at least the file to which the store is
/// appending. Guess.
const PURGE_PAUSE: Duration = Duration::from_secs(20);
/// Delay before a new confirmation is saved and forwarded, so that the confirmations of all members travel
/// together. Guess: a WAN round trip.
const FORWARD_DELAY: Duration = Duration::from_millis(200);

#[derive(Debug, Default)]
pub(crate) struct Purges {
    /// Registers with erasures that no purge has covered yet.
    due: BTreeSet<RegisterId>,
    /// The next purge does not start before this time.
    not_before: Time,
    /// Members whose confirmations are neither saved nor passed on yet, by register.
    changed: BTreeMap<RegisterId, BTreeSet<PeerId>>,
    /// The purge under way, with what this peer confirms after it.
    pub(crate) operations: Operations<Vec<(RegisterId, Confirmation)>>,
}

impl Purges {
    /// Notes that the store has a new erasure of this register, or has deleted all its transactions.
    pub(crate) fn request(&mut self, register: RegisterId, ctx: &mut Context) {
        self.due.insert(register);
        ctx.wake_at(Timer::Purge, self.not_before.max(ctx.now.time + PURGE_DELAY));
    }

    /// Starts a purge for the registers that are due. `is_saved` says whether the store has applied all
    /// erasures of a register.
    pub(super) fn start(&mut self, is_saved: impl Fn(&RegisterId) -> bool, ctx: &mut Context) {
        if self.operations.len() > 0 || self.due.is_empty() {
            return;
        }
        if ctx.now.time < self.not_before {
            return ctx.wake_at(Timer::Purge, self.not_before);
        }
        // A register with unsaved erasures is dropped here. It is requested again when the next of them is
        // saved.
        let saved = std::mem::take(&mut self.due).into_iter().filter(is_saved);
        let covered: Vec<_> = saved.filter_map(|id| Some((id, next_confirmation(id, ctx)?))).collect();
        if !covered.is_empty() {
            let op = self.operations.begin(covered, ctx);
            ctx.output(Output::Purge { op });
        }
    }

    /// Handles the store's answer to [`Output::Purge`]; `is_done` says whether the purge succeeded. Returns
    /// the registers that this peer has left and whose bodies are now gone from its disk.
    pub(crate) fn finish(&mut self, op: OpId, is_done: bool, ctx: &mut Context) -> Vec<RegisterId> {
        let mut left = Vec::new();
        for (register, covered) in self.operations.end(op).unwrap_or_default() {
            // This peer may have left or rejoined the register during the purge.
            if is_done && covered.has_left() == is_discarded(register, ctx) {
                left.extend(covered.has_left().then_some(register));
                let version = own_confirmation(register, ctx).version.saturating_add(1);
                self.replace(register, ctx.me, Confirmation { version, ..covered }, ctx);
            } else {
                self.due.insert(register);
            }
        }
        self.not_before = ctx.now.time + PURGE_PAUSE;
        ctx.wake_at(Timer::Purge, (!self.due.is_empty()).then_some(self.not_before));
        left
    }

    /// If this peer has confirmed that it has left a register, retracts that confirmation. Also requests a
    /// purge, after which this peer confirms the register's erasures again.
    pub(crate) fn retract_leaving(&mut self, register: RegisterId, ctx: &mut Context) {
        let stated = own_confirmation(register, ctx);
        if stated.has_left() {
            let version = stated.version.saturating_add(1);
            self.replace(register, ctx.me, Confirmation { version, ..Confirmation::default() }, ctx);
            self.request(register, ctx);
        }
    }

    /// Handles confirmations from another member.
    pub(super) fn receive(
        &mut self,
        link: LinkId,
        received: Confirmations,
        links: &Links,
        ctx: &mut Context,
    ) {
        let Confirmations { register, entries } = received;
        let members = ctx.registers.get(&register).map(|declared| declared.members.clone());
        let Some(members) = members.filter(|_| exchange::may_exchange(link, register, links, ctx)) else {
            return;
        };
        for (peer, stated) in entries.into_iter().filter(|(peer, _)| members.binary_search(peer).is_ok()) {
            let stored = ctx.erasures.get(&register).and_then(|known| known.confirmations.get(&peer));
            if stored.is_some_and(|stored| *stored >= stated) {
                continue;
            }
            if peer != ctx.me {
                self.replace(register, peer, stated, ctx);
            } else if let Some(version) = stated.version.checked_add(1) {
                // Another member knows a newer confirmation from this peer than this peer does. So this peer
                // runs on an older copy of its disk, which may have the bodies again. Override that
                // confirmation with the local one, under a higher version.
                let overriding = Confirmation { version, ..own_confirmation(register, ctx) };
                self.replace(register, peer, overriding, ctx);
            }
        }
    }

    fn replace(&mut self, register: RegisterId, peer: PeerId, confirmation: Confirmation, ctx: &mut Context) {
        ctx.erasures.entry(register).confirmations.insert(peer, confirmation);
        self.changed.entry(register).or_default().insert(peer);
        ctx.wake_in(Timer::Erasures, FORWARD_DELAY);
    }

    /// Saves the confirmations that have changed, and sends them to the linked members.
    pub(super) fn forward(&mut self, links: &mut Links, ctx: &mut Context) {
        for (register, changed) in std::mem::take(&mut self.changed) {
            let all = ctx
                .erasures
                .entry(register)
                .confirmations
                .iter()
                .map(|(peer, stated)| (*peer, *stated))
                .collect();
            ctx.output(Output::SaveConfirmations(Confirmations { register, entries: all }));
            let mut entries = exchange::confirmations_of(register, ctx);
            entries.retain(|(peer, _)| changed.contains(peer));
            let message = ErasureMessage::Confirmations(Confirmations { register, entries });
            for link in exchange::member_links(register, links, ctx) {
                exchange::send(link, message.clone(), links, ctx);
            }
        }
    }
}

fn own_confirmation(register: RegisterId, ctx: &Context) -> Confirmation {
    ctx.erasures.confirmation_of(&register, &ctx.me)
}

/// Whether this peer has left a register, and the store has deleted its transactions.
fn is_discarded(id: RegisterId, ctx: &Context) -> bool {
    ctx.registers.participation(&id) == Participation::Left
        && ctx.registers.get(&id).is_some_and(|register| !register.has_transactions)
}

/// The confirmation that this peer can make after a purge that starts now. `finish` sets its version.
fn next_confirmation(id: RegisterId, ctx: &Context) -> Option<Confirmation> {
    if is_discarded(id, ctx) {
        Some(Confirmation::LEFT)
    } else {
        // The 0 is a placeholder for the version.
        Some(ctx.erasures.get(&id)?.full_confirmation(0))
    }
}
