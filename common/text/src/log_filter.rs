//! Parses a log filter: one level, or a level for each target (module) of the program.

use crate::{ValueError, plain_letters};

const LEVELS: [&str; 6] = ["off", "error", "warn", "info", "debug", "trace"];
/// Longest filter, in bytes.
const BYTES_MAX: usize = 1024;

/// Reads `level` or `target=level`, separated by commas; levels in any letter case, and `warning` means
/// `warn`. Returns a filter for `tracing-subscriber`. Unknown levels are refused here, because that crate
/// would take them for targets and then log nothing.
pub fn parse_log_filter(text: &str) -> Result<String, ValueError> {
    let is_target = |word: &str| {
        !word.is_empty() && word.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_:-".contains(&byte))
    };
    let directive = |directive: &str| match directive.split_once('=') {
        Some((target, word)) if is_target(target.trim()) => {
            Some(format!("{}={}", target.trim(), level(word)?))
        }
        Some(_) => None,
        None => level(directive).map(str::to_owned),
    };
    let directives: Option<Vec<String>> = plain_letters(text).split(',').map(directive).collect();
    directives.filter(|_| text.len() <= BYTES_MAX).map(|directives| directives.join(",")).ok_or_else(|| {
        let advice =
            "use error, warn, info, debug, trace or off, or a filter such as info,sorcha_peer::store=debug";
        ValueError::new(text, "a log level", advice)
    })
}

fn level(word: &str) -> Option<&'static str> {
    let word = word.trim().to_ascii_lowercase();
    let word = if word == "warning" { "warn" } else { &word };
    LEVELS.into_iter().find(|level| *level == word)
}
