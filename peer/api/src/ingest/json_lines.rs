//! Makes a message of each line of JSON Lines. Empty lines are skipped, and count in the line numbers.

use bytes::Bytes;
use serde::de::IgnoredAny;
use sha2::{Digest as _, Sha256};
use sorcha_content::export_line::ExportLine;

use super::posted::{HeaderPairs, MESSAGES_MAX, Posted, refuse_export};
use crate::error::{ApiError, ErrorKind};
use crate::publish::bulk::Message;

/// Checks all lines of a text whose lines end with `\n`. The messages are made on demand, because a short
/// line takes far less memory than its message.
pub(super) fn split(
    posted: &Posted,
    text: String,
) -> Result<Box<dyn Iterator<Item = Message> + Send>, ApiError> {
    let text = Bytes::from(text);
    for (index, (number, line)) in number_lines(text.clone()).enumerate() {
        if index == MESSAGES_MAX {
            let message = format!("the request has more than {MESSAGES_MAX} lines: send smaller batches");
            return Err(ApiError::new(ErrorKind::TooLarge, message).with_field("body"));
        }
        if let Err(error) = serde_json::from_slice::<IgnoredAny>(&line) {
            let column = error.column();
            let message = format!(
                "line {number} is not valid JSON at column {column}: put one whole value on each line"
            );
            return Err(ApiError::invalid("body", message));
        }
        if ExportLine::is_export(&line) {
            return Err(refuse_export(&format!("line {number}")));
        }
    }
    let content_type = ("content-type".to_owned(), "application/json".to_owned());
    let headers = posted.attach_to(HeaderPairs::from([content_type]))?;
    let request_key = posted.idempotency_key.clone();
    let register = posted.register.clone();
    Ok(Box::new(number_lines(text).map(move |(number, body)| {
        let key = if request_key.is_empty() {
            String::new()
        } else {
            hex::encode(Sha256::digest(format!("line\n{number}\n{request_key}\n{register}")))
        };
        Message { body, headers: headers.clone(), key }
    })))
}

/// The lines that are not empty, each with its number from 1.
fn number_lines(mut rest: Bytes) -> impl Iterator<Item = (usize, Bytes)> {
    let lines = std::iter::from_fn(move || {
        let length = rest.iter().position(|byte| *byte == b'\n');
        let line = rest.split_to(length.map_or(rest.len(), |length| length + 1));
        (!line.is_empty()).then(|| line.slice(..length.unwrap_or(line.len())))
    });
    (1_usize..).zip(lines).filter(|(_, line)| !line.trim_ascii().is_empty())
}
