//! Routes that list problems, and set and end their mutes.

use axum::Json;
use sorcha_proto::v1;

use crate::auth::access::Permission;
use crate::context::RequestContext;
use crate::error::JsonResult;
use crate::mutes::{DURATION_MS_MAX, SUBJECT_CHARS_MAX};
use crate::problems;
use crate::rest::parameters::{Parameter, TEXT, ValueType, millis, text};
use crate::rest::query::Query;
use crate::rest::route::Route;

const HOUR_MS: u64 = 3_600_000;

const ALL: Parameter = Parameter::query("all", ValueType::Boolean { default: false })
    .description("Also ask the other peers of this network, which takes up to a second");
const CODE: Parameter =
    Parameter::query("code", TEXT).description("The code of the problem, such as PeerAway").required();
const SUBJECT: Parameter = Parameter::query("subject", text(SUBJECT_CHARS_MAX, Some("")))
    .description("The subject of the problem; empty: any");
const DURATION: Parameter =
    Parameter::query("duration", millis(DURATION_MS_MAX, HOUR_MS)).description("Length of the mute; not 0");

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/v1/problems", "listProblems", Permission::Admin, list_problems)
            .on_dashboard()
            .summary("List what needs an administrator")
            .description("Each problem has a stable code and a next step. With `all`, a cause that several peers report is listed once.")
            .schema::<v1::Problems>()
            .parameters(&[ALL])
            .example("curl 'http://HOST/v1/problems?all=true'"),
        Route::post("/v1/problems/mutes", "muteProblem", Permission::Admin, mute_problem)
            .on_dashboard()
            .summary("Mute an expected problem for a time")
            .description("A muted problem stays in the list, but does not count for `health`. You can mute a problem before it appears. Mutes outlast restarts.")
            .schema::<v1::Problems>()
            .parameters(&[CODE, SUBJECT, DURATION])
            .errors(&[429])
            .example("curl --request POST 'http://HOST/v1/problems/mutes?code=PeerAway&subject=laptop&duration=8h'"),
        Route::delete("/v1/problems/mutes", "unmuteProblem", Permission::Admin, unmute_problem)
            .on_dashboard()
            .summary("End a mute")
            .description("Ends a mute that was set at this peer. Without `subject`, it ends all mutes of the code.")
            .schema::<v1::Problems>()
            .parameters(&[CODE, SUBJECT])
            .errors(&[404])
            .example("curl --request DELETE 'http://HOST/v1/problems/mutes?code=PeerAway&subject=laptop'"),
    ]
}

async fn list_problems(context: RequestContext, query: Query) -> JsonResult<v1::Problems> {
    Ok(Json(problems::list(&context, query.flag(&ALL)).await?))
}

async fn mute_problem(context: RequestContext, query: Query) -> JsonResult<v1::Problems> {
    let code = query.text(&CODE);
    let subject = query.text(&SUBJECT);
    Ok(Json(problems::mute(&context, code, subject, query.number(&DURATION)).await?))
}

async fn unmute_problem(context: RequestContext, query: Query) -> JsonResult<v1::Problems> {
    Ok(Json(problems::unmute(&context, query.text(&CODE), query.text(&SUBJECT)).await?))
}
