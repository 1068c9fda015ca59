//! Routes that drain the peer, end a drain, or take the peer out of the network.

use axum::Json;
use http::StatusCode;
use sorcha_proto::v1;

use crate::auth::access::Permission;
use crate::context::RequestContext;
use crate::error::{ApiError, JsonResult};
use crate::manage::drain::{self, DRAIN_WAIT_MS_MAX};
use crate::manage::status;
use crate::rest::parameters::{Parameter, ValueType, millis};
use crate::rest::query::Query;
use crate::rest::route::Route;

const FORCE_LEAVE: Parameter = Parameter::query("force", ValueType::Boolean { default: false }).description(
    "Leave although no other owner of a private register stays; otherwise that is refused with 409",
);
const WAIT: Parameter = Parameter::query("wait", millis(DRAIN_WAIT_MS_MAX, 0))
    .description("How long to wait for the end of the drain");
const LEAVE: Parameter = Parameter::query("leave", ValueType::Boolean { default: false })
    .description("After the drain, other peers forget this one");

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::post("/v1/leave", "leave", Permission::Admin, leave_network)
            .summary("Leave the network permanently")
            .description("Other peers forget this one, and its process ends. The state directory stays, so make sure that your service manager does not restart the peer.")
            .parameters(&[FORCE_LEAVE])
            .responds(202, "")
            .example("curl --request POST http://HOST/v1/leave"),
        Route::post("/v1/drain", "drain", Permission::Admin, drain_peer)
            .summary("Drain the peer: refuse submissions and hand all transactions over to other peers")
            .description("The response comes when linked peers hold every transaction, or after `wait`; repeat the request to continue waiting. With `leave=true` other peers then forget this one. Its process continues in any case. `/v1/resume` or a restart ends the drain.")
            .schema::<v1::DrainResponse>()
            .parameters(&[WAIT, LEAVE, FORCE_LEAVE])
            .example("curl --request POST 'http://HOST/v1/drain?wait=60000'"),
        Route::post("/v1/resume", "resume", Permission::Admin, resume)
            .summary("End a drain")
            .description("The peer accepts submissions again, and joins the network again if it had left.")
            .schema::<v1::Status>()
            .example("curl --request POST http://HOST/v1/resume"),
    ]
}

async fn leave_network(context: RequestContext, query: Query) -> Result<StatusCode, ApiError> {
    drain::leave(&context.node, context.actor(), query.flag(&FORCE_LEAVE)).await?;
    Ok(StatusCode::ACCEPTED)
}

async fn drain_peer(context: RequestContext, query: Query) -> JsonResult<v1::DrainResponse> {
    let request = v1::DrainRequest {
        wait_ms: query.number(&WAIT) as u32,
        leaving: Vec::new(),
        leave: query.flag(&LEAVE),
        force: query.flag(&FORCE_LEAVE),
    };
    Ok(Json(drain::drain(&context.node, context.actor(), request).await?))
}

async fn resume(context: RequestContext) -> JsonResult<v1::Status> {
    drain::resume(&context.node, context.actor()).await?;
    Ok(Json(status::status(&context).await?))
}
