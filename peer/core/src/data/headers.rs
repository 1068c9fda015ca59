//! The headers that an application attaches to a transaction: pairs of text, such as `content-type` and
//! `traceparent`.
//!
//! They are a part of the transaction's signed [`Header`](crate::data::envelope::Header), so an erasure
//! cannot remove them.

use std::collections::BTreeMap;
use std::sync::Arc;

use sorcha_text::excerpt;

/// What an HTTP token may contain besides letters and digits (RFC 9110 § 5.6.2).
const TOKEN_PUNCTUATION: &str = "!#$%&'*+-.^_`|~";

/// Valid headers in their encoding: a line `name:value` for each, sorted by name. Cheap to clone, and without
/// an allocation if empty.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Headers(Option<Arc<str>>);

/// Why headers are refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum HeadersError {
    #[error("'{0}' is not a valid header name: use ASCII letters, digits and hyphens, as in HTTP")]
    InvalidName(String),
    #[error("the value of header '{0}' has a control character: remove it, or encode the value")]
    InvalidValue(String),
    #[error("header '{0}' is given twice: use each name once, whatever its case")]
    Repeated(String),
    #[error("there are more than {max} headers: move some into the body", max = Headers::COUNT_MAX)]
    TooMany,
    #[error(
        "the headers take more than {max} bytes, counting 2 more for each: move some into the body",
        max = Headers::BYTES_MAX
    )]
    TooLarge,
}

impl Headers {
    /// Bytes of the encoding. With it, the largest signed header stays within the 2 KiB that all released
    /// peers accept.
    pub const BYTES_MAX: usize = 1024;
    /// Headers of one transaction. Each takes a few more bytes in gRPC, and a full batch must fit into one
    /// message.
    pub const COUNT_MAX: usize = 64;

    /// Checks pairs of name and value, and converts the names to lower case.
    pub fn new(
        pairs: impl IntoIterator<Item = (impl AsRef<str>, impl AsRef<str>)>,
    ) -> Result<Self, HeadersError> {
        let mut lines = BTreeMap::new();
        let mut bytes = 0;
        for (name, value) in pairs {
            let name = name.as_ref();
            let value = value.as_ref();
            bytes += name.len() + value.len() + ":\n".len();
            if bytes > Self::BYTES_MAX {
                return Err(HeadersError::TooLarge);
            }
            if lines.len() == Self::COUNT_MAX {
                return Err(HeadersError::TooMany);
            }
            let lower_case = name.to_ascii_lowercase();
            if !is_name(&lower_case) {
                return Err(HeadersError::InvalidName(excerpt(name)));
            }
            if value.contains(char::is_control) {
                return Err(HeadersError::InvalidValue(excerpt(name)));
            }
            let line = format!("{lower_case}:{value}\n");
            if lines.insert(lower_case, line).is_some() {
                return Err(HeadersError::Repeated(excerpt(name)));
            }
        }
        Ok(Self((bytes > 0).then(|| lines.into_values().collect::<String>().into())))
    }

    /// Reads what [`Self::encoded`] has returned; `None` for any other bytes.
    pub fn decode(encoded: &[u8]) -> Option<Self> {
        if encoded.is_empty() {
            return Some(Self::default());
        }
        let text = std::str::from_utf8(encoded).ok().filter(|text| text.len() <= Self::BYTES_MAX)?;
        let mut previous = "";
        for (index, line) in text.strip_suffix('\n')?.split('\n').enumerate() {
            let (name, value) = line.split_once(':')?;
            if index == Self::COUNT_MAX
                || name <= previous
                || !is_name(name)
                || value.contains(char::is_control)
            {
                return None;
            }
            previous = name;
        }
        Some(Self(Some(text.into())))
    }

    /// The text that the origin signs; empty if there are no headers.
    pub fn encoded(&self) -> &str {
        self.0.as_deref().unwrap_or_default()
    }

    /// Each name with its value, sorted by name.
    pub fn pairs(&self) -> impl Iterator<Item = (&str, &str)> {
        self.encoded().lines().filter_map(|line| line.split_once(':'))
    }
}

fn is_name(name: &str) -> bool {
    !name.is_empty()
        && name.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || TOKEN_PUNCTUATION.contains(c))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_sorted_in_lower_case_and_values_stay_as_they_are() {
        let headers = Headers::new([("A-b", " Zoë: 1 "), ("a", "")]).expect("valid");
        assert_eq!(headers.encoded(), "a:\na-b: Zoë: 1 \n");
        assert_eq!(headers.pairs().collect::<Vec<_>>(), [("a", ""), ("a-b", " Zoë: 1 ")]);
        assert_eq!(Headers::decode(headers.encoded().as_bytes()), Some(headers));
    }

    #[test]
    fn invalid_names_and_values_are_refused() {
        for name in ["", "a b", "a:b", "é"] {
            assert!(matches!(Headers::new([(name, "")]), Err(HeadersError::InvalidName(_))), "{name}");
        }
        for value in ["1\nb:2", "\t", "\u{85}"] {
            assert_eq!(Headers::new([("a", value)]), Err(HeadersError::InvalidValue("a".into())));
        }
        assert_eq!(Headers::new([("a", "1"), ("A", "2")]), Err(HeadersError::Repeated("A".into())));
    }

    #[test]
    fn the_limits_are_the_same_for_new_and_decoded_headers() {
        let long = |bytes: usize| Headers::new([("a", "x".repeat(bytes))]);
        let many = |count: usize| Headers::new((0..count).map(|name| (name.to_string(), "")));
        assert_eq!((long(1022), many(65)), (Err(HeadersError::TooLarge), Err(HeadersError::TooMany)));
        for full in [long(1021).expect("fits"), many(64).expect("fits")] {
            assert_eq!(Headers::decode(format!("{}z:\n", full.encoded()).as_bytes()), None);
            assert_eq!(Headers::decode(full.encoded().as_bytes()), Some(full));
        }
    }

    #[test]
    fn only_the_canonical_encoding_is_decoded() {
        for text in ["a:1", "\n", "a\n", ":1\n", "A:1\n", "b:\na:\n", "a:\na:\n", "a:\r\n"] {
            assert_eq!(Headers::decode(text.as_bytes()), None, "{text:?}");
        }
    }
}
