//! Routes that read stored transactions.

use axum::Json;
use axum::body::Body;
use axum::response::Response;
use http::{HeaderValue, header};
use sorcha_peer_core::types::bounds::REGISTER_BYTES_MAX;
use sorcha_proto::v1;
use sorcha_settings::HOLDERS_MAX;

use crate::auth::access::Permission;
use crate::context::RequestContext;
use crate::error::{ApiError, JsonResult};
use crate::publish::ack_level::WAIT_MS_MAX;
use crate::rest::parameters::{Parameter, TEXT, ValueType, millis, number, text};
use crate::rest::query::Query;
use crate::rest::route::Route;
use crate::store_reads::{BodyReader, check_not_erased, read_store};
use crate::transactions::lookup::{self, IdPrefix};
use crate::transactions::pages::{self, Page};
use crate::transactions::register_filter::{FILTER_MAX, RegisterFilter};
use crate::transactions::trace;
use crate::view;

/// Transactions in one page.
const PAGE_MAX: u64 = 1_000;
const PAGE_DEFAULT: u64 = 100;

const ID: Parameter = Parameter::path("id", ValueType::Pattern("^[0-9a-fA-F]{8,64}$"))
    .description("The transaction id, or a unique prefix of at least 8 digits");
const AFTER: Parameter =
    Parameter::query("after", number(0, u64::MAX, Some(0))).description("Start after this position");
const LIMIT: Parameter = Parameter::query("limit", number(1, PAGE_MAX, Some(PAGE_DEFAULT)))
    .description("Maximum number of transactions");
const LATEST: Parameter = Parameter::query("latest", number(1, PAGE_MAX, None))
    .description("Return this many of the latest transactions, instead of those after a position");
const REGISTER: Parameter = Parameter::query("register", text(REGISTER_BYTES_MAX, None))
    .description("With `latest`: only transactions of these registers")
    .repeated(FILTER_MAX);
const REGISTER_PATTERN: Parameter = Parameter::query("registerPattern", text(REGISTER_BYTES_MAX, None))
    .description("With `latest`: only transactions of the registers that match, as in `/v1/subscribe`")
    .repeated(FILTER_MAX);
const UNTIL: Parameter = Parameter::query("until", TEXT)
    .description("With `latest`: only transactions that arrived before this time (RFC 3339)");
const WANTED: Parameter = Parameter::query("wanted", number(0, HOLDERS_MAX as u64, Some(HOLDERS_MAX as u64)))
    .description("Respond when this many peers hold it; 0: the default");
const HOLDERS_WAIT: Parameter = Parameter::query("wait", millis(WAIT_MS_MAX, 0))
    .description("How long to ask other peers. Without it the response is what this peer knows");
const TRACE_WAIT: Parameter = Parameter::query("wait", millis(u64::MAX, 0))
    .description("How long to ask linked peers whether they hold it; at most an hour");

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/v1/transactions", "listTransactions", Permission::Application, list_transactions)
            .on_dashboard()
            .summary("List transactions in arrival order")
            .description("Returns pages of headers. For the next page, repeat the request with `after` set to the page's `next`. `gaps` lists missing positions: retention removed their transactions, or they are beyond the end of this store. In the second case the page is empty and has a `warning`; `after=0` starts again.")
            .schema::<Page>()
            .parameters(&[AFTER, LIMIT, LATEST, REGISTER, UNTIL, REGISTER_PATTERN])
            .example("curl 'http://HOST/v1/transactions?after=0&limit=10'"),
        Route::get("/v1/transactions/{id}", "getTransaction", Permission::Application, get_transaction)
            .on_dashboard()
            .summary("Get the header of a transaction")
            .schema::<v1::Transaction>()
            .parameters(&[ID])
            .errors(&[404])
            .example("curl http://HOST/v1/transactions/ID"),
        Route::get("/v1/transactions/{id}/body", "getTransactionBody", Permission::Application, get_body)
            .on_dashboard()
            .summary("Get the body of a transaction")
            .description("The response is streamed.")
            .responds(200, "application/octet-stream")
            .parameters(&[ID])
            .errors(&[404])
            .example("curl --output FILE http://HOST/v1/transactions/ID/body"),
        Route::get("/v1/transactions/{id}/holders", "getHolders", Permission::Application, get_holders)
            .on_dashboard()
            .summary("Count the other peers that hold a transaction durably")
            .description("Without `wait` the response is what this peer knows. With `wait` it asks other peers until `wanted` of them hold the transaction or the time is over. The count ends at 64.")
            .schema::<v1::Holders>()
            .parameters(&[ID, WANTED, HOLDERS_WAIT])
            .errors(&[404, 429])
            .example("curl 'http://HOST/v1/transactions/ID/holders?wanted=2&wait=5000'"),
        Route::get("/v1/transactions/{id}/trace", "traceTransaction", Permission::Application, trace_transaction)
            .on_dashboard()
            .summary("Show where a transaction came from, which peers hold it, and which cursors have passed it")
            .description("`way` is `accepted` (submitted at this peer), `pushed` (sent by the peer `from`, `hops` hops from its origin), `repaired` (requested from that peer, or reconciled with it) or `unknown`. With `wait` the peer first asks linked peers whether they hold the transaction.")
            .schema::<v1::Trace>()
            .parameters(&[ID, TRACE_WAIT])
            .errors(&[404, 429])
            .example("curl 'http://HOST/v1/transactions/ID/trace?wait=1000'"),
    ]
}

async fn list_transactions(context: RequestContext, query: Query) -> JsonResult<Page> {
    let after = query.number(&AFTER);
    let limit = query.number(&LIMIT);
    let latest = query.number(&LATEST);
    if latest > 0 && query.given(&AFTER).is_some() {
        return Err(ApiError::invalid("latest", "'latest' and 'after' exclude each other: use one of them"));
    }
    let patterns = query.texts(&REGISTER_PATTERN);
    if latest == 0 && !patterns.is_empty() {
        return Err(ApiError::invalid("latest", "'registerPattern' needs 'latest', such as latest=50"));
    }
    let registers = RegisterFilter::new(&context.node, &context.access, query.texts(&REGISTER), &patterns)?;
    let until_unix_ms = query.time(&UNTIL)?;
    if latest == 0 && (query.given(&REGISTER).is_some() || until_unix_ms.is_some()) {
        return Err(ApiError::invalid("latest", "'register' and 'until' need 'latest', such as latest=50"));
    }
    let page = read_store(context.node.store(), move |store| match latest {
        0 => pages::read_after(store, after, limit as usize, &registers),
        count => pages::read_latest(store, count as usize, &registers, until_unix_ms),
    });
    Ok(Json(page.await?))
}

async fn get_transaction(context: RequestContext, id: IdPrefix) -> JsonResult<v1::Transaction> {
    let (stored, _) = lookup::find_stored_or_returned(&context, &id).await?;
    Ok(Json(view::transaction(&stored)))
}

async fn get_body(context: RequestContext, id: IdPrefix) -> Result<Response, ApiError> {
    let (stored, returned) = lookup::find_stored_or_returned(&context, &id).await?;
    check_not_erased(context.node.store(), &stored)?;
    let bytes = stored.envelope.header().body_bytes;
    let chunks = BodyReader::new(context.node.store().clone(), &stored).into_stream();
    let mut response = Response::new(returned.map_or_else(|| Body::from_stream(chunks), Body::from));
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
    headers.insert(header::CONTENT_LENGTH, bytes.into());
    // Browsers must not render content of other peers as a page.
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert(header::CONTENT_DISPOSITION, HeaderValue::from_static("attachment"));
    Ok(response)
}

async fn get_holders(context: RequestContext, id: IdPrefix, query: Query) -> JsonResult<v1::Holders> {
    let wanted = query.number(&WANTED);
    let wait_ms = query.number(&HOLDERS_WAIT);
    Ok(Json(trace::holders(&context, &id, wanted, wait_ms).await?))
}

async fn trace_transaction(context: RequestContext, id: IdPrefix, query: Query) -> JsonResult<v1::Trace> {
    Ok(Json(trace::trace(&context, &id, query.number(&TRACE_WAIT)).await?))
}
