//! All routes of the REST API, one file for each resource.
//!
//! To add a route, write its handler in the file of its resource and declare it in that file's `routes`. The
//! router, the OpenAPI document and the reference pages are made from these declarations.

mod bans;
mod cursors;
mod drain;
mod holders;
mod ingest;
mod outbox;
mod ping;
mod problems;
mod quarantine;
mod registers;
mod search;
mod status;
mod submit;
mod submit_many;
mod subscribe;
mod transactions;

use std::sync::LazyLock;

use axum::response::{Html, IntoResponse, Response};
use http::header;

pub(super) use self::ingest::report_refusal;
use crate::auth::access::Permission;
use crate::rest::route::{JSON, Route};
use crate::rest::{openapi, reference_page};

/// Built once, which takes more than 1 MB.
static OPENAPI: LazyLock<String> = LazyLock::new(|| openapi::document(&all()).to_string());
/// Rendered once, because it builds the document too.
static REFERENCE_PAGE: LazyLock<String> = LazyLock::new(|| reference_page::render(&all()));

/// All routes, in the order of the reference page.
pub(crate) fn all() -> Vec<Route> {
    let resources = [
        submit::routes(),
        submit_many::routes(),
        ingest::routes(),
        holders::routes(),
        transactions::routes(),
        search::routes(),
        subscribe::routes(),
        cursors::routes(),
        registers::routes(),
        outbox::routes(),
        ping::routes(),
        bans::routes(),
        quarantine::routes(),
        status::routes(),
        problems::routes(),
        drain::routes(),
        documentation_routes(),
    ];
    resources.into_iter().flatten().collect()
}

fn documentation_routes() -> Vec<Route> {
    vec![
        Route::get("/openapi.json", "getOpenapi", Permission::Public, get_openapi)
            .summary("Get this API as an OpenAPI 3.1 document")
            .example("curl http://HOST/openapi.json"),
        Route::get("/", "getPage", Permission::Public, get_reference_page)
            .summary("Get this page")
            .responds(200, "text/html")
            .example("curl http://HOST/"),
    ]
}

async fn get_openapi() -> Response {
    ([(header::CONTENT_TYPE, JSON)], OPENAPI.as_str()).into_response()
}

async fn get_reference_page() -> Response {
    let headers = [
        (
            header::CONTENT_SECURITY_POLICY,
            "default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'none'",
        ),
        (header::REFERRER_POLICY, "no-referrer"),
    ];
    (headers, Html(REFERENCE_PAGE.as_str())).into_response()
}
