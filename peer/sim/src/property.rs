//! The properties that must hold in every simulated run, whatever faults are injected. The checker (`check`)
//! reports violations by these names.

use clap::ValueEnum;
use serde::Serialize;

/// A property that must hold. Reports quote the first line of each variant's documentation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Property {
    /// nothing is acknowledged before it is durable
    ///
    /// A submission is answered with an id only when the transaction is on the disk.
    AcknowledgedIsDurable,
    /// nothing is announced before it is durable
    AnnouncedIsDurable,
    /// a peer claims to hold only durable transactions
    ///
    /// A peer acknowledges a transaction to another peer, or claims to hold it, only when the transaction is
    /// on its disk.
    HeldIsDurable,
    /// what a peer said to hold is there after a crash
    SurvivesCrash,
    /// each transaction is delivered exactly once per cursor
    ///
    /// A subscriber receives an id once between restarts of the peer, and never again after a durable
    /// acknowledgement. Nothing below the cursor was left out.
    DeliveredOnce,
    /// transactions are delivered in the order of their arrival, those of one origin by its numbers
    ///
    /// A transaction that waits for its predecessors delays no other origin. One that arrives after its gap
    /// was reported is marked as late.
    DeliveredInOrder,
    /// a gap is reported only for transactions that did not arrive in time
    ///
    /// Later transactions have waited for them for the full predecessor timeout.
    GapsAreTrue,
    /// every submission is answered once
    ///
    /// Applies while the peer is running.
    AnsweredOnce,
    /// one idempotency key has one id
    ///
    /// Applies per peer, as long as it keeps its disk.
    OneKeyOneId,
    /// one origin, incarnation and sequence have one id
    ///
    /// Applies even if the origin lost its disk.
    OneSequenceOneId,
    /// nothing forged is stored
    ///
    /// Every stored transaction has a valid signature and a body that matches it.
    NothingForgedStored,
    /// no honest peer is accused
    NobodyAccused,
    /// no acknowledged transaction is lost after healing
    ///
    /// After all faults have ended, every peer holds it.
    NothingLost,
    /// all stores are equal after convergence
    StoresEqual,
    /// a peer gets all history that it trusts, however much it refuses
    TrustedHistoryArrives,
    /// a new peer says that it has caught up when it holds all history that it trusts, and not before
    CaughtUpIsTrue,
    /// every outbox empties after healing
    OutboxEmpties,
    /// a remaining peer holds every transaction of a drained peer
    DrainedIsElsewhere,
    /// neither retention nor a drain gives up a sale before a peer that is meant to keep it has stored it
    ///
    /// That is the office if it keeps the register for longer, and otherwise a peer outside the shop.
    SalesAreKept,
    /// after healing, every sale reaches a peer that is meant to keep it, and then expires at the tills
    SalesArrive,
    /// a peer that leaves is drained and forgotten
    ///
    /// Without faults, both happen within a time limit.
    LeaverForgotten,
    /// only members learn anything of a private register
    ///
    /// No frame tells a peer that is no member in the sender's knowledge about the register or its
    /// transactions, and no such peer stores them. Excepted are the declaration that removed it with the
    /// earlier ones that prove its signer, and what it has sent itself.
    OnlyMembersLearn,
    /// each private register has its own series of numbers
    OwnSeries,
    /// no peer stores or delivers a transaction that its declaration makes invalid
    OnlyWritersPublish,
    /// a transaction that a remaining member has stored stays valid, unless its writer's removal was forced
    ConfirmedStaysValid,
    /// the transactions that a removed writer could not hand over are in its outbox, with the reason
    ReturnedToOutbox,
    /// the members of a register agree on its declaration, and no removal is lost
    MembersAgree,
    /// on a healthy network all members are linked, and know of a removal within 10 s
    RemovalSpreads,
    /// a partial peer holds exactly its open registers
    HoldsChosen,
    /// a peer neither sends nor stores a body after it has admitted its erasure
    ErasedStaysErased,
    /// a body is erased only by an owner of its register
    OnlyOwnersErase,
    /// a peer confirms an erasure only when the bytes have left its disk
    ConfirmedIsPurged,
    /// every member has all erasures, has purged them, and sees who has confirmed
    ErasuresSpread,
    /// local addresses go only to peers with the same public address
    OnlyNeighboursLearn,
    /// a version that cannot link in LANs or through NATs gets no frame about that
    OldVersionsNotAsked,
    /// a cursor skips no transaction
    ///
    /// In the end, each transaction that its workers have asked for is processed, parked or reported as a
    /// gap.
    NothingSkipped,
    /// a keeper stores as done only what a worker has got
    ///
    /// Applies after every commit, so that the keeper would skip nothing if all others vanished.
    ProgressIsTrue,
    /// an acknowledged transaction is repeated only in the documented cases
    ///
    /// Applies to runs in which one keeper fails at a time.
    RepeatsAreBounded,
    /// a cursor reports no gap if nothing can have been missed
    NoFalseGaps,
    /// subscribers get every erasure, and no erased transaction
    ErasuresApply,
    /// after healing, all keepers and workers agree on the server of each cursor
    OneServer,
    /// after healing, all keepers have the same replica of each cursor
    ReplicasConverge,
    /// keepers stop sending updates once nothing changes
    ExchangeGoesQuiet,
    /// workers that ask for ordered batches never have two at once
    OrderedTakesAlternate,
    /// no named worker stays idle while another gets more transactions than it can begin
    WorkIsShared,
    /// what a named worker is running goes to no other worker
    ///
    /// Applies while the worker renews its lease and no keeper crashes, also through a hand-over.
    RunningIsNotRestarted,
    /// a transaction is not parked because its named worker died while it held others too
    BystandersAreNotParked,
    /// workers leave a keeper that is cut off, and continue within 10 s
    WorkersLeaveLoneKeeper,
    /// workers continue while every keeper is cut off
    LoneKeepersServe,
    /// every message between keepers fits into a frame
    FramesFit,
    /// a peer says that it has missed a transaction only if retention can have caused that
    ///
    /// The transaction exists, is not its own, and has not arrived.
    MissedIsTrue,
    /// a peer says that it has missed the expired transactions between two that it has got
    LossesAreReported,
    /// after healing, every peer says that it is in sync
    SyncCompletes,
    /// every effect is answered
    ///
    /// The core does not keep waiting for an effect that was answered.
    EffectsAnswered,
    /// every collection stays within its size limit
    Bounded,
    /// a core makes progress when it is woken
    ///
    /// It does not request the same deadline repeatedly.
    NoWakeLoop,
    /// every frame decodes to what was encoded
    FramesSurviveTheWire,
    /// nothing panics
    NoPanic,
}

impl Property {
    /// The property in words.
    pub fn description(self) -> String {
        let described = self.to_possible_value();
        described.and_then(|value| value.get_help().map(ToString::to_string)).unwrap_or_default()
    }
}
