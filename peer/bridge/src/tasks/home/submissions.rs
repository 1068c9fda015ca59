//! Forwards transactions that were submitted at replicas to the home's validator, and retries until each is
//! sealed or refused.
//!
//! The transactions arrive as leased jobs from the peer's work queue, and are forwarded in queue order. A job
//! that waits to be sealed keeps its lease, and does not block later jobs. It is acknowledged only when its
//! docket is published, so it survives a crash or a restore.

use std::convert::Infallible;
use std::sync::Arc;

use http::StatusCode;
use parking_lot::Mutex;
use sorcha_cli::text::now_unix_ms;
use tokio::task::JoinSet;
use tokio::time::{Duration, Instant, timeout, timeout_at};

use super::attempts::{ACCEPTANCES_MAX, AttemptTable};
use super::blueprints::BlueprintKeeper;
use super::gate::await_open;
use crate::installation::http_client::{Answer, HttpError, ServiceError};
use crate::installation::submitted::{AGE_MAX_MS, AMBIGUOUS, Submitted};
use crate::network::channel::Topic;
use crate::network::messages::{HOME_HEADER, Outcome, Stage};
use crate::network::peer_api::{key_of, to_json};
use crate::network::subscription::Message;
use crate::network::work_queue::{JobResult, WorkQueue};
use crate::registers::shared::Gate;
use crate::tasks::context::{RegisterContext, TaskError};
use crate::tasks::notes::read_notes_before;

pub(super) const CURSOR: &str = "submissions";
/// Beyond the wait for its docket: the requests of one attempt may each take a minute.
const LEASE_MARGIN: Duration = Duration::from_secs(300);
/// A job is given back if the gate stays closed for so long.
const GATE_WAIT: Duration = Duration::from_secs(30);
/// Characters of a reason that a replica is told.
const REASON_CHARS_MAX: usize = 1_000;

/// What follows an attempt.
enum Step {
    Finish(JobResult),
    /// Until that transaction is published, which it was not at this height. The job is then done if it is
    /// its own.
    Await {
        transaction: String,
        is_own: bool,
        height: u64,
        until: Instant,
    },
}

#[derive(Clone)]
pub(super) struct Submitter {
    context: RegisterContext,
    blueprints: Arc<BlueprintKeeper>,
    attempts: Arc<Mutex<AttemptTable>>,
}

impl Submitter {
    pub(super) fn new(context: RegisterContext, blueprints: Arc<BlueprintKeeper>) -> Self {
        Self { context, blueprints, attempts: Arc::default() }
    }

    pub(super) async fn run(&self) -> Result<Infallible, TaskError> {
        let RegisterContext { bridge, register, channel } = &self.context;
        self.context.await_publishing().await;
        let client = bridge.peer.client().await?.clone();
        let within = bridge.config.services.sealed_within;
        let cursor = channel.cursor(CURSOR);
        let label = channel.label(Topic::Submissions);
        let queue = WorkQueue::open(client, cursor, label, within + LEASE_MARGIN, within / 60).await;
        // A peer that was restored too delivers submissions again whose dockets it has not got back yet.
        bridge.refresh_view().await?;
        register.clear_error("submissions");
        let mut searched = register.searched_incarnation.subscribe();
        while *searched.borrow_and_update() != bridge.view().incarnation {
            drop(searched.changed().await);
        }
        let mut jobs = JoinSet::new();
        loop {
            let mut taken = std::pin::pin!(queue.take());
            let (lease, message) = loop {
                tokio::select! {
                    taken = &mut taken => break taken?,
                    // The message of a job that has panicked is tried again when its lease ends.
                    Some(finished) = jobs.join_next() => finished.unwrap_or(Ok(()))?,
                    () = tokio::time::sleep(Duration::from_secs(1)) => register.clear_error("submissions"),
                }
            };
            let step = self.attempt(&message, lease.is_last_attempt()).await?;
            register.clear_error("submissions");
            let submitter = self.clone();
            let queue = queue.clone();
            jobs.spawn(async move {
                Ok::<_, TaskError>(queue.finish(lease, submitter.complete(step).await?).await?)
            });
        }
    }

    async fn attempt(&self, message: &Message, is_last: bool) -> Result<Step, TaskError> {
        let RegisterContext { bridge, register, .. } = &self.context;
        let Some(submitted) =
            Submitted::parse(&message.body).filter(|it| it.register_id.eq_ignore_ascii_case(register.id()))
        else {
            tracing::warn!(
                from = message.header.origin,
                "a submission from a copy is not a transaction of this register"
            );
            return Ok(Step::Finish(JobResult::Done));
        };
        let id = &submitted.transaction_id;
        if self.has_rival_home() {
            read_notes_before(bridge, message).await?;
        }
        // Such a message says nothing about another with the same id, so the attempts of that one stay.
        if let Some(reason) = self.objection(&submitted, message) {
            self.publish_stage(message, id, Stage::Refused, reason, "Refused").await?;
            return Ok(Step::Finish(JobResult::Done));
        }
        // If this was published before, an earlier bridge process may have given the transaction to the
        // validator.
        let is_repeated = self.publish_stage(message, id, Stage::Arrived, "", "Arrived").await?;
        let quiet = if is_repeated { bridge.config.services.sealed_within } else { Duration::ZERO };
        let (attempts, is_new) = self.attempts.lock().enter(id, Instant::now() + quiet);
        let Ok(head) = timeout(GATE_WAIT, await_open(bridge, register)).await else {
            return Ok(Step::Finish(JobResult::Returned));
        };
        let height = head?.height;
        let later = Instant::now() + bridge.config.services.sealed_within;
        let await_own = |until| Ok(Step::Await { transaction: id.clone(), is_own: true, height, until });
        // Decided before the question below, because its answer may be outdated when it arrives.
        let may_be_sealed_soon = Instant::now() < attempts.quiet_until;
        // The validator would list a repeated id in a second docket.
        match self.context.sealed_in(id, 2 * AGE_MAX_MS).await? {
            Some(_) if is_new && !is_repeated => {
                return self.refuse(message, id, "a transaction with this id is sealed already").await;
            }
            Some(number) if number < height => return Ok(self.finish(id)),
            Some(_) => return await_own(later),
            None if may_be_sealed_soon => return await_own(attempts.quiet_until),
            None => {}
        }
        if attempts.acceptances > 0 && submitted.is_too_old(now_unix_ms()) {
            let reason = "validators do not seal a transaction that has expired or is older than an hour: submit it again";
            return self.refuse(message, id, reason).await;
        }
        if attempts.acceptances >= ACCEPTANCES_MAX {
            let reason = format!(
                "the home's validator accepted it {ACCEPTANCES_MAX} times, but did not seal it: its log says why. Submit it again when that is fixed"
            );
            return self.refuse(message, id, &reason).await;
        }
        if let Some(before) =
            submitted.previous_transaction_id.as_ref().filter(|it| self.attempts.lock().is_preceded(id, it))
            && !self.is_published(before, height).await?
        {
            return Ok(Step::Await { transaction: before.clone(), is_own: false, height, until: later });
        }
        if let Some(blueprint) = &submitted.blueprint_id
            && !self.blueprints.ensure(blueprint).await
            && attempts.arrived.elapsed() < bridge.config.services.sealed_within / 3
        {
            // The validator would drop it, and the action would fail before it is sent again.
            return Ok(Step::Finish(JobResult::Failed("the bridge cannot use Redis".to_owned())));
        }
        let answer = bridge.services.submit(message.body.clone()).await;
        let until = Instant::now() + bridge.config.services.sealed_within;
        match answer {
            Ok(answer) if answer.status == StatusCode::OK => {
                self.attempts.lock().note_sent(id, true, until);
                let occasion = format!("Accepted {}", attempts.acceptances);
                self.publish_stage(message, id, Stage::Accepted, "", &occasion).await?;
                await_own(until)
            }
            Ok(answer) if self.is_refusal(&submitted, &answer) || is_last => {
                self.refuse(message, id, &answer.reason()).await
            }
            Ok(answer) => {
                let reason = format!("the validator answered {}: {}", answer.status, answer.reason());
                self.publish_stage(message, id, Stage::Arrived, &reason, answer.status.as_str()).await?;
                // 409 means that its pool has the transaction already, or is full.
                if !matches!(
                    answer.status,
                    StatusCode::CONFLICT | StatusCode::BAD_GATEWAY | StatusCode::GATEWAY_TIMEOUT
                ) {
                    return Ok(Step::Finish(JobResult::Failed(reason)));
                }
                self.attempts.lock().note_sent(id, false, until);
                await_own(until)
            }
            Err(ServiceError::Http(error)) => {
                let reason = "the home's validator does not answer";
                self.publish_stage(message, id, Stage::Arrived, reason, "Silent").await?;
                if matches!(error, HttpError::NotSent(..)) {
                    return Err(TaskError::Validator(error));
                }
                self.attempts.lock().note_sent(id, false, until);
                await_own(until)
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Whether another peer offers the same public register.
    fn has_rival_home(&self) -> bool {
        let RegisterContext { bridge, channel, .. } = &self.context;
        !channel.is_private() && bridge.offers().iter().any(|offer| offer.id == channel.register)
    }

    /// Why a submission is not given to the validator at all.
    fn objection(&self, submitted: &Submitted, message: &Message) -> Option<&'static str> {
        let RegisterContext { bridge, channel, .. } = &self.context;
        let replica = &message.header.origin;
        // Two peers may claim one public register, and then read the same submissions. The replica's latest
        // note alone cannot decide between them: each home may have received a different one so far.
        let is_other_home = |home: &str| home != self.context.home();
        let is_addressed_elsewhere =
            message.header.headers.get(HOME_HEADER).is_some_and(|home| is_other_home(home));
        if is_addressed_elsewhere
            || bridge.notes.borrow().home_of(channel, replica).is_some_and(is_other_home)
        {
            return Some("it was submitted while this copy followed another home: submit it again");
        }
        // A home that returns after it was replaced would otherwise fork the register with what has waited
        // for it.
        let has_left = bridge.notes.borrow().has_left(channel, replica);
        if has_left && !bridge.rivals(&channel.register).is_empty() {
            return Some("this copy had left its home before the transaction arrived there: submit it again");
        }
        let genesis = submitted.is_genesis().then_some("the register exists already");
        submitted.is_ambiguous().then_some(AMBIGUOUS).or(genesis)
    }

    /// Whether another attempt would get the same answer because of the transaction.
    fn is_refusal(&self, submitted: &Submitted, answer: &Answer) -> bool {
        match answer.status {
            StatusCode::BAD_REQUEST | StatusCode::PAYLOAD_TOO_LARGE | StatusCode::UNPROCESSABLE_ENTITY => {
                true
            }
            StatusCode::CONFLICT => submitted.is_too_old(now_unix_ms()),
            StatusCode::INTERNAL_SERVER_ERROR => {
                let accepted = self.context.bridge.services.accepted();
                !submitted.has_readable_signatures
                    || self.attempts.lock().note_failure(&submitted.transaction_id, accepted)
            }
            _ => false,
        }
    }

    async fn complete(&self, step: Step) -> Result<JobResult, TaskError> {
        let (transaction, is_own, height, until) = match step {
            Step::Finish(result) => return Ok(result),
            Step::Await { transaction, is_own, height, until } => (transaction, is_own, height, until),
        };
        match timeout_at(until, self.await_published(&transaction, height)).await {
            Ok(Ok(())) if is_own => {
                self.attempts.lock().remove(&transaction);
                Ok(JobResult::Done)
            }
            Ok(Err(error)) => Err(error),
            _ => Ok(JobResult::Returned),
        }
    }

    /// `searched`: the height up to which the transaction is in no docket.
    async fn await_published(&self, id: &str, mut searched: u64) -> Result<(), TaskError> {
        let mut gates = self.context.register.gate.subscribe();
        loop {
            let gate = gates.borrow_and_update().clone();
            if let Gate::Open(head, ids) = gate {
                let is_published = match ids {
                    _ if head.height == searched => false,
                    Some(ids) if head.height == searched + 1 || ids.contains(id) => ids.contains(id),
                    _ => self.is_published(id, head.height).await?,
                };
                if is_published {
                    return Ok(());
                }
                searched = head.height;
            }
            drop(gates.changed().await);
        }
    }

    async fn is_published(&self, id: &str, height: u64) -> Result<bool, TaskError> {
        Ok(self.context.sealed_in(id, 2 * AGE_MAX_MS).await?.is_some_and(|number| number < height))
    }

    fn finish(&self, id: &str) -> Step {
        self.attempts.lock().remove(id);
        Step::Finish(JobResult::Done)
    }

    async fn refuse(&self, message: &Message, id: &str, reason: &str) -> Result<Step, TaskError> {
        self.publish_stage(message, id, Stage::Refused, reason, "Refused").await?;
        Ok(self.finish(id))
    }

    /// Tells the replica the stage of the submission in `message`, once for each `occasion`. Returns whether
    /// it was told before.
    async fn publish_stage(
        &self,
        message: &Message,
        id: &str,
        stage: Stage,
        reason: &str,
        occasion: &str,
    ) -> Result<bool, TaskError> {
        let RegisterContext { bridge, channel, .. } = &self.context;
        let outcome = Outcome {
            transaction_id: id.to_owned(),
            stage,
            reason: reason.chars().take(REASON_CHARS_MAX).collect(),
        };
        let key = key_of(&["outcome", &hex::encode(&message.header.id), occasion]);
        let label = channel.label(Topic::Outcomes);
        Ok(bridge.peer.publish(&label, channel.is_private(), &key, to_json(&outcome)).await?.duplicate)
    }
}
