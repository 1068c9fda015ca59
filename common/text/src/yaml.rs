//! Parses YAML into a tree that keeps the line of every value, for error messages.

use std::fmt;

use serde::de::value::SeqAccessDeserializer;
use serde::de::{self, Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_saphyr::Spanned;

use crate::excerpt;
use crate::letters::is_blank;

/// A value and the line that it begins on, from 1; 0 where the parser does not know it.
#[derive(Debug, Clone, PartialEq)]
pub struct YamlNode {
    pub line: u64,
    pub value: YamlValue,
}

/// The key of a map and its line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct YamlKey {
    pub line: u64,
    pub name: String,
}

/// A value of YAML 1.2: words such as `off` and `no` are text.
#[derive(Debug, Clone, PartialEq)]
pub enum YamlValue {
    /// Nothing, `~` or `null`.
    Null,
    Bool(bool),
    Integer(i128),
    /// A number with a decimal point or an exponent.
    Float(f64),
    Text(String),
    List(Vec<YamlNode>),
    /// A map in the order of the text.
    Map(Vec<(YamlKey, YamlNode)>),
}

impl YamlValue {
    /// What it is, for messages.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Null => "empty",
            Self::Bool(_) => "true or false",
            Self::Integer(_) => "a whole number",
            Self::Float(_) => "a number with decimals",
            Self::Text(_) => "text",
            Self::List(_) => "a list",
            Self::Map(_) => "a group of fields",
        }
    }

    /// Says that another type is wanted: `5 is a whole number, but this must be text`.
    pub fn mismatch(&self, wanted: &str) -> String {
        let value = match self {
            Self::List(_) | Self::Map(_) => "this".to_owned(),
            value => value.to_string(),
        };
        format!("{value} is {}, but this must be {wanted}", self.kind())
    }
}

/// For messages: text in quotes and shortened, lists and maps by their kind.
impl fmt::Display for YamlValue {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Null => out.write_str("null"),
            Self::Bool(value) => write!(out, "{value}"),
            Self::Integer(value) => write!(out, "{value}"),
            Self::Float(value) => write!(out, "{value}"),
            Self::Text(value) => write!(out, "'{}'", excerpt(value)),
            Self::List(_) | Self::Map(_) => out.write_str(self.kind()),
        }
    }
}

/// Why a text is not YAML.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct YamlError {
    /// The line, from 1, where it is known.
    pub line: Option<u64>,
    /// What is wrong there, without the line and without a full stop.
    pub message: String,
    /// Whether a key is given twice. For callers that cannot show the message, because it may quote a secret.
    pub is_duplicate_key: bool,
}

/// Reads all documents of a text that are not empty.
pub fn read_yaml(text: &str) -> Result<Vec<YamlNode>, YamlError> {
    refuse_pasted_spaces(text)?;
    let options = serde_saphyr::options! { strict_booleans: true };
    let documents: Vec<YamlNode> =
        serde_saphyr::from_multiple_with_options(text, options).map_err(|error| describe(&error))?;
    Ok(documents.into_iter().filter(|document| document.value != YamlValue::Null).collect())
}

fn describe(error: &serde_saphyr::Error) -> YamlError {
    let line = error.location().map(|location| location.line());
    let error = error.without_snippet();
    if let serde_saphyr::Error::DuplicateMappingKey { key, .. } = error {
        let key = key.as_ref().map_or_else(|| "a key".to_owned(), |key| format!("'{}'", excerpt(key)));
        let message = format!("{key} is given twice: remove one of them");
        return YamlError { line, message, is_duplicate_key: true };
    }
    // The library's other formatter names options of its own.
    let message = error.render_with_formatter(&serde_saphyr::UserMessageFormatter);
    let message =
        message.lines().next().and_then(|first| first.split(" at line ").next()).unwrap_or_default();
    // The library does not say what to write in place of a tab.
    let advice = if message.contains("tabs disallowed") { ": indent with spaces" } else { "" };
    let message = format!("this is not YAML: {}{advice}", message.trim_end_matches('.'));
    YamlError { line, message, is_duplicate_key: false }
}

impl<'de> Deserialize<'de> for YamlNode {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let spanned = Spanned::<YamlValue>::deserialize(deserializer)?;
        Ok(Self { line: spanned.referenced.line(), value: spanned.value })
    }
}

impl<'de> Deserialize<'de> for YamlValue {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ValueVisitor)
    }
}

struct ValueVisitor;

impl<'de> Visitor<'de> for ValueVisitor {
    type Value = YamlValue;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("a value")
    }

    fn visit_unit<E: de::Error>(self) -> Result<YamlValue, E> {
        Ok(YamlValue::Null)
    }

    fn visit_bool<E: de::Error>(self, value: bool) -> Result<YamlValue, E> {
        Ok(YamlValue::Bool(value))
    }

    fn visit_i64<E: de::Error>(self, value: i64) -> Result<YamlValue, E> {
        Ok(YamlValue::Integer(value.into()))
    }

    fn visit_u64<E: de::Error>(self, value: u64) -> Result<YamlValue, E> {
        Ok(YamlValue::Integer(value.into()))
    }

    fn visit_f64<E: de::Error>(self, value: f64) -> Result<YamlValue, E> {
        Ok(YamlValue::Float(value))
    }

    fn visit_str<E: de::Error>(self, value: &str) -> Result<YamlValue, E> {
        Ok(YamlValue::Text(value.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, items: A) -> Result<YamlValue, A::Error> {
        Vec::deserialize(SeqAccessDeserializer::new(items)).map(YamlValue::List)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<YamlValue, A::Error> {
        let mut map = Vec::new();
        while let Some(key) = fields.next_key::<Spanned<String>>()? {
            map.push((YamlKey { line: key.referenced.line(), name: key.value }, fields.next_value()?));
        }
        Ok(YamlValue::Map(map))
    }
}

/// Fails if a line is indented with the spaces of a web page, or has one behind its key. YAML would read them
/// as a part of the key, and an error about that key would show nothing wrong.
fn refuse_pasted_spaces(text: &str) -> Result<(), YamlError> {
    for (number, line) in (1..).zip(text.trim_start_matches('\u{feff}').lines()) {
        let content = line.trim_start_matches([' ', '-']);
        let is_key = |key: &str| key.chars().all(|letter| letter.is_ascii_alphanumeric());
        let value =
            content.split_once(':').filter(|(key, _)| is_key(key)).map_or(content, |(_, value)| value);
        if let Some(space) = value.chars().next().filter(|letter| !letter.is_ascii() && is_blank(*letter)) {
            let message =
                format!("the character {} stands for a space: type the spaces again", space.escape_unicode());
            return Err(YamlError { line: Some(number), message, is_duplicate_key: false });
        }
    }
    Ok(())
}
