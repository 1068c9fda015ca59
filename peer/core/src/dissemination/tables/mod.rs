//! The tables that both sending and receiving consult: which transactions this peer knows, which are
//! arriving, and how many pushes are lost.
//!
//! This file lends the tables out as one `Tables`, and has the operations that span several of them.

pub(super) mod bodies;
pub(super) mod intake;
pub(super) mod misses;
pub(super) mod references;
pub(super) mod routing;
pub(super) mod seen;
pub(super) mod swarm;
pub(super) mod transfer;

use self::bodies::Bodies;
use self::intake::{Intake, VerifiedPart};
use self::misses::LossEstimate;
use self::references::CertificateDigests;
use self::routing::Routing;
use self::seen::RecentTransactions;
use self::transfer::ReceivedChunk;
use crate::context::timers::Timer;
use crate::context::{Context, Operations, Signal};
use crate::event::Loaded;
use crate::links::budget::Item;
use crate::types::bounds::PUSH_BODY_BYTES_MAX;
use crate::types::{LinkId, PeerId, TxId};

/// Why a pending request to the driver (a signature check or a store access) was made.
#[derive(Debug)]
pub(crate) enum DisseminationOperation {
    /// Checks the signature and the certificate of a received transaction.
    Verify(TxId),
    /// Writes a received transaction to the store.
    Persist(TxId),
    /// Checks whether a received transaction is already stored.
    LookUp(TxId),
    /// Finds the register of a transaction whose chunks were requested although an erasure names it.
    LookUpErased(TxId),
    /// Checks which of `ids` are stored, to answer the remote peer of a link.
    AnswerHolds { link: LinkId, ids: Vec<TxId> },
    /// Reads an item that the remote peer of a link has requested.
    Load { link: LinkId, item: Item },
    /// Reads a stored transaction that this peer was asked to relay, usually to its row of the grid.
    LoadForRow { routing: Routing, holders: Vec<PeerId> },
}

/// The tables, lent to a part of the subsystem for one input.
pub(crate) struct Tables<'a> {
    /// The status of recent transactions: arriving, stored or refused.
    pub(crate) seen: &'a mut RecentTransactions,
    /// The transactions that are arriving and not durable yet.
    pub(crate) intake: &'a mut Intake,
    pub(crate) bodies: &'a mut Bodies,
    /// The estimate of how many pushes are lost.
    pub(crate) misses: &'a mut LossEstimate,
    pub(crate) digests: &'a mut CertificateDigests,
    /// The unanswered requests to the driver.
    pub(crate) operations: &'a mut Operations<DisseminationOperation>,
}

impl Tables<'_> {
    /// Drops an arriving transaction so that it can be received again, and tells the subsystems that wait for
    /// it.
    pub(crate) fn give_up(&mut self, id: TxId, ctx: &mut Context) {
        self.intake.remove(&id);
        self.release_body(&id, ctx);
        self.seen.release(&id);
        ctx.signal(Signal::Arrived { id, is_kept: false });
    }

    /// Frees the memory reserved for a large body that was written or dropped, so that waiting transfers can
    /// start.
    pub(crate) fn release_body(&mut self, id: &TxId, ctx: &mut Context) {
        if self.bodies.release(id, ctx.now.time) {
            ctx.wake_at(Timer::Bodies, ctx.now.time);
        }
    }

    /// Returns a chunk, with its proof, that is verified and not yet on the disk.
    pub(crate) fn unsynced_chunk(&self, id: &TxId, index: u32) -> Option<ReceivedChunk> {
        match self.intake.get(id).map(|incoming| &incoming.verified) {
            Some(VerifiedPart::Whole(_, pieces)) => pieces.get(index as usize).cloned(),
            Some(_) => self.bodies.piece(id, index),
            None => None,
        }
    }

    /// Returns a verified transaction that is not durable yet, which this peer may already have relayed or
    /// offered.
    pub(crate) fn unsynced_envelope(&self, id: &TxId) -> Option<Loaded> {
        let incoming = self.intake.get(id)?;
        let body = match &incoming.verified {
            VerifiedPart::Whole(body, _) => (body.len() <= PUSH_BODY_BYTES_MAX).then(|| body.clone()),
            VerifiedPart::Header if self.bodies.has_swarm(id) => None,
            VerifiedPart::Header | VerifiedPart::Nothing | VerifiedPart::Erased => return None,
        };
        Some(Loaded::Envelope { envelope: incoming.push.envelope.clone(), body })
    }
}
