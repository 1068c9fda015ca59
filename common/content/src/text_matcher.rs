//! Finds the texts of a search in the bytes of a body or a header, in any letter case.
//!
//! JSON libraries may write `ü` as `\u00fc`, or `/` as `\/`, so a text also matches its escaped forms.

use std::collections::BTreeSet;

use memchr::memmem::Finder;

use crate::json_style::JSON_STYLES;

/// Bytes of a large body that are searched at a time.
pub const BODY_PART_BYTES: usize = 1024 * 1024;

/// Searches for several texts at once.
#[derive(Debug)]
pub struct TextMatcher {
    /// The spellings of each text, in lower case.
    spellings: Vec<Vec<Finder<'static>>>,
    /// Whether all texts are ASCII, so that other letters need not be converted.
    is_ascii: bool,
    /// The input in lower case. Kept, so that a search does not allocate for each transaction.
    buffer: Vec<u8>,
}

impl TextMatcher {
    /// Prepares all spellings of the texts once, for any number of inputs.
    pub fn new(texts: &[String]) -> Self {
        Self {
            spellings: texts.iter().map(String::as_str).map(list_spellings).collect(),
            is_ascii: texts.iter().all(|text| text.is_ascii()),
            buffer: Vec::new(),
        }
    }

    /// The bytes by which the parts of a long input must overlap, so that no text is missed at their border.
    pub fn overlap_bytes(&self) -> usize {
        self.spellings.iter().flatten().map(|finder| finder.needle().len()).max().unwrap_or(0)
    }

    /// Whether each text occurs in one of the values of headers, or in the body.
    pub fn finds_all<'a>(&mut self, values: impl Iterator<Item = &'a str>, body: &[u8]) -> bool {
        if self.spellings.is_empty() {
            return true;
        }
        let mut offsets = vec![None; self.spellings.len()];
        for value in values {
            self.find_missing(value.as_bytes(), 0, &mut offsets);
        }
        let length = BODY_PART_BYTES + self.overlap_bytes();
        for start in (0..body.len()).step_by(BODY_PART_BYTES) {
            self.find_missing(&body[start..body.len().min(start + length)], start as u64, &mut offsets);
        }
        offsets.iter().all(Option::is_some)
    }

    /// `offsets` has an entry for each text. Fills in the empty entries of the texts that occur in `part`,
    /// which lies at `start` in the whole input.
    pub fn find_missing(&mut self, part: &[u8], start: u64, offsets: &mut [Option<u64>]) {
        self.buffer.clear();
        if self.is_ascii {
            self.buffer.extend_from_slice(part);
            self.buffer.make_ascii_lowercase();
        } else {
            append_lowercase(part, &mut self.buffer);
        }
        for (spellings, offset) in self.spellings.iter().zip(offsets).filter(|(_, offset)| offset.is_none()) {
            *offset =
                spellings.iter().find_map(|finder| finder.find(&self.buffer)).map(|at| start + at as u64);
        }
    }
}

/// A text as it is, and as JSON may escape it. The escapes of `Ü` and `ü` differ, so the usual cases of the
/// text are all listed.
fn list_spellings(text: &str) -> Vec<Finder<'static>> {
    let lower = text.to_lowercase();
    let upper = text.to_uppercase();
    let capitalised: String = upper.chars().take(1).chain(lower.chars().skip(1)).collect();
    let mut spellings = BTreeSet::new();
    for case in [text, lower.as_str(), capitalised.as_str(), upper.as_str()] {
        // The quotes of a text may be JSON's own, as in `"name":"Zoë"`, or lie within one of its strings.
        let escaped = JSON_STYLES.iter().flat_map(|style| {
            let between_quotes: Vec<String> = case.split('"').map(|part| style.escape(part)).collect();
            [between_quotes.join("\""), style.escape(case)]
        });
        for spelling in escaped.chain([case.to_owned()]) {
            let mut bytes = Vec::new();
            append_lowercase(spelling.as_bytes(), &mut bytes);
            spellings.insert(bytes);
        }
    }
    spellings.iter().map(|bytes| Finder::new(bytes).into_owned()).collect()
}

/// Keeps all offsets: the few letters whose lower case has another length stay as they are, as do bytes that
/// are not UTF-8.
fn append_lowercase(input: &[u8], output: &mut Vec<u8>) {
    let start = output.len();
    output.extend_from_slice(input);
    output[start..].make_ascii_lowercase();
    if input.is_ascii() {
        return;
    }
    let mut chunk_start = start;
    for chunk in input.utf8_chunks() {
        for (at, letter) in chunk.valid().char_indices().filter(|(_, letter)| !letter.is_ascii()) {
            let lower = letter.to_lowercase().next().filter(|lower| lower.len_utf8() == letter.len_utf8());
            lower.unwrap_or(letter).encode_utf8(&mut output[chunk_start + at..]);
        }
        chunk_start += chunk.valid().len() + chunk.invalid().len();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn find(text: &str, input: impl AsRef<[u8]>) -> Option<u64> {
        let mut offsets = [None];
        TextMatcher::new(&[text.to_owned()]).find_missing(input.as_ref(), 0, &mut offsets);
        offsets[0]
    }

    #[test]
    fn a_text_is_found_in_any_letter_case_and_escaped_as_json() {
        assert_eq!(find("Order", "an oRDER"), Some(3));
        assert_eq!(find("müller", "İ MÜLLER"), Some(3));
        assert_eq!(find("ЗАКАЗ", "заказ"), Some(0));
        assert_eq!(find("MÜLLER", r#""M\u00fcller""#), Some(1));
        assert_eq!(find("özil", r#""\u00D6zil""#), Some(1));
        assert_eq!(find("😀", r"\ud83d\ude00"), Some(0));
        assert_eq!(find("é", b"\xff\xc3\xc3\x89"), Some(2));
        assert_eq!(find("a.c", "abc"), None);
        assert_eq!(find("müller", "muller"), None);
    }

    #[test]
    fn a_text_is_found_as_each_common_library_writes_it() {
        for written in [
            r#"Zoë's \"M&M\" a/b\\c\n"#,
            r#"Zo\u00eb's \"M&M\" a/b\\c\n"#,
            r#"Zo\u00eb's \"M&M\" a\/b\\c\n"#,
            r#"Zoë's \"M&M\" a\/b\\c\n"#,
            r#"Zoë's \"M\u0026M\" a/b\\c\n"#,
            r#"Zoë\u0027s \"M\u0026M\" a/b\\c\n"#,
            r"Zo\u00EB\u0027s \u0022M\u0026M\u0022 a/b\\c\n",
        ] {
            assert_eq!(find("zoë's \"M&M\" a/b\\c\n", written), Some(0), "{written}");
        }
        assert_eq!(find(r#""name":"Zoë/2""#, r#"{"name":"Zo\u00eb\/2"}"#), Some(1));
        assert_eq!(list_spellings("order 1001").len(), 1, "a plain text is searched once");
    }
}
