//! The bridge's tasks for a register (ledger) whose home is this Sorcha installation: its validator seals the register's transactions into
//! dockets (numbered blocks). Other installations keep copies, the replicas.
//!
//! Three tasks run per register: one publishes each new docket through the peer, one publishes dockets again when a replica asks, and one
//! passes transactions submitted at replicas to the validator. Sorcha's Register Service and the peer network hold all state, so a bridge
//! that is killed loses nothing.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt as _, stream};
use http::StatusCode;
use serde_json::Value;
use sorcha_cli::text::now_unix_ms;
use tokio::time::{Instant, sleep};

use crate::bridge::{Bridge, Retries};
use crate::docket::DocketError;
use crate::http_client::{Answer, HttpError};
use crate::messages::{DocketMessage, DocketRequest, Outcome, Stage, Topic};
use crate::peer_api::{Message, PeerError, Subscription, key_of};
use crate::registers::SharedRegister;
use crate::services::{Register, ServiceError};
use crate::submitted::Submitted;

/// How often the register's height (its number of dockets) is polled. A message of the validator ends the wait early, but some dockets are
/// sealed without such a message.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Dockets that are read ahead. Each has at most 30 MB.
const READ_AHEAD: usize = 4;
/// Sorcha's validator seals within 10 s. If it is unknown whether the validator got a transaction, it is sent again only if no docket has
/// it by then: otherwise it could be sealed twice.
const SEALED_WITHIN: Duration = Duration::from_secs(60);
/// Pause between checks whether a transaction is sealed, and between attempts to reach the validator.
const VALIDATOR_PAUSE: Duration = Duration::from_secs(2);

#[derive(Debug, thiserror::Error)]
enum HomeError {
    #[error(transparent)]
    Service(#[from] ServiceError),
    #[error(transparent)]
    Peer(#[from] PeerError),
    #[error("{0}. It is not published: restore the register from a backup")]
    Docket(#[from] DocketError),
    #[error("this installation does not have the register: correct its id or its home in `registers`")]
    NoRegister,
    #[error("docket {0} is missing: restore the register from a backup")]
    NoDocket(u64),
    #[error(
        "the register fell from {0} to {1} dockets, and replicas keep the others: restore it from a backup"
    )]
    Lowered(u64, u64),
}

struct Home {
    bridge: Arc<Bridge>,
    register: Arc<SharedRegister>,
}

/// Serves a register that this installation seals, until the process ends.
pub(crate) fn start(bridge: &Arc<Bridge>, register: &Arc<SharedRegister>) {
    let home = || Home { bridge: Arc::clone(bridge), register: Arc::clone(register) };
    let (dockets, requests, submissions) = (home(), home(), home());
    tokio::spawn(async move {
        let (mut last, mut retries) = (None, Retries::new(&dockets.register, "dockets"));
        loop {
            let Err(error) = dockets.publish_dockets(&mut last).await;
            retries.wait(error).await;
        }
    });
    tokio::spawn(async move {
        let mut retries = Retries::new(&requests.register, "requests");
        loop {
            let Err(error) = requests.answer_requests().await;
            retries.wait(error).await;
        }
    });
    tokio::spawn(async move {
        let mut retries = Retries::new(&submissions.register, "submissions");
        loop {
            let Err(error) = submissions.submit_for_replicas().await;
            retries.wait(error).await;
        }
    });
}

impl Home {
    /// Publishes each docket once it is sealed. `last`: number and hash of the latest that was published.
    ///
    /// After a start only the newest docket is published. A replica that misses others asks for them.
    async fn publish_dockets(&self, last: &mut Option<(u64, String)>) -> Result<Infallible, HomeError> {
        loop {
            let record = self.record().await?;
            let next = last.as_ref().map_or(record.height.saturating_sub(1), |(number, _)| number + 1);
            if record.height < next {
                return Err(HomeError::Lowered(next, record.height));
            }
            self.register.set_next(next);
            self.register.raise_head(record.height);
            self.publish(&record, next..record.height, last, true).await?;
            self.register.clear_error("dockets");
            tokio::select! {
                () = self.register.sealed.notified() => {}
                () = sleep(POLL_INTERVAL) => {}
            }
        }
    }

    /// Checks and publishes these dockets. `is_new`: they were not published before.
    async fn publish(
        &self,
        record: &Register,
        numbers: Range<u64>,
        last: &mut Option<(u64, String)>,
        is_new: bool,
    ) -> Result<(), HomeError> {
        let id = &self.register.id;
        let label = Topic::Dockets.label(id);
        let read = |number| async move { (number, self.bridge.services.docket(id, number).await) };
        let mut dockets = stream::iter(numbers).map(read).buffered(READ_AHEAD);
        while let Some((number, docket)) = dockets.next().await {
            let mut docket = docket?.ok_or(HomeError::NoDocket(number))?;
            let previous = last.as_ref().map(|(_, hash)| hash.as_str());
            let root = docket.verify(id, previous)?;
            let is_partly_verified = root.is_none();
            docket.merkle_root = root.unwrap_or_default();
            let (hash, transactions) = (docket.hash.clone(), docket.transactions.len());
            let key = if is_new { key_of(&["docket", &hash]) } else { String::new() };
            let message = DocketMessage { register: record.clone(), docket };
            let body = serde_json::to_vec(&message).expect("texts and numbers");
            self.bridge.peer.publish(&label, &key, body.into()).await?;
            if is_new {
                self.register.add_docket(number, transactions, is_partly_verified);
            }
            *last = Some((number, hash));
        }
        Ok(())
    }

    /// Publishes dockets again that a replica lacks.
    async fn answer_requests(&self) -> Result<Infallible, HomeError> {
        let mut requests = self.follow(Topic::Requests, "requests").await?;
        // Of the last answer: the number of its first docket, and when it was finished. It also covers requests that arrived before then.
        let mut published: Option<(u64, u64)> = None;
        loop {
            let Some(Message { header, body }) = requests.next().await? else { continue };
            if let Ok(DocketRequest { next }) = serde_json::from_slice(&body) {
                let is_answered =
                    published.is_some_and(|(first, until)| first <= next && header.received_unix_ms < until);
                let record = self.record().await?;
                if next < record.height && !is_answered {
                    tracing::info!(
                        register = self.register.id,
                        from = header.origin,
                        next,
                        "dockets are published again"
                    );
                    self.publish(&record, next..record.height, &mut None, false).await?;
                    published = Some((next, now_unix_ms()));
                }
            }
            requests.acknowledge(header.position).await?;
            self.register.clear_error("requests");
        }
    }

    /// Gives each transaction of a replica to the validator, once.
    async fn submit_for_replicas(&self) -> Result<Infallible, HomeError> {
        let mut submissions = self.follow(Topic::Submissions, "submissions").await?;
        // Ids that the validator has accepted and may not have sealed yet: another replica may submit the same.
        let mut accepted: VecDeque<(Instant, String)> = VecDeque::new();
        loop {
            let Some(message) = submissions.next().await? else { continue };
            match Submitted::parse(&message.body)
                .filter(|submitted| submitted.register_id.eq_ignore_ascii_case(&self.register.id))
            {
                Some(submitted) => {
                    accepted.retain(|(at, _)| at.elapsed() < SEALED_WITHIN);
                    let is_repeated = accepted.iter().any(|(_, id)| *id == submitted.transaction_id);
                    if self.submit(&submitted, &message, is_repeated).await? {
                        accepted.push_back((Instant::now(), submitted.transaction_id));
                    }
                }
                None => {
                    tracing::warn!(
                        from = message.header.origin,
                        "what a replica submitted is no transaction"
                    );
                }
            }
            submissions.acknowledge(message.header.position).await?;
            self.register.clear_error("submissions");
        }
    }

    /// Passes a transaction to the validator, retrying until it is accepted, refused or sealed. Returns whether the validator accepted it
    /// in this call. `is_repeated`: the validator has accepted the same id within `SEALED_WITHIN`.
    async fn submit(
        &self,
        submitted: &Submitted,
        message: &Message,
        is_repeated: bool,
    ) -> Result<bool, HomeError> {
        let id = &submitted.transaction_id;
        if self.bridge.services.has_transaction(&self.register.id, id).await? {
            let reason = "a transaction with this id is sealed already".to_owned();
            self.publish_stage(message, id, Stage::Refused, reason).await?;
            return Ok(false);
        }
        // If `Arrived` was published before, an earlier attempt may have reached the validator.
        let mut is_uncertain =
            self.publish_stage(message, id, Stage::Arrived, String::new()).await? || is_repeated;
        loop {
            if is_uncertain && self.is_sealed_soon(id).await? {
                return Ok(false);
            }
            let error = match self.bridge.services.submit(message.body.clone()).await {
                Ok(answer) => match answer.status {
                    StatusCode::OK => {
                        self.publish_stage(message, id, Stage::Accepted, String::new()).await?;
                        return Ok(true);
                    }
                    status
                        if is_final(status) || (status == StatusCode::CONFLICT && has_expired(submitted)) =>
                    {
                        self.publish_stage(message, id, Stage::Refused, reason_of(&answer)).await?;
                        return Ok(false);
                    }
                    status => {
                        // 409 means that the validator's pool has the transaction already, or is full.
                        is_uncertain = status == StatusCode::CONFLICT || status.is_server_error();
                        format!("the validator answered {status}: {}", reason_of(&answer))
                    }
                },
                Err(error) => {
                    is_uncertain = !matches!(error, ServiceError::Http(HttpError::NotSent(..)));
                    error.to_string()
                }
            };
            self.register.set_error("submissions", error);
            sleep(VALIDATOR_PAUSE).await;
        }
    }

    /// Waits up to `SEALED_WITHIN` for the transaction to appear in a docket, and returns whether it did.
    async fn is_sealed_soon(&self, id: &str) -> Result<bool, HomeError> {
        let end = Instant::now() + SEALED_WITHIN;
        loop {
            if self.bridge.services.has_transaction(&self.register.id, id).await? {
                return Ok(true);
            }
            if Instant::now() > end {
                return Ok(false);
            }
            sleep(VALIDATOR_PAUSE).await;
        }
    }

    /// Publishes the stage of the submission in `message` for the replica, once per stage. Returns whether this stage was published before.
    async fn publish_stage(
        &self,
        message: &Message,
        id: &str,
        stage: Stage,
        reason: String,
    ) -> Result<bool, HomeError> {
        let word = format!("{stage:?}");
        let outcome = Outcome { transaction_id: id.to_owned(), stage, reason };
        let body = serde_json::to_vec(&outcome).expect("texts");
        let label = Topic::Outcomes.label(&self.register.id);
        let key = key_of(&["outcome", &hex::encode(&message.header.id), &word]);
        Ok(self.bridge.peer.publish(&label, &key, body.into()).await?)
    }

    async fn follow(&self, topic: Topic, name: &str) -> Result<Subscription, HomeError> {
        let id = &self.register.id;
        Ok(self.bridge.peer.follow(format!("bridge.{id}.{name}"), vec![topic.label(id)]).await?)
    }

    async fn record(&self) -> Result<Register, HomeError> {
        let record = self.bridge.services.register(&self.register.id).await?.ok_or(HomeError::NoRegister)?;
        self.register.set_name(&record.name);
        Ok(record)
    }
}

/// Whether this status is a permanent refusal, which a retry would not change.
fn is_final(status: StatusCode) -> bool {
    [StatusCode::BAD_REQUEST, StatusCode::PAYLOAD_TOO_LARGE, StatusCode::UNPROCESSABLE_ENTITY]
        .contains(&status)
}

fn has_expired(submitted: &Submitted) -> bool {
    submitted.expires_unix_ms.is_some_and(|end| end <= now_unix_ms().cast_signed())
}

/// The messages of a validator's answer, or its beginning.
fn reason_of(answer: &Answer) -> String {
    let Ok(body) = serde_json::from_slice::<Value>(&answer.body) else { return answer.excerpt() };
    let errors = body["errors"].as_array().into_iter().flatten();
    let messages: Vec<&str> = errors.filter_map(|error| error["message"].as_str()).collect();
    match (messages.as_slice(), body["message"].as_str()) {
        ([], Some(message)) => message.to_owned(),
        ([], None) => answer.excerpt(),
        (messages, _) => messages.join("; "),
    }
}
