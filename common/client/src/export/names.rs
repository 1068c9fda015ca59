//! Refuses an export of a register that its peer does not have, because the empty file would look like a
//! result.

use sorcha_cli::{Failure, escape, text};

use crate::client::Client;
use crate::name_hints::{OpenNames, list_private};
use crate::patterns::find_unmatched_pattern;
use crate::tail_warnings::{describe_empty_register, suggest_register};

/// Fails unless each name and each pattern selects a private register or a stored transaction.
pub(super) async fn check_names(
    client: &Client,
    registers: &[String],
    patterns: &[String],
) -> Result<(), Failure> {
    let unknown = match find_unknown_register(client, registers).await {
        None => find_unmatched_pattern(client, patterns).await,
        found => found,
    };
    unknown.map_or(Ok(()), |unknown| {
        Err(Failure::Refused(format!("nothing was exported, because {}", escape::text(&unknown))))
    })
}

async fn find_unknown_register(client: &Client, registers: &[String]) -> Option<String> {
    if registers.is_empty() {
        return None;
    }
    let private = list_private(client).await?;
    let open = OpenNames::list(client).await;
    let names = || open.iter().chain(private.iter().map(String::as_str));
    for given in registers.iter().filter(|given| !private.contains(given)) {
        if open.lacks(client, given).await {
            let is_full_name = |name: &&str| name.split_once('/').is_some_and(|(_, short)| short == given);
            let similar_private = || {
                text::suggest_private_name(given, &private)
                    .filter(|_| suggest_register(given, names()).is_none())
            };
            return Some(match names().find(is_full_name).or_else(similar_private) {
                Some(full) => {
                    format!("this peer has no transaction in register {given}: did you mean {full}?")
                }
                None => describe_empty_register(given, names()),
            });
        }
    }
    None
}
