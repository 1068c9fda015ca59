//! *Republishes* transactions of the outbox: loads each, signs it again with a new time, and writes it back.
//!
//! Other peers refuse a transaction if it was published before their floor, or if they do not trust its
//! certificate. Republishing cures both.
//!
//! `republish` starts a batch. Each of its transactions then passes through `loaded`, `signed_again`,
//! `written_again` and `renewed`, as the driver answers.

use std::sync::Arc;

use super::first_pushes::Transaction;
use super::{Durability, DurabilityOperation, own_cutoff};
use crate::context::Context;
use crate::data::envelope::Envelope;
use crate::data::payload::Payload;
use crate::data::register::RegisterId;
use crate::event::{Loaded, Output};
use crate::types::{OpId, TxId, WallTime};

impl Durability {
    /// Republishes outbox transactions older than `floor`, which a linked peer with durable storage no longer
    /// accepts. After a long time offline no other peer may have them, and republishing resets their age. It
    /// also helps transactions signed after the certificate expired, which this peer could not renew while
    /// offline.
    pub(super) fn republish(&mut self, floor: WallTime, ctx: &mut Context) {
        // A floor in the future means that a clock is wrong, and a transaction published now would be refused
        // too.
        self.republish_before = if floor > ctx.clock.own_date() { WallTime::default() } else { floor };
        let floors = |private: Option<RegisterId>| match private {
            None => Some(self.republish_before),
            Some(_) => own_cutoff(private, ctx),
        };
        for id in self.outbox.renew(floors, ctx.now) {
            self.load(id, DurabilityOperation::Read(id), ctx);
        }
    }

    /// Filters a loaded transaction before it is sent. If other peers would refuse its certificate and it may
    /// still be in the outbox, returns `None`, and the transaction is republished under the current
    /// certificate instead.
    pub(crate) fn withhold_untrusted(&mut self, found: Option<Loaded>, ctx: &mut Context) -> Option<Loaded> {
        let Some(Loaded::Untrusted { envelope, body }) = found else { return found };
        if !self.outbox.mark_untrusted(&envelope.id()) {
            return Some(Loaded::Envelope { envelope, body });
        }
        self.republish(self.republish_before, ctx);
        None
    }

    /// Handles a transaction that was loaded for a retry, for a new link, or to be republished. Returns the
    /// transactions to push now.
    pub(crate) fn loaded(&mut self, op: OpId, found: Option<Loaded>, ctx: &mut Context) -> Vec<Transaction> {
        let Some(operation) = self.operations.end(op) else { return Vec::new() };
        match (operation, found) {
            (DurabilityOperation::Retry, found) => return Vec::from_iter(self.prepare_push(found, ctx)),
            (DurabilityOperation::FirstPush(candidate), found) => {
                let found = self.prepare_push(found, ctx);
                return self.first_pushes.end_load(candidate, found);
            }
            (
                DurabilityOperation::Read(id),
                Some(Loaded::Envelope { envelope, body } | Loaded::Untrusted { envelope, body }),
            ) => {
                let op = self.operations.begin(DurabilityOperation::Sign(id, body), ctx);
                // The store keeps the new signature only if its date is later.
                let later = WallTime::from_unix_ms(envelope.key().published.as_unix_ms().saturating_add(1));
                ctx.output(Output::SignAgain { op, envelope, at: ctx.clock.own_date().max(later) });
            }
            (DurabilityOperation::Read(id), _) => self.renewed(id, None, ctx),
            _ => {}
        }
        Vec::new()
    }

    fn prepare_push(&mut self, found: Option<Loaded>, ctx: &mut Context) -> Option<Transaction> {
        let Loaded::Envelope { envelope, body } = self.withhold_untrusted(found, ctx)? else { return None };
        self.wake_for_outbox(ctx);
        Some((envelope, body))
    }

    pub(crate) fn signed_again(
        &mut self,
        op: OpId,
        result: Result<Arc<Envelope>, String>,
        ctx: &mut Context,
    ) {
        let Some(DurabilityOperation::Sign(id, body)) = self.operations.end(op) else { return };
        let Ok(envelope) = result else { return self.renewed(id, None, ctx) };
        let op = self.operations.begin(DurabilityOperation::Write(envelope.clone(), body), ctx);
        ctx.output(Output::Replace { op, envelope });
    }

    /// Handles the store's answer to writing a republished transaction; the caller must then call
    /// [`Durability::renewed`]. Returns the transaction and whether to push it: large batches are left to
    /// reconciliation, which sends at the receivers' pace.
    pub(crate) fn written_again(&mut self, op: OpId) -> Option<(Arc<Envelope>, Option<Payload>, bool)> {
        match self.operations.end(op)? {
            DurabilityOperation::Write(envelope, body) => Some((envelope, body, self.outbox.is_batch_small)),
            _ => None,
        }
    }

    /// Records that a transaction was republished at `published`, which is `None` if that failed. After the
    /// last transaction of a batch, starts the next batch.
    pub(crate) fn renewed(&mut self, id: TxId, published: Option<WallTime>, ctx: &mut Context) {
        let was_last = self.outbox.renewed(&id, published, ctx.now.time);
        self.schedule_outbox_write(ctx);
        // After a failure, republishing resumes with the next reconciliation round.
        if was_last && published.is_some() {
            self.republish(self.republish_before, ctx);
            // Reconciliation spreads the republished transactions that were not pushed.
            self.compare_soon(ctx);
        }
    }
}
