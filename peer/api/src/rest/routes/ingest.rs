//! The route for standard senders, such as a CloudEvents SDK, a webhook or a log shipper.

use axum::Json;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use http::{HeaderMap, HeaderValue, StatusCode, header};
use sorcha_peer_core::event::Privacy;
use sorcha_peer_core::headers::Headers;
use sorcha_peer_core::types::bounds::REGISTER_BYTES_MAX;

use crate::auth::access::{Access, Permission};
use crate::auth::token::INGEST_PATH;
use crate::body_budget::BufferedBody;
use crate::context::RequestContext;
use crate::error::{ApiError, ErrorKind};
use crate::ingest::{BodyFormat, Posted, gzip, read_first_id, read_kept_headers, read_key_header};
use crate::publish::ack_level::{AckLevel, WAIT_MS_MAX};
use crate::publish::bulk::{BulkSummary, Destination, submit_all};
use crate::publish::pipeline::is_temporary;
use crate::publish::retry::is_repeated;
use crate::publish::submit::read_caller_time;
use crate::rest::parameters::{Parameter, TEXT, ValueType, millis};
use crate::rest::query::Query;
use crate::rest::route::{ApiState, JSON, Route};
use crate::rest::routes::submit::{
    self, ACK, HEADER, IDEMPOTENCY_KEY, TIME, parse_headers, read_body, read_key,
};

/// Below the 5 s after which Bento gives a request up and sends it again.
const WAIT_MS_DEFAULT: u64 = 3_000;

const WAIT: Parameter = Parameter { value_type: millis(WAIT_MS_MAX, WAIT_MS_DEFAULT), ..submit::WAIT };
const KEEP_HEADER: Parameter = Parameter::query("keepHeader", TEXT)
    .description(
        "Name of an HTTP header that the transactions keep, such as a webhook's event name or signature",
    )
    .repeated(Headers::COUNT_MAX);
const KEY_HEADER: Parameter = Parameter::query("keyHeader", TEXT)
    .description("Name of an HTTP header that serves as the idempotency key, such as a webhook's delivery id. It is kept too");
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
            .options(allow_deliveries)
            .summary("Submit CloudEvents, JSON Lines or the body of a webhook")
            .description("Each CloudEvent (binary, structured or batch mode) becomes a transaction, once for each source and id. So does each line of `application/x-ndjson`. Any other body becomes one transaction. `Content-Type`, `traceparent`, `tracestate` and an event's attributes are kept as headers. The body may have `Content-Encoding: gzip`, and the token may be the password of Basic authentication. With `Prefer: reply`, which Knative sends, a success has no body. `OPTIONS` answers the handshake of the CloudEvents webhook specification.")
            .responds(201, JSON)
            .also_responds(OTHER_SUCCESSES)
            .binary_body()
            .schema::<BulkSummary>()
            .parameters(&[REGISTER, ACK, WAIT, HEADER, KEEP_HEADER, KEY_HEADER, PRIVATE, IDEMPOTENCY_KEY, TIME])
            .errors(&[408, 409, 413, 415, 422, 429, 507])
            .example("curl --header 'Content-Type: application/x-ndjson' --data-binary @FILE 'http://HOST/v1/ingest?register=R'"),
    ]
}

/// Middleware that counts and logs the requests which a retry would not get accepted.
pub(in crate::rest) async fn report_refusal(
    State(api): State<ApiState>,
    request: Request,
    next: Next,
) -> Response {
    let access = Access::of(request.extensions());
    let response = next.run(request).await;
    let is_final = |error: &&ApiError| !is_temporary(error) && error.kind != ErrorKind::TimedOut;
    if let Some(error) = response.extensions().get::<ApiError>().filter(is_final) {
        api.metrics.count_ingest_refusal();
        api.ingest_refusals
            .record(access.application().map(|application| application.name.clone()), &error.message);
    }
    response
}

/// The handshake before a sender's first delivery (CloudEvents webhook specification § 4.2).
async fn allow_deliveries(
    context: RequestContext,
    query: Query,
    headers: HeaderMap,
) -> Result<HeaderMap, ApiError> {
    context.access.check_write(query.text(&REGISTER))?;
    let mut allowed = HeaderMap::from_iter([(header::ALLOW, HeaderValue::from_static("OPTIONS, POST"))]);
    if let Some(origin) = headers.get("webhook-request-origin") {
        allowed.insert("webhook-allowed-origin", origin.clone());
        allowed.insert("webhook-allowed-rate", HeaderValue::from_static("*"));
    }
    Ok(allowed)
}

async fn ingest(
    context: RequestContext,
    query: Query,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, ApiError> {
    let register = query.text(&REGISTER).to_owned();
    context.access.check_write(&register)?;
    let wait_ms = Some(query.number(&WAIT)).filter(|wait_ms| *wait_ms > 0).unwrap_or(WAIT_MS_DEFAULT);
    let destination = Destination {
        register: register.clone(),
        level: AckLevel::parse(&context.node, query.given(&ACK), wait_ms)?,
        privacy: if query.flag(&PRIVATE) { Privacy::Required } else { Privacy::Optional },
        submitted: read_caller_time(&headers),
    };
    let format = BodyFormat::detect(&headers)?;
    let is_compressed = gzip::is_compressed(&headers)?;
    let expects_event = expects_event_in_reply(&headers);
    let kept_headers =
        read_kept_headers(&headers, query.values(&KEEP_HEADER).chain(query.given(&KEY_HEADER)))?;
    let idempotency_key = match query.given(&KEY_HEADER) {
        Some(name) => read_key_header(&headers, name, &register)?,
        None => read_key(&headers)?.to_owned(),
    };
    let given_headers = parse_headers(&query)?;
    let posted = Posted { register, http_headers: headers, kept_headers, given_headers, idempotency_key };
    context.access.admit_submission()?;
    let body = read_body(&context.body_budget, &context.access, &posted.http_headers, body).await?;
    let request = ArrivedRequest { destination, format, is_compressed, posted, body };
    // In a task of its own, so that a sender that hangs up does not leave a part of its messages stored.
    let summary = tokio::spawn(request.store(context)).await.map_err(|_| stopped())??;
    let status = match (summary.pending, summary.stored) {
        (1.., _) => StatusCode::ACCEPTED,
        (0, 0) => StatusCode::OK,
        (0, 1..) => StatusCode::CREATED,
    };
    Ok(if expects_event { status.into_response() } else { (status, Json(summary)).into_response() })
}

/// Whether the sender takes the body of the response for a further event, and any other body for a failure
/// (Knative's data plane contract, "Derived (Reply) Events").
fn expects_event_in_reply(headers: &HeaderMap) -> bool {
    let values = headers.get_all("prefer").into_iter().filter_map(|value| value.to_str().ok());
    values
        .flat_map(|value| value.split(','))
        .any(|preference| preference.trim().eq_ignore_ascii_case("reply"))
}

fn stopped() -> ApiError {
    ApiError::new(ErrorKind::Unavailable, "the peer is stopping: send the request again")
}

/// A request whose body is complete.
struct ArrivedRequest {
    destination: Destination,
    format: BodyFormat,
    is_compressed: bool,
    posted: Posted,
    body: BufferedBody,
}

impl ArrivedRequest {
    async fn store(self, context: RequestContext) -> Result<BulkSummary, ApiError> {
        let Self { destination, format, is_compressed, posted, mut body } = self;
        let decompressed =
            is_compressed.then(|| context.body_budget.start(&context.access, None)).transpose()?;
        let splitting = tokio::task::spawn_blocking(move || {
            if let Some(output) = decompressed {
                body = gzip::decompress(&body.bytes, output)?;
            }
            let messages = format.split(&posted, std::mem::take(&mut body.bytes))?;
            Ok::<_, ApiError>((messages, body))
        });
        // The emptied body keeps its share of the budget, which covers the messages until they are durable.
        let (messages, _budget) = splitting.await.map_err(|_| stopped())??;
        let mut messages = messages.peekable();
        if let Some(event) = messages.peek().filter(|_| format.is_single_event())
            && let Some(first) = read_first_id(&event.headers)
            && is_repeated(&context, first, destination.register.clone(), event.body.clone()).await?
        {
            return Ok(BulkSummary::of_duplicate(first));
        }
        submit_all(&context, destination, Box::new(messages)).await
    }
}
