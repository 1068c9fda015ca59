//! Routes that submit a transaction.

use axum::Json;
use axum::body::Body;
use axum::response::{IntoResponse, Response};
use futures::StreamExt;
use http::{HeaderMap, HeaderValue, StatusCode, header};
use sorcha_peer_core::event::Privacy;
use sorcha_peer_core::headers::Headers;
use sorcha_peer_core::types::bounds::REGISTER_BYTES_MAX;
use sorcha_proto::v1;
use sorcha_text::excerpt;

use crate::auth::access::{Access, Permission};
use crate::body_budget::{BodyBudget, BufferedBody};
use crate::context::RequestContext;
use crate::error::ApiError;
use crate::publish::ack_level::{AckLevel, WAIT_MS_DEFAULT, WAIT_MS_MAX};
use crate::publish::submit::{
    CompleteSubmission, SubmissionAnswer, failover_headers, read_caller_time, submit_one,
};
use crate::rest::parameters::{Parameter, ValueType, millis, text};
use crate::rest::query::Query;
use crate::rest::route::{JSON, Route};

/// Characters of an idempotency key.
pub(super) const KEY_CHARS_MAX: usize = 64;

pub(super) const REGISTER: Parameter = Parameter::query("register", text(REGISTER_BYTES_MAX, Some("")))
    .description("Register that the transaction belongs to, at most 128 bytes");
pub(super) const ACK: Parameter = Parameter::query("ack", ValueType::Pattern("^(local|site|zone|[1-9]|[1-5][0-9]|6[0-4])$"))
    .description("When to respond: `local` (durable at this peer), the number of other peers that must hold it durably (1 to 64), or `site` or `zone` (a peer in another one holds it). Default: `local`; 1 if the peer has `state.durable: false`");
pub(super) const WAIT: Parameter = Parameter::query("wait", millis(WAIT_MS_MAX, WAIT_MS_DEFAULT))
    .description("How long to wait for the copies that `ack` requires; 0 selects the default");
pub(super) const IDEMPOTENCY_KEY: Parameter = Parameter::header("Idempotency-Key", text(KEY_CHARS_MAX, None))
    .description("At most 64 characters of visible ASCII. A second submission with the same key creates no second transaction");
pub(super) const TIME: Parameter = Parameter::header("Sorcha-Time", ValueType::Pattern("^[0-9]+$"))
    .description("On the port for applications: the caller's clock in milliseconds since the Unix epoch. It lets consumers recognise a retry at another peer even if a peer's clock is wrong");
pub(super) const HEADER: Parameter = Parameter::query("header", ValueType::Pattern("^[^:]+:"))
    .description("`NAME:VALUE`, which consumers get with the transaction; at most 1 KiB in all. An erasure cannot remove headers, so keep personal data out of them")
    .repeated(Headers::COUNT_MAX);
const SUBMISSION: &[Parameter] = &[REGISTER, ACK, WAIT, HEADER, IDEMPOTENCY_KEY, TIME];

/// The types that curl, `fetch`, .NET and the client libraries send if their caller states none. In lower
/// case, and without spaces.
const DEFAULT_CONTENT_TYPES: [&str; 4] =
    ["", "application/x-www-form-urlencoded", "application/octet-stream", "text/plain;charset=utf-8"];

const OTHER_SUCCESSES: &[(u16, &str)] = &[
    (200, "The idempotency key was known"),
    (202, "Accepted and durable at this peer, but fewer peers than requested held it after `wait`"),
];

pub(super) fn routes() -> Vec<Route> {
    let submit_any = |context, query, headers, body| submit(context, query, headers, body, Privacy::Optional);
    let submit_private =
        |context, query, headers, body| submit(context, query, headers, body, Privacy::Required);
    let routes = [
        Route::post("/v1/transactions", "submit", Permission::Application, submit_any)
            .summary("Submit a transaction")
            .description("The body of the request becomes the body of the transaction. The response comes when the transaction is durable at this peer, which then sends it to all others. With `ack=N` the response comes when N other peers hold it durably too, or after `wait` with status 202; the transaction is accepted in both cases. A retry with the same Idempotency-Key within `retention.idempotencyKeys`, by default 24 h, returns 200 and the id of the first transaction. The same key with another body or register is refused with 422.")
            .example("curl --data-binary @FILE 'http://HOST/v1/transactions?register=R'"),
        Route::post("/v1/private-transactions", "submitPrivate", Permission::Application, submit_private)
            .summary("Submit a transaction only if the register is private")
            .description("As `POST /v1/transactions`, but the response is 409 unless `register` is the full name of a private register that this peer knows.")
            .example("curl --data-binary @FILE 'http://HOST/v1/private-transactions?register=example.org/orders'"),
    ];
    Vec::from(routes.map(|route| {
        route
            .responds(201, JSON)
            .also_responds(OTHER_SUCCESSES)
            .binary_body()
            .schema::<v1::SubmitResponse>()
            .parameters(SUBMISSION)
            .errors(&[408, 409, 413, 422, 429, 507])
    }))
}

async fn submit(
    context: RequestContext,
    query: Query,
    headers: HeaderMap,
    body: Body,
    privacy: Privacy,
) -> Result<Response, ApiError> {
    // Before the body is read.
    context.access.check_write(query.text(&REGISTER))?;
    let level = read_level(&context, &query)?;
    let key = read_key(&headers)?;
    let attached = add_content_type(parse_headers(&query)?, &headers);
    context.access.admit_submission()?;
    let submission = CompleteSubmission {
        register: query.text(&REGISTER).to_owned(),
        body: read_body(&context.body_budget, &context.access, &headers, body).await?,
        headers: attached,
        idempotency_key: key.to_owned(),
        submitted: read_caller_time(&headers),
        level,
        privacy,
    };
    let SubmissionAnswer { response, is_stranded } = submit_one(&context, submission).await?;
    let location = [(header::LOCATION, format!("/v1/transactions/{}", hex::encode(&response.id)))];
    Ok((status_of(&response), location, failover_headers(is_stranded), Json(response)).into_response())
}

/// The level that the parameters `ack` and `wait` give.
pub(super) fn read_level(context: &RequestContext, query: &Query) -> Result<AckLevel, ApiError> {
    AckLevel::parse(&context.node, query.given(&ACK), query.number(&WAIT))
}

/// The header `Idempotency-Key`; empty if the request has none. Its other common spellings count too, because
/// a key that is ignored makes each retry a second transaction.
pub(super) fn read_key(headers: &HeaderMap) -> Result<&str, ApiError> {
    let spellings = ["idempotency-key", "x-idempotency-key", "idempotency_key", "idempotencykey"];
    let key = spellings.into_iter().find_map(|name| headers.get(name));
    key.map_or(Ok(""), HeaderValue::to_str).map_err(|_| {
        let message = "the idempotency key has characters other than visible ASCII";
        ApiError::invalid(IDEMPOTENCY_KEY.name, message)
    })
}

/// The transaction headers that the parameter `header` gives.
pub(super) fn parse_headers(query: &Query) -> Result<Headers, ApiError> {
    let pairs = query.values(&HEADER).map(|text| {
        text.split_once(':').ok_or_else(|| {
            let message = format!("header '{}' has no colon: write NAME:VALUE", excerpt(text));
            ApiError::invalid(HEADER.name, message)
        })
    });
    Ok(Headers::new(pairs.collect::<Result<Vec<_>, _>>()?)?)
}

/// Adds the type that the request states, unless `given` has one or leaves no room for it.
fn add_content_type(given: Headers, request: &HeaderMap) -> Headers {
    let stated = request.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
    let is_default =
        |kind: &str| DEFAULT_CONTENT_TYPES.contains(&kind.replace(' ', "").to_ascii_lowercase().as_str());
    let Some(stated) = stated.filter(|kind| !is_default(kind)) else { return given };
    Headers::new(given.pairs().chain([("content-type", stated)])).unwrap_or(given)
}

/// Reads the body of a request within its caller's share of the memory budget.
pub(super) async fn read_body(
    budget: &BodyBudget,
    access: &Access,
    headers: &HeaderMap,
    body: Body,
) -> Result<BufferedBody, ApiError> {
    let declared = headers.get(header::CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse().ok());
    let mut incoming = budget.start(access, declared)?;
    let mut parts = body.into_data_stream();
    while let Some(part) = incoming.await_part(parts.next()).await? {
        let ended = |_| ApiError::invalid("body", "the body ended before its announced length");
        incoming.push(&part.map_err(ended)?)?;
    }
    Ok(incoming.finish())
}

/// The HTTP status of an accepted submission.
pub(super) fn status_of(response: &v1::SubmitResponse) -> StatusCode {
    match (response.pending, response.duplicate) {
        (true, _) => StatusCode::ACCEPTED,
        (false, true) => StatusCode::OK,
        (false, false) => StatusCode::CREATED,
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_slow_upload_may_stall_for_longer_than_a_new_one() {
        for (pauses, is_read) in
            [(vec![0, 31], false), (vec![20, 40, 89], true), (vec![20, 40, 89, 91], false)]
        {
            let parts = futures::stream::iter(pauses.clone()).then(|seconds| async move {
                tokio::time::sleep(Duration::from_secs(seconds)).await;
                std::io::Result::Ok("part")
            });
            let budget = BodyBudget::new(1024, 1 << 20);
            let read = read_body(&budget, &Access::Full, &HeaderMap::new(), Body::from_stream(parts)).await;
            assert_eq!(read.is_ok(), is_read, "{pauses:?}");
        }
    }
}
