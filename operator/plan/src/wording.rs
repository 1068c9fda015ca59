//! Helpers that format parts of the messages in a network's status conditions.

/// `1 peer`, `2 peers`, ...
pub(crate) fn count_peers(count: usize) -> String {
    if count == 1 { "1 peer".to_owned() } else { format!("{count} peers") }
}

/// The first of several names, and how many more there are.
pub(crate) fn first_and_count(names: &[&str]) -> String {
    match names {
        [first, _, ..] => format!("{first} and {} more", names.len() - 1),
        names => names.concat(),
    }
}

/// Text of another program as the end of a sentence, without its full stop.
pub(crate) fn without_full_stop(text: &str) -> &str {
    text.trim().trim_end_matches('.')
}

/// A reason in parentheses after a space; nothing if it is empty.
pub(crate) fn in_parentheses(reason: &str) -> String {
    if reason.is_empty() { String::new() } else { format!(" ({})", without_full_stop(reason)) }
}
