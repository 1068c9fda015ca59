//! Routes that show the peer and its network: status, peers, members and events.

use axum::Json;
use axum::response::sse::{self, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use futures::StreamExt;
use sorcha_proto::v1;

use crate::auth::access::Permission;
use crate::context::RequestContext;
use crate::error::JsonResult;
use crate::manage::{admin_events, members, status};
use crate::rest::parameters::{Parameter, TEXT, ValueType, number};
use crate::rest::query::Query;
use crate::rest::route::Route;

const RECENT: Parameter = Parameter::query("recent", number(0, u64::MAX, Some(0)))
    .description("Start with this many past events. Events of single transactions are not kept");
const FOLLOW: Parameter = Parameter::query("follow", ValueType::Boolean { default: true })
    .description("`false`: end after the past events");
const RECENT_ACTIONS: Parameter =
    Parameter::query("recent", number(0, u32::MAX as u64, Some(admin_events::LISTED_DEFAULT as u64)))
        .description("List this many of the latest entries");
const KIND: Parameter = Parameter::query("kind", TEXT)
    .description("List only entries whose kind starts with this text, such as `ban`")
    .repeated(admin_events::KINDS_MAX);

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/v1/status", "getStatus", Permission::Public, get_status)
            .on_dashboard()
            .summary("Get the status of the peer")
            .description("`health` is `working`, `failing`, or empty if it is unknown. A caller without administrative rights sees only the codes and severities of `problems`.")
            .schema::<v1::Status>()
            .example("curl http://HOST/v1/status"),
        Route::post("/v1/store/accept-loss", "acceptLoss", Permission::Admin, accept_loss)
            .summary("Accept the loss of damaged transactions")
            .description("Transactions that the disk has lost count as missing until other peers send them again. This call ends that: it clears `damagedMissing` and `damageUncounted` in the status, and deletes nothing.")
            .schema::<v1::AcceptedLoss>()
            .example("curl --request POST http://HOST/v1/store/accept-loss"),
        Route::get("/v1/peers", "listPeers", Permission::Application, list_peers)
            .on_dashboard()
            .summary("List all known peers")
            .schema::<v1::ListPeersResponse>()
            .example("curl http://HOST/v1/peers"),
        Route::get("/v1/members", "listMembers", Permission::Admin, list_members)
            .on_dashboard()
            .summary("List the members of the network, and how far each is behind")
            .description("The peer asks the others for their state, which takes up to a second. In a network without an operator, members stay in the list however long they are away.")
            .schema::<v1::MembersResponse>()
            .example("curl http://HOST/v1/members"),
        Route::get("/v1/events", "watchEvents", Permission::Admin, watch_events)
            .on_dashboard()
            .summary("Follow the events of the peer")
            .description("Server-sent events, each named after its `kind`, with an Event as data. A client that reads too slowly gets `events.missed`.")
            .responds(200, "text/event-stream")
            .schema::<v1::Event>()
            .parameters(&[RECENT, FOLLOW])
            .example("curl --no-buffer http://HOST/v1/events"),
        Route::get("/v1/events/admin", "listAdminEvents", Permission::Admin, list_admin_events)
            .on_dashboard()
            .summary("List administrative actions and their actors")
            .description("The log survives restarts. `actor` is what the peer has verified. `statedUser` is only what the caller has sent in the header `Sorcha-User`.")
            .schema::<v1::AdminEvents>()
            .parameters(&[RECENT_ACTIONS, KIND])
            .example("curl http://HOST/v1/events/admin"),
    ]
}

async fn get_status(context: RequestContext) -> JsonResult<v1::Status> {
    Ok(Json(status::status(&context).await?))
}

async fn accept_loss(context: RequestContext) -> JsonResult<v1::AcceptedLoss> {
    Ok(Json(status::accept_loss(&context).await?))
}

async fn list_peers(context: RequestContext) -> JsonResult<v1::ListPeersResponse> {
    Ok(Json(status::peers(&context).await?))
}

async fn list_members(context: RequestContext) -> JsonResult<v1::MembersResponse> {
    Ok(Json(members::list(&context).await?))
}

async fn watch_events(context: RequestContext, query: Query) -> Response {
    let recent = usize::try_from(query.number(&RECENT)).unwrap_or(usize::MAX);
    let events = status::events(&context, recent, query.flag(&FOLLOW))
        .map(|event| sse::Event::default().event(event.kind.clone()).json_data(event));
    Sse::new(events).keep_alive(KeepAlive::default()).into_response()
}

async fn list_admin_events(context: RequestContext, query: Query) -> JsonResult<v1::AdminEvents> {
    let request = v1::ListAdminEventsRequest {
        recent: Some(query.number(&RECENT_ACTIONS) as u32),
        kinds: query.texts(&KIND),
    };
    Ok(Json(admin_events::list(&context.node, request).await?))
}
