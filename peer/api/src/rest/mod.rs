//! The local API over REST, under `/v1`: the same functions as gRPC's `Node`, for clients that use HTTP and
//! JSON.
//!
//! `routes/` declares the routes with their handlers. This file makes routers of them.

use std::sync::Arc;

use axum::Router;
use axum::extract::Request;
use axum::middleware::from_fn_with_state;
use axum::response::{IntoResponse, Response};
use sorcha_text::excerpt;

use crate::auth::token::INGEST_PATH;
use crate::error::{self, ApiError, ErrorKind};
use crate::state::LocalApi;

mod event_json;
mod extractors;
pub(crate) mod openapi;
mod parameters;
mod query;
pub(crate) mod reference_markdown;
mod reference_page;
pub(crate) mod route;
pub(crate) mod routes;
mod submissions_json;

/// Serves all routes, and refuses everything else.
pub(crate) fn router(api: LocalApi) -> Router {
    let api = Arc::new(api);
    let router = routes::all().into_iter().fold(Router::new(), |router, route| {
        if route.path != INGEST_PATH {
            return route.add_to(router);
        }
        let reporting = from_fn_with_state(Arc::clone(&api), routes::report_refusal);
        router.merge(route.add_to(Router::new()).route_layer(reporting))
    });
    router.fallback(route_not_found).method_not_allowed_fallback(method_not_allowed).with_state(api)
}

/// Serves the routes that the dashboard uses.
pub(crate) fn dashboard_router(api: LocalApi) -> Router {
    let routes = routes::all().into_iter().filter(|route| route.is_on_dashboard);
    routes.fold(Router::new(), |router, route| route.add_to(router)).with_state(Arc::new(api))
}

async fn route_not_found(request: Request) -> Response {
    let path = request.uri().path();
    if error::is_grpc(request.headers()) {
        return tonic::Status::unimplemented(format!("there is no method {path}")).into_http();
    }
    let message = format!("there is no route '{}': / lists the routes", excerpt(path));
    ApiError::new(ErrorKind::NotFound, message).into_response()
}

async fn method_not_allowed(request: Request) -> Response {
    let message =
        format!("{} does not accept {}: / lists the routes", request.uri().path(), request.method());
    ApiError::new(ErrorKind::WrongMethod, message).into_response()
}
