//! Warns that `tail` may print less than its user expects: because of a filter, or because it cuts a body.
//! `export`, `search` and `consume` share the warnings about registers.

use std::time::Duration;

use sorcha_cli::{Console, escape};
use sorcha_proto::v1::{CheckLabelsRequest, PeerInfo};

use crate::client::{Client, PeerConnector};
use crate::links;
use crate::name_hints::{OpenNames, complete_name, is_private, list_peer_names};
use crate::patterns::{check_patterns, doubt_name, find_unmatched_pattern};
use crate::register_list::quote_name;

/// How long the check of names may delay the start of a worker.
const NAME_CHECK_TIMEOUT: Duration = Duration::from_secs(2);

/// Warns of mistyped registers and patterns before a worker waits for their transactions. Errors are left to
/// the worker, which can also wait for its peer, and use the port for applications.
pub async fn warn_of_mistyped_registers(
    connector: &impl PeerConnector,
    registers: &[String],
    patterns: &[String],
    console: &mut Console<'_>,
) {
    if registers.is_empty() && patterns.is_empty() {
        return;
    }
    let checking = async {
        let Ok(client) = connector.connect().await else { return };
        for warning in check_patterns(&client, patterns).await.unwrap_or_default() {
            console.warn(&warning);
        }
        if let Some(unmatched) = find_unmatched_pattern(&client, patterns).await {
            console.warn(&unmatched);
        }
        // The peer warns the worker itself of a `*` in a name.
        let names: Vec<String> = registers.iter().filter(|name| !name.contains('*')).cloned().collect();
        warn_of_unknown_registers(&client, &names, console).await;
        warn_of_empty_registers(&client, &names, ScriptWarning::Always, console).await;
    };
    let _timed_out = tokio::time::timeout(NAME_CHECK_TIMEOUT, Box::pin(checking)).await;
}

/// Warns of names that may be mistyped, or meant as patterns. A failed call is left to the subscription,
/// which fails for the same cause. Returns whether there was a warning.
pub(crate) async fn warn_of_unknown_registers(
    client: &Client,
    registers: &[String],
    console: &mut Console<'_>,
) -> bool {
    if registers.is_empty() {
        return false;
    }
    // `doubt_name` warns of a `*`, in the words of the command line.
    let names = registers.iter().filter(|name| !name.contains('*')).cloned().collect();
    let request = CheckLabelsRequest { registers: names, ..CheckLabelsRequest::default() };
    let checked = client.answer_within(client.timeout(), client.node().check_labels(request)).await;
    let mut warnings = checked.map_or_default(|answer| answer.into_inner().warnings);
    for name in registers {
        warnings.extend(doubt_name(client, name).await);
    }
    for warning in &warnings {
        console.warn(warning);
    }
    !warnings.is_empty()
}

/// When a script, as opposed to a person at a terminal, is told that a register is empty.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ScriptWarning {
    Never,
    /// Only if the peer has a register of a similar name.
    IfMistyped,
    Always,
}

/// Warns of open registers of which the peer holds nothing.
pub(crate) async fn warn_of_empty_registers(
    client: &Client,
    registers: &[String],
    for_scripts: ScriptWarning,
    console: &mut Console<'_>,
) {
    let when = if console.err_width.is_some() { ScriptWarning::Always } else { for_scripts };
    if registers.is_empty() || when == ScriptWarning::Never {
        return;
    }
    let open = OpenNames::list(client).await;
    for given in registers {
        let is_empty = open.lacks(client, given).await && !is_private(client, given).await;
        if is_empty && (when == ScriptWarning::Always || suggest_register(given, open.iter()).is_some()) {
            console.warn(&describe_empty_register(given, open.iter()));
        }
    }
}

/// Says that the peer holds nothing of a register, and suggests one of `names`.
pub(crate) fn describe_empty_register<'a>(given: &str, names: impl Iterator<Item = &'a str>) -> String {
    let advice = match suggest_register(given, names) {
        _ if given.contains(',') => {
            "a comma is part of the name, so repeat --register for each register".to_owned()
        }
        Some(name) => format!("did you mean {}?", quote_name(name)),
        None => "`register list` shows its registers".to_owned(),
    };
    format!("this peer has no transaction in register {}: {advice}", quote_name(given))
}

/// The most similar register. A mistyped name begins with every short name, such as the empty one, so a name
/// of about the same length is preferred.
pub(crate) fn suggest_register<'a>(given: &str, names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let mut names: Vec<&str> = names.filter(|name| !name.is_empty()).collect();
    names.sort_by_key(|name| name.len().abs_diff(given.len()));
    sorcha_text::nearest(given, names.into_iter().map(|name| (name, name)))
}

/// Warns of mistyped origins, and of names that a partner's peer has: a name selects only within
/// the own trust domain.
pub(crate) async fn warn_of_origins(
    client: &Client,
    origins: &[String],
    own_uri: &str,
    console: &mut Console<'_>,
) {
    if origins.is_empty() {
        return;
    }
    let names = list_peer_names(client, own_uri).await;
    for origin in origins.iter().map(|origin| origin.trim().to_ascii_lowercase()) {
        let is_unknown_name = !origin.contains('/') && !names.contains(&origin);
        let similar =
            || sorcha_text::nearest(&origin, names.iter().map(|name| (name.as_str(), name.as_str())));
        // A script may well read the transactions of a former peer, whose name resembles those of the others.
        let meant = complete_name(&origin, &names).or_else(|| console.err_width.and_then(|_| similar()));
        if let Some(meant) = meant.filter(|_| is_unknown_name) {
            console.warn(&format!("no known peer is named {origin}: did you mean --origin {meant}?"));
        }
    }
    let is_given = |text: &str| origins.iter().any(|origin| origin.trim().eq_ignore_ascii_case(text));
    let partners = links::list_partners(client, own_uri).await.unwrap_or_default();
    for PeerInfo { name, uri, .. } in
        partners.iter().filter(|peer| is_given(&peer.name) && !is_given(&peer.uri))
    {
        console.warn(&format!(
            "--origin {name} leaves out a partner's peer of that name: to include it, add --origin {uri}"
        ));
    }
}

/// Whether a preview of `chars_max` characters lacks a part of the body.
pub(crate) fn is_cut(body: &[u8], chars_max: usize) -> bool {
    escape::preview(body, chars_max + 1) != escape::preview(body, chars_max)
}

/// Names `export` if a body is cut after `chars_max` characters. Scripts are not told, because some take any
/// text on standard error for a gap. Returns whether there was a warning.
pub(crate) fn warn_of_cut(body: &[u8], chars_max: usize, console: &mut Console<'_>) -> bool {
    let is_due = console.err_width.is_some() && is_cut(body, chars_max);
    if is_due {
        // The warning follows its line. The next flush reports a failure.
        let _failed = console.out.flush();
        console.warn(&format!("bodies are cut after {chars_max} characters: `export` writes them whole"));
    }
    is_due
}
