//! The options `--from` and `--until` of `export` and `search`.

use std::ops::Range;

use sorcha_cli::Failure;

use crate::tail;

/// Parses a time in milliseconds since 1970. A plain number is refused, because 2027 would count seconds.
pub(crate) fn parse_time(text: &str) -> Result<u64, String> {
    let is_number = text.trim().bytes().all(|byte| byte.is_ascii_digit());
    let time = if is_number { None } else { tail::time(text) };
    time.ok_or_else(|| {
        "write a day (2027-01-01), a time (2027-01-01T08:00:00Z) or how long ago (15m)".to_owned()
    })
}

/// Returns the selected times, and fails if there are none.
pub(crate) fn check_period(from: Option<u64>, until: Option<u64>) -> Result<Range<u64>, Failure> {
    let period = from.unwrap_or(0)..until.unwrap_or(u64::MAX);
    if period.is_empty() {
        let message = "--until is not later than --from: to select one day, give the next day as --until";
        return Err(Failure::Usage(message.to_owned()));
    }
    Ok(period)
}
