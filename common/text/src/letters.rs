//! Replaces characters that web pages, word processors and input methods insert instead of plain ones.

use std::borrow::Cow;

/// Normalises spaces, hyphens, quotes and full-width characters to ASCII, and removes invisible characters.
/// For names, numbers and addresses, not for prose.
pub fn plain_letters(text: &str) -> Cow<'_, str> {
    if text.is_ascii() {
        return Cow::Borrowed(text);
    }
    Cow::Owned(text.chars().filter(|letter| !is_invisible(*letter)).map(plain).collect())
}

/// Whether a character has no width: zero-width spaces and joiners, direction marks, soft hyphens, byte-order
/// marks.
pub fn is_invisible(letter: char) -> bool {
    matches!(letter, '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{2069}' | '\u{feff}')
}

/// Whether a character is white space or invisible.
pub(crate) fn is_blank(letter: char) -> bool {
    letter.is_whitespace() || is_invisible(letter)
}

fn plain(letter: char) -> char {
    match letter {
        '\u{2010}'..='\u{2015}' | '\u{2212}' => '-',
        '\u{201c}'..='\u{201f}' | '\u{ab}' | '\u{bb}' => '"',
        '\u{2018}'..='\u{201b}' => '\'',
        // Full width, as input methods of East Asia write ASCII.
        '\u{ff01}'..='\u{ff5e}' => char::from_u32(u32::from(letter) - 0xfee0).unwrap_or(letter),
        _ if letter.is_whitespace() && !letter.is_ascii() => ' ',
        _ => letter,
    }
}
