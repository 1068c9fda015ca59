//! The headers of a transaction on the command line: parses `--header`, checks that the peer supports
//! headers, and prints them.

use std::collections::BTreeMap;

use sorcha_cli::{Failure, escape};
use sorcha_proto::v1::{GetStatusRequest, Transaction};

use crate::client::{Client, is_before_0_3_0};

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

/// Fails for a peer that would ignore submitted headers, and would not show stored ones.
pub(crate) async fn check_support(client: &Client) -> Result<(), Failure> {
    let version = client.answer(client.node().get_status(GetStatusRequest::default())).await?.version;
    if is_before_0_3_0(&version) {
        let version = escape::text(&version);
        return Err(Failure::Refused(format!(
            "the peer runs version {version}, which does not support headers: upgrade the peer"
        )));
    }
    Ok(())
}

/// Each header as `name: value`, safe for a terminal.
pub(crate) fn describe(transaction: &Transaction) -> Vec<String> {
    transaction.headers.iter().map(|(name, value)| escape::text(&format!("{name}: {value}"))).collect()
}
