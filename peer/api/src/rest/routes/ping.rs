//! The route that measures the round-trip time to another peer.

use axum::Json;
use sorcha_proto::v1;

use crate::auth::access::Permission;
use crate::context::RequestContext;
use crate::error::JsonResult;
use crate::manage::ping::{self, PONG_MS_DEFAULT, PONG_MS_MAX};
use crate::rest::parameters::{Parameter, TEXT, millis};
use crate::rest::query::Query;
use crate::rest::route::Route;

const PING_TARGET: Parameter =
    Parameter::query("who", TEXT).description("SPIFFE URI, name or id of a peer").required();
const WAIT: Parameter = Parameter::query("wait", millis(PONG_MS_MAX, PONG_MS_DEFAULT))
    .description("Longest wait for the response; 0: the default");

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::post("/v1/ping", "ping", Permission::Admin, ping_peer)
            .on_dashboard()
            .summary("Measure the round-trip time to a peer")
            .description("Uses the existing link. If there is no round-trip time, `reason` says why, for example with the error of the last dial.")
            .schema::<v1::PingResponse>()
            .parameters(&[PING_TARGET, WAIT])
            .errors(&[404])
            .example("curl --request POST 'http://HOST/v1/ping?who=peer-3&wait=1000'"),
    ]
}

async fn ping_peer(context: RequestContext, query: Query) -> JsonResult<v1::PingResponse> {
    Ok(Json(ping::ping(&context.node, query.text(&PING_TARGET), query.number(&WAIT)).await?))
}
