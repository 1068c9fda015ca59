//! Durations in manifests: `15m`, `1h30m`, `90d`.

use std::borrow::Cow;
use std::fmt;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use sorcha_text::{bare_number_refusal, format_duration, parse_duration, retention_refusal};

use crate::quantity::TextOrNumber;

/// The schema's pattern: numbers with units, or a whole number of seconds. `sorcha_text::parse_duration` accepts the same, except
/// units in a wrong order.
pub(crate) const PATTERN: &str = r"^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})? ?(y|yrs?|years?|mos?|months?|w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$";

/// Longest duration in characters.
const CHARACTERS_MAX: u32 = 40;

/// A duration in the form that every released peer understands: a number with one unit stays as it was written, and any other
/// spelling is converted to units from days to milliseconds. A text that is not a duration stays unchanged.
///
/// Its schema is not `x-kubernetes-int-or-string`, although whole numbers are accepted: the rules would exceed the cost limit of
/// Kubernetes 1.33.
#[derive(Debug, Clone)]
pub struct DurationText {
    text: String,
    /// The text as it was written, if it has no unit or an ambiguous one. Neither serialised nor compared.
    ambiguous: Option<String>,
}

impl DurationText {
    /// Converts a text to that form.
    pub fn new(text: impl Into<String>) -> Self {
        let text = text.into();
        let ambiguous = retention_refusal(&text).map(|_| text.clone());
        let unit = text.trim_start_matches(|letter: char| letter.is_ascii_digit());
        let is_kept = unit.len() < text.len() && ["ms", "s", "m", "h"].contains(&unit);
        let text = if is_kept { text } else { parse_duration(&text).map_or(text, format_duration) };
        Self { text, ambiguous }
    }

    /// The text.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// In milliseconds. None if the text is not a duration.
    pub fn milliseconds(&self) -> Option<u64> {
        u64::try_from(parse_duration(&self.text).ok()?.as_millis()).ok()
    }

    /// The text for a peer's retention. Peers refuse `6m` there, so minutes become seconds.
    pub fn to_retention_text(&self) -> String {
        let ambiguous_ms = self.milliseconds().filter(|_| retention_refusal(&self.text).is_some());
        ambiguous_ms.map_or_else(|| self.text.clone(), |ms| format!("{}s", ms / 1000))
    }

    /// What to write instead, if it was written as a number alone.
    pub(crate) fn missing_unit_refusal(&self) -> Option<String> {
        bare_number_refusal(self.ambiguous.as_ref()?)
    }

    /// As [`Self::missing_unit_refusal`], for how long data is kept: also refuses `6m`.
    pub(crate) fn retention_refusal(&self) -> Option<String> {
        retention_refusal(self.ambiguous.as_ref()?)
    }
}

impl PartialEq for DurationText {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl Eq for DurationText {}

impl fmt::Display for DurationText {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.text)
    }
}

impl Serialize for DurationText {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.text)
    }
}

impl JsonSchema for DurationText {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "DurationText".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "type": "string", "minLength": 1, "maxLength": CHARACTERS_MAX, "pattern": PATTERN })
    }
}

impl<'de> Deserialize<'de> for DurationText {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        TextOrNumber::deserialize(deserializer).map(|text| Self::new(text.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unusual_spellings_change_their_form() {
        for (text, written) in [
            ("60s", "60s"),
            ("0250ms", "0250ms"),
            ("90d", "90d"),
            ("1h30m", "1h30m"),
            ("720h0m0s", "30d"),
            ("600", "10m"),
            ("12mo", "365d"),
            ("10 sec", "10s"),
            ("soon", "soon"),
        ] {
            assert_eq!(DurationText::new(text).as_str(), written, "{text}");
        }
        assert_eq!(serde_json::from_str::<DurationText>("600").ok(), Some(DurationText::new("10m")));
    }
}
