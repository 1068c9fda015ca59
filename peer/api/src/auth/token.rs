//! Authentication of the local API and the admin port: finds a caller's rights from its token. Only a peer
//! with neither `listen.tokenFile` nor `listen.applicationsFile` trusts callers on its own machine.

use std::path::PathBuf;
use std::sync::Arc;

use axum::extract::{ConnectInfo, Request};
use axum::response::Response;
use base64::Engine as _;
use http::{HeaderMap, HeaderValue, StatusCode, header};
use sorcha_peer_node::admin_log::AdminLog;
use sorcha_text::clean_token;
use sorcha_text::file::decode_text_leniently;
use tokio::sync::Mutex;

use crate::auth::access::{Access, refuse_anonymous};
use crate::auth::admin_token::AdminToken;
use crate::auth::applications_file::ApplicationsFile;
use crate::auth::grant::ApplicationSource;
use crate::error::ApiError;
use crate::listen::Caller;

/// The route for standard senders, many of which offer only Basic authentication. Its refusals have no
/// challenge, so that no browser asks for the token and remembers it.
pub(crate) const INGEST_PATH: &str = "/v1/ingest";

/// Authenticates callers.
#[derive(Debug, Clone, Default)]
pub struct ApiAuth {
    admin_token: Option<Arc<AdminToken>>,
    applications: Option<ApplicationSource>,
    is_open: bool,
}

impl ApiAuth {
    /// Requires the token in this file. Without a file, callers on this machine have all rights.
    pub fn new(token_file: Option<PathBuf>) -> Self {
        Self { admin_token: token_file.map(|file| Arc::new(AdminToken::new(file))), ..Self::default() }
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
    async fn find_access(&self, headers: &HeaderMap) -> Access {
        let Some(presented) = presented_token(headers) else { return Access::Anonymous };
        let presented = decode_text_leniently(&presented);
        let presented = clean_token(&presented);
        if let Some(file) = &self.applications
            && let Ok(grant) = file.authenticate(presented, &Mutex::new(())).await
        {
            return Access::Application(Arc::new(grant));
        }
        match &self.admin_token {
            Some(token) if token.accepts(presented).await => Access::Full,
            _ => Access::Anonymous,
        }
    }

    async fn identify(&self, caller: Caller, headers: &HeaderMap) -> (Caller, Access) {
        if self.admin_token.is_none() && self.applications.is_none() {
            let is_trusted = caller == Caller::Local || self.is_open;
            return if is_trusted { (Caller::Local, Access::Full) } else { (caller, Access::Anonymous) };
        }
        match self.find_access(headers).await {
            Access::Anonymous if caller == Caller::Local => (Caller::Local, Access::Anonymous),
            Access::Anonymous => (Caller::Unauthenticated, Access::Anonymous),
            access => (Caller::Authenticated, access),
        }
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
    let (caller, access) = auth.identify(Caller::of(request.extensions()), request.headers()).await;
    request.extensions_mut().insert(ConnectInfo(caller));
    request.extensions_mut().insert(access);
}

/// The refusal for a caller that is neither on this machine nor has a token.
pub(crate) fn refuse_unauthenticated(request: &Request) -> Option<Response> {
    let is_unknown = matches!(Caller::of(request.extensions()), Caller::Unauthenticated | Caller::Remote);
    is_unknown.then(|| refusal(refuse_anonymous(), request.headers()))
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

    fn require_token(content: &str) -> (ApiAuth, tempfile::NamedTempFile) {
        let file = tempfile::NamedTempFile::new().expect("a temporary file");
        std::fs::write(file.path(), content).expect("written");
        (ApiAuth::new(Some(file.path().to_owned())), file)
    }

    async fn has_all_rights(auth: &ApiAuth, caller: Caller, authorization: &str) -> bool {
        let value = HeaderValue::from_bytes(authorization.as_bytes()).expect("a header value");
        auth.identify(caller, &HeaderMap::from_iter([(header::AUTHORIZATION, value)])).await.1.is_full()
    }

    #[tokio::test]
    async fn every_caller_needs_the_token_in_one_of_both_schemes() {
        let (auth, _file) = require_token("open sesame\n");
        for caller in [Caller::Local, Caller::Remote] {
            for right in ["Bearer open sesame", "bearer open sesame", "Basic YW55Ym9keTpvcGVuIHNlc2FtZQ=="] {
                assert!(has_all_rights(&auth, caller, right).await, "{right}");
            }
            for wrong in ["", "Bearer open", "Bearer", "Basic b3BlbiBzZXNhbWU=", "Basic %", "open sesame"] {
                assert!(!has_all_rights(&auth, caller, wrong).await, "{wrong}");
            }
        }
    }

    #[tokio::test]
    async fn a_token_is_read_as_editors_save_it() {
        let (auth, _file) = require_token("\u{feff}Bearer \u{f6}ffne dich\r\n");
        assert!(has_all_rights(&auth, Caller::Remote, "Bearer \u{f6}ffne dich").await);
    }

    #[tokio::test]
    async fn without_tokens_only_this_machine_has_rights() {
        assert!(has_all_rights(&ApiAuth::default(), Caller::Local, "").await);
        assert!(!has_all_rights(&ApiAuth::default(), Caller::Remote, "Bearer open sesame").await);
        assert!(has_all_rights(&ApiAuth::open_to_all(), Caller::Remote, "").await);
    }
}
