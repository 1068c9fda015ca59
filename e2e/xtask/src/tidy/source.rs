//! Splits a Rust file into code and comments, so that the rules of `cargo xtask tidy` can search one without
//! matching the other.

use std::ops::Range;

use anyhow::{Result, anyhow};
use proc_macro2::{Delimiter, TokenStream, TokenTree};

/// A file and its parts. In each part blanks stand in place of everything else, so that lines and columns are
/// those of the text.
#[derive(Debug)]
pub(super) struct Source {
    /// The path, relative to the root of the repository.
    pub(super) path: String,
    pub(super) text: String,
    /// The code without comments and literals.
    pub(super) code: String,
    /// The code without what is compiled for tests or documentation only.
    pub(super) shipped_code: String,
    /// The comments, with their delimiters.
    pub(super) comments: String,
}

struct Token {
    at: Range<usize>,
    is_literal: bool,
    is_shipped: bool,
}

impl Source {
    pub(super) fn read(path: &str, text: String) -> Result<Self> {
        let tree: TokenStream = text.parse().map_err(|error| anyhow!("{path} is no Rust: {error}"))?;
        let is_test_file =
            path.contains("/tests/") || path.ends_with("/tests.rs") || path.ends_with("/testing.rs");
        let mut tokens = Vec::new();
        collect_tokens(&text, tree, !is_test_file, &mut tokens);

        let code = tokens.iter().filter(|token| !token.is_literal);
        let shipped_code = code.clone().filter(|token| token.is_shipped);
        let ends = [0].into_iter().chain(tokens.iter().map(|token| token.at.end));
        let starts = tokens.iter().map(|token| token.at.start).chain([text.len()]);
        Ok(Self {
            path: path.to_owned(),
            code: blank_except(&text, code.map(|token| token.at.clone()))?,
            shipped_code: blank_except(&text, shipped_code.map(|token| token.at.clone()))?,
            comments: blank_except(&text, ends.zip(starts).map(|(end, start)| end..start))?,
            text,
        })
    }
}

fn collect_tokens(text: &str, tree: TokenStream, is_shipped: bool, tokens: &mut Vec<Token>) {
    let mut is_item_shipped = is_shipped;
    for token in tree {
        let at = token.span().byte_range();
        let word = &text[at.clone()];
        // The parser turns documentation comments into attributes.
        if word.starts_with("//") || word.starts_with("/*") {
            continue;
        }
        is_item_shipped &= !matches!(word, "[cfg(test)]" | "[cfg(doc)]");
        let mut ends_item = word == ";";
        let is_literal = matches!(token, TokenTree::Literal(_));
        let mut add = |at| tokens.push(Token { at, is_literal, is_shipped: is_item_shipped });
        if let TokenTree::Group(group) = token {
            add(group.span_open().byte_range());
            collect_tokens(text, group.stream(), is_item_shipped, tokens);
            let at = group.span_close().byte_range();
            tokens.push(Token { at, is_literal, is_shipped: is_item_shipped });
            ends_item = group.delimiter() == Delimiter::Brace;
        } else {
            add(at);
        }
        is_item_shipped = if ends_item { is_shipped } else { is_item_shipped };
    }
}

fn blank_except(text: &str, ranges: impl Iterator<Item = Range<usize>>) -> Result<String> {
    let mut part: Vec<u8> = text.bytes().map(|byte| if byte == b'\n' { byte } else { b' ' }).collect();
    for range in ranges {
        part[range.clone()].copy_from_slice(&text.as_bytes()[range]);
    }
    Ok(String::from_utf8(part)?)
}

/// Whether `word` stands in `text` with no letter, digit or underscore on either side.
pub(super) fn has_word(text: &str, word: &str) -> bool {
    let is_part = |c: char| c.is_alphanumeric() || c == '_';
    text.match_indices(word)
        .any(|(at, _)| !text[..at].ends_with(is_part) && !text[at + word.len()..].starts_with(is_part))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Line by line, with one blank in place of several.
    fn lines(part: &str) -> Vec<String> {
        part.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect()
    }

    fn check(text: &str, code: &[&str], comments: &[&str]) {
        let source = Source::read("x.rs", text.to_owned()).unwrap();
        assert_eq!(lines(&source.code), code, "code of {text}");
        assert_eq!(lines(&source.comments), comments, "comments of {text}");
    }

    #[test]
    fn code_comments_and_text_are_separated() {
        check("a(); // b\n", &["a();"], &["// b"]);
        check("a(\"// no \\\" c\"); b", &["a( ); b"], &[""]);
        check("r#\"x \" // y\"# + c", &["+ c"], &[""]);
        check("a /* b\nc */ d", &["a", "d"], &["/* b", "c */"]);
        check("let c = '\"'; // q", &["let c = ;"], &["// q"]);
        check("let c = '\\''; // q", &["let c = ;"], &["// q"]);
        check("fn f<'a>(x: &'a str) {} // l", &["fn f<'a>(x: &'a str) {}"], &["// l"]);
        check("let p = '\\u{1F600}'; x", &["let p = ; x"], &[""]);
        check("//! Ä [b].\n/// `c`\nfn d() {}", &["", "", "fn d() {}"], &["//! Ä [b].", "/// `c`", ""]);
    }

    #[test]
    fn a_test_module_is_marked_to_its_closing_brace() {
        let text = "fn a() {}\n#[cfg(test)]\nmod tests {\n    fn b() {}\n}\nfn c() {}\n";
        let source = Source::read("x.rs", text.to_owned()).unwrap();
        assert_eq!(lines(&source.shipped_code), ["fn a() {}", "#", "", "", "", "fn c() {}"]);
        assert_eq!(lines(&source.code)[3], "fn b() {}");
        let source = Source::read("a/tests.rs", text.to_owned()).unwrap();
        assert_eq!(source.shipped_code.trim(), "");
    }

    #[test]
    fn only_whole_words_match() {
        assert!(has_word("let a = Instant::now()", "Instant"));
        assert!(!has_word("let a = Instantly", "Instant"));
        assert!(!has_word("my_std::env", "std::env"));
        assert!(has_word("a.todo!(x)", "todo!"));
    }
}
