//! Finds out why a request to a bucket has failed, and tells the administrator the cause and its remedy.

use std::error::Error;
use std::fmt;

use bytes::Bytes;
use http::{HeaderMap, Response, StatusCode, Uri};
use object_store::RetryError;
use sorcha_cli::Failure;

/// How much of a server's text is quoted. Amazon's messages name a user, an action and a resource.
const QUOTED_CHARACTERS_MAX: usize = 400;
/// The codes with which a server refuses the keys themselves.
const CREDENTIAL_CODES: [&str; 4] =
    ["InvalidAccessKeyId", "SignatureDoesNotMatch", "InvalidToken", "ExpiredToken"];
const NAMING_ROOT: &str = "name its root in AWS_CA_BUNDLE, or put it beside the credentials as ca.crt";

fn quote(text: &str) -> String {
    text.trim().chars().take_while(|letter| !letter.is_control()).take(QUOTED_CHARACTERS_MAX).collect()
}

/// A response with an error status, from S3 or from a token service.
#[derive(Debug)]
pub(super) struct ErrorResponse {
    pub(super) status: StatusCode,
    /// Such as `NoSuchKey`. It is empty in the response to HEAD, and if the server does not speak S3.
    pub(super) code: String,
    message: String,
}

impl ErrorResponse {
    /// Returns `None` for a successful response.
    pub(super) fn find(response: &Response<Bytes>) -> Option<Self> {
        let status = response.status();
        (!status.is_success()).then(|| Self::parse(status, &String::from_utf8_lossy(response.body())))
    }

    /// S3 and STS nest the two elements differently, and a proxy sends no XML at all.
    fn parse(status: StatusCode, body: &str) -> Self {
        let element = |tag: &str| {
            let (text, _) = body.split_once(tag)?.1.split_once('<')?;
            Some(quote(&quick_xml::escape::unescape(text).ok()?))
        };
        Self {
            status,
            code: element("<Code>").unwrap_or_default(),
            message: element("<Message>").unwrap_or_default(),
        }
    }

    /// Whether a retry may succeed.
    pub(super) fn is_transient(&self) -> bool {
        matches!(self.status.as_u16(), 408 | 429 | 500 | 502..=504 | 520..) || self.code == "RequestTimeout"
    }

    /// Whether the bucket exists, but not the object, version or setting.
    pub(super) fn is_absent(&self) -> bool {
        self.status == StatusCode::NOT_FOUND && self.code != "NoSuchBucket"
    }

    /// Whether the server rejects this request in particular. Servers answer a lock, and a feature that they
    /// lack, in many ways.
    pub(super) fn is_rejected(&self) -> bool {
        matches!(self.status.as_u16(), 400 | 401 | 403 | 405 | 409 | 501)
            && !self.is_transient()
            && !CREDENTIAL_CODES.contains(&self.code.as_str())
    }

    /// Whether valid credentials lack a right.
    pub(super) fn is_denied(&self) -> bool {
        self.is_rejected() && matches!(self.status.as_u16(), 401 | 403)
    }

    /// Whether the message has this text, which is in lower case.
    pub(super) fn mentions(&self, text: &str) -> bool {
        self.message.to_lowercase().contains(text)
    }
}

impl fmt::Display for ErrorResponse {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.code.as_str(), self.message.as_str()) {
            ("", _) => write!(out, "{}", self.status),
            (code, "") => write!(out, "{code}"),
            (code, message) => write!(out, "{code}: {message}"),
        }
    }
}

/// Where a server redirects to. `object_store` would drop these headers.
#[derive(Debug, Clone)]
pub(super) struct Redirect {
    region: Option<String>,
    host: Option<String>,
}

impl Redirect {
    pub(super) fn from_headers(headers: &HeaderMap) -> Self {
        let header = |name: &str| Some(quote(headers.get(name)?.to_str().ok()?));
        // The rest of the URL may hold a token.
        let host = header("location").and_then(|url| Some(url.parse::<Uri>().ok()?.authority()?.to_string()));
        Self { region: header("x-amz-bucket-region"), host }
    }
}

impl fmt::Display for Redirect {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "the server redirects the request")
    }
}

impl Error for Redirect {}

/// Why a request has failed.
#[derive(Debug)]
pub(super) enum RequestError {
    Response(ErrorResponse),
    Redirect(Redirect),
    /// No valid response has arrived, for this cause.
    Transport(String),
    /// The server's certificate is refused.
    Certificate {
        cause: String,
        advice: &'static str,
    },
    /// The request for a role's temporary keys has failed.
    Role(Box<Self>),
}

impl RequestError {
    /// Finds the cause among an error's sources. The outer errors have URLs and durations, which differ with
    /// each attempt.
    pub(super) fn from_library(error: impl Error + 'static) -> Self {
        let mut cause: &(dyn Error + 'static) = &error;
        loop {
            if let Some(error) = cause.downcast_ref::<RetryError>()
                && let Some(status) = error.status()
            {
                return Self::Response(ErrorResponse::parse(status, error.body().unwrap_or_default()));
            }
            if let Some(redirect) = cause.downcast_ref::<Redirect>() {
                return Self::Redirect(redirect.clone());
            }
            let Some(source) = cause.source() else {
                let cause = quote(&cause.to_string());
                return match sorcha_tls::web::advise(&error, NAMING_ROOT) {
                    Some(advice) => Self::Certificate { cause, advice },
                    None => Self::Transport(cause),
                };
            };
            cause = source;
        }
    }
}

/// What the messages about a bucket name.
#[derive(Debug)]
pub(super) struct ErrorContext {
    pub(super) bucket: String,
    pub(super) server: String,
    pub(super) region: String,
    /// The warning about half of a role's settings.
    pub(super) incomplete_role: Option<String>,
}

impl ErrorContext {
    /// One sentence, which stays the same when the request is repeated. `right` is the right that the request
    /// needs.
    pub(super) fn explain(&self, error: &RequestError, right: &str) -> Failure {
        let Self { bucket, server, .. } = self;
        match error {
            RequestError::Response(response) => self.explain_response(response, right),
            RequestError::Redirect(Redirect { region: Some(region), .. }) if *region != self.region => {
                Failure::Refused(format!("{} to {region}", self.describe_wrong_region()))
            }
            RequestError::Redirect(Redirect { host: Some(host), .. }) => Failure::Unreachable(format!(
                "{server} redirects the requests for bucket {bucket} to {host}: if you trust that server, set AWS_ENDPOINT_URL to it"
            )),
            RequestError::Redirect(_) => Failure::Refused(self.describe_wrong_region()),
            RequestError::Transport(cause) => {
                Failure::Unreachable(format!("{server} does not answer as an S3 server ({cause})"))
            }
            RequestError::Certificate { cause, advice } => {
                Failure::Unreachable(format!("{server} is not trusted ({cause}): {advice}"))
            }
            RequestError::Role(error) => self.explain_role(error),
        }
    }

    fn describe_wrong_region(&self) -> String {
        format!("the bucket {} is not in region {}: set AWS_REGION", self.bucket, self.region)
    }

    fn explain_role(&self, error: &RequestError) -> Failure {
        let describe = |cause: &str, advice: &str| {
            let advice = self.incomplete_role.as_deref().unwrap_or(advice);
            format!("the role for bucket {} cannot be assumed ({cause}): {advice}", self.bucket)
        };
        match error {
            RequestError::Response(response) => Failure::Refused(describe(
                &response.to_string(),
                "check AWS_ROLE_ARN and the role's trust policy",
            )),
            RequestError::Transport(cause) => {
                Failure::Unreachable(describe(cause, "check the token file and AWS_ENDPOINT_URL_STS"))
            }
            RequestError::Certificate { cause, advice } => Failure::Unreachable(describe(cause, advice)),
            _ => Failure::Unreachable(describe("the token service redirects", "set AWS_ENDPOINT_URL_STS")),
        }
    }

    fn explain_response(&self, response: &ErrorResponse, right: &str) -> Failure {
        let Self { bucket, server, .. } = self;
        let failed = format!("{server} fails a request for bucket {bucket}: {response}");
        let is_about_checksum = response.mentions("checksum") || response.code == "NotImplemented";
        match response.code.as_str() {
            "NoSuchBucket" => Failure::Refused(format!(
                "the bucket {bucket} does not exist at {server}: create it, or correct its name"
            )),
            code if CREDENTIAL_CODES.contains(&code) => Failure::Refused(format!(
                "{server} refuses the credentials ({code}): correct AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
            )),
            "RequestTimeTooSkewed" => {
                Failure::Refused(format!("{server} refuses the time of this machine: set its clock"))
            }
            "AuthorizationHeaderMalformed" => Failure::Refused(self.describe_wrong_region()),
            "InvalidObjectState" => Failure::Refused(format!(
                "objects in the bucket {bucket} are archived ({response}): restore them with `aws s3api restore-object`, and remove \
                 the lifecycle rule that archives them"
            )),
            code if code.starts_with("KMS.") || response.mentions("kms:") => Failure::Refused(format!(
                "the KMS key of the bucket {bucket} cannot be used ({response}): check that the key is enabled, and allow \
                 kms:Decrypt and kms:GenerateDataKey on it"
            )),
            "" | "AccessDenied" if response.is_denied() => Failure::Refused(format!(
                "the credentials may not use the bucket {bucket} at {server} ({response}): {}",
                self.incomplete_role.clone().unwrap_or_else(|| format!("allow {right}"))
            )),
            _ if response.is_denied() => Failure::Refused(failed),
            "" => self.explain(&RequestError::Transport(response.to_string()), right),
            _ if response.is_transient() => Failure::Failed(format!("{failed}; try again later")),
            "NotImplemented" | "InvalidArgument" | "InvalidRequest"
                if right == "s3:PutObject" && is_about_checksum && !response.mentions("object lock") =>
            {
                Failure::Failed(format!(
                    "{failed}; if it does not support checksums, set AWS_CHECKSUM_ALGORITHM=none"
                ))
            }
            _ => Failure::Failed(failed),
        }
    }
}
