//! A backup in an S3 bucket. This file interprets the responses of different servers, and works around
//! missing rights.

mod client;
mod credentials;
mod error;
mod http;
mod retry;
mod watched;
mod xml;

use std::time::Duration;

use ::http::StatusCode;
use bytes::Bytes;
use object_store::aws::AmazonS3ConfigKey;
use sorcha_cli::Failure;
use sorcha_cli::text::now_unix_ms;

use self::client::S3Client;
pub(super) use self::credentials::Credentials;
use self::error::{ErrorContext, RequestError};
use self::http::Http;
use self::xml::{DefaultRetention, Retention};
use super::storage::{Deletion, LockError, Refusal, Storage, Version, VersionList};

/// How many versions of one object are deleted if they cannot be listed. Guess: it has several only if its
/// upload was repeated.
const UNLISTED_VERSIONS_MAX: usize = 16;
/// The id of a version that was written while versioning was off.
const NULL_VERSION: &str = "null";

/// The objects below a prefix of a bucket.
#[derive(Debug)]
pub(super) struct Bucket {
    client: S3Client,
    context: ErrorContext,
}

impl Bucket {
    pub(super) fn open(name: &str, prefix: &str, credentials: &Credentials) -> Result<Self, Failure> {
        let builder = credentials.to_builder()?.with_bucket_name(name);
        let region =
            builder.get_config_value(&AmazonS3ConfigKey::Region).unwrap_or_else(|| "us-east-1".to_owned());
        let server = builder
            .get_config_value(&AmazonS3ConfigKey::Endpoint)
            .unwrap_or_else(|| format!("Amazon S3 in {region}"));
        let client = S3Client::new(builder, Http::new(credentials.roots_file().as_deref())?, &region, prefix)
            .map_err(|error| Failure::Usage(format!("the settings for bucket {name} are wrong: {error}")))?;
        let incomplete_role = credentials.describe_incomplete_role();
        Ok(Self {
            client,
            context: ErrorContext { bucket: name.to_owned(), server, region, incomplete_role },
        })
    }

    async fn list_current(&self, prefix: &str) -> Result<Vec<Version>, Failure> {
        self.client.list_current(prefix).await.map_err(|error| self.context.explain(&error, "s3:ListBucket"))
    }

    async fn delete_version(&self, path: &str, id: Option<&str>) -> Result<Deletion, Failure> {
        let right = if id.is_some() { "s3:DeleteObjectVersion" } else { "s3:DeleteObject" };
        let error = match self.client.delete(path, id).await {
            Ok(()) => return Ok(Deletion::Deleted),
            Err(RequestError::Response(error)) if error.is_absent() => return Ok(Deletion::Deleted),
            Err(RequestError::Response(error)) if error.is_rejected() => error,
            Err(error) => return Err(self.context.explain(&error, right)),
        };
        // Some servers answer a lock exactly as they answer a missing right.
        let retention = self.client.get_retention(path, id).await.ok().flatten();
        let until_unix_ms = retention.map(|it| it.until_unix_ms).filter(|&until| until > now_unix_ms());
        let is_locked = until_unix_ms.is_some() || error.mentions("object lock") || !error.is_denied();
        Ok(Deletion::Refused(if is_locked {
            Refusal::Locked { until_unix_ms }
        } else {
            Refusal::Denied { right }
        }))
    }

    /// Deletes the current version until there is none.
    async fn delete_unlisted_versions(&self, path: &str) -> Result<Deletion, Failure> {
        for _ in 0..UNLISTED_VERSIONS_MAX {
            let id = match self.client.get_current_id(path).await {
                Ok(id) => id,
                Err(RequestError::Response(error)) if error.is_absent() => return Ok(Deletion::Deleted),
                Err(error) => {
                    // Ceph can answer 403 once the last version is gone.
                    let exists = self.list_current(path).await?.iter().any(|version| version.path == path);
                    return if exists {
                        Err(self.context.explain(&error, "s3:GetObject"))
                    } else {
                        Ok(Deletion::Deleted)
                    };
                }
            };
            let deletion = self.delete_version(path, id.as_deref()).await?;
            if id.is_none() || deletion != Deletion::Deleted {
                return Ok(deletion);
            }
        }
        Ok(Deletion::Refused(Refusal::Denied { right: "s3:ListBucketVersions" }))
    }

    async fn read_default_retention(&self) -> Result<Option<DefaultRetention>, LockError> {
        let retention = self.client.get_default_retention().await;
        retention.map_err(|error| self.explain_lock(&error, "s3:GetBucketObjectLockConfiguration"))
    }

    async fn read_retention(&self, version: &Version) -> Result<Option<Retention>, LockError> {
        let retention = self.client.get_retention(&version.path, version.id.as_deref()).await;
        retention.map_err(|error| self.explain_lock(&error, "s3:GetObjectRetention"))
    }

    fn explain_lock(&self, error: &RequestError, right: &'static str) -> LockError {
        match error {
            RequestError::Response(error) if error.is_denied() => LockError::Denied { right },
            _ => LockError::Failed(self.context.explain(error, right)),
        }
    }
}

#[tonic::async_trait]
impl Storage for Bucket {
    async fn list(&self, prefix: &str) -> Result<VersionList, Failure> {
        let is_current_only = match self.client.list_versions(prefix).await {
            Ok(Some(versions)) => return Ok(VersionList { versions, is_current_only: false }),
            Ok(None) => false,
            // If the cause has nothing to do with versions, the plain listing reports it.
            Err(RequestError::Response(error)) if !error.is_transient() => error.is_denied(),
            Err(error) => return Err(self.context.explain(&error, "s3:ListBucketVersions")),
        };
        Ok(VersionList { versions: self.list_current(prefix).await?, is_current_only })
    }

    async fn read(
        &self,
        path: &str,
        version: Option<&str>,
        bytes_max: u64,
    ) -> Result<Option<Bytes>, Failure> {
        let right = if version.is_some() { "s3:GetObjectVersion" } else { "s3:GetObject" };
        match self.client.get(path, version, bytes_max).await {
            Ok(content) => Ok(Some(content)),
            Err(RequestError::Response(error)) if error.is_absent() => Ok(None),
            // An empty object has no first byte.
            Err(RequestError::Response(error)) if error.status == StatusCode::RANGE_NOT_SATISFIABLE => {
                Ok(Some(Bytes::new()))
            }
            Err(error) => Err(self.context.explain(&error, right)),
        }
    }

    async fn write(&self, path: &str, content: Bytes) -> Result<(), Failure> {
        self.client.put(path, content).await.map_err(|error| self.context.explain(&error, "s3:PutObject"))
    }

    async fn delete(&self, version: &Version) -> Result<Deletion, Failure> {
        let path = version.path.as_str();
        let Some(id) = version.id.as_deref() else { return self.delete_unlisted_versions(path).await };
        let deletion = self.delete_version(path, Some(id)).await?;
        // In a bucket without versions, the right s3:DeleteObject is enough.
        if id == NULL_VERSION
            && matches!(deletion, Deletion::Refused(Refusal::Denied { .. }))
            && matches!(self.client.get_current_id(path).await, Ok(None))
        {
            return self.delete_version(path, None).await;
        }
        Ok(deletion)
    }

    async fn lock_period(&self) -> Result<Option<Duration>, LockError> {
        Ok(self.read_default_retention().await?.as_ref().map(DefaultRetention::period))
    }

    async fn locked_until(&self, version: &Version) -> Result<Option<u64>, LockError> {
        Ok(self.read_retention(version).await?.map(|retention| retention.until_unix_ms))
    }

    async fn extend_lock(&self, version: &Version, until_unix_ms: u64) -> Result<(), LockError> {
        // A lock keeps its mode, because the writer has no right to change that.
        let mode = match self.read_retention(version).await? {
            Some(retention) if retention.until_unix_ms >= until_unix_ms => None,
            Some(retention) => Some(retention.mode),
            None => self.read_default_retention().await?.map(|retention| retention.mode),
        };
        let Some(mode) = mode else { return Ok(()) };
        let retention = Retention { mode, until_unix_ms };
        match self.client.put_retention(&version.path, version.id.as_deref(), &retention).await {
            Err(RequestError::Response(error)) if error.is_absent() => Ok(()),
            result => result.map_err(|error| self.explain_lock(&error, "s3:PutObjectRetention")),
        }
    }

    fn settings_warning(&self) -> Option<String> {
        self.context.incomplete_role.clone()
    }
}
