//! One line of a signed export: `export --signed` writes it, and `verify` reads it.
//! docs/reference/signed-export.md specifies it.
//!
//! It is an [export line](crate::export_line) with the origin's signature. A reader must be able to trust all
//! that it sees in a verified line. So the line has no field that the origin has not signed, and the parser
//! refuses unknown and repeated fields, which two programs might read differently.

use std::collections::BTreeMap;
use std::fmt;
use std::io::{self, Write};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::de::{Error, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use sorcha_proto::v1::{Envelope, Transaction};

use crate::export_line::{Base64Body, ExportLine, as_text, write_ascii_json};

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct WrittenLine<'a> {
    id: String,
    register: &'a str,
    origin: &'a str,
    incarnation: u64,
    sequence: u64,
    published_unix_ms: u64,
    body_bytes: u64,
    private: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    erased: bool,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    headers: &'a BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    again_unix_ms: Option<u64>,
    signed_header: Base64Body<'a>,
    signature: Base64Body<'a>,
    certificate: Base64Body<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    text: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    body: Option<Base64Body<'a>>,
}

/// Writes a transaction with its signature, its whole body unless that is erased, and the end of the line.
pub fn write_signed_line(
    to: &mut impl Write,
    transaction: &Transaction,
    envelope: &Envelope,
) -> io::Result<()> {
    let body = (!transaction.erased).then_some(&*transaction.body);
    let text = body.and_then(as_text);
    let line = WrittenLine {
        id: hex::encode(&transaction.id),
        register: &transaction.register,
        origin: &transaction.origin,
        incarnation: transaction.incarnation,
        sequence: transaction.sequence,
        published_unix_ms: transaction.published_unix_ms,
        body_bytes: transaction.body_bytes,
        private: transaction.private,
        erased: transaction.erased,
        headers: &transaction.headers,
        again_unix_ms: (envelope.again_unix_ms > 0).then_some(envelope.again_unix_ms),
        signed_header: Base64Body(&envelope.header),
        signature: Base64Body(&envelope.signature),
        certificate: Base64Body(&envelope.certificate),
        text,
        body: body.filter(|_| text.is_none()).map(Base64Body),
    };
    write_ascii_json(to, &line)
}

/// What a line claims. Nothing in it is verified yet.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct SignedLine {
    /// In hexadecimal digits.
    pub id: String,
    pub register: String,
    pub origin: String,
    pub incarnation: u64,
    pub sequence: u64,
    pub published_unix_ms: u64,
    pub body_bytes: u64,
    pub private: bool,
    #[serde(default)]
    erased: bool,
    #[serde(default, deserialize_with = "read_unique_names")]
    pub headers: BTreeMap<String, String>,
    /// When the origin republished the transaction, if it did.
    #[serde(default, deserialize_with = "read_present")]
    pub again_unix_ms: Option<u64>,
    pub signed_header: Base64,
    pub signature: Base64,
    pub certificate: Base64,
    #[serde(default, deserialize_with = "read_present")]
    text: Option<String>,
    #[serde(default, deserialize_with = "read_present")]
    body: Option<Base64>,
}

/// Why a text is no line of a signed export.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FormError {
    /// It looks like a line of an export without `--signed`.
    Unsigned,
    /// Holds what the parser has found.
    Malformed(String),
}

impl SignedLine {
    /// Returns the line and its body, which is `None` if the line is marked as erased.
    pub fn parse(text: &str) -> Result<(Self, Option<Bytes>), FormError> {
        // serde would also read a struct from an array.
        if !text.trim_start().starts_with('{') {
            return Err(FormError::Malformed("it is no JSON object".to_owned()));
        }
        let mut line: Self = serde_json::from_str(text).map_err(|error| describe_error(text, &error))?;
        let body = match (line.text.take(), line.body.take(), line.erased) {
            (Some(text), None, false) => Some(text.into()),
            (None, Some(Base64(body)), false) => Some(body),
            (None, None, true) => None,
            _ => {
                let rule = "it needs exactly one of `text`, `body` and `erased`";
                return Err(FormError::Malformed(rule.to_owned()));
            }
        };
        Ok((line, body))
    }
}

fn describe_error(text: &str, error: &serde_json::Error) -> FormError {
    if !text.contains(r#""signature""#) && ExportLine::is_export(text.as_bytes()) {
        return FormError::Unsigned;
    }
    // What follows the first clause is a list of all fields, or a position within the line.
    let message = error.to_string();
    let cause = [", expected one of", " at line "].into_iter().find_map(|end| message.split_once(end));
    FormError::Malformed(sorcha_text::excerpt(cause.map_or(&message, |(cause, _)| cause)))
}

/// Bytes that JSON holds in base64, with padding.
#[derive(Debug)]
pub struct Base64(pub Bytes);

impl<'de> Deserialize<'de> for Base64 {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let decoded = STANDARD.decode(String::deserialize(deserializer)?);
        decoded.map(|bytes| Self(bytes.into())).map_err(|_| Error::custom("invalid base64"))
    }
}

/// Reads an optional field that must not be `null`.
fn read_present<'de, D: Deserializer<'de>, T: Deserialize<'de>>(field: D) -> Result<Option<T>, D::Error> {
    T::deserialize(field).map(Some)
}

/// Reads an object of texts. serde's own map would keep the last of two values with one name.
fn read_unique_names<'de, D: Deserializer<'de>>(field: D) -> Result<BTreeMap<String, String>, D::Error> {
    struct UniqueNames;

    impl<'de> Visitor<'de> for UniqueNames {
        type Value = BTreeMap<String, String>;

        fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
            out.write_str("an object")
        }

        fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Self::Value, A::Error> {
            let mut map = BTreeMap::new();
            while let Some((name, value)) = entries.next_entry()? {
                if map.insert(name, value).is_some() {
                    return Err(Error::custom("duplicate header"));
                }
            }
            Ok(map)
        }
    }

    field.deserialize_map(UniqueNames)
}
