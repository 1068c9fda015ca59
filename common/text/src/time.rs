//! Times: RFC 3339 with any offset, and the spellings of `date`, `openssl` and HTTP.

use jiff::Timestamp;
use jiff::civil::{Date, DateTime};
use jiff::fmt::rfc2822;
use jiff::tz::TimeZone;

use crate::{ValueError, plain_letters};

/// The formats of `openssl x509 -dates`, and of `date -u` in two locales.
const PROGRAM_FORMATS: [&str; 3] =
    ["%b %d %H:%M:%S %Y GMT", "%a %b %d %H:%M:%S UTC %Y", "%a %b %d %I:%M:%S %p UTC %Y"];

/// Parses a time, in milliseconds since 1970 (UTC): `2026-12-17T10:00:00Z`, `2026-12-17 11:00+01:00`,
/// `2026-12-17` (its beginning), `Thu, 17 Dec 2026 10:00:00 GMT`, `Dec 17 10:00:00 2026 GMT`. Without an
/// offset it is read as UTC, which is what all programs of Sorcha print.
pub fn parse_time(text: &str) -> Result<i64, ValueError> {
    let written = plain_letters(text);
    let written = written.trim();
    let utc = |at: DateTime| at.to_zoned(TimeZone::UTC).ok().map(|at| at.timestamp());
    let read = written
        .parse::<Timestamp>()
        .ok()
        .or_else(|| utc(written.parse::<DateTime>().ok()?))
        .or_else(|| utc(written.parse::<Date>().ok()?.into()))
        .or_else(|| rfc2822::parse(written).ok().map(|at| at.timestamp()))
        .or_else(|| {
            utc(PROGRAM_FORMATS.iter().find_map(|format| DateTime::strptime(format, written).ok())?)
        })
        .or_else(|| utc(written.strip_suffix("UTC")?.trim_end().parse().ok()?));
    let advice = "write it as 2026-12-17T10:00:00Z";
    read.map(Timestamp::as_millisecond).ok_or_else(|| ValueError::new(text, "a time", advice))
}

/// As [`parse_time`], but refuses a time without a zone. For a time that limits what cannot be undone, such
/// as a restore.
pub fn parse_zoned_time(text: &str) -> Result<i64, ValueError> {
    let written = plain_letters(text);
    if written.trim().parse::<DateTime>().is_ok() && written.trim().parse::<Timestamp>().is_err() {
        let advice =
            "add the time of day and its zone, as in 2026-12-17T10:00:00Z or 2026-12-17T11:00:00+01:00";
        return Err(ValueError::new(text, "a time with a zone", advice));
    }
    parse_time(text)
}

/// RFC 3339 in UTC, such as `2026-12-17T10:00:00Z`, with milliseconds if there are any; the number if it is
/// no valid date.
pub fn format_time(unix_ms: i64) -> String {
    Timestamp::from_millisecond(unix_ms).map_or_else(|_| format!("{unix_ms} ms"), |time| time.to_string())
}
