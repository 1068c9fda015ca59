//! Parses the query string of a REST request, and checks it against the parameters of its route.

use std::convert::Infallible;

use axum::extract::FromRequestParts;
use http::request::Parts;
use percent_encoding::percent_decode_str;
use sorcha_text::{excerpt, parse_boolean, parse_time};

use crate::error::ApiError;
use crate::rest::parameters::{Location, Parameter, ValueType, parse_millis};

/// The checked query of a request. A handler reads it with the same `Parameter` constants that its route
/// declares.
#[derive(Debug, Clone, Default)]
pub(super) struct Query {
    given: Vec<(&'static str, String)>,
}

/// Takes the query that the route has parsed.
impl<S: Sync> FromRequestParts<S> for Query {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Infallible> {
        Ok(parts.extensions.remove().expect("every route parses the query before its handler runs"))
    }
}

impl Query {
    /// A route that has no query parameters ignores the query string.
    pub(super) fn parse(declared: &[Parameter], query: &str) -> Result<Self, ApiError> {
        let parameters = || declared.iter().filter(|it| it.location == Location::Query);
        let mut parsed = Self::default();
        if parameters().next().is_none() {
            return Ok(parsed);
        }
        for part in query.split('&').filter(|part| !part.is_empty()) {
            let (name, value) = part.split_once('=').unwrap_or((part, ""));
            let name = decode(name)?;
            let value = decode(value)?;
            let Some(parameter) = parameters().find(|it| it.name == name) else {
                let known = parameters().map(|it| it.name).collect::<Vec<_>>().join(", ");
                let message = format!("parameter '{}' is not known here; known: {known}", excerpt(&name));
                return Err(ApiError::invalid("query", message));
            };
            if parsed.values(parameter).count() >= parameter.times_max.unwrap_or(1) {
                let times = parameter.times_max.map(|max| format!("more than {max} times"));
                let times = times.unwrap_or_else(|| "twice".to_owned());
                let message = format!("parameter '{name}' is given {times}");
                return Err(ApiError::invalid(parameter.name, message));
            }
            parameter.check(&value)?;
            parsed.given.push((parameter.name, value));
        }
        if let Some(missing) = parameters().find(|it| it.is_required && parsed.given(it).is_none()) {
            let message = format!("parameter '{}' is missing: {}", missing.name, missing.description);
            return Err(ApiError::invalid(missing.name, message));
        }
        Ok(parsed)
    }

    pub(super) fn values(&self, parameter: &Parameter) -> impl Iterator<Item = &str> {
        self.given.iter().filter(move |(name, _)| *name == parameter.name).map(|(_, value)| value.as_str())
    }

    pub(super) fn texts(&self, parameter: &Parameter) -> Vec<String> {
        self.values(parameter).map(str::to_owned).collect()
    }

    /// A time in milliseconds since the Unix epoch, if the request has the parameter.
    pub(super) fn time(&self, parameter: &Parameter) -> Result<Option<u64>, ApiError> {
        let Some(text) = self.given(parameter) else { return Ok(None) };
        let name = parameter.name;
        let unix_ms =
            parse_time(text).map_err(|error| ApiError::invalid(name, format!("{name}: {error}")))?;
        Ok(Some(u64::try_from(unix_ms).unwrap_or(0)))
    }

    /// The value of a parameter, if the request has it.
    pub(super) fn given(&self, parameter: &Parameter) -> Option<&str> {
        self.values(parameter).next()
    }

    /// The value of a parameter, or its default, or an empty text.
    pub(super) fn text(&self, parameter: &Parameter) -> &str {
        let default = match parameter.value_type {
            ValueType::Text { default, .. } => default,
            ValueType::OneOf(words) => words.first().copied(),
            _ => None,
        };
        self.given(parameter).or(default).unwrap_or_default()
    }

    /// A number, or a time in milliseconds, or its default.
    pub(super) fn number(&self, parameter: &Parameter) -> u64 {
        let given = self.given(parameter);
        // `parse` has refused values that are not numbers.
        match parameter.value_type {
            ValueType::Number { default, .. } => {
                given.and_then(|value| value.parse().ok()).or(default).unwrap_or_default()
            }
            ValueType::Millis { default, .. } => {
                given.and_then(|value| parse_millis(value).ok()).unwrap_or(default)
            }
            _ => 0,
        }
    }

    /// The value of a flag, or its default.
    pub(super) fn flag(&self, parameter: &Parameter) -> bool {
        match self.given(parameter) {
            Some(value) => parse_boolean(value) == Ok(true),
            None => matches!(parameter.value_type, ValueType::Boolean { default: true }),
        }
    }
}

/// Percent-decoding of a query's part (`+` is a space).
fn decode(text: &str) -> Result<String, ApiError> {
    // The library would keep a `%` that two hexadecimal digits do not follow.
    let is_escape = |rest: &str| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    match percent_decode_str(&text.replace('+', " ")).decode_utf8() {
        Ok(decoded) if text.split('%').skip(1).all(is_escape) => Ok(decoded.into_owned()),
        _ => Err(ApiError::invalid("query", "the query is not percent-encoded UTF-8")),
    }
}
