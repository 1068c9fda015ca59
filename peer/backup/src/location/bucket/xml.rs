//! The XML documents of the S3 requests that `object_store` lacks.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Deserializer};
use sorcha_cli::text;

use crate::location::storage::Version;

/// Marks the id of a version as one of Google's generations, which requests name in another parameter.
pub(super) const GENERATION_PREFIX: &str = "generation=";

fn parse_unix_ms<'de, D: Deserializer<'de>>(input: D) -> Result<u64, D::Error> {
    let time: jiff::Timestamp = String::deserialize(input)?.parse().map_err(serde::de::Error::custom)?;
    Ok(u64::try_from(time.as_millisecond()).unwrap_or(0))
}

/// The response to ListObjectVersions. Google Cloud Storage has other names for the ids and the markers, and
/// no delete markers.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct VersionPage {
    is_truncated: bool,
    next_key_marker: String,
    next_version_id_marker: String,
    next_marker: String,
    next_generation_marker: String,
    version: Vec<PageEntry>,
    delete_marker: Vec<PageEntry>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct PageEntry {
    key: String,
    #[serde(default)]
    version_id: String,
    generation: Option<u64>,
    is_latest: Option<bool>,
    #[serde(default)]
    size: u64,
    #[serde(deserialize_with = "parse_unix_ms")]
    last_modified: u64,
}

impl VersionPage {
    /// Whether the page is a listing of versions in Google's form.
    pub(super) fn has_generations(&self) -> bool {
        self.version.iter().any(|entry| entry.generation.is_some())
    }

    /// The parameters that ask for the next page, if there is one.
    pub(super) fn next_markers(&self) -> Option<[(&'static str, String); 2]> {
        self.is_truncated.then(|| {
            if self.next_key_marker.is_empty() {
                [
                    ("marker", self.next_marker.clone()),
                    ("generation-marker", self.next_generation_marker.clone()),
                ]
            } else {
                [
                    ("key-marker", self.next_key_marker.clone()),
                    ("version-id-marker", self.next_version_id_marker.clone()),
                ]
            }
        })
    }

    /// Adds the entries of the next page.
    pub(super) fn append(&mut self, next: Self) {
        self.version.extend(next.version);
        self.delete_marker.extend(next.delete_marker);
    }

    /// A delete marker for each object of which Google lists only earlier generations.
    fn mark_deleted(&self) -> Vec<Version> {
        let (earlier, current): (Vec<&PageEntry>, Vec<&PageEntry>) = self
            .version
            .iter()
            .partition(|entry| entry.generation.is_some() && entry.is_latest == Some(false));
        let mut deleted: BTreeSet<&String> = earlier.iter().map(|entry| &entry.key).collect();
        for entry in current {
            deleted.remove(&entry.key);
        }
        let marker = |key: &String| Version { path: key.clone(), id: None, bytes: None, written_unix_ms: 0 };
        deleted.into_iter().map(marker).collect()
    }

    /// The versions and delete markers, newest first. Their paths are whole keys.
    pub(super) fn into_versions(self) -> Vec<Version> {
        let mut listed = self.mark_deleted();
        let versions = self.version.into_iter().map(|entry| (Some(entry.size), entry));
        let mut all: Vec<_> =
            versions.chain(self.delete_marker.into_iter().map(|entry| (None, entry))).collect();
        all.sort_by_key(|(_, entry)| {
            Reverse((entry.is_latest == Some(true), entry.last_modified, entry.generation))
        });
        for (bytes, entry) in all {
            let generation = entry.generation.map(|number| format!("{GENERATION_PREFIX}{number}"));
            let id = (!entry.version_id.is_empty()).then_some(entry.version_id).or(generation);
            listed.push(Version { path: entry.key, id, bytes, written_unix_ms: entry.last_modified });
        }
        listed
    }
}

/// The response to GetObjectLockConfiguration.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct LockConfiguration {
    rule: Option<LockRule>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct LockRule {
    default_retention: Option<DefaultRetention>,
}

impl LockConfiguration {
    pub(super) fn into_default_retention(self) -> Option<DefaultRetention> {
        self.rule?.default_retention.filter(|retention| !retention.period().is_zero())
    }
}

/// The lock that each new version gets.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct DefaultRetention {
    pub(super) mode: String,
    days: u32,
    years: u32,
}

impl DefaultRetention {
    pub(super) fn period(&self) -> Duration {
        Duration::from_hours(24 * (u64::from(self.days) + 365 * u64::from(self.years)))
    }
}

/// The lock of one version.
#[derive(Debug, Deserialize)]
pub(super) struct Retention {
    #[serde(rename = "Mode")]
    pub(super) mode: String,
    #[serde(rename = "RetainUntilDate", deserialize_with = "parse_unix_ms")]
    pub(super) until_unix_ms: u64,
}

impl Retention {
    /// The body of PutObjectRetention.
    pub(super) fn to_xml(&self) -> String {
        format!(
            "<Retention xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">\
             <Mode>{}</Mode><RetainUntilDate>{}</RetainUntilDate></Retention>",
            self.mode,
            text::second(self.until_unix_ms)
        )
    }
}
