//! Checks the patterns of registers on a command line: that the peer accepts them, that no pattern was given
//! as a name, and that the shell has not replaced one by the names of files.

use std::path::Path;

use sorcha_cli::Failure;
use sorcha_cli::escape::shell_word;
use sorcha_proto::v1::{CheckLabelsRequest, SearchRequest};
use sorcha_registers::wildcard::matches_pattern;

use crate::client::Client;
use crate::name_hints::{has_no_transaction, is_private, list_open_briefly, list_private};

const QUOTING_ADVICE: &str = "put a pattern in quotes, as in --register-pattern 'sales.*'";

/// Fails if the peer refuses these patterns. Returns warnings of those that may be mistyped.
pub(crate) async fn check_patterns(client: &Client, patterns: &[String]) -> Result<Vec<String>, Failure> {
    if patterns.is_empty() {
        return Ok(Vec::new());
    }
    let request =
        CheckLabelsRequest { register_patterns: patterns.to_vec(), ..CheckLabelsRequest::default() };
    let mut node = client.node();
    let checking = Box::pin(node.check_labels(request));
    let mut warnings = client.answer_within(client.timeout(), checking).await?.into_inner().warnings;
    for pattern in patterns.iter().filter(|pattern| !pattern.contains('*')) {
        warnings.extend(doubt_name(client, pattern).await);
    }
    Ok(warnings)
}

/// Describes the first pattern that matches neither a private register nor a stored transaction.
pub(crate) async fn find_unmatched_pattern(client: &Client, patterns: &[String]) -> Option<String> {
    if patterns.is_empty() {
        return None;
    }
    let private = list_private(client).await?;
    let open = list_open_briefly(client, "").await.filter(|listed| !listed.incomplete);
    for pattern in
        patterns.iter().filter(|pattern| !private.iter().any(|name| matches_pattern(pattern, name)))
    {
        let is_unmatched = if let Some(open) = &open {
            !open.open_registers.iter().any(|register| matches_pattern(pattern, &register.name))
        } else {
            let selection =
                SearchRequest { register_patterns: vec![pattern.clone()], ..SearchRequest::default() };
            has_no_transaction(client, selection).await
        };
        if is_unmatched {
            let pattern = shell_word(pattern);
            return Some(format!(
                "no register of this peer matches {pattern}: `register list` shows its registers"
            ));
        }
    }
    None
}

/// The warning for the name of a register that the peer does not have, and that looks like a pattern or like
/// a file that a pattern has matched.
pub(crate) async fn doubt_name(client: &Client, name: &str) -> Option<String> {
    let shown = shell_word(name);
    let warning = if name.contains('*') {
        format!(
            "--register reads {shown} as the name of one register: to match several, write --register-pattern {shown}, with the quotes"
        )
    } else if Path::new(name).exists() {
        format!(
            "{shown} is no register of this peer, but the name of a file, which your shell may have put in the place of a pattern: {QUOTING_ADVICE}"
        )
    } else {
        return None;
    };
    let open = list_open_briefly(client, name).await.unwrap_or_default().open_registers;
    let exists = open.iter().any(|register| register.name == name) || is_private(client, name).await;
    (!exists).then_some(warning)
}

/// Fails if a command line has words that belong to no option. A pattern that matches several files leaves
/// such words behind.
pub(crate) fn refuse_stray_words(words: &[String]) -> Result<(), Failure> {
    let Some(word) = words.first() else { return Ok(()) };
    let advice = if Path::new(word).exists() {
        format!(
            "it is the name of a file, which your shell may have put in the place of a pattern; {QUOTING_ADVICE}"
        )
    } else {
        "name each register with --register, or see --help".to_owned()
    };
    Err(Failure::Usage(format!("unexpected argument '{word}': {advice}")))
}
