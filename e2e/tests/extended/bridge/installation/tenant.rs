//! The Tenant Service: issues the tokens of one installation, says what a token means, and limits its rate.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use axum::extract::{Request, State};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse as _, Response};
use axum::routing::post;
use axum::{Extension, Json, Router};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::{HeaderMap, StatusCode, Uri};
use ring::hmac;
use serde_json::{Value, json};

use super::docket::unique;
use super::server::{Server, lock};

/// The secret of the client `service-peer`.
pub(crate) const CLIENT_SECRET: &str = "rotated-4c1f9a7e";
/// The organisation of the administrator, and of the registers that tests create.
pub(crate) const ORGANISATION: &str = "00000000-0000-0000-0000-000000000001";
const REQUESTS_PER_MINUTE_MAX: u32 = 100;
const TOKEN_PATH: &str = "/api/service-auth/token";
const LATER_TOKEN_PATH: &str = "/api/internal/service-auth/token";
const TOKEN_SECONDS: i64 = 8 * 3600;

pub(crate) struct TenantService {
    pub(crate) server: Server,
    tokens: Tokens,
    is_later: Arc<AtomicBool>,
}

/// Signs and verifies the tokens of one installation.
#[derive(Clone)]
pub(crate) struct Tokens(hmac::Key);

/// The content of a valid token.
pub(super) struct Claims(Value);

impl Claims {
    pub(super) fn is_service(&self) -> bool {
        self.0["token_type"] == "service"
    }

    pub(super) fn is_service_or_administrator(&self) -> bool {
        self.is_service()
            || self.0["role"].as_array().is_some_and(|roles| roles.contains(&"Administrator".into()))
    }

    pub(super) fn is_service_or_member(&self) -> bool {
        self.is_service() || self.0["org_id"].is_string()
    }
}

impl Tokens {
    /// A new token of the Blueprint Service.
    pub(crate) fn service(&self) -> String {
        self.service_for("service-blueprint", TOKEN_SECONDS)
    }

    /// A token of a service that expires after so many seconds, which may be negative.
    pub(crate) fn service_for(&self, client: &str, seconds: i64) -> String {
        self.sign(json!({ "sub": client, "client_id": client, "token_type": "service" }), seconds)
    }

    pub(crate) fn administrator(&self) -> String {
        self.user(Some(ORGANISATION), &["Administrator"])
    }

    pub(crate) fn user(&self, organisation: Option<&str>, roles: &[&str]) -> String {
        self.sign(
            json!({ "sub": "user", "token_type": "user", "org_id": organisation, "role": roles }),
            TOKEN_SECONDS,
        )
    }

    fn sign(&self, mut claims: Value, seconds: i64) -> String {
        claims["jti"] = unique().into();
        claims["exp"] = (jiff::Timestamp::now().as_second() + seconds).into();
        let parts = [json!({ "alg": "HS256", "typ": "JWT" }), claims];
        let signed = parts.map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
        format!("{signed}.{}", URL_SAFE_NO_PAD.encode(hmac::sign(&self.0, signed.as_bytes())))
    }

    fn verify(&self, token: &str) -> Option<Claims> {
        let (signed, signature) = token.rsplit_once('.')?;
        hmac::verify(&self.0, signed.as_bytes(), &URL_SAFE_NO_PAD.decode(signature).ok()?).ok()?;
        let claims: Value =
            serde_json::from_slice(&URL_SAFE_NO_PAD.decode(signed.split_once('.')?.1).ok()?).ok()?;
        (claims["exp"].as_i64()? > jiff::Timestamp::now().as_second()).then_some(Claims(claims))
    }

    /// 401 without a valid token, and 403 with one of the wrong kind.
    pub(super) fn demand(
        &self,
        headers: &HeaderMap,
        is_allowed: fn(&Claims) -> bool,
    ) -> Result<(), StatusCode> {
        let token =
            headers.get("authorization").and_then(|header| header.to_str().ok()?.strip_prefix("Bearer "));
        let claims = token.and_then(|token| self.verify(token)).ok_or(StatusCode::UNAUTHORIZED)?;
        if is_allowed(&claims) { Ok(()) } else { Err(StatusCode::FORBIDDEN) }
    }
}

impl TenantService {
    pub(super) fn start() -> anyhow::Result<Self> {
        let tokens = Tokens(hmac::Key::new(hmac::HMAC_SHA256, unique().as_bytes()));
        let is_later = Arc::<AtomicBool>::default();
        let routes = Router::new()
            .route(TOKEN_PATH, post(issue_token))
            .route(LATER_TOKEN_PATH, post(issue_token))
            .route_layer(Extension(Arc::clone(&is_later)))
            .route("/api/auth/token/introspect", post(introspect))
            .layer(middleware::from_fn_with_state(Arc::new(Mutex::new((Instant::now(), 0))), limit_rate))
            .with_state(tokens.clone());
        Ok(Self { server: Server::new(routes)?, tokens, is_later })
    }

    pub(super) fn upgrade(&self) {
        self.is_later.store(true, Ordering::Relaxed);
    }

    pub(crate) fn tokens(&self) -> Tokens {
        self.tokens.clone()
    }
}

/// A fixed window: its start, and the requests in it.
async fn limit_rate(
    State(window): State<Arc<Mutex<(Instant, u32)>>>,
    request: Request,
    next: Next,
) -> Response {
    let requests = {
        let mut window = lock(&window);
        if window.0.elapsed() >= Duration::from_secs(60) {
            *window = (Instant::now(), 0);
        }
        window.1 += 1;
        window.1
    };
    if requests > REQUESTS_PER_MINUTE_MAX {
        return StatusCode::TOO_MANY_REQUESTS.into_response();
    }
    next.run(request).await
}

async fn issue_token(
    State(tokens): State<Tokens>,
    Extension(is_later): Extension<Arc<AtomicBool>>,
    uri: Uri,
    form: String,
) -> Result<Json<Value>, StatusCode> {
    match (uri.path(), is_later.load(Ordering::Relaxed)) {
        (TOKEN_PATH, true) => return Err(StatusCode::BAD_REQUEST),
        (LATER_TOKEN_PATH, false) => return Err(StatusCode::NOT_FOUND),
        _ => {}
    }
    let field = |name: &str| form.split('&').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='));
    match ["grant_type", "client_id", "client_secret"].map(field) {
        [Some("client_credentials"), Some(client @ "service-peer"), Some(CLIENT_SECRET)] => Ok(Json(json!({
            "access_token": tokens.service_for(client, TOKEN_SECONDS), "refresh_token": "", "token_type": "Bearer",
            "expires_in": TOKEN_SECONDS, "scope": null,
        }))),
        [Some("client_credentials"), Some(_), Some(_)] => Err(StatusCode::UNAUTHORIZED),
        _ => Err(StatusCode::BAD_REQUEST),
    }
}

async fn introspect(
    State(tokens): State<Tokens>,
    headers: HeaderMap,
    Json(request): Json<Value>,
) -> Result<Json<Value>, StatusCode> {
    tokens.demand(&headers, Claims::is_service)?;
    let claims = tokens.verify(request["token"].as_str().ok_or(StatusCode::BAD_REQUEST)?);
    let claims = claims.map_or_default(|claims| claims.0);
    let roles = claims["role"].as_array().filter(|roles| !roles.is_empty());
    Ok(Json(json!({
        "active": !claims.is_null(), "sub": claims["sub"], "clientId": claims["client_id"], "exp": claims["exp"],
        "jti": claims["jti"], "orgId": claims["org_id"], "roles": roles,
    })))
}
