//! Durations: `30s`, `1h30m`, `90d`, `1y`, `10 minutes`, `PT1H`; a number alone counts seconds.

use std::time::Duration;

use jiff::{SignedDuration, Span, SpanRelativeTo};

use crate::{ValueError, plain_letters};

/// Units of [`format_duration`], largest first, in milliseconds.
const UNITS: [(&str, u128); 5] = [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1000), ("ms", 1)];

/// A twelfth of 365 days, so that a retention of `12mo` keeps as much as one of `1y`.
const HOURS_PER_MONTH: i64 = 730;

/// Reads a duration: numbers with units, largest first, with or without spaces (`1h30m`, `720h0m0s`,
/// `10 sec`, `1.5h`, `2 weeks`), `HH:MM:SS`, or ISO 8601 (`P30D`). A day has 24 hours, and a year 365 days. A
/// whole number alone counts seconds, as for systemd and in the fields of Kubernetes that end in `Seconds`.
pub fn parse_duration(text: &str) -> Result<Duration, ValueError> {
    if divides_thousands(&plain_letters(text)) {
        let advice = "its comma could be a thousands separator or a decimal separator; write 1800s or 1.8s";
        return Err(ValueError::new(text, "a duration", advice));
    }
    let written = plain_letters(text);
    let written = written.trim();
    let refused = |advice: &str| Err(ValueError::new(text, "a duration", advice));
    if !written.is_empty() && written.bytes().all(|byte| byte.is_ascii_digit()) {
        return match written.parse() {
            Ok(seconds) => Ok(Duration::from_secs(seconds)),
            Err(_) => refused("it is too long"),
        };
    }
    let folded = lower_case_units(written);
    // `SignedDuration` parses longer times than `Span`, but only `Span` knows days and larger units.
    let read = folded.parse::<SignedDuration>().or_else(|_| {
        let span: Span = folded.parse()?;
        let months = i64::from(span.get_years()) * 12 + i64::from(span.get_months());
        let rest = span.years(0).months(0).to_duration(SpanRelativeTo::days_are_24_hours());
        rest.map(|rest| rest.saturating_add(SignedDuration::from_hours(months * HOURS_PER_MONTH)))
    });
    match read {
        Ok(duration) if duration.is_negative() => refused("write a time that is not below zero, such as 15m"),
        Ok(duration) => Ok(duration.unsigned_abs()),
        Err(_) if has_ambiguous_unit(&folded) => refused("M may be a month or a minute; write 6mo or 6m"),
        Err(_) => refused("write numbers with units, largest first, such as 30s, 15m, 1h30m or 90d"),
    }
}

/// Whether a comma stands before exactly three digits, as in `1,800s`: half of the world reads 1800, the
/// other half 1.8.
fn divides_thousands(text: &str) -> bool {
    let is_other = |letter: char| !letter.is_ascii_digit();
    text.match_indices(',').any(|(comma, _)| {
        let before = text[..comma].rsplit(is_other).next().unwrap_or_default();
        let behind = text[comma + 1..].split(is_other).next().unwrap_or_default();
        !matches!(before, "" | "0") && behind.len() == 3
    })
}

/// Converts units to lower case, so that `1H` and `10 Minutes` are accepted. A single `M` stays: it could be
/// a month or a minute.
fn lower_case_units(text: &str) -> String {
    if text.starts_with(['P', 'p', '-', '+']) {
        return text.to_owned();
    }
    let is_letter = |character: Option<char>| character.is_some_and(char::is_alphabetic);
    let characters: Vec<char> = text.chars().collect();
    let lower = |(at, letter): (usize, &char)| {
        let is_single = !is_letter(characters.get(at + 1).copied())
            && !is_letter(at.checked_sub(1).map(|before| characters[before]));
        if *letter == 'M' && is_single { 'M' } else { letter.to_ascii_lowercase() }
    };
    characters.iter().enumerate().map(lower).collect()
}

/// Whether a text that cannot be read has the unit `M`.
fn has_ambiguous_unit(text: &str) -> bool {
    text.starts_with(|character: char| character.is_ascii_digit())
        && text.split(|character: char| !character.is_alphabetic()).any(|unit| unit == "M")
}

/// The duration in units from days to milliseconds, largest first, such as `1h30m`; less than a millisecond
/// is left out.
pub fn format_duration(duration: Duration) -> String {
    let mut rest = duration.as_millis();
    let mut text = String::new();
    for (unit, ms) in UNITS {
        if rest >= ms {
            text.push_str(&(rest / ms).to_string());
            text.push_str(unit);
            rest %= ms;
        }
    }
    if text.is_empty() { "0s".into() } else { text }
}
