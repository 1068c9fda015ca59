//! Faults injected between the real core and the simulated world, to prove that the checker finds each.
//!
//! Each alters, drops or repeats a value on its way between core, disk and application, as a bug in the
//! driver, the store or the core would.

use std::sync::Arc;

use clap::ValueEnum;
use serde::Serialize;
use sorcha_peer_core::erasure::ErasureMessage;
use sorcha_peer_core::event::{Input, Output, RangeDetail, Verdict};
use sorcha_peer_core::message::Message;
use sorcha_peer_core::path::LinkPath;
use sorcha_peer_core::register::{StoredAs, TransactionNumber};

use crate::property::Property;

/// Faults that the checker must catch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum InjectedFault {
    /// The store confirms a write before it is durable
    AnswerBeforeDurable,
    /// The store confirms writes without a sync, so a crash loses the latest ones
    OmittedSync,
    /// A failed write is reported as successful
    FailureTakenForSuccess,
    /// The result of a failed write is dropped
    SwallowedPersistFailed,
    /// The results of some reads are dropped
    SwallowedLoads,
    /// Signatures are not checked
    VerifySkipped,
    /// A body is altered after verification, before it is written
    BodyAltered,
    /// Reconciliation does not see the last id of a range
    LastIdIgnored,
    /// Reconciliation is disabled, so missed transactions are never requested again
    LostRetry,
    /// The outbox gets no confirmations, from its own requests or from reconciliation
    OutboxNeverAsks,
    /// A peer claims to hold every transaction that it is asked about
    HoldsUnread,
    /// Idempotency keys are forgotten at a restart
    KeysForgotten,
    /// A restarted peer reuses the transaction numbers of its previous run
    SequenceReused,
    /// A transaction that is written twice is delivered twice
    DeliveredTwice,
    /// A subscriber's cursor moves before the subscriber has the transaction
    CursorAhead,
    /// Transactions are delivered out of arrival order
    Reordered,
    /// Transactions of an origin are delivered as they arrive, ignoring their sequence numbers
    OrderIgnored,
    /// A subscriber's cursor skips transactions that wait for their predecessors
    HeldBackPassed,
    /// A transaction that arrives early does not wait for its predecessors
    NotWaited,
    /// The core is not notified of closed links
    SwallowedLinkDown,
    /// Records that announce a peer's departure are dropped
    LeaverRevived,
    /// The driver reads its clock before it waits, and passes a stale time to the core
    StaleClock,
    /// A drain reports completion immediately
    DrainDoneAtOnce,
    /// Retention removes transactions that no other peer is known to hold
    OutboxForgotten,
    /// Transactions that are too old for other peers to accept are not republished
    PublishedOnce,
    /// The ledger of missed transactions does not see every third arrival
    ArrivalsHidden,
    /// The result of the ledger of missed transactions is dropped
    MissedDropped,
    /// The store forgets the earlier filters of a cursor
    FilterHistoryForgotten,
    /// Responses do not tell workers that a keeper is cut off from the others
    AloneNotTold,
    /// A keeper's messages do not list its workers, so its successor does not wait for them
    WorkersNotListed,
    /// The names of workers do not reach the cursor service
    WorkerNamesDropped,
    /// A copy at the till next door counts as a delivery (shows in `shops`)
    NeighbourCounts,
    /// A restarted peer has forgotten which peers it must wait for (shows in `shops`)
    HoldersForgotten,
    /// Transactions of private registers are pushed on all links
    PushedToAll,
    /// A member that was removed from a register can still fetch its transactions
    RemovedServed,
    /// The store ignores the last valid number of a removed writer
    LastValidIgnored,
    /// An owner fixes the last valid transaction of a removed writer without waiting for the members
    RemovalNotAwaited,
    /// When two owners change a register concurrently, a grant wins over a removal
    GrantWins,
    /// A peer that does not know a private register publishes to it as if it were open
    UndeclaredPublished,
    /// The invalid transactions of a removed writer do not return to its outbox
    NotReturned,
    /// The numbers of a private register also count the origin's other transactions
    SeriesShared,
    /// The store reports a purge as done and leaves the bytes
    PurgeSkipped,
    /// An erased body is sent as long as it is not purged
    UnpurgedServed,
    /// The store erases the transactions that an erasure names in all registers
    ErasedAnywhere,
    /// Erasures are sent on all links
    ErasuresToAll,
    /// Erasures that other members send are dropped
    ErasuresDropped,
}

/// With `SwallowedLoads`, one in this many answers is lost.
const LOST_EVERY: u64 = 7;

impl InjectedFault {
    /// Its name on the command line.
    pub fn name(self) -> String {
        self.to_possible_value().map_or_else(String::new, |value| value.get_name().to_owned())
    }

    /// Whether the fault shows only when retention is enabled.
    pub fn shows_with_retention(self) -> bool {
        matches!(
            self,
            Self::OutboxForgotten | Self::PublishedOnce | Self::ArrivalsHidden | Self::MissedDropped
        )
    }

    /// Whether the fault shows only where workers fail over.
    pub fn shows_with_failover(self) -> bool {
        matches!(
            self,
            Self::FilterHistoryForgotten
                | Self::AloneNotTold
                | Self::WorkersNotListed
                | Self::WorkerNamesDropped
        )
    }

    /// Whether the fault shows only in shops with several tills.
    pub fn shows_in_shops(self) -> bool {
        matches!(self, Self::NeighbourCounts | Self::HoldersForgotten)
    }

    /// Whether the fault shows only with private registers.
    pub fn shows_with_registers(self) -> bool {
        self >= Self::PushedToAll
    }

    /// Whether the fault shows only with erasures.
    pub fn shows_with_erasures(self) -> bool {
        self >= Self::PurgeSkipped
    }

    /// The properties that may catch this fault; at least one of them must.
    pub fn properties(self) -> &'static [Property] {
        match self {
            Self::AnswerBeforeDurable | Self::FailureTakenForSuccess | Self::HoldsUnread => {
                &[Property::AcknowledgedIsDurable, Property::AnnouncedIsDurable, Property::HeldIsDurable]
            }
            Self::OmittedSync => &[Property::SurvivesCrash],
            Self::SwallowedPersistFailed => &[Property::EffectsAnswered, Property::AnsweredOnce],
            Self::SwallowedLoads | Self::SwallowedLinkDown => &[Property::EffectsAnswered, Property::Bounded],
            Self::VerifySkipped | Self::BodyAltered => &[Property::NothingForgedStored],
            Self::LastIdIgnored | Self::LostRetry => &[Property::NothingLost, Property::StoresEqual],
            Self::OutboxNeverAsks | Self::PublishedOnce => &[Property::OutboxEmpties],
            Self::KeysForgotten => &[Property::OneKeyOneId],
            Self::SequenceReused => &[Property::OneSequenceOneId],
            Self::DeliveredTwice | Self::HeldBackPassed => &[Property::DeliveredOnce],
            Self::OrderIgnored => &[Property::DeliveredInOrder],
            Self::NotWaited => &[Property::GapsAreTrue],
            Self::CursorAhead | Self::Reordered => &[Property::DeliveredOnce, Property::DeliveredInOrder],
            Self::LeaverRevived => &[Property::LeaverForgotten],
            Self::StaleClock => &[Property::NoWakeLoop],
            Self::DrainDoneAtOnce => &[Property::DrainedIsElsewhere],
            Self::OutboxForgotten => &[Property::NothingLost],
            Self::PushedToAll | Self::RemovedServed | Self::UndeclaredPublished | Self::ErasuresToAll => {
                &[Property::OnlyMembersLearn]
            }
            Self::ArrivalsHidden => &[Property::MissedIsTrue],
            Self::MissedDropped => &[Property::LossesAreReported],
            Self::FilterHistoryForgotten => &[Property::NothingSkipped],
            Self::AloneNotTold => &[Property::WorkersLeaveLoneKeeper],
            Self::WorkersNotListed => &[Property::RunningIsNotRestarted],
            Self::WorkerNamesDropped => &[Property::WorkIsShared, Property::BystandersAreNotParked],
            Self::NeighbourCounts | Self::HoldersForgotten => &[Property::SalesAreKept],
            Self::LastValidIgnored => &[Property::OnlyWritersPublish],
            Self::RemovalNotAwaited => &[Property::ConfirmedStaysValid],
            Self::GrantWins => &[Property::MembersAgree],
            Self::NotReturned => &[Property::ReturnedToOutbox],
            Self::SeriesShared => &[Property::OwnSeries],
            Self::PurgeSkipped => &[Property::ConfirmedIsPurged],
            Self::UnpurgedServed => &[Property::ErasedStaysErased],
            Self::ErasedAnywhere => &[Property::OnlyOwnersErase],
            Self::ErasuresDropped => &[Property::ErasuresSpread],
        }
    }

    /// Applies the injected fault, if any, to an input for the core. `None`: the input is dropped.
    pub(crate) fn input(injected: Option<Self>, mut input: Input) -> Option<Input> {
        let Some(fault) = injected else { return Some(input) };
        match (fault, &mut input) {
            (Self::FailureTakenForSuccess, Input::Persisted { result, .. }) => *result = Ok(()),
            (Self::SwallowedPersistFailed, Input::Persisted { result: Err(_), .. })
            | (Self::SwallowedLinkDown, Input::LinkDown { .. }) => return None,
            (Self::SwallowedLoads, Input::Loaded { op, .. }) if op.0 % LOST_EVERY == 0 => return None,
            (Self::VerifySkipped, Input::Verified { verdict, .. }) => *verdict = Verdict::Valid,
            (Self::PublishedOnce, Input::Signed { result, .. })
                if result.as_ref().is_ok_and(|envelope| envelope.again().is_some()) =>
            {
                *result = Err("planted".to_owned());
            }
            // The peer cannot tell its neighbours from distant peers. `output` hides their retentions.
            (Self::NeighbourCounts, Input::LinkUp(up)) if up.path == LinkPath::Local => {
                up.path = LinkPath::Direct;
                up.ends = None;
            }
            (Self::HoldsUnread, Input::LookedUp { held, .. }) => held.fill(StoredAs::Open),
            (Self::LastIdIgnored, Input::RangesSummarized { views, .. }) => {
                for view in views {
                    if let RangeDetail::Ids(ids) = &mut view.detail {
                        ids.pop();
                    }
                }
            }
            (Self::LeaverRevived, Input::Frame { frame, .. }) => {
                if let Message::Records { records, .. } = &mut frame.message {
                    records.retain(|record| !record.record.leaving);
                }
            }
            _ => {}
        }
        Some(input)
    }

    /// Applies the injected fault, if any, to an output of the core. `None`: the output is dropped.
    pub(crate) fn output(injected: Option<Self>, mut output: Output) -> Option<Output> {
        if let (Some(fault), Output::Send { frame, .. }) = (injected, &mut output) {
            match (fault, &mut frame.message) {
                (Self::LostRetry, Message::Sync(_))
                | (Self::ErasuresDropped, Message::Erasures(ErasureMessage::Records(_)))
                | (Self::OutboxNeverAsks, Message::HoldsRequest { .. }) => {
                    return None;
                }
                (Self::OutboxNeverAsks, Message::Sync(sync)) => sync.partial = true,
                _ => {}
            }
        }
        match (injected, &mut output) {
            (Some(Self::LastValidIgnored), Output::SaveRegister { update, .. }) => {
                for (_, last) in &mut Arc::make_mut(update).last_valid {
                    *last = TransactionNumber::MAX;
                }
            }
            (Some(Self::SeriesShared), Output::Sign { op, header }) if header.private.is_some() => {
                header.sequence = op.0;
            }
            (Some(Self::NeighbourCounts), Output::SignRecord { record, .. }) => record.keeping = None,
            (Some(Self::HoldersForgotten), Output::SaveHolders(_)) => return None,
            _ => {}
        }
        Some(output)
    }
}
