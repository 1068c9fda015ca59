//! The route that searches stored transactions.
//!
//! It uses POST although it changes nothing. A browser sends a GET from a page of another origin without an
//! `Origin` header, and that page could tell from the time of the response whether a text was found.

use axum::Json;
use sorcha_proto::v1;

use crate::auth::access::Permission;
use crate::context::RequestContext;
use crate::error::JsonResult;
use crate::rest::parameters::{Parameter, TEXT, ValueType, number};
use crate::rest::query::Query;
use crate::rest::route::Route;
use crate::rest::routes::subscribe::{REGISTER, REGISTER_PATTERN};
use crate::transactions::search::{self, MATCHES_DEFAULT, MATCHES_MAX, TERM_CHARS_MAX, TERMS_MAX};

const TERM: ValueType = ValueType::Text { min: 1, max: TERM_CHARS_MAX as u64, default: None };

const WANTED_TEXT: Parameter = Parameter::query("text", TERM)
    .description("Each must occur in the body or in the value of a header, in any letter case")
    .repeated(TERMS_MAX);
const HEADER: Parameter = Parameter::query("header", TERM)
    .description("`NAME:VALUE` for a header with exactly this value, or `NAME` for one with any value")
    .repeated(TERMS_MAX);
const FROM: Parameter = Parameter::query("from", TEXT)
    .description("Only transactions that were published at this time or later (RFC 3339)");
const UNTIL: Parameter = Parameter::query("until", TEXT)
    .description("Only transactions that were published before this time (RFC 3339)");
const OLDEST_FIRST: Parameter = Parameter::query("oldestFirst", ValueType::Boolean { default: false })
    .description("By default those that arrived last come first");
const START: Parameter = Parameter::query("start", number(0, u64::MAX, Some(0)))
    .description("`next` of the previous response; 0: begin the search");
const LIMIT: Parameter =
    Parameter::query("limit", number(1, MATCHES_MAX as u64, Some(MATCHES_DEFAULT as u64)))
        .description("Maximum number of matches in the response");

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::post("/v1/search", "searchTransactions", Permission::Application, search_transactions)
            .on_dashboard()
            .summary("Search transactions by text, header and time")
            .description("Scans for a fraction of a second, and returns the matches so far. Repeat the request with `start` set to the response's `next` until that is 0. To cancel the search, stop asking. Only the registers that the caller may read are searched.")
            .schema::<v1::SearchResponse>()
            .parameters(&[WANTED_TEXT, HEADER, REGISTER, REGISTER_PATTERN, FROM, UNTIL, OLDEST_FIRST, START, LIMIT])
            .errors(&[429])
            .example("curl -X POST 'http://HOST/v1/search?register=R&text=1001'"),
    ]
}

async fn search_transactions(context: RequestContext, query: Query) -> JsonResult<v1::SearchResponse> {
    let request = v1::SearchRequest {
        texts: query.texts(&WANTED_TEXT),
        headers: query.texts(&HEADER),
        registers: query.texts(&REGISTER),
        register_patterns: query.texts(&REGISTER_PATTERN),
        from_unix_ms: query.time(&FROM)?.unwrap_or(0),
        until_unix_ms: query.time(&UNTIL)?,
        oldest_first: query.flag(&OLDEST_FIRST),
        start: query.number(&START),
        limit: query.number(&LIMIT) as u32,
    };
    Ok(Json(search::search(&context, request).await?))
}
