//! The declaration of a REST route: its handler, the permission that it needs, its parameters and its
//! documentation.
//!
//! Before the handler runs, the route checks a request in this order: the encoding of the path, the query,
//! the permission.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Path, Request, State};
use axum::handler::Handler;
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::{self, MethodRouter};
use http::Method;
use schemars::{JsonSchema, Schema, SchemaGenerator};

use crate::auth::access::{Access, Permission};
use crate::auth::token;
use crate::rest::parameters::Parameter;
use crate::rest::query::Query;
use crate::state::LocalApi;

/// Media type of most responses.
pub(super) const JSON: &str = "application/json";

/// The state that handlers extract. axum clones it several times for each request.
pub(super) type ApiState = Arc<LocalApi>;

/// Returns the JSON schema of a type.
pub(super) type SchemaFn = fn(&mut SchemaGenerator) -> Schema;

/// What the body of a request holds.
#[derive(Debug, Clone, Copy)]
pub(crate) enum RequestBody {
    /// The handler does not read it.
    Ignored,
    /// Any bytes.
    Binary,
    /// JSON of this schema.
    Json(SchemaFn),
}

/// One route of the REST API.
#[derive(Debug)]
pub(crate) struct Route {
    /// `get`, `post` or `delete`, as OpenAPI writes it.
    pub(crate) method: &'static str,
    pub(crate) path: &'static str,
    /// The `operationId` of OpenAPI. The error for a missing permission names it too.
    pub(crate) id: &'static str,
    pub(crate) permission: Permission,
    /// The same as `permission`, unless `HEAD` has a handler of its own.
    head_permission: Permission,
    handler: MethodRouter<ApiState>,
    pub(super) is_on_dashboard: bool,
    /// Parameters in path, query and headers.
    pub(super) parameters: &'static [Parameter],
    pub(crate) body: RequestBody,
    pub(super) docs: RouteDocs,
}

/// What only the OpenAPI document and the reference pages need of a route.
#[derive(Debug, Default)]
pub(super) struct RouteDocs {
    /// One line.
    pub(super) summary: &'static str,
    /// Details; may be empty.
    pub(super) description: &'static str,
    /// Status of success.
    pub(super) status: u16,
    /// Further statuses with the same body, each with its meaning.
    pub(super) other_successes: &'static [(u16, &'static str)],
    /// Media type of the response; empty: it has no body.
    pub(super) media: &'static str,
    /// Adds the schema of the response to a document, and returns a reference to it.
    pub(super) schema: Option<SchemaFn>,
    /// Error statuses besides those of all routes, and besides 400 for parameters.
    pub(super) errors: &'static [u16],
    /// An example with curl.
    pub(super) example: &'static str,
}

impl Route {
    pub(super) fn get<T: 'static>(
        path: &'static str,
        id: &'static str,
        permission: Permission,
        handler: impl Handler<T, ApiState>,
    ) -> Self {
        Self::new("get", path, id, permission, routing::get(handler))
    }

    pub(super) fn post<T: 'static>(
        path: &'static str,
        id: &'static str,
        permission: Permission,
        handler: impl Handler<T, ApiState>,
    ) -> Self {
        Self::new("post", path, id, permission, routing::post(handler))
    }

    pub(super) fn delete<T: 'static>(
        path: &'static str,
        id: &'static str,
        permission: Permission,
        handler: impl Handler<T, ApiState>,
    ) -> Self {
        Self::new("delete", path, id, permission, routing::delete(handler))
    }

    fn new(
        method: &'static str,
        path: &'static str,
        id: &'static str,
        permission: Permission,
        handler: MethodRouter<ApiState>,
    ) -> Self {
        Self {
            method,
            path,
            id,
            permission,
            head_permission: permission,
            handler,
            is_on_dashboard: false,
            parameters: &[],
            body: RequestBody::Ignored,
            docs: RouteDocs { status: 200, media: JSON, ..RouteDocs::default() },
        }
    }

    /// Serves `HEAD` with another handler than `GET`, whose handler has an effect.
    pub(super) fn head<T: 'static>(self, permission: Permission, handler: impl Handler<T, ApiState>) -> Self {
        Self { head_permission: permission, handler: self.handler.head(handler), ..self }
    }

    /// Serves `OPTIONS` too, after the same checks.
    pub(super) fn options<T: 'static>(self, handler: impl Handler<T, ApiState>) -> Self {
        Self { handler: self.handler.options(handler), ..self }
    }

    /// Serves the route on the admin port too, for the dashboard. Such a route takes over no subscription, and changes nothing but bans,
    /// mutes and parked transactions.
    pub(super) fn on_dashboard(self) -> Self {
        Self { is_on_dashboard: true, ..self }
    }

    /// A query with other parameters is refused. A route without query parameters ignores the query.
    pub(super) fn parameters(self, parameters: &'static [Parameter]) -> Self {
        Self { parameters, ..self }
    }

    pub(super) fn binary_body(self) -> Self {
        Self { body: RequestBody::Binary, ..self }
    }

    pub(super) fn json_body<T: JsonSchema>(self) -> Self {
        Self { body: RequestBody::Json(T::json_schema), ..self }
    }

    pub(super) fn summary(mut self, summary: &'static str) -> Self {
        self.docs.summary = summary;
        self
    }

    pub(super) fn description(mut self, description: &'static str) -> Self {
        self.docs.description = description;
        self
    }

    pub(super) fn also_responds(mut self, other_successes: &'static [(u16, &'static str)]) -> Self {
        self.docs.other_successes = other_successes;
        self
    }

    pub(super) fn errors(mut self, errors: &'static [u16]) -> Self {
        self.docs.errors = errors;
        self
    }

    pub(super) fn example(mut self, example: &'static str) -> Self {
        self.docs.example = example;
        self
    }

    /// Documents another response than JSON with status 200.
    pub(super) fn responds(mut self, status: u16, media: &'static str) -> Self {
        self.docs.status = status;
        self.docs.media = media;
        self
    }

    /// Documents the type of the response, or of each event of a stream.
    pub(super) fn schema<T: JsonSchema>(mut self) -> Self {
        self.docs.schema = Some(SchemaGenerator::subschema_for::<T>);
        self
    }

    /// Adds the handler to a router, behind its checks.
    pub(super) fn add_to(self, router: Router<ApiState>) -> Router<ApiState> {
        let Self { path, id, permission, head_permission, parameters, handler, .. } = self;
        let checks = RouteChecks { id, permission, head_permission, parameters };
        router.route(path, handler.route_layer(from_fn_with_state(checks, check_request)))
    }
}

/// The part of a route that requests are checked against.
#[derive(Debug, Clone, Copy)]
struct RouteChecks {
    id: &'static str,
    permission: Permission,
    head_permission: Permission,
    parameters: &'static [Parameter],
}

/// Extracting `Path` refuses a path that is not UTF-8. The parsed query is left in the request for the handler.
async fn check_request(
    State(checks): State<RouteChecks>,
    _: Path<Vec<(String, String)>>,
    mut request: Request,
    next: Next,
) -> Response {
    let query = match Query::parse(checks.parameters, request.uri().query().unwrap_or_default()) {
        Ok(query) => query,
        Err(error) => return error.into_response(),
    };
    let needed = if request.method() == Method::HEAD { checks.head_permission } else { checks.permission };
    if let Err(error) = Access::of(request.extensions()).check_permission(needed, checks.id) {
        return token::refusal(error, request.headers());
    }
    request.extensions_mut().insert(query);
    next.run(request).await
}
