//! Writes an event as a CloudEvent 1.0, in the binary or the structured mode of its HTTP binding.
//!
//! A transaction that was posted to the peer as a CloudEvent has its attributes in headers `ce-NAME`, and
//! keeps them. Its other headers get a prefix, so that a publisher cannot set one such as `Authorization`.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use serde::Serialize;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;
use sorcha_text::format_time;

use super::delivery::Delivery;
use crate::event::Transaction;
use crate::random::random_number;

/// What the binding encodes in a header's value, besides all that is not ASCII (§ 3.1.3.2).
const ENCODED: &AsciiSet = &CONTROLS.add(b' ').add(b'"').add(b'%');
/// Headers of a transaction that mean the same in HTTP.
const TRACE_HEADERS: [&str; 2] = ["traceparent", "tracestate"];
const JSON: &str = "application/json";
/// What curl states for any body, unless its user names a type.
const FORM: &str = "application/x-www-form-urlencoded";

/// An event with its data.
#[derive(Debug, Default)]
pub(super) struct CloudEvent {
    attributes: BTreeMap<String, String>,
    content_type: String,
    /// The HTTP headers of both modes, with encoded values.
    headers: BTreeMap<String, String>,
    data: Bytes,
}

/// The JSON event format.
#[derive(Serialize)]
struct StructuredEvent<'a> {
    #[serde(flatten)]
    attributes: &'a BTreeMap<String, String>,
    datacontenttype: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    data: Option<Data<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    data_base64: Option<String>,
}

#[derive(Serialize)]
#[serde(untagged)]
enum Data<'a> {
    Json(&'a RawValue),
    Text(&'a str),
}

impl CloudEvent {
    /// `passed` names the headers of a transaction that get no prefix.
    pub(super) fn new(delivery: Delivery<'_>, data: Bytes, passed: &[HeaderName]) -> Self {
        let mut event = Self { data, ..Self::default() };
        match delivery {
            Delivery::Transaction(transaction) => event.describe_transaction(transaction, passed),
            Delivery::Notice { kind, cursor } => {
                event.set("id", format!("{:016x}{:016x}", random_number(), random_number()));
                event.set("source", format!("/v1/cursors/{cursor}"));
                event.set("type", format!("org.sorcha.{kind}"));
            }
        }
        event.set("specversion", "1.0");
        event.content_type = choose_content_type(&event.content_type, &event.data).to_owned();
        event
    }

    fn set(&mut self, attribute: &str, value: impl Into<String>) {
        self.attributes.insert(attribute.to_owned(), value.into());
    }

    fn describe_transaction(&mut self, transaction: &Transaction, passed: &[HeaderName]) {
        self.set("source", &transaction.origin);
        self.set("type", "org.sorcha.transaction");
        self.set("time", format_time(transaction.published_unix_ms));
        for (name, value) in &transaction.headers {
            // With such a type, the receiver would take the attributes from the body, where a publisher could
            // forge them.
            let is_event_type = || media_type(value).starts_with("application/cloudevents");
            match name.strip_prefix("ce-").filter(|attribute| is_attribute(attribute) && !value.is_empty()) {
                Some("id") => self.set("sorchaeventid", value),
                Some(attribute) => self.set(attribute, value),
                None if name == "content-type" && !is_event_type() => self.content_type.clone_from(value),
                None if TRACE_HEADERS.contains(&name.as_str())
                    || passed.iter().any(|own| own == name.as_str()) =>
                {
                    self.headers.insert(name.clone(), value.clone());
                }
                None => {
                    self.headers.insert(format!("sorcha-header-{name}"), encode(value));
                }
            }
        }
        self.set("id", &transaction.id);
        self.set("sorcharegister", &transaction.register);
        self.set("sorchaorigin", &transaction.origin);
        self.set("sorchaattempt", transaction.attempt.to_string());
        self.set("sorchasequence", transaction.sequence.to_string());
        self.set("sorchalate", transaction.late.to_string());
    }

    /// The headers and the body of a request in binary mode (HTTP binding § 3.1).
    pub(super) fn into_binary(mut self) -> (HeaderMap, Bytes) {
        self.headers
            .extend(self.attributes.iter().map(|(name, value)| (format!("ce-{name}"), encode(value))));
        (build_headers(self.headers, self.content_type), self.data)
    }

    /// The headers and the body of a request in structured mode (HTTP binding § 3.2).
    pub(super) fn into_structured(self) -> (HeaderMap, Bytes) {
        let media_type = media_type(&self.content_type);
        let data = std::str::from_utf8(&self.data).ok().and_then(|text| {
            if media_type.ends_with("/json") || media_type.ends_with("+json") {
                serde_json::from_str(text).ok().map(Data::Json)
            } else {
                (media_type.starts_with("text/") || media_type.ends_with("xml")).then_some(Data::Text(text))
            }
        });
        let data_base64 = data.is_none().then(|| STANDARD.encode(&self.data));
        let event = StructuredEvent {
            attributes: &self.attributes,
            datacontenttype: &self.content_type,
            data,
            data_base64,
        };
        let body = serde_json::to_vec(&event).expect("an event has only text and JSON");
        (build_headers(self.headers, "application/cloudevents+json; charset=utf-8".to_owned()), body.into())
    }
}

fn build_headers(mut headers: BTreeMap<String, String>, content_type: String) -> HeaderMap {
    headers.insert("content-type".to_owned(), content_type);
    // The peer accepts only names and values that are valid in HTTP.
    let valid = headers.iter().filter_map(|(name, value)| {
        Some((HeaderName::from_bytes(name.as_bytes()).ok()?, HeaderValue::from_bytes(value.as_bytes()).ok()?))
    });
    valid.collect()
}

/// The type and subtype, in lower case.
fn media_type(content_type: &str) -> String {
    content_type.split(';').next().unwrap_or_default().trim().to_ascii_lowercase()
}

/// The type of a post. Web frameworks ignore a body without one, and some still answer with success.
fn choose_content_type<'a>(stated: &'a str, body: &[u8]) -> &'a str {
    let stated = Some(stated).filter(|kind| !kind.trim().is_empty());
    if let Some(kind) = stated.filter(|kind| *kind != FORM) {
        return kind;
    }
    let Ok(text) = std::str::from_utf8(body) else { return stated.unwrap_or("application/octet-stream") };
    let text = text.trim_start_matches('\u{feff}').trim_start();
    if text.starts_with(['{', '[']) && serde_json::from_str::<IgnoredAny>(text).is_ok() {
        JSON
    } else {
        stated.unwrap_or("text/plain; charset=utf-8")
    }
}

/// Whether this is a valid name of an attribute that both modes may carry.
fn is_attribute(name: &str) -> bool {
    !matches!(name, "" | "data" | "datacontenttype") && name.bytes().all(|byte| byte.is_ascii_alphanumeric())
}

fn encode(value: &str) -> String {
    utf8_percent_encode(value, ENCODED).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_publisher_sets_attributes_but_neither_the_id_nor_a_header_of_http() {
        let given = [
            ("authorization", "Bearer x"),
            ("ce-id", "order 1"),
            ("ce-sorchaorigin", "forged"),
            ("ce-subject", "5 € \"off\" 100%"),
            ("content-type", "application/cloudevents+json"),
        ];
        let headers = given.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let transaction =
            Transaction { id: "9f".to_owned(), origin: "a".to_owned(), headers, ..Transaction::default() };
        let (sent, _) = CloudEvent::new(Delivery::Transaction(&transaction), "{}".into(), &[]).into_binary();
        for (name, expected) in [
            ("ce-id", "9f"),
            ("ce-sorchaeventid", "order%201"),
            ("ce-sorchaorigin", "a"),
            ("ce-subject", "5%20%E2%82%AC%20%22off%22%20100%25"),
            ("sorcha-header-authorization", "Bearer%20x"),
        ] {
            assert_eq!(sent[name], expected, "{name}");
        }
        assert!(!sent.contains_key("authorization"));
        assert_eq!(sent["content-type"], JSON);
    }
}
