//! The route that submits many transactions in one request, in order, each with its own result.

use axum::Json;
use axum::body::Body;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures::future::join_all;
use http::HeaderMap;
use sorcha_peer_core::event::Privacy;
use sorcha_peer_core::types::WallTime;
use sorcha_peer_node::handle::NodeHandle;
use sorcha_text::excerpt;

use crate::auth::access::{Access, Permission};
use crate::body_budget::BufferedBody;
use crate::context::RequestContext;
use crate::error::ApiError;
use crate::publish::ack_level::AckLevel;
use crate::publish::pipeline::{is_temporary, submit_each};
use crate::publish::submit::{
    CompleteSubmission, DurableSubmission, SubmissionAnswer, failover_headers, read_caller_time,
};
use crate::rest::extractors::parse_json;
use crate::rest::query::Query;
use crate::rest::route::Route;
use crate::rest::routes::submit::{ACK, KEY_CHARS_MAX, TIME, WAIT, read_body, read_level, status_of};
use crate::rest::submissions_json::{
    AcceptedSubmission, SubmissionJson, SubmissionList, SubmissionResult, SubmissionResults,
};

type Outcome = Result<DurableSubmission, ApiError>;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::post("/v1/submissions", "submitMany", Permission::Application, submit_many)
            .summary("Submit many transactions in order")
            .description("Takes at most 1,000 submissions and 4 MiB of JSON. Each result has the `status` and the fields of the response to a single submission. After a result with 429, 503 or 507, the later submissions get that status too: send them again with the same keys. Any other refusal affects only its own submission.")
            .json_body::<SubmissionList>()
            .schema::<SubmissionResults>()
            .parameters(&[ACK, WAIT, TIME])
            .errors(&[408, 413, 429])
            .example(r#"curl --json '{"submissions":[{"register":"R","body":"aGVsbG8=","key":"1"}]}' http://HOST/v1/submissions"#),
    ]
}

async fn submit_many(
    context: RequestContext,
    query: Query,
    headers: HeaderMap,
    body: Body,
) -> Result<(HeaderMap, Json<SubmissionResults>), ApiError> {
    let level = read_level(&context, &query)?;
    let mut request = read_body(&context.body_budget.for_batch(), &context.access, &headers, body).await?;
    // The text is freed here. Its share of the budget covers the bodies until they are durable.
    let list: SubmissionList = parse_json(&std::mem::take(&mut request.bytes))?;
    let submitted = read_caller_time(&headers);
    let prepare = |next| admit(&context.access, next, level, submitted);
    let mut outcomes = submit_each(&context, list.submissions, prepare).await;
    drop(request);
    repeat_temporary_refusal(&mut outcomes);
    let answers = join_all(outcomes.into_iter().map(|outcome| await_answer(&context.node, outcome))).await;
    let failover = failover_headers(answers.iter().flatten().any(|answer| answer.is_stranded));
    let results = answers.into_iter().map(into_result).collect();
    Ok((failover, Json(SubmissionResults { results })))
}

/// Checks a submission, and counts it against the application's rate.
fn admit(
    access: &Access,
    submission: SubmissionJson,
    level: AckLevel,
    submitted: Option<WallTime>,
) -> Result<CompleteSubmission, ApiError> {
    let SubmissionJson { register, body, key, headers, private } = submission;
    let register = register.unwrap_or_default();
    let key = key.unwrap_or_default();
    access.check_write(&register)?;
    // The characters that the header `Idempotency-Key` can carry. Others are reserved for the keys that
    // serving peers share.
    if key.len() > KEY_CHARS_MAX || !key.bytes().all(|byte| matches!(byte, b'\t' | b' '..=b'~')) {
        let shown = excerpt(&key);
        let message =
            format!("key '{shown}' is not valid: use at most {KEY_CHARS_MAX} characters of visible ASCII");
        return Err(ApiError::invalid("key", message));
    }
    let headers = headers.map(|checked| checked.0).transpose()?.unwrap_or_default();
    let body = STANDARD.decode(body).map_err(|error| {
        ApiError::invalid("body", format!("the body is not standard base64 with padding: {error}"))
    })?;
    access.admit_submission()?;
    let privacy = if private == Some(true) { Privacy::Required } else { Privacy::Optional };
    let body = BufferedBody::within_batch(body.into());
    Ok(CompleteSubmission { register, body, headers, idempotency_key: key, submitted, level, privacy })
}

/// Gives the first temporary refusal to all later submissions that were refused, so that the caller can send
/// the whole rest again.
fn repeat_temporary_refusal(outcomes: &mut [Outcome]) {
    let mut refusals = outcomes.iter_mut().filter_map(|outcome| outcome.as_mut().err());
    let Some(first) = refusals.find(|error| is_temporary(error)) else { return };
    for later in refusals {
        later.clone_from(first);
    }
}

async fn await_answer(node: &NodeHandle, outcome: Outcome) -> Result<SubmissionAnswer, ApiError> {
    Ok(outcome?.answer(node).await)
}

fn into_result(answer: Result<SubmissionAnswer, ApiError>) -> SubmissionResult {
    match answer {
        Ok(SubmissionAnswer { response, .. }) => {
            SubmissionResult::Accepted(AcceptedSubmission { status: status_of(&response).as_u16(), response })
        }
        Err(error) => SubmissionResult::Refused(error.problem()),
    }
}
