//! Parameters of the REST API, for checking requests and for the OpenAPI document.

use std::time::Duration;

use serde::Serialize;
use sorcha_text::{excerpt, format_duration, parse_boolean, parse_duration};

use crate::error::ApiError;

/// Where a request has the parameter.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Location {
    Path,
    Query,
    Header,
}

/// The valid values of a parameter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ValueType {
    /// Text of this length; its own parser may refuse more.
    Text { min: u64, max: u64, default: Option<&'static str> },
    /// Text in this format, a regular expression (ECMA-262) for the document. Its own parser checks it.
    Pattern(&'static str),
    /// A whole number in decimal digits.
    Number { min: u64, max: u64, default: Option<u64> },
    /// A time in milliseconds, or with a unit such as `5s`.
    Millis { max: u64, default: u64 },
    /// `true` or `false`.
    Boolean { default: bool },
    /// One of these words; the first is the default.
    OneOf(&'static [&'static str]),
}

/// Any text that is not empty.
pub(super) const TEXT: ValueType = ValueType::Text { min: 1, max: u64::MAX, default: None };
pub(super) const NUMBER: ValueType = number(0, u64::MAX, None);

/// Text of at most `max` characters.
pub(super) const fn text(max: usize, default: Option<&'static str>) -> ValueType {
    ValueType::Text { min: 0, max: max as u64, default }
}

pub(super) const fn number(min: u64, max: u64, default: Option<u64>) -> ValueType {
    ValueType::Number { min, max, default }
}

/// A time of at most `max` milliseconds.
pub(super) const fn millis(max: u64, default: u64) -> ValueType {
    ValueType::Millis { max, default }
}

/// One parameter of a route.
#[derive(Debug, Clone, Copy)]
pub(super) struct Parameter {
    pub(super) name: &'static str,
    pub(super) location: Location,
    pub(super) description: &'static str,
    pub(super) value_type: ValueType,
    pub(super) is_required: bool,
    /// How often it may be repeated, if it may.
    pub(super) times_max: Option<usize>,
    /// A time without a unit must be a multiple of so many milliseconds.
    pub(super) bare_step_ms: u64,
}

impl Parameter {
    const fn new(location: Location, name: &'static str, value_type: ValueType) -> Self {
        Self {
            name,
            location,
            description: "",
            value_type,
            is_required: false,
            times_max: None,
            bare_step_ms: 1,
        }
    }

    pub(super) const fn query(name: &'static str, value_type: ValueType) -> Self {
        Self::new(Location::Query, name, value_type)
    }

    pub(super) const fn header(name: &'static str, value_type: ValueType) -> Self {
        Self::new(Location::Header, name, value_type)
    }

    pub(super) const fn path(name: &'static str, value_type: ValueType) -> Self {
        Self::new(Location::Path, name, value_type).required()
    }

    pub(super) const fn description(self, description: &'static str) -> Self {
        Self { description, ..self }
    }

    pub(super) const fn required(self) -> Self {
        Self { is_required: true, ..self }
    }

    pub(super) const fn repeated(self, times_max: usize) -> Self {
        Self { times_max: Some(times_max), ..self }
    }

    /// Accepts a time without a unit only if it is a multiple of `step_ms`. The caller of `lease=600` means
    /// seconds, and the caller of `lease=30000` milliseconds.
    pub(super) const fn bare_multiple_of(self, step_ms: u64) -> Self {
        Self { bare_step_ms: step_ms, ..self }
    }

    pub(super) fn check(&self, value: &str) -> Result<(), ApiError> {
        let name = self.name;
        let wrong = |message: String| Err(ApiError::invalid(name, message));
        match self.value_type {
            ValueType::Text { min, max, .. } => match value.chars().count() as u64 {
                0 if min > 0 => wrong(format!("{name} is empty: {}", self.description)),
                length if length > max => {
                    wrong(format!("{name} has {length} characters: at most {max} characters are allowed"))
                }
                _ => Ok(()),
            },
            ValueType::Number { min, max, .. } => match value.parse::<u64>() {
                Err(_) => wrong(format!("{name} '{}' is not a number: write digits only", excerpt(value))),
                Ok(number) if !(min..=max).contains(&number) => {
                    wrong(format!("{name} {number} is out of range: use {min} to {max}"))
                }
                Ok(_) => Ok(()),
            },
            ValueType::Millis { max, .. } => match parse_millis(value) {
                Err(advice) => wrong(format!("{name} '{}' is not a number: {advice}", excerpt(value))),
                Ok(millis) if millis > max => {
                    let [given, max] = [millis, max].map(|time| format_duration(Duration::from_millis(time)));
                    wrong(format!("{name} {given} is out of range: use at most {max}"))
                }
                Ok(millis) if value.parse::<u64>().is_ok() && !millis.is_multiple_of(self.bare_step_ms) => {
                    wrong(format!(
                        "{name} {millis} has no unit: write {millis}s for seconds, or {millis}ms for milliseconds"
                    ))
                }
                Ok(_) => Ok(()),
            },
            ValueType::Boolean { .. } if parse_boolean(value).is_err() => {
                wrong(format!("{name} is true or false"))
            }
            ValueType::OneOf(words) if !words.contains(&value) => {
                wrong(format!("{name} is {}", words.join(" or ")))
            }
            ValueType::Pattern(_) | ValueType::Boolean { .. } | ValueType::OneOf(_) => Ok(()),
        }
    }
}

/// A number without a unit is in milliseconds.
pub(super) fn parse_millis(value: &str) -> Result<u64, String> {
    let advice = || "write milliseconds in digits, or a time with its unit, such as 5s".to_owned();
    if let Ok(millis) = value.parse() {
        return Ok(millis);
    }
    // The parser would take a number without a unit as seconds.
    let has_unit = value.contains(|letter: char| letter.is_ascii_alphabetic());
    let time = parse_duration(value).ok().filter(|_| has_unit).ok_or_else(advice)?;
    u64::try_from(time.as_millis()).map_err(|_| advice())
}
