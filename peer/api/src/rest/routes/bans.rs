//! Routes that list, set and lift bans.

use axum::Json;
use sorcha_proto::v1;

use crate::auth::access::Permission;
use crate::context::RequestContext;
use crate::error::JsonResult;
use crate::manage::bans::{self, REASON_CHARS_MAX};
use crate::rest::parameters::{Parameter, TEXT, millis, text};
use crate::rest::query::Query;
use crate::rest::route::Route;

const BAN_TARGET: Parameter = Parameter::query("who", TEXT)
    .description("SPIFFE URI, name or id of a peer; an IP address; a network such as 10.0.0.0/8")
    .required();
const REASON: Parameter = Parameter::query("reason", text(REASON_CHARS_MAX, Some("")))
    .description("Free text; the banned peer sees it");
const DURATION: Parameter = Parameter::query("duration", millis(u64::MAX, 0))
    .bare_multiple_of(60_000)
    .description("Length of the ban; 0: until it is lifted");
const UNBAN_TARGET: Parameter =
    Parameter::query("who", TEXT).description("The banned peer or network, as for the ban").required();

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/v1/bans", "listBans", Permission::Admin, list_bans)
            .on_dashboard()
            .summary("List the bans")
            .description("Lists banned peers and IP ranges. `by` is the source of the ban: `evidence` (automatic, after protocol violations), `person` (manual) or `configuration`.")
            .schema::<v1::Bans>()
            .example("curl http://HOST/v1/bans"),
        Route::post("/v1/bans", "ban", Permission::Admin, ban)
            .on_dashboard()
            .summary("Ban a peer or an IP network")
            .description("Closes its links and refuses new ones. Transactions that the banned peer publishes still arrive through other peers. Bans outlast restarts. If the peer cannot save the ban, it returns status 503, but applies the ban and saves it later.")
            .schema::<v1::Bans>()
            .parameters(&[BAN_TARGET, REASON, DURATION])
            .errors(&[429])
            .example("curl --request POST 'http://HOST/v1/bans?who=peer-3&reason=floods&duration=1h'"),
        Route::delete("/v1/bans", "unban", Permission::Admin, unban)
            .on_dashboard()
            .summary("Lift a ban")
            .description("Lifts an automatic or manual ban, and resets the peer's misbehaviour score. A ban from the network's configuration cannot be lifted here, and returns status 409.")
            .schema::<v1::Bans>()
            .parameters(&[UNBAN_TARGET])
            .errors(&[404, 409])
            .example("curl --request DELETE 'http://HOST/v1/bans?who=peer-3'"),
    ]
}

async fn list_bans(context: RequestContext) -> JsonResult<v1::Bans> {
    Ok(Json(bans::list(&context.node).await?))
}

async fn ban(context: RequestContext, query: Query) -> JsonResult<v1::Bans> {
    let target = query.text(&BAN_TARGET);
    let reason = query.text(&REASON);
    Ok(Json(bans::ban(&context, target, reason, query.number(&DURATION)).await?))
}

async fn unban(context: RequestContext, query: Query) -> JsonResult<v1::Bans> {
    Ok(Json(bans::unban(&context, query.text(&UNBAN_TARGET)).await?))
}
