//! Stores transactions from a backup. They pass the same checks as transactions from another peer, except
//! that they may be dated in the future: other peers delay such a transaction until its date, so the backup
//! may have its only copy.
//!
//! A batch goes through three steps: lookup in the store, verification, and writing. Each step finishes for
//! the whole batch before the next begins, which preserves the order of the transactions. Other peers fetch
//! them when they next compare their stores with this peer's.
//!
//! The administrator can vouch for transactions whose signer was revoked later. That holds only for these
//! transactions and only at this peer: if peers took each other's word for it, any peer could pass off new
//! transactions of a stolen key as history.

use std::collections::{BTreeMap, BTreeSet};

use crate::context::{Context, Operations, Signal};
use crate::data::envelope::Header;
use crate::data::register::{RegisterId, StoredAs};
use crate::dissemination::Dissemination;
use crate::event::{
    Distrust, Output, RestoreOutcome, RestoreRefusal, RestoredTransaction, StoreFault, Verdict, Verifiable,
};
use crate::retention::ExpiryCause;
use crate::types::bounds::BODY_BYTES_MAX;
use crate::types::{OpId, PeerId, WallTime};

/// Most batches in progress; a further one fails. The caller bounds their size.
const BATCHES_MAX: usize = 2;

#[derive(Debug)]
struct Batch {
    transactions: Vec<RestoredTransaction>,
    /// The outcome of each transaction, at the same index; `None` while the transaction is in progress.
    outcomes: Vec<Option<RestoreOutcome>>,
    /// How many signature checks or writes of the current step have no result yet.
    waiting: usize,
}

#[derive(Debug, Default)]
pub(crate) struct Restores {
    /// The batches by the caller's token, which the reply repeats.
    batches: BTreeMap<u64, Batch>,
    /// The pending lookups, signature checks and writes, each with the token of its batch and the index of
    /// its transaction. A lookup covers the whole batch, and has index 0.
    pub(crate) operations: Operations<(u64, usize)>,
}

impl Restores {
    /// Starts a batch by asking the store which of the transactions it has. Fails the batch if the peer is
    /// draining or `BATCHES_MAX` is reached.
    pub(crate) fn begin(&mut self, token: u64, transactions: Vec<RestoredTransaction>, ctx: &mut Context) {
        if ctx.lifecycle.is_draining || self.batches.len() >= BATCHES_MAX {
            let reason = if ctx.lifecycle.is_draining {
                "the peer is being drained"
            } else {
                "other restores are running at this peer"
            };
            let outcomes = vec![RestoreOutcome::Failed(reason.to_owned()); transactions.len()];
            return ctx.output(Output::RestoreReply { token, outcomes });
        }
        let ids = transactions.iter().map(|transaction| transaction.envelope.id()).collect();
        self.batches
            .insert(token, Batch { outcomes: vec![None; transactions.len()], transactions, waiting: 0 });
        let op = self.operations.begin((token, 0), ctx);
        ctx.output(Output::Lookup { op, ids });
    }

    /// Handles the result of the lookup, and requests a signature check for each transaction that the store
    /// lacks.
    pub(crate) fn looked_up(&mut self, op: OpId, held: &[StoredAs], ctx: &mut Context) {
        let Some((token, _)) = self.operations.end(op) else { return };
        let Some(batch) = self.batches.get_mut(&token) else { return };
        for (index, (transaction, outcome)) in batch.transactions.iter().zip(&mut batch.outcomes).enumerate()
        {
            if held.get(index).is_some_and(|held| *held != StoredAs::Absent) {
                *outcome = Some(RestoreOutcome::Present);
                continue;
            }
            batch.waiting += 1;
            let op = self.operations.begin((token, index), ctx);
            let envelope = transaction.envelope.clone();
            let item = if transaction.is_vouched {
                Verifiable::VouchedEnvelope(envelope)
            } else {
                Verifiable::Envelope(envelope)
            };
            ctx.output(Output::Verify { op, item });
        }
        self.reply_if_done(token, ctx);
    }

    /// Records the result of one signature check. After the last result of a batch, writes the transactions
    /// that pass the other checks too. Returns the private registers in which these transactions have changed
    /// the pending removal of a writer.
    pub(crate) fn verified(&mut self, op: OpId, verdict: Verdict, ctx: &mut Context) -> BTreeSet<RegisterId> {
        let mut changed = BTreeSet::new();
        let Some((token, index)) = self.operations.end(op) else { return changed };
        let Some(batch) = self.batches.get_mut(&token) else { return changed };
        let network = &batch.transactions[index].envelope.header().network;
        let refusal = match verdict {
            _ if *network != ctx.config.network => Some(RestoreRefusal::OtherNetwork(network.clone())),
            Verdict::Valid => None,
            Verdict::Untrusted(Distrust { reason, .. }) => Some(RestoreRefusal::Untrusted(reason)),
            Verdict::Forged(reason) => Some(RestoreRefusal::Invalid(reason)),
        };
        batch.outcomes[index] = refusal.map(RestoreOutcome::Refused);
        batch.waiting -= 1;
        if batch.waiting > 0 {
            return changed;
        }
        let all = batch.transactions.iter().zip(&mut batch.outcomes).enumerate();
        for (index, (transaction, outcome)) in all.filter(|(_, (_, outcome))| outcome.is_none()) {
            changed.extend(keep_despite_pending_removal(transaction.envelope.header(), ctx));
            if let Err(refusal) = check(transaction, ctx) {
                *outcome = Some(RestoreOutcome::Refused(refusal));
                continue;
            }
            batch.waiting += 1;
            let op = self.operations.begin((token, index), ctx);
            let envelope = transaction.envelope.clone();
            // If the body was erased, only the header is stored, even if the backup still has the body.
            ctx.output(match transaction.body.clone().filter(|_| !ctx.erasures.covers(&envelope)) {
                Some(body) => Output::Persist { op, envelope, body, submitted: None },
                None => Output::PersistHeader { op, envelope },
            });
        }
        self.reply_if_done(token, ctx);
        changed
    }

    pub(crate) fn persisted(
        &mut self,
        op: OpId,
        result: Result<(), StoreFault>,
        dissemination: &mut Dissemination,
        ctx: &mut Context,
    ) {
        let Some((token, index)) = self.operations.end(op) else { return };
        let Some(batch) = self.batches.get_mut(&token) else { return };
        if result.is_ok() {
            dissemination.note_stored(&batch.transactions[index].envelope, ctx);
        }
        let failed = |fault: StoreFault| RestoreOutcome::Failed(fault.to_string());
        batch.outcomes[index] = Some(result.map_or_else(failed, |()| RestoreOutcome::Stored));
        batch.waiting -= 1;
        self.reply_if_done(token, ctx);
    }

    fn reply_if_done(&mut self, token: u64, ctx: &mut Context) {
        if self.batches.get(&token).is_some_and(|batch| batch.waiting == 0)
            && let Some(batch) = self.batches.remove(&token)
        {
            let outcomes: Vec<RestoreOutcome> = batch.outcomes.into_iter().flatten().collect();
            if outcomes.contains(&RestoreOutcome::Stored) {
                // Start rounds of reconciliation, which bring the restored transactions to other peers.
                ctx.signal(Signal::Compare);
            }
            ctx.output(Output::RestoreReply { token, outcomes });
        }
    }
}

/// Handles a restored transaction of another writer whose removal is pending. The member that was backed up
/// had stored the transaction, so it must stay valid when the writer's cutoff is fixed. Returns the register
/// if its pending removals have changed.
fn keep_despite_pending_removal(header: &Header, ctx: &mut Context) -> Option<RegisterId> {
    let id = header.private.filter(|_| header.origin != ctx.me && !ctx.registers.is_valid(header))?;
    let register = ctx.registers.get_mut(&id).filter(|register| register.is_member)?;
    let has_changed = register.update_removals(|removals, declaration| {
        if let Some(writer) = declaration.peers().find(|uri| PeerId::of_uri(uri) == header.origin) {
            removals.keep_restored(writer, header.number());
        }
    });
    has_changed.then_some(id)
}

/// Checks everything but the signature: the body, that this peer holds the register, the origin's right to
/// write there, and retention. A transaction without a body passes only if this peer knows of its erasure.
fn check(
    RestoredTransaction { envelope, body, .. }: &RestoredTransaction,
    ctx: &Context,
) -> Result<(), RestoreRefusal> {
    let header = envelope.header();
    let published = envelope.key().published;
    let register_name = || header.register.clone();
    let is_whole = |bytes: usize, root| bytes as u64 == header.body_bytes && root == header.body_root;
    if header.body_bytes > BODY_BYTES_MAX
        || body.as_ref().is_some_and(|body| !is_whole(body.bytes().len(), body.root()))
    {
        return Err(RestoreRefusal::Invalid("the body does not match its header".to_owned()));
    }
    match header.private {
        None if !ctx.config.holds.contains(&header.register) => {
            return Err(RestoreRefusal::NotHeld(register_name()));
        }
        Some(id) if !ctx.registers.get(&id).is_some_and(|register| register.is_member) => {
            return Err(RestoreRefusal::NoMember(register_name()));
        }
        Some(id) if !ctx.registers.is_valid(header) => {
            let is_pending = header.origin == ctx.me
                && ctx
                    .registers
                    .get(&id)
                    .is_some_and(|register| register.declaration().pending_removal(&ctx.uri).is_some());
            let refusal =
                if is_pending { RestoreRefusal::OwnRemovalPending } else { RestoreRefusal::RemovedWriter };
            return Err(refusal(register_name()));
        }
        _ => {}
    }
    check_retention(header, published, ctx)?;
    if body.is_none() && !ctx.erasures.covers(envelope) {
        return Err(RestoreRefusal::UnknownErasure(register_name()));
    }
    Ok(())
}

/// Refuses a transaction that was published before its register's floor. A floor may stem from an earlier,
/// shorter retention, so the refusal says whether the present retention would delete the transaction too.
fn check_retention(header: &Header, published: WallTime, ctx: &Context) -> Result<(), RestoreRefusal> {
    let window = match header.private.and_then(|id| ctx.registers.get(&id)) {
        Some(register) => register.retention.window_for_restore(),
        // All open registers share one window.
        None => ctx.retention_window(None),
    };
    let Some(cause) = window.expiry_cause(published, ctx.now.wall) else { return Ok(()) };
    let by_present_retention = cause == ExpiryCause::PresentRetention;
    Err(RestoreRefusal::Expired { register: header.register.clone(), by_present_retention })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use super::*;
    use crate::config::{Identity, ProtocolConfig, RetentionSection};
    use crate::context::StoreStatus;
    use crate::data::tree::Body;
    use crate::retention::RunKind;
    use crate::testing::envelope;
    use crate::types::bounds::PUBLISHED_AHEAD_MS_MAX;
    use crate::types::{Now, Time};

    #[test]
    fn a_transaction_from_a_clock_that_was_ahead_is_restored() {
        let identity = Identity { uri: "spiffe://test/test/me".to_owned() };
        let now = Now { time: Time::ZERO, wall: WallTime::from_unix_ms(0) };
        let ctx = Context::new(ProtocolConfig::default(), identity, 1, 1, StoreStatus::new(0, now.wall), now);
        let envelope = envelope(1, 1);
        let body = Some(Arc::new(Body::new(vec![1_u8].into())));
        assert!(envelope.key().published.as_unix_ms() > PUBLISHED_AHEAD_MS_MAX);
        assert_eq!(check(&RestoredTransaction { envelope, body, is_vouched: false }, &ctx), Ok(()));
    }

    #[test]
    fn ordinary_expiry_is_told_from_that_of_an_earlier_retention() {
        let at = WallTime::from_unix_ms;
        let config = ProtocolConfig {
            retention: RetentionSection { age: Some(Duration::from_secs(80)), ..RetentionSection::default() },
            ..ProtocolConfig::default()
        };
        let identity = Identity { uri: "spiffe://test/test/me".to_owned() };
        let now = Now { time: Time::ZERO, wall: at(100_000) };
        let mut ctx = Context::new(config, identity, 1, 1, StoreStatus::new(0, at(50_000)), now);
        let check = |published_ms: u64, ctx: &Context| {
            check_retention(envelope(1, 1).header(), at(published_ms), ctx)
        };
        let expired =
            |by_present_retention| RestoreRefusal::Expired { register: String::new(), by_present_retention };
        assert_eq!(check(10_000, &ctx), Err(expired(true)));
        assert_eq!(check(30_000, &ctx), Err(expired(false)));
        assert_eq!(check(50_000, &ctx), Ok(()));
        // The limit on the store's size raises the floor.
        ctx.store.floor.end_run(RunKind::Ordinary, at(60_000));
        assert_eq!(check(30_000, &ctx), Err(expired(true)));
    }
}
