//! The headers of a transaction on the command line: parses `--header`, and prints them.

use std::collections::BTreeMap;

use sorcha_cli::{Failure, escape};
use sorcha_proto::v1::Transaction;

/// Parses `NAME:VALUE`, without the spaces after the colon. The peer checks characters and lengths.
pub(crate) fn parse(arguments: &[String]) -> Result<BTreeMap<String, String>, Failure> {
    let mut headers = BTreeMap::new();
    for argument in arguments {
        let wrong = |advice: &str| Failure::Usage(format!("--header '{}' {advice}", escape::text(argument)));
        let (name, value) =
            argument.split_once(':').ok_or_else(|| wrong("has no colon: write NAME:VALUE"))?;
        if headers.insert(name.to_ascii_lowercase(), value.trim_start_matches(' ').to_owned()).is_some() {
            return Err(wrong("repeats a name: use each name once"));
        }
    }
    Ok(headers)
}

/// Each header as `name: value`, safe for a terminal.
pub(crate) fn describe(transaction: &Transaction) -> Vec<String> {
    transaction.headers.iter().map(|(name, value)| escape::text(&format!("{name}: {value}"))).collect()
}
