//! The requests that a `NodeHandle` sends to the driver. Each has a channel for its reply. Only
//! `Command::Inspect` leaves the peer unchanged.

use std::sync::Arc;
use std::time::Duration;

use sorcha_peer_core::Input;
use sorcha_peer_core::erasure::SignedErasure;
use sorcha_peer_core::event::{
    Accepted, Privacy, RestoreOutcome, RestoredTransaction, Submit, SubmitRefused,
};
use sorcha_peer_core::failure_domain::FailureDomain;
use sorcha_peer_core::participation::ParticipationChange;
use sorcha_peer_core::register::{RegisterId, SignedDeclaration};
use sorcha_peer_core::types::{PeerId, TxId};
use sorcha_peer_core::view::DrainView;
use tokio::sync::oneshot;

use super::inspection::Inspection;
use super::submission_series::SubmissionSeries;

/// A change that the core admits and stores.
#[derive(Debug)]
pub enum Admission {
    /// The signed members and roles of a private register.
    Declaration(Arc<SignedDeclaration>),
    /// See [`Input::RestoreDeclaration`].
    RestoredDeclaration {
        declaration: Arc<SignedDeclaration>,
        /// Whether the peer that was backed up had witnessed it.
        is_witnessed: bool,
    },
    /// See [`Input::ChangeParticipation`].
    Participation(RegisterId, ParticipationChange),
    Erasure(Arc<SignedErasure>),
    /// An erasure from a backup.
    RestoredErasure(Arc<SignedErasure>),
    /// See [`Input::AcceptExpired`].
    ExpiredTransactions,
}

impl Admission {
    /// The input that the core answers with this token.
    pub(crate) fn into_input(self, token: u64) -> Input {
        match self {
            Self::Declaration(declaration) => Input::Declare { token, declaration },
            Self::RestoredDeclaration { declaration, is_witnessed } => {
                Input::RestoreDeclaration { token, declaration, is_witnessed }
            }
            Self::Participation(register, change) => Input::ChangeParticipation { token, register, change },
            Self::Erasure(erasure) => Input::Erase { token, erasure, is_restored: false },
            Self::RestoredErasure(erasure) => Input::Erase { token, erasure, is_restored: true },
            Self::ExpiredTransactions => Input::AcceptExpired { token },
        }
    }
}

/// Requests of the APIs to the driver.
#[derive(Debug)]
pub enum Command {
    /// Submits a transaction. The reply comes once it is durable.
    Submit {
        /// The driver sets its token.
        submit: Submit,
        privacy: Privacy,
        series: Option<SubmissionSeries>,
        reply: oneshot::Sender<Result<Accepted, SubmitRefused>>,
    },
    /// Reads the peer's state.
    Inspect(Inspection),
    /// Counts the other peers that hold a transaction durably, as soon as `wanted` do or after `wait`.
    AwaitHolders { id: TxId, wanted: u32, wait: Duration, reply: oneshot::Sender<u32> },
    /// Replies 1 as soon as there is a holder outside this peer's failure domain, or 0 after `wait`.
    AwaitHolderOutside { id: TxId, domain: FailureDomain, wait: Duration, reply: oneshot::Sender<u32> },
    /// Measures a round trip to a peer; `None`: there is no link, or it ended meanwhile.
    Ping(PeerId, oneshot::Sender<Option<Duration>>),
    /// Passes an input to the core. The reply comes once the core has handled it.
    Handle(Input, oneshot::Sender<()>),
    /// Passes a change to the core. The reply comes once it is admitted and durable, or says why it is not.
    Admit(Admission, oneshot::Sender<Result<(), String>>),
    /// Verifies and stores transactions from a backup.
    Restore(Vec<RestoredTransaction>, oneshot::Sender<Vec<RestoreOutcome>>),
    /// Refuses submissions from now on, and sends all transactions to peers that stay. The reply comes at
    /// once, with the progress.
    Drain {
        /// Other peers that leave too.
        leaving: Vec<PeerId>,
        /// Leaves the network at the end: the other peers forget this one.
        leave: bool,
        reply: oneshot::Sender<DrainView>,
    },
    /// Leaves the network for good: the other peers forget this one, and the process ends. The reply comes
    /// when that has begun.
    Leave(oneshot::Sender<()>),
}
