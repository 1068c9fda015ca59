//! Authentication of the APIs: callers on this machine need none, others the token of `listen.tokenFile`.
//!
//! The file is read for each request from another machine, so that a new token works at once. With
//! `listen.applicationsFile`, callers on this machine need a token too, which decides what they may do.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use axum::extract::{ConnectInfo, Request};
use axum::response::Response;
use base64::Engine as _;
use http::{HeaderMap, HeaderValue, StatusCode, header};
use sha2::{Digest as _, Sha256};
use sorcha_peer_node::admin_log::AdminLog;
use sorcha_text::clean_token;
use sorcha_text::file::decode_text_leniently;
use tokio::sync::Mutex;

use crate::auth::access::Access;
use crate::auth::applications::TOKEN_BYTES_MAX;
use crate::auth::applications_file::ApplicationsFile;
use crate::auth::grant::ApplicationSource;
use crate::error::{ApiError, ErrorKind};
use crate::listen::Caller;

/// The route for standard senders, many of which offer only Basic authentication. Its refusals have no
/// challenge, so that no browser asks for the token and remembers it.
pub(crate) const INGEST_PATH: &str = "/v1/ingest";

/// Authenticates callers.
#[derive(Debug, Clone, Default)]
pub struct ApiAuth {
    token_file: Option<Arc<Path>>,
    applications: Option<ApplicationSource>,
    is_open: bool,
}

impl ApiAuth {
    /// Accepts the token in this file. Without a file only this machine has access.
    pub fn new(token_file: Option<PathBuf>) -> Self {
        Self { token_file: token_file.map(Into::into), applications: None, is_open: false }
    }

    /// Treats callers on other machines like those on this machine, which need no token. Only for
    /// `sorcha-peer dev --listen`.
    pub fn open_to_all() -> Self {
        Self { is_open: true, ..Self::default() }
    }

    /// With a file of applications, every caller needs a token, and applications have only the rights that
    /// the file gives them. `log` records changes of these rights.
    #[must_use]
    pub fn with_applications(self, file: Option<PathBuf>, log: &AdminLog) -> Self {
        let applications =
            file.map(|file| ApplicationSource::File(Arc::new(ApplicationsFile::new(file, log))));
        Self { applications, ..self }
    }

    pub(crate) fn has_applications(&self) -> bool {
        self.applications.is_some()
    }

    /// The rights that the request's token gives. Applications are checked first, so that a token that is in
    /// both files does not get all rights.
    async fn find_access(&self, file: &ApplicationSource, headers: &HeaderMap) -> Access {
        let Some(presented) = presented_token(headers) else { return Access::Anonymous };
        let presented = decode_text_leniently(&presented);
        if let Ok(grant) = file.authenticate(clean_token(&presented), &Mutex::new(())).await {
            return Access::Application(Arc::new(grant));
        }
        if self.has_token(headers).await { Access::Full } else { Access::Anonymous }
    }

    async fn has_token(&self, headers: &HeaderMap) -> bool {
        let (Some(file), Some(presented)) = (&self.token_file, presented_token(headers)) else {
            return false;
        };
        let token = match tokio::fs::read(file).await {
            Ok(token) if token.len() <= TOKEN_BYTES_MAX => token,
            Ok(_) => {
                tracing::warn!(file = %file.display(), "listen.tokenFile is too long for a token: requests from other machines are refused");
                return false;
            }
            Err(error) => {
                tracing::warn!(file = %file.display(), %error, "listen.tokenFile cannot be read: requests from other machines are refused");
                return false;
            }
        };
        let token = decode_text_leniently(&token);
        let presented = decode_text_leniently(&presented);
        let token = clean_token(&token);
        // Comparing digests takes the same time for every guess.
        !token.is_empty() && Sha256::digest(token) == Sha256::digest(clean_token(&presented))
    }
}

/// The scheme of the header `Authorization`, and the rest.
fn split_authorization(headers: &HeaderMap) -> Option<(&[u8], &[u8])> {
    let value = headers.get(header::AUTHORIZATION)?.as_bytes();
    Some(value.split_at(value.iter().position(|byte| *byte == b' ')?))
}

/// `Authorization: Bearer TOKEN` (RFC 6750).
pub(crate) fn bearer_token(headers: &HeaderMap) -> Option<&[u8]> {
    split_authorization(headers)
        .and_then(|(scheme, rest)| scheme.eq_ignore_ascii_case(b"bearer").then_some(rest))
}

/// A bearer token, or the password of `Basic` (RFC 7617), which browsers ask for.
pub(crate) fn presented_token(headers: &HeaderMap) -> Option<Vec<u8>> {
    if let Some(token) = bearer_token(headers) {
        return Some(token.to_vec());
    }
    let (scheme, rest) = split_authorization(headers)?;
    let pair = base64::engine::general_purpose::STANDARD.decode(rest.trim_ascii()).ok()?;
    let password = pair.iter().position(|byte| *byte == b':')? + 1;
    scheme.eq_ignore_ascii_case(b"basic").then(|| pair[password..].to_vec())
}

/// Checks the token, and sets the [`Caller`] and its rights in the request.
pub(crate) async fn authenticate(auth: &ApiAuth, request: &mut Request) {
    let caller = Caller::of(request.extensions());
    if let Some(file) = &auth.applications {
        let access = auth.find_access(file, request.headers()).await;
        let caller = match access {
            Access::Anonymous if caller == Caller::Local => Caller::Local,
            Access::Anonymous => Caller::Unauthenticated,
            Access::Full | Access::Application(..) => Caller::Authenticated,
        };
        request.extensions_mut().insert(ConnectInfo(caller));
        request.extensions_mut().insert(access);
        return;
    }
    if auth.is_open {
        request.extensions_mut().insert(ConnectInfo(Caller::Local));
    } else if caller == Caller::Remote && auth.token_file.is_some() {
        let is_valid = auth.has_token(request.headers()).await;
        let caller = if is_valid { Caller::Authenticated } else { Caller::Unauthenticated };
        request.extensions_mut().insert(ConnectInfo(caller));
    }
    // Without applications, all callers that a port admits have the same rights. The local API and the
    // dashboard admit by `Caller`; the metrics are open to every machine.
    request.extensions_mut().insert(Access::Full);
}

/// The refusal for a caller that is neither on this machine nor has a token.
pub(crate) fn refuse_unauthenticated(request: &Request) -> Option<Response> {
    let is_unknown = matches!(Caller::of(request.extensions()), Caller::Unauthenticated | Caller::Remote);
    is_unknown.then(|| challenge(request.headers()))
}

/// Refuses a request without a valid token. A browser then asks for a user name, which is ignored, and a
/// password.
pub(crate) fn challenge(request: &HeaderMap) -> Response {
    let message = "requests from another machine need the token in the file that listen.tokenFile names: send it as \
                    `Authorization: Bearer TOKEN` (sorcha-peer --token-file FILE), or as the password in a browser";
    let error =
        ApiError { field: Some("Authorization"), ..ApiError::new(ErrorKind::Unauthenticated, message) };
    refusal(error, request)
}

/// The response for an error, which asks for a token if that is what the request lacks.
pub(crate) fn refusal(error: ApiError, request: &HeaderMap) -> Response {
    let mut response = error.into_response_for(request);
    let scheme = HeaderValue::from_static("Basic realm=\"the token of this Sorcha peer, as password\"");
    // gRPC errors have HTTP status 200, and no browser reads them.
    if response.status() == StatusCode::UNAUTHORIZED {
        response.headers_mut().insert(header::WWW_AUTHENTICATE, scheme);
    }
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_token_is_accepted_in_both_schemes_and_reread_from_its_file() {
        let file = tempfile::NamedTempFile::new().expect("a temporary file");
        let auth = ApiAuth::new(Some(file.path().to_owned()));
        let accepts = async |value: &str| {
            let value = value.parse().expect("a header value");
            auth.has_token(&HeaderMap::from_iter([(header::AUTHORIZATION, value)])).await
        };
        assert!(!accepts("Bearer ").await, "an empty file is no token");
        std::fs::write(file.path(), "open sesame\n").expect("written");
        assert!(accepts("Bearer open sesame").await && accepts("Basic YW55Ym9keTpvcGVuIHNlc2FtZQ==").await);
        for wrong in ["Bearer open", "Bearer", "Basic b3BlbiBzZXNhbWU=", "Basic %", "open sesame"] {
            assert!(!accepts(wrong).await, "{wrong}");
        }
        std::fs::write(file.path(), "\u{feff}Bearer \u{f6}ffne dich\r\n").expect("written");
        let non_ascii = HeaderValue::from_bytes("Bearer \u{f6}ffne dich".as_bytes()).expect("a header value");
        assert!(auth.has_token(&HeaderMap::from_iter([(header::AUTHORIZATION, non_ascii)])).await);
        std::fs::write(file.path(), "another").expect("written");
        assert!(!accepts("Bearer open sesame").await && accepts("bearer another").await);
        std::fs::write(file.path(), vec![b'x'; TOKEN_BYTES_MAX + 1]).expect("written");
        assert!(!accepts(&format!("Bearer {}", "x".repeat(TOKEN_BYTES_MAX + 1))).await);
        assert!(!ApiAuth::default().has_token(&HeaderMap::new()).await);
    }

    #[tokio::test]
    async fn without_applications_authentication_grants_all_rights() {
        for caller in [Caller::Local, Caller::Remote] {
            let mut request = Request::new(axum::body::Body::empty());
            request.extensions_mut().insert(ConnectInfo(caller));
            authenticate(&ApiAuth::default(), &mut request).await;
            assert!(Access::of(request.extensions()).is_full(), "{caller:?}");
        }
    }

    #[tokio::test]
    async fn only_other_machines_need_the_token() {
        use axum::body::Body;

        let file = tempfile::NamedTempFile::new().expect("a temporary file");
        std::fs::write(file.path(), "open sesame").expect("written");
        let answer = async |auth: ApiAuth, caller: Caller, authorization: &str| {
            let request = Request::builder().header(header::AUTHORIZATION, authorization).body(Body::empty());
            let mut request = request.expect("a request");
            request.extensions_mut().insert(ConnectInfo(caller));
            authenticate(&auth, &mut request).await;
            let answer = refuse_unauthenticated(&request).unwrap_or_default();
            (answer.status().as_u16(), answer.headers().contains_key(header::WWW_AUTHENTICATE))
        };
        let auth = || ApiAuth::new(Some(file.path().to_owned()));
        assert_eq!(answer(ApiAuth::default(), Caller::Local, "").await, (200, false));
        assert_eq!(answer(ApiAuth::open_to_all(), Caller::Remote, "").await, (200, false));
        assert_eq!(answer(auth(), Caller::Local, "Bearer wrong").await, (200, false));
        assert_eq!(answer(auth(), Caller::Remote, "Bearer open sesame").await, (200, false));
        assert_eq!(answer(auth(), Caller::Remote, "Bearer wrong").await, (401, true));
        assert_eq!(answer(ApiAuth::default(), Caller::Remote, "Bearer open sesame").await, (401, true));
    }
}
