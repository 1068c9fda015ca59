//! The properties that must hold in every run, whatever fails.

use clap::ValueEnum;
use serde::Serialize;

/// What must hold. The first lines are the sentences of reports.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Property {
    /// nothing is acknowledged before it is durable
    ///
    /// A submission is answered with an id only when the transaction is on the disk.
    AcknowledgedIsDurable,
    /// nothing is announced before it is durable
    AnnouncedIsDurable,
    /// nothing is said to be held before it is durable
    ///
    /// A peer acknowledges a whole transaction to another, or says that it holds it, only when it is on its disk.
    HeldIsDurable,
    /// what a peer said to hold is there after a crash
    SurvivesCrash,
    /// one id is delivered once under one cursor, and none is left out
    ///
    /// One subscriber gets an id once in one life of the peer, and never again what it acknowledged durably; nothing below
    /// the cursor was left out.
    DeliveredOnce,
    /// transactions are delivered in the order of their arrival, those of one origin by its numbers
    ///
    /// What waits for its predecessors delays no other origin, and what comes after it was told to be missing is marked as late.
    DeliveredInOrder,
    /// only what has not come in time is told to be missing
    ///
    /// Later transactions have waited for it as long as is promised.
    GapsAreTrue,
    /// every submission is answered once
    ///
    /// While the peer lives.
    AnsweredOnce,
    /// one idempotency key has one id
    ///
    /// At one peer, as long as it keeps its disk.
    OneKeyOneId,
    /// one origin, incarnation and sequence have one id
    ///
    /// Even where the origin lost its disk.
    OneSequenceOneId,
    /// nothing forged is stored
    ///
    /// What is stored carries a signature that holds, over a body that matches it.
    NothingForgedStored,
    /// no peer that keeps to the protocol is accused
    NobodyAccused,
    /// no acknowledged transaction is lost after healing
    ///
    /// Once all faults are over, it is at every peer.
    NothingLost,
    /// all stores are equal after convergence
    StoresEqual,
    /// every outbox empties after healing
    OutboxEmpties,
    /// what a drained peer held is held by one that stays
    DrainedIsElsewhere,
    /// a peer that leaves is drained and forgotten
    ///
    /// Where nothing fails, soon.
    LeaverForgotten,
    /// every effect is answered
    ///
    /// And the core waits for none that was answered.
    EffectsAnswered,
    /// every collection keeps to its bound
    Bounded,
    /// a core that is woken gets on
    ///
    /// It does not ask to be woken for the same time again and again.
    NoWakeLoop,
    /// a frame is read as it was written
    FramesSurviveTheWire,
    /// nothing panics
    NoPanic,
}

impl Property {
    /// The property as a sentence.
    pub fn sentence(self) -> String {
        let described = self.to_possible_value();
        described.and_then(|value| value.get_help().map(ToString::to_string)).unwrap_or_default()
    }
}
