//! The JSON of `POST /v1/submissions`. Lists and maps are bounded while they are parsed, because tiny items
//! take far more memory than their text.

use std::collections::BTreeMap;
use std::fmt;

use schemars::JsonSchema;
use serde::de::{self, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;
use sorcha_peer_core::headers::{Headers, HeadersError};
use sorcha_proto::v1;

use crate::error::Problem;

/// Submissions in one request: as many as events in a batch.
pub(super) const SUBMISSIONS_MAX: usize = 1_000;

/// Transactions to submit in this order.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct SubmissionList {
    /// At most 1,000.
    #[serde(deserialize_with = "parse_submissions")]
    pub(super) submissions: Vec<SubmissionJson>,
}

/// One transaction to submit.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct SubmissionJson {
    /// Register that the transaction belongs to, at most 128 bytes.
    pub(super) register: Option<String>,
    /// In standard base64 with padding.
    pub(super) body: String,
    /// Idempotency key: at most 64 characters of visible ASCII.
    pub(super) key: Option<String>,
    /// Text that consumers get with the transaction; at most 1 KiB. An erasure cannot remove headers, so keep personal data out of them.
    #[schemars(with = "Option<BTreeMap<String, String>>")]
    pub(super) headers: Option<CheckedHeaders>,
    /// Refuses the submission unless its register is private.
    pub(super) private: Option<bool>,
}

/// Invalid headers refuse only their own submission, and not the request.
#[derive(Debug)]
pub(super) struct CheckedHeaders(pub(super) Result<Headers, HeadersError>);

/// The results of many submissions.
#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct SubmissionResults {
    /// One for each submission, in order.
    pub(super) results: Vec<SubmissionResult>,
}

/// What a single submission would have got as its response.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(untagged)]
pub(super) enum SubmissionResult {
    Accepted(AcceptedSubmission),
    Refused(#[schemars(with = "Problem<'static>")] Value),
}

/// A submission that is durable at this peer.
#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct AcceptedSubmission {
    /// 201; 200 if the key was known; 202 if fewer peers than requested held it after `wait`.
    pub(super) status: u16,
    #[serde(flatten)]
    pub(super) response: v1::SubmitResponse,
}

fn parse_submissions<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<SubmissionJson>, D::Error> {
    deserializer.deserialize_seq(SubmissionsVisitor)
}

struct SubmissionsVisitor;

impl<'de> Visitor<'de> for SubmissionsVisitor {
    type Value = Vec<SubmissionJson>;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("a list of submissions")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Self::Value, A::Error> {
        let mut submissions = Vec::new();
        while let Some(submission) = items.next_element::<SubmissionJson>()? {
            if submissions.len() == SUBMISSIONS_MAX {
                return Err(de::Error::custom(format!("expected at most {SUBMISSIONS_MAX} submissions")));
            }
            submissions.push(submission);
        }
        Ok(submissions)
    }
}

impl<'de> Deserialize<'de> for CheckedHeaders {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(HeadersVisitor)
    }
}

struct HeadersVisitor;

impl<'de> Visitor<'de> for HeadersVisitor {
    type Value = CheckedHeaders;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("an object with a text for each header")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Self::Value, A::Error> {
        let mut pairs = Vec::new();
        while let Some(pair) = entries.next_entry::<String, String>()? {
            // One pair too many is enough for the error.
            if pairs.len() <= Headers::COUNT_MAX {
                pairs.push(pair);
            }
        }
        Ok(CheckedHeaders(Headers::new(pairs)))
    }
}
