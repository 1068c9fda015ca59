//! Formats and parses numbers, times and names for people.

use std::ops::RangeInclusive;
use std::time::{Duration, SystemTime};

pub use sorcha_problems::wording::count;

/// The system's clock in milliseconds since 1970, or 0 if it is earlier.
pub fn now_unix_ms() -> u64 {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

/// RFC 3339 in UTC with milliseconds, or the number if it is no valid date.
pub fn time(unix_ms: u64) -> String {
    i64::try_from(unix_ms)
        .ok()
        .and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok())
        .map_or_else(|| format!("{unix_ms} ms"), |time| format!("{time:.3}"))
}

/// RFC 3339 in UTC with whole seconds, for messages and certificates.
pub fn second(unix_ms: u64) -> String {
    let text = time(unix_ms);
    match text.split_once('.') {
        Some((seconds, _)) => format!("{seconds}Z"),
        None => text,
    }
}

/// `812 B`, `1.5 KiB`, `10.0 MiB`.
pub fn bytes(bytes: u64) -> String {
    let units = ["KiB", "MiB", "GiB", "TiB"];
    let mut value = bytes as f64;
    let mut unit = "B";
    for larger in units {
        if value < 1024.0 {
            break;
        }
        value /= 1024.0;
        unit = larger;
    }
    if unit == "B" { format!("{bytes} B") } else { format!("{value:.1} {unit}") }
}

/// `850 ms`, `12 s`, `3 min`, `5 h 12 min`, `9 d 4 h`.
pub fn span(ms: u64) -> String {
    let seconds = ms / 1000;
    match seconds {
        0 => format!("{ms} ms"),
        1..=119 => format!("{seconds} s"),
        120..=7199 => format!("{} min", seconds / 60),
        7200..=172_799 => format!("{} h {} min", seconds / 3600, seconds / 60 % 60),
        _ => format!("{} d {} h", seconds / 86_400, seconds / 3600 % 24),
    }
}

/// A round-trip time: `1.2 ms`.
pub fn round_trip(us: u64) -> String {
    format!("{:.1} ms", us as f64 / 1e3)
}

/// Parses a duration, for clap.
pub fn duration_or_zero(text: &str) -> Result<Duration, String> {
    sorcha_text::parse_duration(text).map_err(|error| error.advice().to_owned())
}

/// Parses a duration above zero, for clap.
pub fn duration(text: &str) -> Result<Duration, String> {
    let read = duration_or_zero(text)?;
    if read.is_zero() { Err("write a time above zero, such as 10s".to_owned()) } else { Ok(read) }
}

/// As [`duration`], for an option where people mean hours or days: refuses a number without a unit.
pub fn long_duration(text: &str) -> Result<Duration, String> {
    sorcha_text::bare_number_refusal(text).map_or_else(|| duration(text), Err)
}

/// As [`long_duration`], for how long data is kept: also refuses `6m`, which may be meant as months.
pub fn retention(text: &str) -> Result<Duration, String> {
    sorcha_text::retention_refusal(text).map_or_else(|| duration(text), Err)
}

/// Parses whole seconds within a range, as a number or a duration: `15`, `15s`, `10m`.
pub fn seconds(text: &str, range: RangeInclusive<u64>) -> Result<Duration, String> {
    let read = text.parse().map(Duration::from_secs).or_else(|_| duration_or_zero(text))?;
    let is_valid = range.contains(&read.as_secs()) && read.subsec_nanos() == 0;
    is_valid
        .then_some(read)
        .ok_or_else(|| format!("write whole seconds from {} to {}", range.start(), range.end()))
}

/// Sort key by which peer 2 comes before peer 10.
pub fn natural_sort_key(name: &str) -> (&str, u64) {
    let stem = name.trim_end_matches(|c: char| c.is_ascii_digit());
    (stem, name[stem.len()..].parse().unwrap_or(0))
}

/// Whether `end` is the end of a name after a dash, such as `peers-3` and `3` of `ledger-peers-3`.
pub fn is_end_of(end: &str, name: &str) -> bool {
    name.strip_suffix(end).is_some_and(|rest| !end.is_empty() && rest.ends_with('-'))
}

/// The full name of the private register that `given` most resembles. Trust domains are not compared,
/// because a long common one would make any two names look alike.
pub fn suggest_private_name<'a>(given: &str, full_names: &'a [String]) -> Option<&'a str> {
    let given_short_name = given.split_once('/').map_or(given, |(_, short_name)| short_name);
    let candidates = full_names.iter().filter_map(|name| Some((name.split_once('/')?.1, name.as_str())));
    sorcha_text::nearest(given_short_name.trim(), candidates)
        .filter(|name| *name != given && !given_short_name.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_formatted_for_people() {
        assert_eq!(bytes(0), "0 B");
        assert_eq!(bytes(1023), "1023 B");
        assert_eq!(bytes(1536), "1.5 KiB");
        assert_eq!(bytes(10 << 20), "10.0 MiB");
        assert_eq!(span(850), "850 ms");
        assert_eq!(span(119_000), "119 s");
        assert_eq!(span(3_600_000 * 5), "5 h 0 min");
        assert_eq!(span(86_400_000 * 9), "9 d 0 h");
    }

    #[test]
    fn a_time_in_a_message_has_whole_seconds() {
        assert_eq!(second(1_795_400_716_029), "2026-11-23T02:25:16Z");
        assert_eq!(second(u64::MAX), format!("{} ms", u64::MAX));
    }

    #[test]
    fn peer_2_comes_before_peer_10() {
        let mut names = ["n-peers-10", "n-peers-2", "n-edge-3", "laptop"];
        names.sort_by_key(|name| natural_sort_key(name));
        assert_eq!(names, ["laptop", "n-edge-3", "n-peers-2", "n-peers-10"]);
    }
}
