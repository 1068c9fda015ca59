//! Cleans values of environment variables: removes the quotes, comments and line ends that
//! `docker run --env-file`, Compose, systemd and mounted Secrets leave in them, and splits lists.

use std::net::Ipv6Addr;

use crate::letters::is_blank;

/// Quotation marks, with the variants of word processors.
const QUOTES: [&str; 2] =
    ["\"\u{201c}\u{201d}\u{201e}\u{201f}\u{ab}\u{bb}", "'\u{2018}\u{2019}\u{201a}\u{201b}"];

/// Removes white space and line ends around a value, and one pair of matching quotes, which
/// `docker run --env-file` keeps.
pub fn clean_value(raw: &str) -> &str {
    let value = raw.trim_matches(is_blank);
    for quotes in QUOTES {
        let inner = value.strip_prefix(|first| quotes.contains(first));
        let inner = inner.and_then(|rest| rest.strip_suffix(|last| quotes.contains(last)));
        // With further quotes inside, the value is a list of quoted items, and keeps its quotes.
        if let Some(inner) = inner.filter(|inner| !inner.contains(|letter| quotes.contains(letter))) {
            return inner.trim_end_matches(['\r', '\n']);
        }
    }
    value
}

/// Removes a comment, which begins with a `#` after white space, as in YAML and in Compose files.
/// `docker run --env-file` and systemd pass it with the value. A `#` within quotes belongs to the value.
pub fn without_comment(raw: &str) -> &str {
    let value = raw.trim_matches(is_blank);
    let quotes = QUOTES.iter().find(|quotes| value.starts_with(|first| quotes.contains(first)));
    let closing = quotes.and_then(|quotes| {
        value.char_indices().skip(1).find(|(_, letter)| quotes.contains(*letter)).map(|(at, _)| at)
    });
    let from = closing.unwrap_or(0);
    let begins = |(at, _): &(usize, &str)| value[..*at].ends_with(is_blank);
    let comment = value[from..].match_indices('#').map(|(at, sign)| (at + from, sign)).find(begins);
    comment.map_or(value, |(at, _)| value[..at].trim_end_matches(is_blank))
}

/// Splits a list at commas, semicolons and white space. The items may be quoted, and the list may be in
/// square brackets.
pub fn split_list(text: &str) -> impl Iterator<Item = &str> {
    let text = clean_value(text);
    let inside = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    let is_list = |inside: &&str| {
        let is_plain = !inside.contains(['[', ']']) && inside.parse::<Ipv6Addr>().is_err();
        is_plain || inside.trim_start().starts_with(['"', '\''])
    };
    let items = inside.filter(is_list).unwrap_or(text);
    let items = items.split(|letter: char| is_blank(letter) || ",;".contains(letter));
    items.map(clean_value).filter(|item| !item.is_empty())
}

/// Reads a variable of this process; `None` if it is not set, blank, or not UTF-8.
pub fn read_variable(name: &str) -> Option<String> {
    let raw = std::env::var(name).ok()?;
    Some(clean_value(without_comment(&raw))).filter(|value| !value.is_empty()).map(str::to_owned)
}
