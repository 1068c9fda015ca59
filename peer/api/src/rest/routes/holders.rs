//! The route that waits for the holders of submitted transactions.

use axum::Json;
use axum::body::Body;
use axum::extract::State;
use http::HeaderMap;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use sorcha_peer_core::types::TxId;
use sorcha_text::excerpt;

use crate::auth::access::Permission;
use crate::context::RequestContext;
use crate::error::ApiError;
use crate::publish::ack_level::AckLevel;
use crate::publish::holders;
use crate::publish::submit::stranded_headers;
use crate::rest::extractors::parse_json;
use crate::rest::query::Query;
use crate::rest::route::{ApiState, Route};
use crate::rest::routes::submit::{ACK, WAIT, declared_length, read_body};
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

/// The holders of one transaction.
#[derive(Debug, Serialize, JsonSchema)]
struct HolderCount {
    /// Other peers that are known to hold it durably.
    holders: u32,
    /// Fewer peers than requested held it after `wait`.
    pending: bool,
}

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::post("/v1/holders", "awaitHolders", Permission::Application, await_holders)
            .summary("Wait longer for the holders of submitted transactions")
            .description("Waits as a repeated submission does, without the bodies. The status is 404 if this peer lacks one of the transactions, or the caller may not write its register. Peers before 0.4.0 respond with 404 too. In each case, submit the transactions again with their keys.")
            .json_body::<SubmittedIds>()
            .schema::<HolderCounts>()
            .parameters(&[ACK, WAIT])
            .errors(&[404, 408, 413, 429])
            .example(r#"curl --json '{"ids":["ID"]}' 'http://HOST/v1/holders?ack=1&wait=5000'"#),
    ]
}

async fn await_holders(
    State(api): State<ApiState>,
    context: RequestContext,
    query: Query,
    headers: HeaderMap,
    body: Body,
) -> Result<(HeaderMap, Json<HolderCounts>), ApiError> {
    let level = AckLevel::parse(&context.node, query.given(&ACK), query.number(&WAIT))?;
    let incoming = api.body_budget.start_batch(&context.access, declared_length(&headers))?;
    let ids = parse_ids(&read_body(body, incoming).await?.bytes)?;
    let outcomes = holders::await_holders(&context, &api.holder_waits, ids, level).await?;
    let failover = stranded_headers(outcomes.iter().any(|outcome| outcome.is_stranded));
    let results = outcomes
        .iter()
        .map(|outcome| HolderCount { holders: outcome.holders, pending: outcome.is_pending })
        .collect();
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
    let parse = |text: &String| {
        hex::decode(text).ok().and_then(|bytes| TxId::from_slice(&bytes)).ok_or_else(|| {
            ApiError::invalid(
                "ids",
                format!("'{}' is not an id: write its 64 hexadecimal digits", excerpt(text)),
            )
        })
    };
    ids.iter().map(parse).collect()
}
