//! The route that waits for the holders of submitted transactions.

use axum::Json;
use axum::body::Body;
use http::HeaderMap;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use sorcha_peer_core::types::TxId;

use crate::auth::access::Permission;
use crate::context::RequestContext;
use crate::error::ApiError;
use crate::publish::holders::{self, HolderCount};
use crate::publish::submit::failover_headers;
use crate::rest::extractors::{parse_json, parse_listed_id};
use crate::rest::query::Query;
use crate::rest::route::Route;
use crate::rest::routes::submit::{ACK, WAIT, read_body, read_level};
use crate::rest::submissions_json::SUBMISSIONS_MAX;

/// Twice the digits of the most ids. Checked before parsing, because tiny items take far more memory than their text.
const LIST_BYTES_MAX: usize = 128 * SUBMISSIONS_MAX;

/// Transactions that were submitted earlier.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct SubmittedIds {
    /// At most 1,000, each with all 64 digits.
    ids: Vec<String>,
}

/// The holders of many transactions.
#[derive(Debug, Serialize, JsonSchema)]
struct HolderCounts {
    /// One for each id, in order.
    results: Vec<HolderCount>,
}

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::post("/v1/holders", "awaitHolders", Permission::Application, await_holders)
            .summary("Wait longer for the holders of submitted transactions")
            .description("Waits as a repeated submission does, without the bodies. The status is 404 if this peer lacks one of the transactions, or the caller may not write its register. In both cases, submit the transactions again with their keys.")
            .json_body::<SubmittedIds>()
            .schema::<HolderCounts>()
            .parameters(&[ACK, WAIT])
            .errors(&[404, 408, 413, 429])
            .example(r#"curl --json '{"ids":["ID"]}' 'http://HOST/v1/holders?ack=1&wait=5000'"#),
    ]
}

async fn await_holders(
    context: RequestContext,
    query: Query,
    headers: HeaderMap,
    body: Body,
) -> Result<(HeaderMap, Json<HolderCounts>), ApiError> {
    let level = read_level(&context, &query)?;
    let ids = parse_ids(
        &read_body(&context.body_budget.for_batch(), &context.access, &headers, body).await?.bytes,
    )?;
    let results = holders::await_holders(&context, ids, level).await?;
    let failover = failover_headers(results.iter().any(|count| count.is_stranded));
    Ok((failover, Json(HolderCounts { results })))
}

fn parse_ids(body: &[u8]) -> Result<Vec<TxId>, ApiError> {
    let too_long =
        || ApiError::invalid("ids", format!("the list is too long: send at most {SUBMISSIONS_MAX} ids"));
    if body.len() > LIST_BYTES_MAX {
        return Err(too_long());
    }
    let SubmittedIds { ids } = parse_json(body)?;
    if ids.len() > SUBMISSIONS_MAX {
        return Err(too_long());
    }
    ids.iter().map(|text| parse_listed_id(text)).collect()
}
