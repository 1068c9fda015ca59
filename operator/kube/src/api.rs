//! Requests for single objects (as JSON) to the API server, with a deadline and classified failures.

use std::time::Duration;

use kube::Client;
use kube::api::{DeleteParams, GetParams, Patch, PatchParams, PostParams};
use kube::core::Request;
use kube::core::params::ValidationDirective;
use serde::de::DeserializeOwned;
use serde_json::Value;
use sorcha_operator_plan::names::MANAGER;
use sorcha_operator_services::enrolment::Refusal;
use sorcha_operator_services::error_chain;

use crate::kind::Kind;

/// Longest wait for a response. A guess: half of the API server's own request timeout.
pub const DEADLINE: Duration = Duration::from_secs(30);

/// Longest time for a request including the waits for the rate limit and after throttling.
pub const REQUEST_DEADLINE: Duration = Duration::from_secs(60);

/// The kind of a failure, which decides how to retry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum ErrorClass {
    /// Another client has changed the object (409): reconcile again at once.
    Conflict,
    /// The API server throttles (429): wait as long as it asks.
    Busy { retry_after_s: Option<u32> },
    /// 5xx, a timeout or no connection: retry with backoff.
    Unavailable,
    /// The request is not accepted as it is (400, 403, 404, 422): report it, and retry rarely.
    Refused,
}

impl ErrorClass {
    /// The value of a metric's label.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Conflict => "conflict",
            Self::Busy { .. } => "busy",
            Self::Unavailable => "unavailable",
            Self::Refused => "refused",
        }
    }
}

/// A failed request; `what` is its verb, kind and name.
#[derive(Debug, Clone, thiserror::Error)]
pub enum ApiError {
    #[error("{what}: {}", status_text(.message, .reason, *.code))]
    Answered { what: String, code: u16, reason: String, message: String, retry_after_s: Option<u32> },
    #[error("{what}: the API server cannot be reached: {why}")]
    Unreachable { what: String, why: String },
    #[error("{what}: no answer from the API server within {} s", within.as_secs())]
    TimedOut { what: String, within: Duration },
}

fn status_text(message: &str, reason: &str, code: u16) -> String {
    if message.is_empty() { format!("the API server answers {code} {reason}") } else { message.to_owned() }
}

impl ApiError {
    /// Converts an error of kube's client.
    pub fn new(what: impl Into<String>, error: kube::Error) -> Self {
        let what = what.into();
        match error {
            kube::Error::Api(status) => {
                let retry_after_s =
                    status.details.as_ref().map(|it| it.retry_after_seconds).filter(|it| *it > 0);
                Self::Answered {
                    what,
                    code: status.code,
                    reason: status.reason,
                    message: status.message,
                    retry_after_s,
                }
            }
            error => Self::Unreachable { what, why: error_chain(&error) },
        }
    }

    /// The kind of the failure.
    pub fn class(&self) -> ErrorClass {
        match self {
            Self::Answered { code: 409, .. } => ErrorClass::Conflict,
            Self::Answered { code: 429, retry_after_s, .. } => {
                ErrorClass::Busy { retry_after_s: *retry_after_s }
            }
            // Some versions answer 500 to an object that does not fit its schema.
            Self::Answered { code: 500.., message, .. }
                if !self.is_undeclared_field()
                    && !message.contains("failed to create typed patch object") =>
            {
                ErrorClass::Unavailable
            }
            Self::Answered { .. } => ErrorClass::Refused,
            Self::Unreachable { .. } | Self::TimedOut { .. } => ErrorClass::Unavailable,
        }
    }

    /// Whether the request had a field that the kind's schema does not have.
    pub fn is_undeclared_field(&self) -> bool {
        matches!(self, Self::Answered { message, .. } if message.contains("field not declared in schema"))
    }

    /// HTTP status; none without a response.
    pub fn code(&self) -> Option<u16> {
        match self {
            Self::Answered { code, .. } => Some(*code),
            Self::Unreachable { .. } | Self::TimedOut { .. } => None,
        }
    }
}

impl From<ApiError> for Refusal {
    fn from(error: ApiError) -> Self {
        Self::ApiServer(error.to_string())
    }
}

/// Waits for a request at most `within`. `what` is its verb, kind and name, for the error.
pub async fn ask<T>(
    what: impl Into<String>,
    within: Duration,
    request: impl Future<Output = kube::Result<T>>,
) -> Result<T, ApiError> {
    match tokio::time::timeout(within, request).await {
        Ok(answer) => answer.map_err(|error| ApiError::new(what, error)),
        Err(_) => Err(ApiError::TimedOut { what: what.into(), within }),
    }
}

/// Turns an error with this status code, which the caller expects, into `None`: 404 for an object that does
/// not exist, 409 for one that another writer has changed or created first.
pub fn none_if_status<T>(code: u16, answer: Result<T, ApiError>) -> Result<Option<T>, ApiError> {
    match answer {
        Err(error) if error.code() == Some(code) => Ok(None),
        answer => answer.map(Some),
    }
}

/// Single objects at the API server.
#[derive(Clone)]
pub struct Objects {
    client: Client,
}

impl Objects {
    /// Sends all requests through this client.
    pub fn new(client: Client) -> Self {
        Self { client }
    }

    /// An object; none if it does not exist.
    pub async fn get(&self, kind: Kind, namespace: &str, name: &str) -> Result<Option<Value>, ApiError> {
        let request = Request::new(kind.collection(namespace)).get(name, &GetParams::default());
        none_if_status(404, self.ask("get", kind, name, request).await)
    }

    /// Server-side apply, which takes ownership of the fields. Returns the resulting object.
    pub async fn apply(&self, kind: Kind, namespace: &str, object: &Value) -> Result<Value, ApiError> {
        self.patch(kind, namespace, object, false).await
    }

    /// Like [`Self::apply`], but changes nothing.
    pub async fn dry_run(&self, kind: Kind, namespace: &str, object: &Value) -> Result<Value, ApiError> {
        self.patch(kind, namespace, object, true).await
    }

    async fn patch(&self, kind: Kind, namespace: &str, object: &Value, dry: bool) -> Result<Value, ApiError> {
        let name = name_of(object);
        let params = PatchParams {
            dry_run: dry,
            force: true,
            field_manager: Some(MANAGER.to_owned()),
            field_validation: Some(ValidationDirective::Strict),
        };
        let request = Request::new(kind.collection(namespace)).patch(name, &params, &Patch::Apply(object));
        self.ask(if dry { "check" } else { "apply" }, kind, name, request).await
    }

    /// Sends a JSON merge patch. Unlike server-side apply, it does not make the fields part of the operator's
    /// applied configuration.
    pub async fn merge(
        &self,
        kind: Kind,
        namespace: &str,
        name: &str,
        change: &Value,
    ) -> Result<Value, ApiError> {
        let params = PatchParams { field_manager: Some(MANAGER.to_owned()), ..PatchParams::default() };
        let request = Request::new(kind.collection(namespace)).patch(name, &params, &Patch::Merge(change));
        self.ask("change", kind, name, request).await
    }

    /// As [`Self::merge`], but the response has only the metadata, and so no keys of a Secret.
    pub async fn merge_metadata(
        &self,
        kind: Kind,
        namespace: &str,
        name: &str,
        change: &Value,
    ) -> Result<Value, ApiError> {
        let params = PatchParams { field_manager: Some(MANAGER.to_owned()), ..PatchParams::default() };
        let request =
            Request::new(kind.collection(namespace)).patch_metadata(name, &params, &Patch::Merge(change));
        self.ask("change", kind, name, request).await
    }

    /// Writes the status subresource, by server-side apply or by merge patch. The API server ignores unknown
    /// fields of a merge patch.
    pub async fn patch_status(
        &self,
        kind: Kind,
        namespace: &str,
        name: &str,
        patch: &Patch<&Value>,
    ) -> Result<Value, ApiError> {
        let force = matches!(patch, Patch::Apply(_));
        let params = PatchParams { force, ..PatchParams::apply(MANAGER) };
        let collection = Request::new(kind.collection(namespace));
        let request = collection.patch_subresource("status", name, &params, patch);
        self.ask(if force { "apply the status of" } else { "change the status of" }, kind, name, request)
            .await
    }

    /// Creates an object. Fails if it exists.
    pub async fn create(&self, kind: Kind, namespace: &str, object: &Value) -> Result<Value, ApiError> {
        let params = PostParams { field_manager: Some(MANAGER.to_owned()), ..PostParams::default() };
        let body = serde_json::to_vec(object).expect("objects are JSON");
        let request = Request::new(kind.collection(namespace)).create(&params, body);
        self.ask("create", kind, name_of(object), request).await
    }

    /// Deletes an object. False if it did not exist.
    pub async fn delete(
        &self,
        kind: Kind,
        namespace: &str,
        name: &str,
        params: &DeleteParams,
    ) -> Result<bool, ApiError> {
        let request = Request::new(kind.collection(namespace)).delete(name, params);
        let deleted = none_if_status(404, self.ask::<Value>("delete", kind, name, request).await)?;
        Ok(deleted.is_some())
    }

    /// Sends any request with a JSON response. `verb`, `kind` and `name` are for the error.
    pub async fn ask<T: DeserializeOwned>(
        &self,
        verb: &str,
        kind: Kind,
        name: &str,
        request: Result<http::Request<Vec<u8>>, kube::core::request::Error>,
    ) -> Result<T, ApiError> {
        let what = format!("{verb} {} {name}", kind.name());
        match request {
            Ok(request) => ask(what, REQUEST_DEADLINE, self.client.request::<T>(request)).await,
            Err(error) => Err(ApiError::new(what, kube::Error::BuildRequest(error))),
        }
    }
}

/// `metadata.name`.
pub fn name_of(object: &Value) -> &str {
    object["metadata"]["name"].as_str().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answered(code: u16, message: &str) -> ApiError {
        ApiError::Answered {
            what: "apply StatefulSet a".to_owned(),
            code,
            reason: "Reason".to_owned(),
            message: message.to_owned(),
            retry_after_s: (code == 429).then_some(7),
        }
    }

    #[test]
    fn every_answer_has_a_class() {
        assert_eq!(answered(409, "").class(), ErrorClass::Conflict);
        assert_eq!(answered(429, "").class(), ErrorClass::Busy { retry_after_s: Some(7) });
        for code in [500, 502, 503, 504] {
            assert_eq!(answered(code, "").class(), ErrorClass::Unavailable);
        }
        for code in [400, 401, 403, 404, 422] {
            assert_eq!(answered(code, "").class(), ErrorClass::Refused);
        }
        let message =
            "failed to create typed patch object (a; apps/v1): .spec.x: field not declared in schema";
        assert_eq!(answered(500, message).class(), ErrorClass::Refused);
        assert_eq!(
            ApiError::TimedOut { what: String::new(), within: DEADLINE }.class(),
            ErrorClass::Unavailable
        );
    }

    #[test]
    fn an_error_names_the_failed_request() {
        assert_eq!(answered(403, "no").to_string(), "apply StatefulSet a: no");
        assert_eq!(answered(503, "").to_string(), "apply StatefulSet a: the API server answers 503 Reason");
    }
}
