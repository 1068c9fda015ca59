//! Serves `GET /v1/subscribe`: a subscription to transactions as server-sent events. The client acknowledges
//! with separate POST requests.
//!
//! Each event has a name and a line of JSON. A client without a cursor resumes with the id of its last event
//! (`Last-Event-ID`), as browsers do by themselves; one with a cursor resumes after its last acknowledgement.

use std::time::Duration;

use axum::response::sse::{self, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use futures::StreamExt;
use http::HeaderMap;
use serde_json::{Value, json};
use sorcha_peer_core::types::bounds::REGISTER_BYTES_MAX;
use sorcha_peer_cursors::delivery::parse_resume_token;
use sorcha_proto::v1::subscribe_open::Start;
use sorcha_proto::v1::{self, SubscribeOpen};
use sorcha_text::{excerpt, parse_time};
use tokio_stream::wrappers::ReceiverStream;

use crate::auth::access::Permission;
use crate::context::RequestContext;
use crate::error::ApiError;
use crate::registers::label_warnings;
use crate::rest::event_json::describe;
use crate::rest::parameters::{Parameter, TEXT, ValueType, text};
use crate::rest::query::Query;
use crate::rest::route::Route;
use crate::subscribe::client_kind::check_subscription_request;
use crate::subscribe::deliveries::OutgoingEvent;
use crate::subscribe::filter::CURSOR_CHARS_MAX;
use crate::subscribe::subscription::{self, SubscriptionRequest};
use crate::transactions::register_filter::FILTER_MAX;

/// Interval of comments on a silent connection, which proxies close after 30 s or more.
const HEARTBEAT: Duration = Duration::from_secs(10);
/// How long clients wait before they reconnect.
const RETRY: Duration = Duration::from_secs(1);

pub(super) const FROM: Parameter = Parameter::query("from", ValueType::Text { min: 1, max: u64::MAX, default: Some("earliest") })
    .description("Start of a new cursor, or of a subscription without one: `earliest`, `latest`, a position to start after, or a time (RFC 3339)");
pub(super) const REGISTER: Parameter = Parameter::query("register", text(usize::MAX, None))
    .description("Only transactions of these registers")
    .repeated(FILTER_MAX);
pub(super) const REGISTER_PATTERN: Parameter = Parameter::query("registerPattern", text(REGISTER_BYTES_MAX, None))
    .description("Only transactions of the registers that match, and of those in `register`. `*` stands for any text. A pattern that begins with a trust domain matches only private registers")
    .repeated(FILTER_MAX);
pub(super) const ORIGIN: Parameter = Parameter::query("origin", TEXT)
    .description("Only transactions that these peers published: SPIFFE URI, name or id")
    .repeated(FILTER_MAX);
pub(super) const BODIES: Parameter =
    Parameter::query("bodies", ValueType::OneOf(&["base64", "none"])).description("`none`: without bodies");
pub(super) const TAKE_OVER: Parameter = Parameter::query("takeOver", ValueType::Boolean { default: false })
    .description("On the port for applications: serve the cursor here, because the peer that status 421 has named cannot be reached");
pub(super) const ERASURES: Parameter = Parameter::query("erasures", ValueType::Boolean { default: false })
    .description("Also send an event `erasure` for each erasure in the registers. It may be repeated");
const CURSOR: Parameter = Parameter::query("cursor", text(CURSOR_CHARS_MAX, Some("")))
    .description("Name of a durable cursor: 1 to 63 characters of `a-z 0-9 . _ -`; empty: no cursor");
const LAST_EVENT_ID: Parameter = Parameter::header("Last-Event-ID", TEXT)
    .description("Without a cursor: continue after the event with this id");

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/v1/subscribe", "subscribe", Permission::Application, subscribe)
            .head(Permission::Public, describe_stream)
            .summary("Subscribe to transactions as server-sent events")
            .description("Events: `open` {cursor, generation, position, and `warning` if an origin or a register seems mistaken}, `transaction` (a Transaction with body in base64, more, late, and idempotencyHash and possibly submittedUnixMs if a retry at another peer may duplicate it), `body` {position, body, more} for further parts of a large body, `caught-up` {position}, `gap` {from, to} for positions whose transactions retention removed, or with `reason` for transactions that the cursor passed under another filter, `origin-gap` {origin, incarnation, fromSequence, toSequence, removed, register} for sequence numbers of an origin that have not arrived in time, `erasure` (an Erasure) with erasures=true, `end` (a Problem) before the peer closes the stream. A client without a cursor continues after the event whose id it sends in Last-Event-ID, a client with a cursor after its last acknowledgement.")
            .responds(200, "text/event-stream")
            .schema::<v1::Transaction>()
            .parameters(&[CURSOR, FROM, REGISTER, REGISTER_PATTERN, ORIGIN, BODIES, ERASURES, TAKE_OVER, LAST_EVENT_ID])
            .errors(&[409, 421, 429])
            .example("curl --no-buffer 'http://HOST/v1/subscribe?cursor=app&register=R'"),
    ]
}

async fn subscribe(context: RequestContext, query: Query, headers: HeaderMap) -> Result<Response, ApiError> {
    let client = check_subscription_request(&headers, !query.text(&CURSOR).is_empty())?;
    let open = parse_open(query.text(&CURSOR), &query)?;
    let resume = headers.get("last-event-id").map(|value| {
        let message = "Last-Event-ID is not an id of this stream: send an id of this stream unchanged, or leave the header out";
        let state = value.to_str().ok().and_then(parse_resume_token);
        state.ok_or_else(|| ApiError::invalid(LAST_EVENT_ID.name, message))
    });
    let resume = resume.transpose()?;
    let cursor = open.cursor.clone();
    let warning = label_warnings::for_subscription(&context, &open);
    let request = SubscriptionRequest { open, resume, requests: None, client };
    let (start, queued, ended) = subscription::start_stream(context, request).await?;
    let mut open = json!({ "cursor": cursor, "generation": start.generation, "position": start.position });
    if let Some(warning) = warning {
        open["warning"] = warning.into();
    }
    let open = named_event("open", &open).retry(RETRY);
    let events = ReceiverStream::new(queued).filter_map(async |outgoing| to_sse(outgoing));
    let end = futures::stream::once(ended).filter_map(async |reason| {
        let error = reason.ok().flatten()?;
        Some(named_event("end", &error.problem()))
    });
    let events = futures::stream::once(std::future::ready(open)).chain(events).chain(end);
    Ok(Sse::new(events.map(Ok::<_, axum::Error>))
        .keep_alive(KeepAlive::new().interval(HEARTBEAT))
        .into_response())
}

/// Answers `HEAD` with the response headers of a subscription, without starting one.
async fn describe_stream(query: Query, headers: HeaderMap) -> Result<Response, ApiError> {
    check_subscription_request(&headers, !query.text(&CURSOR).is_empty())?;
    Ok(Sse::new(futures::stream::empty::<Result<sse::Event, axum::Error>>()).into_response())
}

/// Reads the filter and the start of a subscription from the query.
pub(super) fn parse_open(cursor: &str, query: &Query) -> Result<SubscribeOpen, ApiError> {
    let mut open = SubscribeOpen {
        cursor: cursor.to_owned(),
        registers: query.texts(&REGISTER),
        register_patterns: query.texts(&REGISTER_PATTERN),
        origins: query.texts(&ORIGIN),
        headers_only: query.text(&BODIES) == "none",
        take_over: query.flag(&TAKE_OVER),
        erasures: query.flag(&ERASURES),
        ..SubscribeOpen::default()
    };
    parse_start(query.text(&FROM), &mut open)?;
    Ok(open)
}

/// Sets the start from `earliest`, `latest`, a position or a time.
pub(super) fn parse_start(text: &str, open: &mut SubscribeOpen) -> Result<(), ApiError> {
    let start = match text {
        "earliest" => Start::Earliest,
        "latest" => Start::Latest,
        text if text.bytes().all(|byte| byte.is_ascii_digit()) => {
            open.position = text
                .parse()
                .map_err(|_| ApiError::invalid("from", format!("from {text} is not a valid position")))?;
            Start::Position
        }
        text => {
            let time = parse_time(text).map_err(|_| {
                let shown = excerpt(text);
                ApiError::invalid("from", format!("from '{shown}' is not a valid start: write earliest, latest, a position in digits, or a time such as 2026-01-31T12:00:00Z"))
            })?;
            open.from_unix_ms = u64::try_from(time).unwrap_or(0);
            Start::Time
        }
    };
    open.start = start.into();
    Ok(())
}

fn named_event(name: &str, data: &Value) -> sse::Event {
    sse::Event::default().event(name).data(data.to_string())
}

fn to_sse(outgoing: OutgoingEvent) -> Option<sse::Event> {
    let (name, data) = describe(outgoing.event)?;
    let event = named_event(name, &data);
    Some(if outgoing.token.is_empty() { event } else { event.id(outgoing.token) })
}
