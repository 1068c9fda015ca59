//! The part of the handle that submits and restores transactions, and follows them until other peers hold
//! them.

use std::time::Duration;

use bytes::Bytes;
use sorcha_peer_core::Input;
use sorcha_peer_core::event::{Accepted, Privacy, RestoreOutcome, RestoredTransaction, SubmitRefused};
use sorcha_peer_core::failure_domain::FailureDomain;
use sorcha_peer_core::headers::Headers;
use sorcha_peer_core::types::{PeerId, TxId};
use sorcha_peer_core::view::{OutboxView, QuarantineView};
use tokio::sync::oneshot;

use super::command::Command;
use super::command_queue::{CommandQueue, Stopped};
use super::running_restore::RunningRestore;
use super::serving::SubmissionKey;
use super::settings::SubmitSettings;
use super::submission::NewSubmission;

/// Submits, restores and locates transactions.
#[derive(Debug)]
pub struct TransactionHandle {
    queue: CommandQueue,
    settings: SubmitSettings,
    running_restore: RunningRestore,
}

impl TransactionHandle {
    pub(super) fn new(queue: CommandQueue, settings: SubmitSettings) -> Self {
        Self { queue, settings, running_restore: RunningRestore::default() }
    }

    /// Settings for submissions.
    pub fn settings(&self) -> SubmitSettings {
        self.settings
    }

    /// Submits a transaction and waits until it is durable here.
    pub async fn submit(
        &self,
        register: String,
        body: Bytes,
        idempotency_key: String,
    ) -> Result<Accepted, SubmitRefused> {
        let submission = NewSubmission {
            register,
            body,
            headers: Headers::default(),
            key: SubmissionKey::Local(idempotency_key),
            holders_wanted: 0,
            privacy: Privacy::Optional,
            series: None,
        };
        self.submit_for(submission, || ()).await
    }

    /// As [`Self::submit`], with headers and conditions.
    ///
    /// `on_queued` is called when the submission is in the queue of the main loop. A submission that starts
    /// after that is queued behind it.
    pub async fn submit_for(
        &self,
        submission: NewSubmission,
        on_queued: impl FnOnce(),
    ) -> Result<Accepted, SubmitRefused> {
        let (reply, answer) = oneshot::channel();
        let command = submission.into_command(self.settings, reply).await?;
        self.queue.send(command).await.map_err(|Stopped| SubmitRefused::Draining)?;
        on_queued();
        answer.await.unwrap_or(Err(SubmitRefused::Draining))
    }

    /// Has transactions from a backup verified, and waits until those that pass are durable.
    pub async fn restore(
        &self,
        transactions: Vec<RestoredTransaction>,
    ) -> Result<Vec<RestoreOutcome>, Stopped> {
        self.queue.ask(|reply| Command::Restore(transactions, reply)).await
    }

    /// The restore of a backup into this peer, if one is unfinished.
    pub fn running_restore(&self) -> &RunningRestore {
        &self.running_restore
    }

    /// The number of other peers that are known to hold a transaction durably, as soon as `wanted` do or
    /// after `wait`.
    pub async fn holders(&self, id: TxId, wanted: u32, wait: Duration) -> Result<u32, Stopped> {
        self.queue.ask(|reply| Command::AwaitHolders { id, wanted, wait, reply }).await
    }

    /// 1 as soon as a peer outside this peer's failure domain holds a transaction durably, or 0 after `wait`.
    pub async fn holder_outside(
        &self,
        id: TxId,
        domain: FailureDomain,
        wait: Duration,
    ) -> Result<u32, Stopped> {
        self.queue.ask(|reply| Command::AwaitHolderOutside { id, domain, wait, reply }).await
    }

    /// The URIs of the peer `from`, which sent a transaction, and of the peers that are known to hold it
    /// durably.
    pub async fn locate(
        &self,
        id: TxId,
        from: Option<PeerId>,
    ) -> Result<(Option<String>, Vec<String>), Stopped> {
        self.queue
            .inspect(move |peer| {
                let sender = from.map(|from| peer.view.uri_of(&from).unwrap_or_else(|| from.to_string()));
                (sender, peer.view.holders(&id))
            })
            .await
    }

    /// The oldest transactions of the outbox, at most `limit`.
    pub async fn outbox(&self, limit: usize) -> Result<Vec<OutboxView>, Stopped> {
        self.queue.inspect(move |peer| peer.view.outbox(peer.now, limit)).await
    }

    /// Sends transactions of the outbox to linked peers now.
    pub async fn retry_outbox(&self, ids: Vec<TxId>) -> Result<(), Stopped> {
        self.queue.handle(Input::RetryOutbox { ids }).await
    }

    /// Removes transactions from the outbox; they stay in the store.
    pub async fn discard_outbox(&self, ids: Vec<TxId>) -> Result<(), Stopped> {
        self.queue.handle(Input::DiscardOutbox { ids }).await
    }

    /// The quarantined transactions.
    pub async fn quarantine(&self) -> Result<Vec<QuarantineView>, Stopped> {
        self.queue.inspect(|peer| peer.view.quarantine()).await
    }

    /// Checks the signers of the quarantined transactions again.
    pub async fn retry_quarantine(&self) -> Result<(), Stopped> {
        self.queue.handle(Input::TrustChanged).await
    }
}
