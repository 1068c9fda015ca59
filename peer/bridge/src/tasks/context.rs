//! The context that is passed to every background task of one Sorcha register, and the errors of those tasks.

use std::ops::Range;
use std::sync::Arc;

use futures::{Stream, StreamExt as _, stream};
use sorcha_cli::text::now_unix_ms;

use crate::bridge::Bridge;
use crate::installation::docket::{Docket, DocketError};
use crate::installation::http_client::{HttpError, ServiceError};
use crate::installation::services::{Register, is_plain_id};
use crate::network::channel::{Channel, Topic};
use crate::network::error::PeerError;
use crate::network::messages::{DocketMessage, Head};
use crate::network::subscription::Subscription;
use crate::registers::shared::SharedRegister;

/// Dockets that are read ahead. Each has at most 30 MB.
const READ_AHEAD: usize = 4;
/// How much the clocks of the validator and the peer may differ.
pub(super) const CLOCK_MARGIN_MS: u64 = 3_600_000;

/// Why a task of a register cannot go on.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TaskError {
    #[error(transparent)]
    Service(#[from] ServiceError),
    #[error(transparent)]
    Peer(#[from] PeerError),
    #[error("submissions from copies wait for the validator: {0}")]
    Validator(HttpError),
    #[error("{0}. It is not published: restore the register from a backup")]
    Damaged(DocketError),
    #[error("docket {0} is missing: restore the register from a backup")]
    NoDocket(u64),
    #[error("the Register Service confirmed docket {0}, but did not store it")]
    NotStored(u64),
    #[error(
        "the Register Service stored a docket that differs from the one that the bridge sent: {0}. Check that service's database"
    )]
    Altered(DocketError),
    #[error(
        "the Register Service makes a first docket of its own for every register: set its ServiceClients__ValidatorService__Address to this bridge"
    )]
    OtherValidator,
    #[error("the register has changed while dockets were being written: the bridge will read it again")]
    Moved,
    /// Only a person, or a change of the register, can end this.
    #[error("{0}")]
    Stuck(String),
}

#[derive(Clone)]
pub(crate) struct RegisterContext {
    pub(super) bridge: Arc<Bridge>,
    pub(super) register: Arc<SharedRegister>,
    pub(super) channel: Channel,
}

impl RegisterContext {
    pub(super) fn id(&self) -> &str {
        self.register.id()
    }

    /// SPIFFE URI of the home's peer.
    pub(super) fn home(&self) -> &str {
        &self.register.assignment.home
    }

    /// Waits until this home may publish.
    pub(super) async fn await_publishing(&self) {
        if !self.bridge.may_publish(&self.channel) {
            drop(self.bridge.is_plan_complete.subscribe().wait_for(|is_complete| *is_complete).await);
        }
    }

    pub(super) async fn record(&self) -> Result<Option<Register>, ServiceError> {
        let record = self.bridge.services.register(self.id()).await?;
        self.register.set_record(record.as_ref());
        Ok(record)
    }

    /// The home's latest note, also if the home has ended it.
    pub(super) fn head_note(&self) -> Option<Head> {
        self.bridge.head_note(&self.channel, self.home())
    }

    /// The home's messages under the label of dockets that this peer has received since then.
    pub(super) async fn read_published(&self, since_unix_ms: u64) -> Result<Subscription, PeerError> {
        let labels = [self.channel.label(Topic::Dockets)];
        self.bridge.peer.read_since(since_unix_ms, &labels, &[self.home()]).await
    }

    /// The number of the docket that has a transaction. An id that the Register Service cannot be asked for
    /// is looked for in the dockets of the last `within_ms`.
    pub(super) async fn sealed_in(&self, id: &str, within_ms: u64) -> Result<Option<u64>, TaskError> {
        if is_plain_id(id) {
            return Ok(self.bridge.services.sealed_in(self.id(), id).await?);
        }
        let mut messages = self.read_published(now_unix_ms() - within_ms).await?;
        while let Some(message) = messages.next().await? {
            if let Some(DocketMessage { docket, .. }) = message.parse()
                && docket.transaction_ids.iter().any(|other| other == id)
            {
                return Ok(Some(docket.number));
            }
        }
        Ok(None)
    }

    /// The hash of the last of so many dockets of this installation; empty for none.
    pub(super) async fn hash_at(&self, height: u64) -> Result<Option<String>, ServiceError> {
        match height.checked_sub(1) {
            Some(number) => self.bridge.services.docket_hash(self.id(), number).await,
            None => Ok(Some(String::new())),
        }
    }

    /// Reads these dockets of this installation, and checks each against its hashes and the one before it.
    /// `previous_hash`: of the docket before the first, if it is known.
    pub(super) fn read_dockets(
        &self,
        numbers: Range<u64>,
        mut previous_hash: Option<String>,
    ) -> impl Stream<Item = Result<Docket, TaskError>> + Send + Unpin {
        let read =
            move |number| async move { (number, self.bridge.services.docket(self.id(), number).await) };
        stream::iter(numbers).map(read).buffered(READ_AHEAD).map(move |(number, docket)| {
            let mut docket = docket?.ok_or(TaskError::NoDocket(number))?;
            let root = docket.verify(self.id(), previous_hash.as_deref()).map_err(TaskError::Damaged)?;
            docket.is_partly_verified = root.is_none();
            previous_hash = Some(docket.hash.clone());
            if docket.merkle_root.is_empty() {
                docket.merkle_root = root.unwrap_or_default();
            }
            Ok(docket)
        })
    }
}
