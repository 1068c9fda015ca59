//! A backup in an S3 bucket.

use std::error::Error as _;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::TryStreamExt as _;
use http::{Method, StatusCode};
use object_store::aws::{AmazonS3, AmazonS3ConfigKey, AwsAuthorizer, Checksum};
use object_store::client::{HttpRequestBody, HttpService as _};
use object_store::path::Path;
use object_store::signer::Signer as _;
use object_store::{Error, ObjectStore as _, ObjectStoreExt as _, RetryConfig};
use sorcha_cli::Failure;
use sorcha_text::excerpt;

use super::credentials::Credentials;
use super::deletion::Deletion;
use super::http::Http;
use super::signing::Sha256Provider;

/// A request is repeated so often, and for so long, before the run fails. The writer then tries the whole run again.
const RETRIES_MAX: usize = 4;
const RETRY_TIMEOUT: Duration = Duration::from_secs(15);
/// Versions of one object that are deleted. It has several only if its upload was repeated.
const VERSIONS_MAX: usize = 16;

#[derive(Debug)]
pub(super) struct Bucket {
    store: AmazonS3,
    http: Http,
    name: String,
    /// Empty, or with a slash at its end.
    prefix: String,
    region: String,
    /// For messages.
    server: String,
}

impl Bucket {
    pub(super) fn open(
        name: &str,
        prefix: &str,
        credentials: Option<&std::path::Path>,
    ) -> Result<Self, Failure> {
        let credentials = Credentials::read(credentials)?;
        let (builder, http) = (credentials.to_builder()?, Http::new(credentials.roots_file().as_deref())?);
        let region =
            builder.get_config_value(&AmazonS3ConfigKey::Region).unwrap_or_else(|| "us-east-1".to_owned());
        let server = builder
            .get_config_value(&AmazonS3ConfigKey::Endpoint)
            .unwrap_or_else(|| format!("Amazon S3 in {region}"));
        let store = builder
            .with_bucket_name(name)
            .with_region(&region)
            .with_http_connector(http.clone())
            .with_crypto_provider(Arc::new(Sha256Provider))
            // Buckets with object lock refuse an upload without a checksum.
            .with_checksum_algorithm(Checksum::SHA256)
            .with_disable_bulk_delete(true)
            .with_retry(RetryConfig {
                max_retries: RETRIES_MAX,
                retry_timeout: RETRY_TIMEOUT,
                ..RetryConfig::default()
            })
            .build()
            .map_err(|error| Failure::Usage(format!("the settings for bucket {name} are wrong: {error}")))?;
        let prefix = if prefix.is_empty() { String::new() } else { format!("{prefix}/") };
        Ok(Self { store, http, name: name.to_owned(), prefix, region, server })
    }

    fn key_of(&self, path: &str) -> Result<Path, Failure> {
        Path::parse(format!("{}{path}", self.prefix)).map_err(Failure::usage)
    }

    /// One sentence for each cause, which stays the same when the request is repeated.
    fn explain(&self, error: &Error) -> Failure {
        let Self { name, server, .. } = self;
        let text = error.to_string();
        let code = text
            .split_once("<Code>")
            .and_then(|(_, rest)| rest.split_once("</Code>"))
            .map_or("", |(code, _)| code);
        let is_denied = matches!(error, Error::PermissionDenied { .. } | Error::Unauthenticated { .. })
            || text.contains("403 Forbidden");
        match code {
            "NoSuchBucket" => Failure::Refused(format!(
                "the bucket {name} does not exist at {server}: create it, or correct its name"
            )),
            "InvalidAccessKeyId" | "SignatureDoesNotMatch" | "InvalidToken" | "ExpiredToken" => {
                Failure::Refused(format!(
                    "{server} refuses the credentials ({code}): correct AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
                ))
            }
            "RequestTimeTooSkewed" => {
                Failure::Refused(format!("{server} refuses the time of this machine: set its clock"))
            }
            _ if ["PermanentRedirect", "AuthorizationHeaderMalformed"].contains(&code)
                || text.contains("redirect") =>
            {
                Failure::Refused(format!(
                    "the bucket {name} is not in region {}: set AWS_REGION",
                    self.region
                ))
            }
            _ if is_denied => Failure::Refused(format!(
                "the credentials may not use the bucket {name} at {server}: allow them to list it, and to get and put its objects"
            )),
            "" => {
                let cause = std::iter::successors(error.source(), |error| (*error).source())
                    .last()
                    .map_or_else(|| text.clone(), ToString::to_string);
                let advice = if cause.contains("certificate") {
                    ": name its root in AWS_CA_BUNDLE, or put it beside the credentials as ca.crt"
                } else {
                    ""
                };
                let cause: String = cause.lines().next().unwrap_or_default().chars().take(200).collect();
                Failure::Unreachable(format!("{server} does not answer as an S3 server ({cause}){advice}"))
            }
            code => Failure::Failed(format!("{server} fails a request for bucket {name}: {}", excerpt(code))),
        }
    }

    pub(super) async fn list(&self, folder: &str, mut visit: impl FnMut(&str, u64)) -> Result<(), Failure> {
        let mut objects = self.store.list(Some(&self.key_of(folder)?));
        while let Some(object) = objects.try_next().await.map_err(|error| self.explain(&error))? {
            if let Some(path) = object.location.as_ref().strip_prefix(&self.prefix) {
                visit(path, object.size);
            }
        }
        Ok(())
    }

    pub(super) async fn read(&self, path: &str, bytes_max: u64) -> Result<Option<Bytes>, Failure> {
        match self.store.get_range(&self.key_of(path)?, 0..bytes_max).await {
            Ok(content) => Ok(Some(content)),
            Err(error @ Error::NotFound { .. }) if !error.to_string().contains("NoSuchBucket") => Ok(None),
            // An empty object has no first byte.
            Err(error) if error.to_string().contains("InvalidRange") => Ok(Some(Bytes::new())),
            Err(error) => Err(self.explain(&error)),
        }
    }

    pub(super) async fn write(&self, path: &str, content: Bytes) -> Result<(), Failure> {
        self.store
            .put(&self.key_of(path)?, content.into())
            .await
            .map(drop)
            .map_err(|error| self.explain(&error))
    }

    /// In a bucket with versions a plain deletion only hides the object, also a locked one. So each version is deleted by its id.
    pub(super) async fn delete(&self, path: &str) -> Result<Deletion, Failure> {
        let key = self.key_of(path)?;
        for _ in 0..VERSIONS_MAX {
            let version = match self.store.head(&key).await {
                Ok(object) => object.version,
                Err(Error::NotFound { .. }) => return Ok(Deletion::Deleted),
                Err(error) => return Err(self.explain(&error)),
            };
            match self
                .request_deletion(&key, version.as_deref())
                .await
                .map_err(|error| self.explain(&error))?
            {
                status if status.is_success() && version.is_none() => return Ok(Deletion::Deleted),
                status if status.is_success() || status == StatusCode::NOT_FOUND => {}
                // Servers answer a lock with 400, 403, 405 or 409.
                status if status.is_client_error() && status != StatusCode::TOO_MANY_REQUESTS => break,
                status => {
                    return Err(Failure::Failed(format!(
                        "{} fails to delete from bucket {}: {status}",
                        self.server, self.name
                    )));
                }
            }
        }
        Ok(Deletion::Refused)
    }

    /// `object_store` has no call that deletes a version.
    async fn request_deletion(&self, key: &Path, version: Option<&str>) -> Result<StatusCode, Error> {
        let failed =
            |source: Box<dyn std::error::Error + Send + Sync>| Error::Generic { store: "S3", source };
        let mut url = self.store.signed_url(Method::DELETE, key, RETRY_TIMEOUT).await?;
        url.set_query(None);
        if let Some(version) = version {
            url.query_pairs_mut().append_pair("versionId", version);
        }
        let mut request = http::Request::delete(url.as_str())
            .body(HttpRequestBody::empty())
            .map_err(|error| failed(error.into()))?;
        let credential = self.store.credentials().get_credential().await?;
        AwsAuthorizer::new(&credential, "s3", &self.region)
            .with_crypto(&Sha256Provider)
            .try_authorize(&mut request, None)?;
        Ok(self.http.call(request).await.map_err(|error| failed(error.into()))?.status())
    }
}
