//! Formats the numbers, times and names in the sentences of problems.

/// `1 transaction`, `1,204 transactions`. The plural of `noun` must end in a plain "s".
pub fn count(number: u64, noun: &str) -> String {
    let mut digits = number.to_string();
    for at in (1..digits.len().saturating_sub(2)).rev().step_by(3) {
        digits.insert(at, ',');
    }
    format!("{digits} {noun}{}", if number == 1 { "" } else { "s" })
}

/// `90 seconds`, `5 minutes`, `3 hours`, `12 days`.
pub fn span(ms: u64) -> String {
    match ms / 1000 {
        seconds @ 0..120 => count(seconds, "second"),
        seconds @ 120..7200 => count(seconds / 60, "minute"),
        seconds @ 7200..172_800 => count(seconds / 3600, "hour"),
        seconds => count(seconds / 86_400, "day"),
    }
}

/// The text with exactly one full stop at its end, for a sentence that ends by quoting an error.
pub fn sentence(text: &str) -> String {
    format!("{}.", text.trim_end().trim_end_matches('.'))
}

/// The text as one word of a POSIX shell.
pub fn quote(word: &str) -> String {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-_./:@+".contains(letter);
    if !word.is_empty() && word.chars().all(is_plain) {
        word.to_owned()
    } else {
        format!("'{}'", word.replace('\'', r"'\''"))
    }
}

/// Whether the text is one argument that needs no quotes, and is no option. It may be a list such as
/// `deployments,pods`.
pub fn is_plain_name(text: &str) -> bool {
    !text.starts_with('-') && text.split(',').all(|part| quote(part) == part)
}
