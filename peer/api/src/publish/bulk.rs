//! Submits all messages of one request in order, for a sender that reads only the status of the response.
//!
//! Such a sender cannot repeat a part of its request, and its messages may lack idempotency keys. So once the
//! first message is stored, a busy peer slows the request down instead of refusing the rest.

use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use schemars::JsonSchema;
use serde::Serialize;
use sorcha_peer_core::event::Privacy;
use sorcha_peer_core::headers::Headers;
use sorcha_peer_core::types::{TxId, WallTime};
use sorcha_peer_node::handle::SubmissionKey;
use sorcha_proto::v1;

use crate::body_budget::BufferedBody;
use crate::context::RequestContext;
use crate::error::{ApiError, ErrorKind};
use crate::publish::ack_level::AckLevel;
use crate::publish::busy_wait::BusyWait;
use crate::publish::pipeline::submit_each;
use crate::publish::retry::{self, Comparison};
use crate::publish::submit::CompleteSubmission;
use crate::store_reads::read_store;

/// Messages that are submitted before the request waits for their holders. Well below `WAITING_MAX`.
const ROUND_MAX: usize = 1_000;
/// How long a request waits for a busy peer that accepts nothing. Guess: below the timeouts of senders.
const BUSY_WAIT_MAX: Duration = Duration::from_secs(10);

/// What becomes one transaction.
#[derive(Debug, Clone)]
pub(crate) struct Message {
    pub(crate) body: Bytes,
    pub(crate) headers: Headers,
    /// The idempotency key; empty if the message has none.
    pub(crate) key: String,
}

/// What all messages of a request have in common.
#[derive(Debug)]
pub(crate) struct Destination {
    pub(crate) register: String,
    pub(crate) level: AckLevel,
    pub(crate) privacy: Privacy,
    /// The caller's clock.
    pub(crate) submitted: Option<WallTime>,
}

impl Destination {
    fn address(&self, Message { body, headers, key }: Message) -> CompleteSubmission {
        CompleteSubmission {
            register: self.register.clone(),
            body: BufferedBody::within_batch(body),
            headers,
            idempotency_key: key,
            submitted: self.submitted,
            level: self.level,
            privacy: self.privacy,
        }
    }
}

/// What has become of the messages of a request. All are durable at this peer.
#[derive(Debug, Default, Serialize, JsonSchema)]
#[serde(rename = "Ingested")]
pub(crate) struct BulkSummary {
    /// Number of new transactions.
    pub(crate) stored: u64,
    /// Number of messages that were stored before.
    pub(crate) duplicates: u64,
    /// Number of messages that fewer peers than requested held after `wait`.
    pub(crate) pending: u64,
    /// Id of the last message's transaction; empty if the request had no message.
    id: String,
    /// The first warning of any message.
    #[serde(skip_serializing_if = "String::is_empty")]
    warning: String,
}

impl BulkSummary {
    /// For a request whose only message is this earlier transaction.
    pub(crate) fn of_duplicate(id: TxId) -> Self {
        Self { duplicates: 1, id: id.to_string(), ..Self::default() }
    }

    fn add(&mut self, response: v1::SubmitResponse) {
        self.stored += u64::from(!response.duplicate);
        self.duplicates += u64::from(response.duplicate);
        self.pending += u64::from(response.pending);
        self.id = hex::encode(&response.id);
        if self.warning.is_empty() {
            self.warning = response.warning;
        }
    }

    fn accepted(&self) -> u64 {
        self.stored + self.duplicates
    }

    /// Adds to the error that ends a request how many of its messages are stored, if any are.
    fn qualify(&self, error: ApiError) -> ApiError {
        if self.accepted() == 0 {
            return error;
        }
        let message = format!("only {} of the messages are stored: {error}", self.accepted());
        ApiError { message, ..error }
    }
}

/// Returns when all messages are durable. The caller has counted the first one against the application's
/// rate, and keeps the request's share of the memory budget.
pub(crate) async fn submit_all(
    context: &RequestContext,
    mut destination: Destination,
    mut messages: Box<dyn Iterator<Item = Message> + Send>,
) -> Result<BulkSummary, ApiError> {
    let mut summary = BulkSummary::default();
    let mut round: Vec<Message> = messages.next().into_iter().collect();
    let mut busy = BusyWait::default();
    loop {
        let counted = round.len();
        round.extend(messages.by_ref().take(ROUND_MAX - counted));
        if round.is_empty() {
            return Ok(summary);
        }
        check_keys(context, &destination, &round).await.map_err(|error| summary.qualify(error))?;
        context.access.charge_submissions((round.len() - counted) as u32);
        let outcomes = submit_each(context, round.clone(), |message| Ok(destination.address(message))).await;
        let mut answers = Vec::new();
        let mut refusal = None;
        for (message, outcome) in std::mem::take(&mut round).into_iter().zip(outcomes) {
            match outcome {
                Ok(durable) => answers.push(durable.answer(&context.node)),
                Err(error) => {
                    refusal.get_or_insert(error);
                    round.push(message);
                }
            }
        }
        let has_progressed = !answers.is_empty();
        for answer in join_all(answers).await {
            summary.add(answer.response);
            busy = BusyWait::default();
        }
        if summary.pending > 0 {
            // The request as a whole waits for holders only once in vain.
            destination.level.wait = Duration::ZERO;
        }
        let Some(error) = refusal else { continue };
        if summary.accepted() == 0 || error.kind != ErrorKind::Busy {
            return Err(summary.qualify(error));
        }
        // The messages of this round have made room by now.
        if !has_progressed {
            busy.pause(error, BUSY_WAIT_MAX).await.map_err(|error| summary.qualify(error))?;
        }
    }
}

/// Fails if a message reuses the key of another transaction. The pipeline would refuse only that message, and
/// the sender would store the others a second time when it repeats the request with a new key.
async fn check_keys(
    context: &RequestContext,
    destination: &Destination,
    messages: &[Message],
) -> Result<(), ApiError> {
    let stored_key = |message: &Message| match context.access.submission_key(message.key.clone(), None) {
        SubmissionKey::Local(key) => key,
        SubmissionKey::Shared(key) => key.stored_key(),
    };
    let keyed = messages.iter().filter(|message| !message.key.is_empty());
    let (keys, bodies): (Vec<String>, Vec<Bytes>) =
        keyed.map(|message| (stored_key(message), message.body.clone())).unzip();
    if keys.is_empty() {
        return Ok(());
    }
    let register = destination.register.clone();
    let reuse = read_store(context.node.store(), move |store| {
        let keys: Vec<&str> = keys.iter().map(String::as_str).collect();
        for (first, body) in store.find_idempotency_keys(&keys)?.into_iter().zip(bodies) {
            if let Some(first) = first
                && let Comparison::Reuse(reuse) = retry::compare(store, first, &register, body)?
            {
                return Ok(Some(reuse));
            }
        }
        Ok(None)
    });
    let advice = "give each request its own Idempotency-Key or none, and each CloudEvent its own id";
    reuse.await?.map_or(Ok(()), |reuse| Err(reuse.refuse("the idempotency key of a message", advice)))
}
