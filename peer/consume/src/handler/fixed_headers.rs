//! `--header`: the HTTP headers that the user gives for every post.

use std::path::Path;

use http::{HeaderMap, HeaderName, HeaderValue};
use sorcha_cli::Failure;

/// The values of `--header`. No message quotes them, because they may hold a token.
#[derive(Debug)]
pub(super) struct FixedHeaders(Vec<String>);

impl FixedHeaders {
    pub(super) fn new(arguments: &[String]) -> Result<Self, Failure> {
        let headers = Self(arguments.to_vec());
        headers.read().map_err(Failure::Usage)?;
        Ok(headers)
    }

    /// Reads the files again, so that a token can be rotated.
    pub(super) fn read(&self) -> Result<HeaderMap, String> {
        let mut headers = HeaderMap::new();
        for argument in &self.0 {
            let (source, text) = match argument.strip_prefix('@') {
                Some(file) => {
                    (file, sorcha_text::read_text_file(Path::new(file)).map_err(|error| error.to_string())?)
                }
                None => ("--header", argument.clone()),
            };
            // A file is empty for a moment while it is being rewritten.
            if text.trim().is_empty() {
                return Err(format!("{source} is empty: write a header as NAME:VALUE"));
            }
            for line in text.trim().lines() {
                let (name, value) = parse_line(line)
                    .ok_or_else(|| format!("{source} is not a header: write NAME:VALUE, one in each line"))?;
                headers.append(name, value);
            }
        }
        Ok(headers)
    }
}

fn parse_line(line: &str) -> Option<(HeaderName, HeaderValue)> {
    let (name, value) = line.split_once(':')?;
    let mut value = HeaderValue::from_bytes(value.trim().as_bytes()).ok()?;
    value.set_sensitive(true);
    Some((name.trim().parse().ok()?, value))
}
