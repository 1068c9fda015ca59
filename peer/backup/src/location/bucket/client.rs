//! The S3 requests of a backup. `object_store` finds the credentials and signs all requests, and builds those
//! that it knows.

use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use http::Method;
use md5::{Digest as _, Md5};
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey, AwsAuthorizer};
use object_store::client::HttpRequestBody;
use object_store::list::{PaginatedListOptions, PaginatedListStore as _};
use object_store::path::Path;
use object_store::signer::Signer as _;
use object_store::{GetOptions, ObjectStore as _, ObjectStoreExt as _, RetryConfig};
use serde::de::DeserializeOwned;

use super::error::{ErrorResponse, RequestError};
use super::http::Http;
use super::xml::{DefaultRetention, GENERATION_PREFIX, LockConfiguration, Retention, VersionPage};
use crate::location::storage::Version;

/// A client for the objects below one prefix of a bucket.
#[derive(Debug)]
pub(super) struct S3Client {
    store: AmazonS3,
    http: Http,
    /// Empty, or with a slash at its end.
    prefix: String,
    region: String,
    requester_pays: bool,
}

impl S3Client {
    pub(super) fn new(
        builder: AmazonS3Builder,
        http: Http,
        region: &str,
        prefix: &str,
    ) -> object_store::Result<Self> {
        let payer = builder.get_config_value(&AmazonS3ConfigKey::RequestPayer).unwrap_or_default();
        let requester_pays = ["requester", "true"].contains(&payer.to_ascii_lowercase().as_str());
        // The HTTP client retries, so that the requests that are built here get the same retries.
        let no_retries = RetryConfig { max_retries: 0, ..RetryConfig::default() };
        let store =
            builder.with_region(region).with_http_connector(http.clone()).with_retry(no_retries).build()?;
        let prefix = if prefix.is_empty() { String::new() } else { format!("{prefix}/") };
        Ok(Self { store, http, prefix, region: region.to_owned(), requester_pays })
    }

    /// Fetches a role's keys ahead of a request, so that an error of the token service is not taken for one
    /// of the bucket.
    async fn authenticate(&self) -> Result<&AmazonS3, RequestError> {
        match self.store.credentials().get_credential().await {
            Ok(_) => Ok(&self.store),
            Err(error) => Err(RequestError::Role(Box::new(RequestError::from_library(error)))),
        }
    }

    fn key_of(&self, path: &str) -> Result<Path, RequestError> {
        Path::parse(format!("{}{path}", self.prefix)).map_err(RequestError::from_library)
    }

    /// Returns `None` for the placeholder of a folder, and for other keys that no object of a backup can
    /// have.
    fn path_of(&self, key: &str) -> Option<String> {
        let path = key.strip_prefix(&self.prefix)?;
        (!key.ends_with('/') && Path::parse(key).is_ok()).then(|| path.to_owned())
    }

    /// Returns `None` if the server ignores the request for versions, and sends another kind of listing.
    pub(super) async fn list_versions(&self, prefix: &str) -> Result<Option<Vec<Version>>, RequestError> {
        let prefix = format!("{}{prefix}", self.prefix);
        let mut all = VersionPage::default();
        let mut markers: Option<[(&str, String); 2]> = None;
        loop {
            let mut query = vec![("prefix", prefix.as_str())];
            query.extend(markers.iter().flatten().map(|(name, value)| (*name, value.as_str())));
            query.retain(|(_, value)| !value.is_empty());
            query.push(("versions", ""));
            let text = self.send(Method::GET, &Path::default(), &query, None).await?;
            let page = quick_xml::de::from_str::<VersionPage>(&text);
            let has_versions = markers.is_some()
                || text.contains("<ListVersionsResult")
                || page.as_ref().is_ok_and(VersionPage::has_generations);
            if !has_versions {
                return Ok(None);
            }
            let page = page.map_err(RequestError::from_library)?;
            let next = page.next_markers();
            all.append(page);
            match &next {
                None => break,
                Some([(_, key), _]) if key.is_empty() || next == markers => {
                    return Err(RequestError::Transport(
                        "its listing of versions does not advance".to_owned(),
                    ));
                }
                Some(_) => {}
            }
            markers = next;
        }
        let own = |version: Version| self.path_of(&version.path).map(|path| Version { path, ..version });
        Ok(Some(all.into_versions().into_iter().filter_map(own).collect()))
    }

    /// Lists only the current versions, without their ids.
    pub(super) async fn list_current(&self, prefix: &str) -> Result<Vec<Version>, RequestError> {
        let prefix = format!("{}{prefix}", self.prefix);
        let mut versions = Vec::new();
        let mut page_token = None;
        loop {
            let options = PaginatedListOptions { page_token, ..PaginatedListOptions::default() };
            let page = self.authenticate().await?.list_paginated(Some(&prefix), options).await;
            let page = page.map_err(RequestError::from_library)?;
            for object in page.result.objects {
                let Some(path) = self.path_of(object.location.as_ref()) else { continue };
                let written_unix_ms = u64::try_from(object.last_modified.timestamp_millis()).unwrap_or(0);
                versions.push(Version { path, id: None, bytes: Some(object.size), written_unix_ms });
            }
            page_token = page.page_token.filter(|token| !token.is_empty());
            if page_token.is_none() {
                return Ok(versions);
            }
        }
    }

    pub(super) async fn get(
        &self,
        path: &str,
        id: Option<&str>,
        bytes_max: u64,
    ) -> Result<Bytes, RequestError> {
        // `object_store` can name a version only as Amazon does.
        if let Some(generation) = id.filter(|id| id.starts_with(GENERATION_PREFIX)).map(name_version) {
            let range = Some(("range", format!("bytes=0-{}", bytes_max.saturating_sub(1))));
            let mut content =
                self.request(Method::GET, &self.key_of(path)?, &[generation], range, None).await?;
            content.truncate(bytes_max as usize);
            return Ok(content);
        }
        let options = GetOptions::new().with_range(Some(0..bytes_max)).with_version(id);
        let found = self.authenticate().await?.get_opts(&self.key_of(path)?, options).await;
        found.map_err(RequestError::from_library)?.bytes().await.map_err(RequestError::from_library)
    }

    /// Returns `None` in a bucket without versions.
    pub(super) async fn get_current_id(&self, path: &str) -> Result<Option<String>, RequestError> {
        let object = self.authenticate().await?.head(&self.key_of(path)?).await;
        Ok(object.map_err(RequestError::from_library)?.version)
    }

    pub(super) async fn put(&self, path: &str, content: Bytes) -> Result<(), RequestError> {
        let stored = self.authenticate().await?.put(&self.key_of(path)?, content.into()).await;
        stored.map(drop).map_err(RequestError::from_library)
    }

    /// Without an id, a bucket with versions only hides the object.
    pub(super) async fn delete(&self, path: &str, id: Option<&str>) -> Result<(), RequestError> {
        let query = id.map(name_version);
        self.send(Method::DELETE, &self.key_of(path)?, query.as_slice(), None).await.map(drop)
    }

    pub(super) async fn get_default_retention(&self) -> Result<Option<DefaultRetention>, RequestError> {
        let configuration: Option<LockConfiguration> =
            self.get_setting(&Path::default(), &[("object-lock", "")]).await?;
        Ok(configuration.and_then(LockConfiguration::into_default_retention))
    }

    pub(super) async fn get_retention(
        &self,
        path: &str,
        id: Option<&str>,
    ) -> Result<Option<Retention>, RequestError> {
        self.get_setting(&self.key_of(path)?, &retention_query(id)).await
    }

    pub(super) async fn put_retention(
        &self,
        path: &str,
        id: Option<&str>,
        retention: &Retention,
    ) -> Result<(), RequestError> {
        self.send(Method::PUT, &self.key_of(path)?, &retention_query(id), Some(retention.to_xml()))
            .await
            .map(drop)
    }

    /// Returns `None` if the setting is absent. A server that does not know it either rejects the query or
    /// ignores it.
    async fn get_setting<T: DeserializeOwned>(
        &self,
        key: &Path,
        query: &[(&str, &str)],
    ) -> Result<Option<T>, RequestError> {
        match self.send(Method::GET, key, query, None).await {
            Ok(text) => Ok(quick_xml::de::from_str(&text).ok()),
            Err(RequestError::Response(error))
                if error.is_absent() || (error.is_rejected() && !error.is_denied()) =>
            {
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// Sends a request that `object_store` lacks, and returns the body of a successful response. The empty
    /// key is the bucket itself.
    async fn send(
        &self,
        method: Method,
        key: &Path,
        query: &[(&str, &str)],
        body: Option<String>,
    ) -> Result<String, RequestError> {
        let digest = |body: &String| BASE64_STANDARD.encode(&Md5::digest(body.as_bytes())[..]);
        let header = body.as_ref().map(|body| ("content-md5", digest(body)));
        let content = self.request(method, key, query, header, body).await?;
        Ok(String::from_utf8_lossy(&content).into_owned())
    }

    /// As [`Self::send`], for a response that may be no text.
    async fn request(
        &self,
        method: Method,
        key: &Path,
        query: &[(&str, &str)],
        header: Option<(&'static str, String)>,
        body: Option<String>,
    ) -> Result<Bytes, RequestError> {
        let store = self.authenticate().await?;
        let credential = store.credentials().get_credential().await.map_err(RequestError::from_library)?;
        // Only a presigned URL reveals where `object_store` sends the requests for a key.
        let mut url = store
            .signed_url(Method::GET, key, Duration::from_secs(1))
            .await
            .map_err(RequestError::from_library)?;
        url.set_query(None);
        for (name, value) in query {
            url.query_pairs_mut().append_pair(name, value);
        }
        let mut request = http::Request::builder().method(method).uri(url.as_str());
        if let Some((name, value)) = header {
            request = request.header(name, value);
        }
        let mut request = request
            .body(HttpRequestBody::from(body.unwrap_or_default()))
            .map_err(RequestError::from_library)?;
        AwsAuthorizer::new(&credential, "s3", &self.region)
            .with_request_payer(self.requester_pays)
            .try_authorize(&mut request, None)
            .map_err(RequestError::from_library)?;
        let response = self.http.send(&request).await.map_err(RequestError::from_library)?;
        match ErrorResponse::find(&response) {
            Some(error) => Err(RequestError::Response(error)),
            None => Ok(response.into_body()),
        }
    }
}

/// The parameter that names a version.
fn name_version(id: &str) -> (&str, &str) {
    id.strip_prefix(GENERATION_PREFIX).map_or(("versionId", id), |number| ("generation", number))
}

fn retention_query(id: Option<&str>) -> Vec<(&str, &str)> {
    std::iter::once(("retention", "")).chain(id.map(name_version)).collect()
}
