//! The client for Sorcha's Tenant Service, which issues the bridge's token and checks those of callers. It
//! takes 100 requests a minute.

use std::time::{Duration, Instant};

use http::{HeaderValue, Method, StatusCode};
use serde::Deserialize;
use tokio::sync::Mutex;

use super::http_client::{Answer, HttpClient, JSON, ServiceError};
use super::version::SorchaVersion;
use crate::config::Services;

const SERVICE: &str = "the Tenant Service";
const TOKEN_PATH: &str = "/api/service-auth/token";
/// Later versions of Sorcha issue the tokens of services here, and answer 400 at the other path.
const LATER_TOKEN_PATH: &str = "/api/internal/service-auth/token";
/// A token is renewed this long before it ends, as Sorcha's services do.
const TOKEN_RENEWED_BEFORE: Duration = Duration::from_secs(300);
/// Least time between two requests for a token.
const REQUEST_INTERVAL_MIN: Duration = Duration::from_secs(2);

/// The result of the last request for a token.
struct TokenRequest {
    at: Instant,
    /// The `Authorization` header, and when to renew it.
    result: Result<(HeaderValue, Instant), ServiceError>,
}

/// Sends requests to any of the services with the bridge's token.
pub(crate) struct TokenClient {
    pub(super) http: HttpClient,
    pub(super) config: Services,
    pub(super) version: SorchaVersion,
    requested: Mutex<Option<TokenRequest>>,
}

impl TokenClient {
    pub(super) fn new(config: Services) -> Self {
        Self {
            http: HttpClient::new(),
            config,
            version: SorchaVersion::default(),
            requested: Mutex::new(None),
        }
    }

    /// Sends JSON, once more with a new token if the old one is refused.
    pub(super) async fn send(
        &self,
        method: Method,
        url: &str,
        body: Option<bytes::Bytes>,
    ) -> Result<Answer, ServiceError> {
        let body = body.map(|body| (JSON, body));
        let token = self.token(None).await?;
        let answer = self.http.send(method.clone(), url, Some(&token), body.clone()).await?;
        if answer.status != StatusCode::UNAUTHORIZED {
            return Ok(answer);
        }
        let token = self.token(Some(&token)).await?;
        Ok(self.http.send(method, url, Some(&token), body).await?)
    }

    /// What the Tenant Service knows of a caller's token.
    pub(super) async fn introspect<T: serde::de::DeserializeOwned>(
        &self,
        token: &str,
    ) -> Result<T, ServiceError> {
        let path = "/api/auth/token/introspect";
        let body = serde_json::json!({ "token": token }).to_string();
        let answer =
            self.send(Method::POST, &format!("{}{path}", self.config.tenant), Some(body.into())).await?;
        answer.successful(SERVICE, &format!("POST {path}"))?.parse(SERVICE, path)
    }

    async fn token(&self, refused: Option<&HeaderValue>) -> Result<HeaderValue, ServiceError> {
        let mut requested = self.requested.lock().await;
        let is_usable = |last: &&TokenRequest| {
            let is_good =
                |(token, renewal): &(_, Instant)| Some(token) != refused && Instant::now() < *renewal;
            last.at.elapsed() < REQUEST_INTERVAL_MIN || last.result.as_ref().is_ok_and(is_good)
        };
        if let Some(last) = requested.as_ref().filter(is_usable) {
            return last.result.clone().map(|(token, _)| token);
        }
        let result = self.request_token().await;
        *requested = Some(TokenRequest { at: Instant::now(), result: result.clone() });
        result.map(|(token, _)| token)
    }

    async fn request_token(&self) -> Result<(HeaderValue, Instant), ServiceError> {
        #[derive(Deserialize)]
        struct Issued {
            access_token: String,
            expires_in: u32,
        }
        let mut path = TOKEN_PATH;
        let mut answer = self.post_credentials(TOKEN_PATH).await?;
        if matches!(answer.status, StatusCode::BAD_REQUEST | StatusCode::NOT_FOUND) {
            let later = self.post_credentials(LATER_TOKEN_PATH).await?;
            if later.status.is_success() {
                self.version.mark_later("it issues tokens at another route");
            }
            if later.status != StatusCode::NOT_FOUND {
                path = LATER_TOKEN_PATH;
                answer = later;
            }
        }
        if answer.status == StatusCode::UNAUTHORIZED {
            return Err(ServiceError::Credentials(self.config.client_id.clone()));
        }
        let issued: Issued = answer.successful(SERVICE, &format!("POST {path}"))?.parse(SERVICE, path)?;
        let mut header =
            HeaderValue::try_from(format!("Bearer {}", issued.access_token)).map_err(|error| {
                ServiceError::Unreadable {
                    service: SERVICE,
                    request: path.to_owned(),
                    error: error.to_string(),
                }
            })?;
        header.set_sensitive(true);
        let lifetime = Duration::from_secs(issued.expires_in.into());
        Ok((header, Instant::now() + lifetime.saturating_sub(TOKEN_RENEWED_BEFORE).max(lifetime / 2)))
    }

    async fn post_credentials(&self, path: &str) -> Result<Answer, ServiceError> {
        let Services { tenant, client_id, client_secret, .. } = &self.config;
        let form = [
            ("grant_type", "client_credentials"),
            ("client_id", client_id),
            ("client_secret", client_secret),
        ];
        let form =
            ("application/x-www-form-urlencoded", serde_urlencoded::to_string(form).expect("texts").into());
        Ok(self.http.send(Method::POST, &format!("{tenant}{path}"), None, Some(form)).await?)
    }
}
