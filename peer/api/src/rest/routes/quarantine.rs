//! Routes for the quarantine.

use axum::Json;
use sorcha_proto::v1;

use crate::auth::access::Permission;
use crate::context::RequestContext;
use crate::error::JsonResult;
use crate::manage::status;
use crate::rest::route::Route;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/v1/quarantine", "listQuarantine", Permission::Admin, list_quarantine)
            .on_dashboard()
            .summary("List transactions in quarantine")
            .description("This peer does not trust their signer, and neither stores nor forwards them. It checks them again when its trusted roots change.")
            .schema::<v1::Quarantine>()
            .example("curl http://HOST/v1/quarantine"),
        Route::post("/v1/quarantine/retry", "retryQuarantine", Permission::Admin, retry_quarantine)
            .summary("Check transactions in quarantine again")
            .schema::<v1::Quarantine>()
            .example("curl --request POST http://HOST/v1/quarantine/retry"),
    ]
}

async fn list_quarantine(context: RequestContext) -> JsonResult<v1::Quarantine> {
    Ok(Json(status::quarantine(&context.node, false).await?))
}

async fn retry_quarantine(context: RequestContext) -> JsonResult<v1::Quarantine> {
    Ok(Json(status::quarantine(&context.node, true).await?))
}
