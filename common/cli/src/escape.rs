//! Escapes untrusted text for terminals: control characters, invisible characters, and those that change the
//! writing direction.

use std::fmt::Write as _;

pub use sorcha_problems::wording::quote as shell_word;

/// Escapes a text, for example as `\n` or `\u{1b}`.
pub fn text(from: &str) -> String {
    let mut into = String::with_capacity(from.len());
    from.chars().for_each(|c| push(&mut into, c));
    into
}

/// Escapes a text, but keeps its line breaks.
pub fn lines(from: &str) -> String {
    from.split('\n').map(text).collect::<Vec<_>>().join("\n")
}

/// Escapes what JSON allows in a string but a terminal would obey. The value stays the same.
pub fn json(from: &str) -> String {
    let mut into = String::with_capacity(from.len());
    for c in from.chars() {
        // Other control characters are escaped already, or lie between the values.
        if c >= '\u{7f}' && (c.is_control() || is_invisible(c)) {
            for unit in c.encode_utf16(&mut [0; 2]) {
                // Writing to a string does not fail.
                let _ = write!(into, "\\u{unit:04x}");
            }
        } else {
            into.push(c);
        }
    }
    into
}

/// The first `chars_max` characters of a body, escaped, with invalid UTF-8 as `\xff`.
pub fn preview(body: &[u8], chars_max: usize) -> String {
    // No character is longer than 4 bytes.
    let window = &body[..body.len().min(chars_max.saturating_mul(4))];
    let mut into = String::new();
    let mut shown = 0;
    'all: for chunk in window.utf8_chunks() {
        for c in chunk.valid().chars() {
            if shown == chars_max {
                break 'all;
            }
            push(&mut into, c);
            shown += 1;
        }
        // The end of the window may cut a valid character.
        let cut = window.len() < body.len() && chunk.invalid().len() < 4 && window.ends_with(chunk.invalid());
        for byte in chunk.invalid() {
            if shown == chars_max || cut {
                break 'all;
            }
            // Writing to a string does not fail.
            let _ = write!(into, "\\x{byte:02x}");
            shown += 1;
        }
    }
    into
}

fn push(into: &mut String, c: char) {
    match c {
        '\n' => into.push_str("\\n"),
        '\r' => into.push_str("\\r"),
        '\t' => into.push_str("\\t"),
        c if c.is_control() || is_invisible(c) => into.extend(c.escape_unicode()),
        c => into.push(c),
    }
}

/// Characters that are invisible and change how others are shown: joiners, direction marks and overrides,
/// line and paragraph separators, variation selectors, tags (Unicode 16, general category Cf and its like).
const fn is_invisible(c: char) -> bool {
    matches!(c,
        '\u{ad}' | '\u{34f}' | '\u{61c}' | '\u{180e}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}'
        | '\u{2060}'..='\u{206f}' | '\u{feff}' | '\u{fff9}'..='\u{fffb}' | '\u{e0000}'..='\u{e0fff}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped() {
        let check = |body: &[u8], expected: &str| assert_eq!(preview(body, 40), expected);
        check(b"hello", "hello");
        check("größe 漢字".as_bytes(), "größe 漢字");
        check(b"\x1b[2J\x1b]0;owned\x07", "\\u{1b}[2J\\u{1b}]0;owned\\u{7}");
        check("\u{9b}31m".as_bytes(), "\\u{9b}31m");
        check(b"a\r\nb\tc\x08\x7f", "a\\r\\nb\\tc\\u{8}\\u{7f}");
        check("abc\u{202e}cba".as_bytes(), "abc\\u{202e}cba");
        check(b"\xff\xfe\x00", "\\xff\\xfe\\u{0}");
        check(b"", "");
    }

    #[test]
    fn json_keeps_its_value_without_control_characters() {
        let value = serde_json::json!({ "größe": "\u{1b}\u{9b}31m\u{200f}\u{e0041}" });
        let escaped = json(&format!("{value:#}"));
        assert_eq!(escaped, "{\n  \"größe\": \"\\u001b\\u009b31m\\u200f\\udb40\\udc41\"\n}");
        assert_eq!(serde_json::from_str::<serde_json::Value>(&escaped).unwrap(), value);
    }

    #[test]
    fn no_byte_sequence_makes_a_control_character() {
        for first in 0..=255_u8 {
            for second in 0..=255_u8 {
                let shown = preview(&[first, second, b'x'], 10);
                assert!(!shown.chars().any(char::is_control), "{first:02x} {second:02x}: {shown:?}");
            }
        }
    }

    #[test]
    fn a_preview_is_short_and_cuts_no_character_in_two() {
        assert_eq!(preview("aä漢".repeat(50).as_bytes(), 4), "aä漢a");
        assert_eq!(preview("漢字漢".as_bytes(), 2), "漢字");
    }
}
