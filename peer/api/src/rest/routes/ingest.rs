//! The route for standard senders, such as a CloudEvents SDK, a webhook, Vector or Telegraf.

use axum::Json;
use axum::body::Body;
use http::{HeaderMap, StatusCode};
use sorcha_peer_core::event::Privacy;
use sorcha_peer_core::types::bounds::REGISTER_BYTES_MAX;

use crate::auth::access::Permission;
use crate::auth::token::INGEST_PATH;
use crate::context::RequestContext;
use crate::error::{ApiError, ErrorKind};
use crate::ingest::{BodyFormat, Posted, gzip};
use crate::publish::bulk::{BulkSummary, Destination, submit_all};
use crate::publish::submit::read_caller_time;
use crate::rest::parameters::{Parameter, ValueType};
use crate::rest::query::Query;
use crate::rest::route::{JSON, Route};
use crate::rest::routes::submit::{
    ACK, HEADER, IDEMPOTENCY_KEY, TIME, WAIT, parse_headers, read_body, read_key, read_level,
};

const REGISTER: Parameter =
    Parameter::query("register", ValueType::Text { min: 1, max: REGISTER_BYTES_MAX as u64, default: None })
        .description("Name the register in the URL, as in `/v1/ingest?register=orders`")
        .required();
const PRIVATE: Parameter = Parameter::query("private", ValueType::Boolean { default: false })
    .description("Refuse the request unless `register` is a private register");

const OTHER_SUCCESSES: &[(u16, &str)] = &[
    (200, "All messages were stored before"),
    (202, "All are durable at this peer, but fewer peers than requested held some of them after `wait`"),
];

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::post(INGEST_PATH, "ingest", Permission::Application, ingest)
            .summary("Submit CloudEvents, JSON Lines or the body of a webhook")
            .description("Each CloudEvent (binary, structured or batch mode) becomes a transaction, once for each source and id. So does each line of `application/x-ndjson`. Any other body becomes one transaction. `Content-Type`, `traceparent`, `tracestate` and an event's attributes are kept as headers. The body may have `Content-Encoding: gzip`, and the token may be the password of Basic authentication.")
            .responds(201, JSON)
            .also_responds(OTHER_SUCCESSES)
            .binary_body()
            .schema::<BulkSummary>()
            .parameters(&[REGISTER, ACK, WAIT, HEADER, PRIVATE, IDEMPOTENCY_KEY, TIME])
            .errors(&[408, 409, 413, 415, 422, 429, 507])
            .example("curl --header 'Content-Type: application/x-ndjson' --data-binary @FILE 'http://HOST/v1/ingest?register=R'"),
    ]
}

async fn ingest(
    context: RequestContext,
    query: Query,
    headers: HeaderMap,
    body: Body,
) -> Result<(StatusCode, Json<BulkSummary>), ApiError> {
    let register = query.text(&REGISTER).to_owned();
    context.access.check_write(&register)?;
    let destination = Destination {
        register: register.clone(),
        level: read_level(&context, &query)?,
        privacy: if query.flag(&PRIVATE) { Privacy::Required } else { Privacy::Optional },
        submitted: read_caller_time(&headers),
    };
    let format = BodyFormat::detect(&headers)?;
    let is_compressed = gzip::is_compressed(&headers)?;
    let idempotency_key = read_key(&headers)?.to_owned();
    let given_headers = parse_headers(&query)?;
    let posted = Posted { register, http_headers: headers, given_headers, idempotency_key };
    context.access.admit_submission()?;
    let mut body = read_body(&context.body_budget, &context.access, &posted.http_headers, body).await?;
    let decompressed = is_compressed.then(|| context.body_budget.start(&context.access, None)).transpose()?;
    let splitting = tokio::task::spawn_blocking(move || {
        if let Some(output) = decompressed {
            body = gzip::decompress(&body.bytes, output)?;
        }
        let messages = format.split(&posted, std::mem::take(&mut body.bytes))?;
        Ok::<_, ApiError>((messages, body))
    });
    let stopped = |_| ApiError::new(ErrorKind::Unavailable, "the peer is stopping: send the request again");
    // The emptied body keeps its share of the budget, which covers the messages until they are durable.
    let (messages, _budget) = splitting.await.map_err(stopped)??;
    let summary = submit_all(&context, destination, messages).await?;
    let status = match (summary.pending, summary.stored) {
        (1.., _) => StatusCode::ACCEPTED,
        (0, 0) => StatusCode::OK,
        (0, 1..) => StatusCode::CREATED,
    };
    Ok((status, Json(summary)))
}
