//! Routes for the outbox.

use axum::Json;
use sorcha_peer_core::types::{NotAnId, TxId};
use sorcha_proto::v1;

use crate::auth::access::Permission;
use crate::context::RequestContext;
use crate::error::{ApiError, JsonResult};
use crate::manage::outbox::{self, IDS_MAX, LISTED_DEFAULT, LISTED_MAX};
use crate::rest::parameters::{Parameter, ValueType, number};
use crate::rest::query::Query;
use crate::rest::route::Route;

const OUTBOX_ID: Parameter = Parameter::query("id", ValueType::Pattern("^[0-9a-fA-F]{64}$"))
    .description(
        "Complete transaction ids; without any: the undeliverable transactions, at most the oldest 512",
    )
    .repeated(IDS_MAX);
const LIMIT: Parameter = Parameter::query("limit", number(1, LISTED_MAX, Some(LISTED_DEFAULT)))
    .description("Maximum number of entries");

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/v1/outbox", "listOutbox", Permission::Admin, list_outbox)
            .on_dashboard()
            .summary("List transactions that no other peer is known to hold")
            .description("The oldest come first. `undeliverable` is the reason why a transaction cannot be delivered; it is empty while the peer is offline or sends the transaction.")
            .schema::<v1::Outbox>()
            .parameters(&[LIMIT])
            .example("curl 'http://HOST/v1/outbox?limit=10'"),
        Route::post("/v1/outbox/retry", "retryOutbox", Permission::Admin, retry_outbox)
            .summary("Send transactions of the outbox to linked peers now")
            .description("Without ids: the undeliverable transactions, at most the oldest 512.")
            .schema::<v1::Outbox>()
            .parameters(&[OUTBOX_ID])
            .errors(&[404])
            .example("curl --request POST 'http://HOST/v1/outbox/retry?id=ID'"),
        Route::post("/v1/outbox/discard", "discardOutbox", Permission::Admin, discard_outbox)
            .summary("Remove transactions from the outbox")
            .description("Without ids: the undeliverable transactions, at most the oldest 512. They stay in the store of this peer, and other peers may still receive them by reconciliation. Those that have returned because this peer was removed as a writer are deleted, and only if their ids are given.")
            .schema::<v1::Outbox>()
            .parameters(&[OUTBOX_ID])
            .errors(&[404])
            .example("curl --request POST 'http://HOST/v1/outbox/discard?id=ID'"),
    ]
}

async fn list_outbox(context: RequestContext, query: Query) -> JsonResult<v1::Outbox> {
    Ok(Json(outbox::list(&context.node, query.number(&LIMIT)).await?))
}

async fn retry_outbox(context: RequestContext, query: Query) -> JsonResult<v1::Outbox> {
    Ok(Json(outbox::retry(&context.node, parse_ids(&query)?).await?))
}

async fn discard_outbox(context: RequestContext, query: Query) -> JsonResult<v1::Outbox> {
    Ok(Json(outbox::discard(&context, parse_ids(&query)?).await?))
}

fn parse_ids(query: &Query) -> Result<Vec<TxId>, ApiError> {
    let id = |text: &str| text.parse().map_err(|wrong: NotAnId| ApiError::invalid("id", wrong.to_string()));
    query.values(&OUTBOX_ID).map(id).collect()
}
