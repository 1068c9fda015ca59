//! The path of a submission, for REST and gRPC. `accept` checks the caller's rights, passes the transaction
//! to the node and returns when it is durable. `DurableSubmission::answer` then waits until as many other
//! peers have stored it (its holders) as the caller has asked for: the acknowledgement level.
//!
//! If the wait ends first, the response says `pending`; the transaction is accepted in each case.

use std::time::Duration;

use http::{HeaderMap, HeaderValue};
use sorcha_peer_core::event::{Accepted, Privacy, SubmitRefused};
use sorcha_peer_core::headers::{Headers, HeadersError};
use sorcha_peer_core::shared_key::SharedKey;
use sorcha_peer_core::types::bounds::PUBLISHED_AHEAD_MS_MAX;
use sorcha_peer_core::types::{TxId, WallTime};
use sorcha_peer_node::handle::{NewSubmission, NodeHandle, SubmissionSeries};
use sorcha_peer_node::registers::ShutOut;
use sorcha_peer_system::clock::wall_now;
use sorcha_proto::v1;
use sorcha_text::excerpt;

use crate::body_budget::BufferedBody;
use crate::context::RequestContext;
use crate::error::{ApiError, ErrorKind};
use crate::publish::ack_level::AckLevel;
use crate::publish::open_rule;
use crate::publish::retry::{self, Comparison};
use crate::registers::warnings;
use crate::shares::HeldShare;
use crate::store_reads::read_store;

/// Ends the warning of a submission that is pending because this peer's clock was ahead. A stream has no
/// headers to say that in.
const STRANDED: &str = "the transaction is dated in the future, so other peers hold it back: submit it at another peer with the same key";

/// A transaction that is durable at this peer, and whose submission is not answered yet.
#[derive(Debug)]
pub(crate) struct DurableSubmission {
    accepted: Accepted,
    /// The date of the transaction, also of a duplicate; 0 if it is unknown.
    dated_unix_ms: u64,
    warning: Option<String>,
    has_headers: bool,
    level: AckLevel,
    /// One of the `WAITING_MAX` permits to wait for holders; `None` for the level `local`.
    _wait_slot: Option<HeldShare>,
}

/// What the caller of an accepted submission is told.
#[derive(Debug)]
pub(crate) struct SubmissionAnswer {
    pub(crate) response: v1::SubmitResponse,
    /// The transaction is pending and dated in the future, so a retry at this peer cannot succeed.
    pub(crate) is_stranded: bool,
}

impl DurableSubmission {
    pub(crate) fn id(&self) -> TxId {
        self.accepted.id
    }

    /// The answer, once the level is reached or the wait is over.
    pub(crate) async fn answer(self, node: &NodeHandle) -> SubmissionAnswer {
        let Accepted { id, duplicate, published_unix_ms, is_private, .. } = self.accepted;
        let AckLevel { holders: wanted, outside, .. } = self.level;
        let holders = self.level.count_holders(node, id).await;
        let id = id.as_bytes().to_vec().into();
        let pending = holders < wanted;
        let is_stranded = pending && is_dated_ahead(self.dated_unix_ms);
        let warnings: Vec<&str> =
            [self.warning.as_deref(), is_stranded.then_some(STRANDED)].into_iter().flatten().collect();
        let private = Some(is_private);
        let warning = warnings.join("; ");
        let response = v1::SubmitResponse {
            id,
            duplicate,
            published_unix_ms,
            holders,
            pending,
            private,
            warning,
            outside: outside.map(|domain| domain.as_str().to_owned()),
            headers_accepted: self.has_headers,
            ..v1::SubmitResponse::default()
        };
        SubmissionAnswer { response, is_stranded }
    }
}

/// Whether other peers hold a transaction of this date back.
pub(super) fn is_dated_ahead(dated_unix_ms: u64) -> bool {
    dated_unix_ms.saturating_sub(wall_now().as_unix_ms()) > PUBLISHED_AHEAD_MS_MAX
}

/// The headers or gRPC metadata that send the client to another peer if a transaction `is_stranded`.
pub(crate) fn failover_headers(is_stranded: bool) -> HeaderMap {
    let mut headers = HeaderMap::new();
    if is_stranded {
        headers.insert("sorcha-alone", HeaderValue::from_static("true"));
    }
    headers
}

impl From<HeadersError> for ApiError {
    fn from(error: HeadersError) -> Self {
        Self::invalid("header", error.to_string())
    }
}

/// A transaction whose body has arrived.
#[derive(Debug)]
pub(crate) struct CompleteSubmission {
    pub(crate) register: String,
    pub(crate) body: BufferedBody,
    pub(crate) headers: Headers,
    pub(crate) idempotency_key: String,
    /// See [`SharedKey::submitted`].
    pub(crate) submitted: Option<WallTime>,
    pub(crate) level: AckLevel,
    /// Whether the submission is refused unless its register is private.
    pub(crate) privacy: Privacy,
}

impl CompleteSubmission {
    /// A copy for one attempt. The caller keeps the original, whose share of the memory budget covers both.
    pub(super) fn copy_within_budget(&self) -> Self {
        Self {
            register: self.register.clone(),
            body: BufferedBody::within_batch(self.body.bytes.clone()),
            headers: self.headers.clone(),
            idempotency_key: self.idempotency_key.clone(),
            ..*self
        }
    }
}

/// The caller's clock in the header or gRPC metadata `Sorcha-Time`. A wrong value is ignored, because the
/// peer's clock can stand in.
pub(crate) fn read_caller_time(headers: &HeaderMap) -> Option<WallTime> {
    SharedKey::check_time(headers.get("sorcha-time")?.to_str().ok()?.parse().ok()?)
}

/// Submits a single transaction, and returns when its level is reached or the wait is over.
pub(crate) async fn submit_one(
    context: &RequestContext,
    submission: CompleteSubmission,
) -> Result<SubmissionAnswer, ApiError> {
    Ok(accept(context, submission, None, || ()).await?.answer(&context.node).await)
}

/// Submits a transaction and returns when it is durable. That frees the body's share of the memory budget,
/// before any wait for holders. `series` and `on_queued` are passed to `TransactionHandle::submit_for`.
pub(super) async fn accept(
    context: &RequestContext,
    submission: CompleteSubmission,
    series: Option<SubmissionSeries>,
    on_queued: impl FnOnce(),
) -> Result<DurableSubmission, ApiError> {
    let CompleteSubmission { register, body, headers, idempotency_key, submitted, mut level, privacy } =
        submission;
    let node = &context.node;
    let access = &context.access;
    access.check_write(&register)?;
    check_can_return(context)?;
    let privacy = if access.may_write_only_privately(&register) { Privacy::Required } else { privacy };
    let share = context.submissions.take(access.share_owner())?;
    let wait_slot =
        (level.holders > 0).then(|| context.holder_waits.take(access.share_owner())).transpose()?;
    let objection = match privacy {
        Privacy::Optional => open_rule::find_objection(context, &register, &body.bytes).await?,
        Privacy::Required => None,
    };
    // The keys of different applications must not collide.
    let key = access.submission_key(idempotency_key.clone(), submitted);
    let has_headers = !headers.encoded().is_empty();
    let new = NewSubmission {
        register: register.clone(),
        body: body.bytes.clone(),
        headers,
        key,
        holders_wanted: level.holders,
        privacy: if objection.is_some() { Privacy::Required } else { privacy },
        series,
    };
    let result = node.transactions().submit_for(new, on_queued).await;
    if matches!(result, Err(SubmitRefused::Busy { .. })) {
        share.note_refusal();
    }
    let mut accepted = result.map_err(|refused| match (refused, objection) {
        (SubmitRefused::NotPrivate { register }, Some(objection)) => objection.refuse(context, &register),
        (refused, _) => open_rule::word_refusal(context, refused),
    })?;
    let mut warning = None;
    let mut dated_unix_ms = accepted.published_unix_ms;
    if accepted.duplicate {
        let first = accepted.id;
        let register = register.clone();
        let body = body.bytes.clone();
        match read_store(node.store(), move |store| retry::compare(store, first, &register, body)).await? {
            Comparison::Retry(header) => {
                dated_unix_ms = header.published.as_unix_ms();
                accepted.is_private = header.private.is_some();
            }
            Comparison::Reuse(reuse) => {
                let key = format!("the idempotency key '{}'", excerpt(&idempotency_key));
                return Err(reuse.refuse(&key, "give each transaction its own key"));
            }
        }
        if privacy == Privacy::Required && !accepted.is_private {
            return Err(refuse_open_duplicate(first));
        }
    }
    if let Some(domain) = level.outside.filter(|_| accepted.is_private)
        && node.registers().is_confined(register.clone(), domain).await.unwrap_or(false)
    {
        let name = domain.as_str();
        level.wait = Duration::ZERO;
        warning = Some(format!(
            "ack={name} cannot be met, because no member of {register} names another {name}: add such a member, or use ack=1"
        ));
    }
    if accepted.may_be_isolated {
        // The transaction is accepted also if the peer stops meanwhile.
        let view = node.registers().find(register).await.ok().flatten();
        warning = view
            .and_then(|view| warnings::for_submission(&view, &node.identity().uri, &ShutOut::at(node)))
            .or(warning);
    }
    if context.readiness.is_excluded() {
        let exclusion = "the transaction reaches no other peer while the network refuses this one: `sorcha-peer status` says why";
        warning = Some(exclusion.to_owned());
    }
    if let Some(application) = access.application() {
        context.metrics.count_submission(&application.name, accepted.duplicate);
    }
    Ok(DurableSubmission { accepted, dated_unix_ms, warning, has_headers, level, _wait_slot: wait_slot })
}

/// Fails if this machine is out of the network for good. Any other removal or revocation can be undone, and
/// the transactions that the peer has accepted meanwhile then reach the other peers.
fn check_can_return(context: &RequestContext) -> Result<(), ApiError> {
    let Some(exclusion) = context.readiness.exclusion().filter(|exclusion| exclusion.needs_invitation) else {
        return Ok(());
    };
    let message = format!(
        "the transaction would reach no other peer, because {}: submit it at another peer, or join again with a new invitation",
        exclusion.cause
    );
    Err(ApiError::new(ErrorKind::Unavailable, message))
}

/// The error for a private submission whose first attempt was published before the name became private.
fn refuse_open_duplicate(id: TxId) -> ApiError {
    let message = format!(
        "the idempotency key belongs to transaction {id}, which is open to every peer: use another key for a private one"
    );
    ApiError::new(ErrorKind::Conflict, message).with_field("idempotencyKey")
}
