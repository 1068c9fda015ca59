//! Routes for cursors: list, delete, acknowledge, take batches as one of several consumers, and handle parked
//! transactions.

use std::time::Duration;

use axum::Json;
use axum::extract::Path;
use http::StatusCode;
use schemars::JsonSchema;
use serde::Deserialize;
use sorcha_peer_cursors::failover::PARKED_MAX;
use sorcha_peer_cursors::{RetryPolicy, SetAside, Take};
use sorcha_proto::v1;

use crate::auth::access::Permission;
use crate::context::RequestContext;
use crate::error::{ApiError, JsonResult};
use crate::publish::ack_level::WAIT_MS_MAX;
use crate::rest::event_json::{self, BatchJson};
use crate::rest::extractors::JsonBody;
use crate::rest::parameters::{NUMBER, Parameter, TEXT, ValueType, millis, number, text};
use crate::rest::query::Query;
use crate::rest::route::Route;
use crate::rest::routes::subscribe::{
    BODIES, ERASURES, FROM, ORIGIN, REGISTER, REGISTER_PATTERN, TAKE_OVER, parse_open, parse_start,
};
use crate::subscribe::take_request::{
    BACKOFF_MS_DEFAULT, BACKOFF_MS_MAX, BATCH_MAX, BatchResult, LEASE_MS_DEFAULT, LEASE_MS_MAX,
    PARK_AFTER_MAX, SLOTS_MAX, TakeRequest, WORKER_NAME_CHARS_MAX, read_results, read_worker,
};
use crate::subscribe::{batches, cursors, parked};
use crate::transactions::lookup::IdPrefix;

const BATCH_DEFAULT: u64 = 500;
/// Characters of a batch's name: two numbers.
const BATCH_NAME_CHARS_MAX: usize = 41;

const NAME: Parameter = Parameter::path("name", TEXT).description("Name of the cursor");
const POSITION: Parameter =
    Parameter::query("position", NUMBER).description("Position of the last processed delivery").required();
const GENERATION: Parameter = Parameter::query("generation", NUMBER)
    .description("The `generation` value from the subscription's `open` event")
    .required();
const MAX: Parameter = Parameter::query("max", number(0, BATCH_MAX as u64, Some(BATCH_DEFAULT)))
    .description("Maximum number of events; 0 only acknowledges");
const WAIT: Parameter = Parameter::query("wait", millis(WAIT_MS_MAX, 0))
    .description("How long to wait for the first event; at least 50 ms");
const LEASE: Parameter = Parameter::query("lease", millis(LEASE_MS_MAX, LEASE_MS_DEFAULT))
    .bare_multiple_of(1000)
    .description("Time allowed to acknowledge the batch before it goes to another consumer");
const DONE: Parameter = Parameter::query("done", text(BATCH_NAME_CHARS_MAX, Some("")))
    .description("The `batch` value of an earlier response, to acknowledge that batch");
const PROCESSED: Parameter =
    Parameter::query("processed", number(0, BATCH_MAX as u64, Some(BATCH_MAX as u64))).description(
        "Number of events processed, counted from the start of the `done` batch. The remaining events go to the next consumer",
    );
const FAILED: Parameter = Parameter::query("failed", number(0, BATCH_MAX as u64, Some(BATCH_MAX as u64)))
    .description("Number of events that failed, directly after the processed ones. Any later events count as not attempted");
const RESULTS: Parameter = Parameter::query("results", text(BATCH_MAX, Some("")))
    .description("Replaces `processed` and `failed` with one character for each event of the batch: `a` acknowledges it, `f` says that it has failed, and `-` or no character leaves it open");
const ORDERED: Parameter = Parameter::query("ordered", ValueType::Boolean { default: false }).description(
    "Wait until no other batch of the cursor is leased, so that several consumers keep the order",
);
const TO: Parameter =
    Parameter::query("to", TEXT).description("`earliest`, `latest`, or a time (RFC 3339)").required();
const REASON: Parameter = Parameter::query("reason", text(usize::MAX, Some("")))
    .description("Human-readable reason for the failure, truncated to 200 characters");
const PARK_AFTER: Parameter = Parameter::query("parkAfter", number(0, PARK_AFTER_MAX, Some(0))).description(
    "Retry a failed transaction on its own, and park it after this many attempts. With 0, it is retried immediately and indefinitely",
);
const BACKOFF: Parameter = Parameter::query("backoff", millis(BACKOFF_MS_MAX, BACKOFF_MS_DEFAULT))
    .description("With `parkAfter`: the pause after the first failure, which doubles up to a minute");
const WORKER: Parameter = Parameter::query("worker", text(WORKER_NAME_CHARS_MAX, Some(""))).description(
    "Names the consumer, differently for each of its starts. The peer then chooses the size of each batch, up to `max`",
);
const SLOTS: Parameter = Parameter::query("slots", number(1, SLOTS_MAX, Some(1)))
    .description("With `worker`: how many transactions it runs at once");
const FREE: Parameter = Parameter::query("free", number(0, SLOTS_MAX, Some(0)))
    .description("With `worker`: how many of its slots are idle; 0 means all");
const HELD: Parameter = Parameter::query("held", number(0, u32::MAX as u64, Some(0)))
    .description("With `worker`: how many batches it holds and renews, without `done`");
const PROBLEM: Parameter = Parameter::query("problem", text(usize::MAX, Some("")))
    .description("With `worker`: why it cannot begin any work, truncated to 200 characters");
const BATCH: Parameter = Parameter::query("batch", text(BATCH_NAME_CHARS_MAX, None))
    .description("`batch` of an answer to `take`")
    .required();
const PROCESSED_SO_FAR: Parameter = Parameter::query("processed", number(0, BATCH_MAX as u64, Some(0)))
    .description("How many events are processed, counted from the beginning of the batch");
const ID: Parameter = Parameter::query("id", TEXT)
    .description("Id of a transaction, or at least its first 8 digits")
    .repeated(PARKED_MAX);
const ALL: Parameter = Parameter::query("all", ValueType::Boolean { default: false })
    .description("All of them, instead of `id`");

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/v1/cursors", "listCursors", Permission::Application, list_cursors)
            .on_dashboard()
            .summary("List the named cursors")
            .description("`registers`, `registerPatterns` and `allRegisters` say what each cursor reads. A cursor lacks these fields if its registers are unknown, or if the response already has 1 MiB of register names.")
            .schema::<v1::Cursors>()
            .example("curl http://HOST/v1/cursors"),
        Route::get("/v1/cursors/{name}", "getCursor", Permission::Application, get_cursor)
            .summary("Get a cursor")
            .description("At the peer that serves it, `leases` and `workers` say who is working on it.")
            .schema::<v1::Cursor>()
            .parameters(&[NAME])
            .errors(&[404])
            .example("curl http://HOST/v1/cursors/app"),
        Route::delete("/v1/cursors/{name}", "deleteCursor", Permission::Application, delete_cursor)
            .summary("Delete a cursor")
            .description("Ends the subscription that uses it.")
            .responds(204, "")
            .parameters(&[NAME])
            .errors(&[404])
            .example("curl --request DELETE http://HOST/v1/cursors/app"),
        Route::post("/v1/cursors/{name}/ack", "acknowledge", Permission::Application, acknowledge)
            .summary("Acknowledge deliveries of a subscription")
            .description("Marks the delivery at `position` and all earlier ones of this subscription as processed. The response comes when that is durable. If another subscriber has taken over the cursor, the status is 409.")
            .schema::<v1::Cursor>()
            .parameters(&[NAME, POSITION, GENERATION])
            .errors(&[404, 409, 421])
            .example("curl --request POST 'http://HOST/v1/cursors/app/ack?position=7&generation=G'"),
        Route::post("/v1/cursors/{name}/take", "take", Permission::Application, take_batch)
            .summary("Take the next batch of transactions, as one of several consumers of a cursor")
            .description("Each transaction goes to one consumer. A batch that is not acknowledged within `lease` goes to another one. `events` are those of `/v1/subscribe`, without bodies of more than 64 KiB: read these from `/v1/transactions/{id}/body`.")
            .schema::<BatchJson>()
            .parameters(&[NAME, MAX, WAIT, LEASE, DONE, PROCESSED, FAILED, RESULTS, REASON, ORDERED, PARK_AFTER, BACKOFF, WORKER, SLOTS, FREE, HELD, PROBLEM, FROM, REGISTER, REGISTER_PATTERN, ORIGIN, BODIES, ERASURES, TAKE_OVER])
            .errors(&[409, 421, 429])
            .example("curl --request POST 'http://HOST/v1/cursors/app/take?max=100&wait=10s'"),
        Route::post("/v1/cursors/{name}/extend", "extendLease", Permission::Application, extend_lease)
            .summary("Extend the lease of a batch, and acknowledge its first events")
            .description("`lease` counts from now. No batch is leased for more than 12 hours in all.")
            .schema::<v1::LeaseExtension>()
            .parameters(&[NAME, BATCH, LEASE, PROCESSED_SO_FAR, RESULTS, REASON])
            .errors(&[409, 421])
            .example("curl --request POST 'http://HOST/v1/cursors/app/extend?batch=1-1&lease=60s'"),
        Route::post("/v1/cursors/{name}/resume", "resumeLeases", Permission::Application, resume_leases)
            .summary("Keep the batches that a named worker is running, after a failover, a restart or an expired lease")
            .description("Send the parameters of your `take` requests, with `worker`. Each batch that is not `lost` is leased again under its name, so that `extend` and `done` work.")
            .json_body::<ResumeBody>()
            .schema::<v1::Resumption>()
            .parameters(&[NAME, LEASE, ORDERED, PARK_AFTER, BACKOFF, WORKER, SLOTS, FREE, HELD, PROBLEM, FROM, REGISTER, REGISTER_PATTERN, ORIGIN, BODIES, ERASURES, TAKE_OVER])
            .errors(&[409, 421, 429])
            .example(r#"curl --json '{"batches":[{"batch":"1-1","ids":[]}]}' 'http://HOST/v1/cursors/app/resume?worker=w1'"#),
        Route::post("/v1/cursors/{name}/release", "releaseLeases", Permission::Application, release_leases)
            .summary("End all leases of a cursor, so that their transactions go to the next consumers")
            .schema::<v1::Cursor>()
            .parameters(&[NAME])
            .errors(&[404, 421])
            .example("curl --request POST http://HOST/v1/cursors/app/release"),
        Route::get("/v1/cursors/{name}/parked", "listParked", Permission::Application, list_parked)
            .on_dashboard()
            .summary("List the transactions that a cursor has parked because they keep failing")
            .schema::<v1::ParkedTransactions>()
            .parameters(&[NAME])
            .errors(&[404])
            .example("curl http://HOST/v1/cursors/app/parked"),
        Route::post("/v1/cursors/{name}/parked/retry", "retryParked", Permission::Application, retry_parked)
            .on_dashboard()
            .summary("Deliver parked transactions again")
            .description("Without `id`: all. Each stays in the list until a consumer has processed it.")
            .schema::<v1::ParkedTransactions>()
            .parameters(&[NAME, ID])
            .errors(&[404, 409])
            .example("curl --request POST http://HOST/v1/cursors/app/parked/retry"),
        Route::post("/v1/cursors/{name}/parked/drop", "dropParked", Permission::Application, drop_parked)
            .on_dashboard()
            .summary("Drop parked transactions, so that this cursor never delivers them")
            .description("They stay in the store.")
            .schema::<v1::ParkedTransactions>()
            .parameters(&[NAME, ID, ALL])
            .errors(&[404, 409])
            .example("curl --request POST 'http://HOST/v1/cursors/app/parked/drop?all=true'"),
        Route::post("/v1/cursors/{name}/failing/park", "parkFailing", Permission::Application, park_failing)
            .summary("Park transactions that have failed and are being retried")
            .description("A cursor has room for 1,000 parked transactions. `remaining` counts those that are still retried.")
            .schema::<v1::SetAside>()
            .parameters(&[NAME, ID, ALL])
            .errors(&[404, 409, 421])
            .example("curl --request POST 'http://HOST/v1/cursors/app/failing/park?all=true'"),
        Route::post("/v1/cursors/{name}/failing/drop", "dropFailing", Permission::Application, drop_failing)
            .summary("Drop transactions that have failed and are being retried, so that this cursor never delivers them")
            .description("They stay in the store.")
            .schema::<v1::SetAside>()
            .parameters(&[NAME, ID, ALL])
            .errors(&[404, 409, 421])
            .example("curl --request POST 'http://HOST/v1/cursors/app/failing/drop?all=true'"),
        Route::post("/v1/cursors/{name}/move", "moveCursor", Permission::Application, move_cursor)
            .summary("Move a cursor back or forward")
            .description("Ends its leases and its subscription, and keeps its parked transactions. A time refers to the arrival of transactions at this peer.")
            .schema::<v1::Cursor>()
            .parameters(&[NAME, TO])
            .errors(&[404, 421])
            .example("curl --request POST 'http://HOST/v1/cursors/app/move?to=earliest'"),
    ]
}

async fn list_cursors(context: RequestContext) -> JsonResult<v1::Cursors> {
    Ok(Json(cursors::list(&context).await?))
}

async fn get_cursor(context: RequestContext, Path(name): Path<String>) -> JsonResult<v1::Cursor> {
    Ok(Json(cursors::get(&context, &name).await?))
}

async fn delete_cursor(context: RequestContext, Path(name): Path<String>) -> Result<StatusCode, ApiError> {
    cursors::delete(&context, &name).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn acknowledge(
    context: RequestContext,
    Path(name): Path<String>,
    query: Query,
) -> JsonResult<v1::Cursor> {
    let generation = query.number(&GENERATION);
    let position = query.number(&POSITION);
    Ok(Json(cursors::acknowledge(&context, &name, generation, position).await?))
}

async fn take_batch(
    context: RequestContext,
    Path(name): Path<String>,
    query: Query,
) -> JsonResult<BatchJson> {
    let batch = batches::take(&context, parse_take(&name, &query)?).await?;
    // The same on both ports, because clients record it in their databases.
    Ok(Json(event_json::batch(batch, context.access.stored_cursor(&name).replacen('/', ":", 1))))
}

fn parse_take(name: &str, query: &Query) -> Result<TakeRequest, ApiError> {
    let worker = v1::Worker {
        name: query.text(&WORKER).to_owned(),
        slots: query.number(&SLOTS) as u32,
        free: query.number(&FREE) as u32,
        held: query.number(&HELD) as u32,
        problem: query.text(&PROBLEM).to_owned(),
    };
    Ok(TakeRequest {
        open: parse_open(name, query)?,
        take: Take {
            is_ordered: query.flag(&ORDERED),
            max: query.number(&MAX) as usize,
            wait: Duration::from_millis(query.number(&WAIT)),
            lease: Duration::from_millis(query.number(&LEASE)),
            policy: RetryPolicy {
                park_after: query.number(&PARK_AFTER) as u32,
                backoff: Duration::from_millis(query.number(&BACKOFF)),
            },
            worker: read_worker(&worker)?,
        },
        done: BatchResult {
            batch: query.text(&DONE).to_owned(),
            results: read_results(
                query.text(&RESULTS),
                query.number(&PROCESSED) as usize,
                query.number(&FAILED) as usize,
            )?,
            reason: query.text(&REASON).to_owned(),
        },
    })
}

/// What a worker is running.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct ResumeBody {
    /// All batches that the worker holds, at most 4,000.
    batches: Vec<HeldBatchBody>,
}

/// A batch that a worker has got from this peer or from another one.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct HeldBatchBody {
    /// `batch` of an answer to `take`.
    batch: String,
    /// For each event, the transaction's id if the worker has begun it, and otherwise an empty text.
    #[serde(default)]
    ids: Vec<String>,
}

async fn resume_leases(
    context: RequestContext,
    Path(name): Path<String>,
    query: Query,
    JsonBody(body): JsonBody<ResumeBody>,
) -> JsonResult<v1::Resumption> {
    let held: Vec<v1::HeldBatch> =
        body.batches.into_iter().map(|HeldBatchBody { batch, ids }| v1::HeldBatch { batch, ids }).collect();
    Ok(Json(batches::resume(&context, parse_take(&name, &query)?, &held).await?))
}

async fn extend_lease(
    context: RequestContext,
    Path(name): Path<String>,
    query: Query,
) -> JsonResult<v1::LeaseExtension> {
    let done = BatchResult {
        batch: query.text(&BATCH).to_owned(),
        results: read_results(query.text(&RESULTS), query.number(&PROCESSED_SO_FAR) as usize, 0)?,
        reason: query.text(&REASON).to_owned(),
    };
    Ok(Json(batches::extend(&context, &name, done, Duration::from_millis(query.number(&LEASE))).await?))
}

async fn move_cursor(
    context: RequestContext,
    Path(cursor): Path<String>,
    query: Query,
) -> JsonResult<v1::Cursor> {
    let mut open = v1::SubscribeOpen { cursor, ..v1::SubscribeOpen::default() };
    let to = query.text(&TO);
    parse_start(to, &mut open).map_err(|_| {
        let shown = sorcha_text::excerpt(to);
        let message = format!(
            "to '{shown}' is not valid: write earliest, latest, or a time such as 2026-01-31T12:00:00Z"
        );
        ApiError::invalid(TO.name, message)
    })?;
    Ok(Json(cursors::move_to(&context, &open).await?))
}

async fn release_leases(context: RequestContext, Path(name): Path<String>) -> JsonResult<v1::Cursor> {
    Ok(Json(cursors::release(&context, &name).await?))
}

async fn list_parked(
    context: RequestContext,
    Path(name): Path<String>,
) -> JsonResult<v1::ParkedTransactions> {
    Ok(Json(parked::list(&context, &name).await?))
}

fn parse_ids(query: &Query) -> Result<Vec<IdPrefix>, ApiError> {
    query.values(&ID).map(str::parse).collect()
}

async fn retry_parked(
    context: RequestContext,
    Path(name): Path<String>,
    query: Query,
) -> JsonResult<v1::ParkedTransactions> {
    Ok(Json(parked::retry(&context, &name, &parse_ids(&query)?).await?))
}

async fn drop_parked(
    context: RequestContext,
    Path(name): Path<String>,
    query: Query,
) -> JsonResult<v1::ParkedTransactions> {
    Ok(Json(parked::discard(&context, &name, &parse_choice(&query, "drop")?).await?))
}

async fn park_failing(
    context: RequestContext,
    Path(name): Path<String>,
    query: Query,
) -> JsonResult<v1::SetAside> {
    Ok(Json(parked::set_aside(&context, &name, SetAside::Park, &parse_choice(&query, "park")?).await?))
}

async fn drop_failing(
    context: RequestContext,
    Path(name): Path<String>,
    query: Query,
) -> JsonResult<v1::SetAside> {
    Ok(Json(parked::set_aside(&context, &name, SetAside::Drop, &parse_choice(&query, "drop")?).await?))
}

/// The ids of a request that applies to all transactions only if it says so.
fn parse_choice(query: &Query, verb: &str) -> Result<Vec<IdPrefix>, ApiError> {
    let ids = parse_ids(query)?;
    if ids.is_empty() != query.flag(&ALL) {
        let message = format!("name the transactions to {verb}: either with id, or with all=true");
        return Err(ApiError::invalid("id", message));
    }
    Ok(ids)
}
