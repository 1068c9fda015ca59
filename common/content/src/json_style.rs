//! Writes a text as common JSON libraries do. RFC 8259, section 7, lets them escape any character.

use std::fmt::Write as _;

/// What one library escapes, besides quotes, backslashes and control characters.
#[derive(Debug)]
pub(crate) struct JsonStyle {
    escapes_non_ascii: bool,
    escapes_slash: bool,
    /// The ASCII characters that are written as `\uXXXX`.
    by_number: &'static str,
}

/// The styles of the libraries that are named beside them.
pub(crate) const JSON_STYLES: [JsonStyle; 7] = [
    // JavaScript, Jackson and serde.
    JsonStyle { escapes_non_ascii: false, escapes_slash: false, by_number: "" },
    // Python.
    JsonStyle { escapes_non_ascii: true, escapes_slash: false, by_number: "" },
    // PHP.
    JsonStyle { escapes_non_ascii: true, escapes_slash: true, by_number: "" },
    // PHP with JSON_UNESCAPED_UNICODE.
    JsonStyle { escapes_non_ascii: false, escapes_slash: true, by_number: "" },
    // Go and Rails.
    JsonStyle { escapes_non_ascii: false, escapes_slash: false, by_number: "<>&" },
    // Gson.
    JsonStyle { escapes_non_ascii: false, escapes_slash: false, by_number: "<>&='" },
    // System.Text.Json of .NET.
    JsonStyle { escapes_non_ascii: true, escapes_slash: false, by_number: "<>&'+`\"" },
];

impl JsonStyle {
    /// The text as it stands between the quotes of a JSON string.
    pub(crate) fn escape(&self, text: &str) -> String {
        let mut escaped = String::new();
        for letter in text.chars() {
            if self.by_number.contains(letter) || self.escapes_non_ascii && !letter.is_ascii() {
                for unit in letter.encode_utf16(&mut [0; 2]) {
                    write!(escaped, "\\u{unit:04x}").expect("a string accepts any text");
                }
            } else if matches!(letter, '"' | '\\' | '\n' | '\r' | '\t') {
                escaped.extend(letter.escape_default());
            } else if letter == '/' && self.escapes_slash {
                escaped.push_str("\\/");
            } else {
                escaped.push(letter);
            }
        }
        escaped
    }
}
