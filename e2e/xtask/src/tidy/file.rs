//! The rules of `cargo xtask tidy` for a single Rust file: length, opening comment, comments on public items,
//! no unfinished work, no commented-out code, no lint disabled without a reason.

use super::source::{Source, has_word};

/// Longer files are listed, without being violations.
pub(super) const LINES_LONG: usize = 400;

/// A longer file gives its reason in a line `//! Size: …`.
const LINES_MAX: usize = 600;

/// The core's top-level file, which must only dispatch inputs to subsystems. No stated reason lifts its line
/// limit.
const DISPATCHER: &str = "peer/core/src/peer.rs";
const DISPATCHER_LINES_MAX: usize = 400;

/// Shortest opening comment that can say something, with its `//!`.
const OPENING_BYTES_MIN: usize = 20;

/// Words that mark unfinished work, split so that this table does not name itself.
const UNFINISHED: [&str; 3] = [concat!("TO", "DO"), concat!("FIX", "ME"), concat!("XX", "X")];

/// Beginnings of statements that may be commented out.
const STATEMENTS: [&str; 10] =
    ["let ", "fn ", "pub ", "use ", "if ", "for ", "match ", "return ", "impl ", "struct "];

/// Public items of these kinds need a comment. rustc's `missing_docs` would also demand one on every field
/// and variant.
const DOCUMENTED_KINDS: [&str; 8] =
    ["fn ", "async ", "struct ", "enum ", "trait ", "type ", "const ", "static "];

pub(super) fn check(source: &Source) -> Vec<String> {
    let mut violations = Vec::new();
    let mut add = |line: usize, message: &str| violations.push(format!("{}:{line}: {message}", source.path));
    let lines = source.text.lines().count();
    if source.path == DISPATCHER && lines > DISPATCHER_LINES_MAX {
        add(
            lines,
            &format!(
                "the dispatcher has {DISPATCHER_LINES_MAX} lines at most: move decisions into a subsystem"
            ),
        );
    }
    if lines > LINES_MAX && !source.text.lines().take(30).any(|line| line.starts_with("//! Size:")) {
        let advice = "split it by idea, or give the reason in a line `//! Size: …` at its top";
        add(lines, &format!("a file has {LINES_MAX} lines at most: {advice}"));
    }
    let first = source.text.trim_start().lines().next().unwrap_or_default();
    if !first.starts_with("//!") || first.len() < OPENING_BYTES_MIN {
        add(1, "open the file with `//!`: what the module does, and what it must not depend on");
    }
    for (at, _) in source.code.match_indices("[allow(").chain(source.code.match_indices("[expect(")) {
        if source.code[at..].split(")]").next().is_some_and(|attribute| !attribute.contains("reason =")) {
            let line = source.code[..at].lines().count();
            add(line, "a lint is disabled without a reason: add `reason = \"…\"`");
        }
    }
    for line in find_undocumented(source) {
        add(line, "a public item has no `///` comment: say what its name and signature do not");
    }
    let mut is_code_above = false;
    for ((at, comment), line) in source.comments.lines().enumerate().zip(source.text.lines()) {
        if let Some(word) = UNFINISHED.iter().find(|word| has_word(comment, word)) {
            add(at + 1, &format!("`{word}` marks unfinished work: finish it or leave it out"));
        }
        // A comment of its own line that reads as a statement, or two in a row that end like one.
        let plain =
            line.trim().strip_prefix("//").filter(|text| comment == line && !text.starts_with(['/', '!']));
        let text = plain.unwrap_or_default().trim_start();
        let is_code = text.ends_with([';', '{', '}']);
        let is_statement =
            STATEMENTS.iter().any(|start| text.starts_with(start)) && text.contains(['(', '=', ':', '{']);
        if is_code && (is_code_above || is_statement) {
            add(at + 1, "code that is commented out: delete it, git remembers it");
        }
        is_code_above = is_code;
    }
    violations
}

/// The line numbers of the public items that have no documentation comment.
fn find_undocumented(source: &Source) -> Vec<usize> {
    let mut lines = Vec::new();
    let mut has_comment = false;
    for (number, (text, code)) in (1..).zip(source.text.lines().zip(source.shipped_code.lines())) {
        has_comment |= ["///", "#[doc", "$(#["].iter().any(|start| text.trim_start().starts_with(start));
        let item = code.trim_start().strip_prefix("pub ").unwrap_or_default();
        if !has_comment && DOCUMENTED_KINDS.iter().any(|kind| item.starts_with(kind)) {
            lines.push(number);
        }
        has_comment &= !code.trim_end().ends_with([';', '{', '}']);
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check_at(path: &str, text: &str, expected: &[&str]) {
        let found = check(&Source::read(path, text.to_owned()).unwrap());
        assert_eq!(found.len(), expected.len(), "{found:?}");
        for (violation, part) in found.iter().zip(expected) {
            assert!(violation.contains(part), "{violation} does not say {part}");
        }
    }

    fn with_body(body: &str) -> String {
        format!("//! Knows enough to be checked.\n{body}\n")
    }

    #[test]
    fn a_long_file_gives_its_reason() {
        let long = "fn f() {}\n".repeat(LINES_MAX);
        check_at("a.rs", &with_body(&long), &["600 lines at most"]);
        check_at("a.rs", &format!("//! Knows enough to be checked.\n//! Size: one table.\n{long}"), &[]);
        check_at(DISPATCHER, &with_body(&"fn f() {}\n".repeat(400)), &["the dispatcher has"]);
    }

    #[test]
    fn a_file_without_an_opening_comment_is_a_violation() {
        check_at("a.rs", "fn f() {}\n", &["a.rs:1: open the file"]);
        check_at("a.rs", "//! .\nfn f() {}\n", &["open the file"]);
        check_at("a.rs", &with_body("fn f() {}"), &[]);
    }

    #[test]
    fn a_public_item_needs_a_comment_and_its_fields_do_not() {
        let body =
            "/// A place.\n#[derive(Debug)]\npub struct A {\n    pub x: u8,\n}\npub fn f() {}\nfn g() {}";
        check_at("a.rs", &with_body(body), &["a.rs:7: a public item has no"]);
    }

    #[test]
    fn nothing_unfinished_ships() {
        for word in UNFINISHED {
            check_at("a.rs", &with_body(&format!("// {word}: later")), &["a.rs:2: "]);
            check_at("a.rs", &with_body(&format!("let a = \"{word}\";")), &[]);
        }
    }

    #[test]
    fn a_lint_is_disabled_with_a_reason() {
        check_at("a.rs", &with_body("#[allow(dead_code)]"), &["a.rs:2: a lint is disabled without a reason"]);
        check_at("a.rs", &with_body("#[expect(\n    dead_code,\n    reason = \"kept\"\n)]"), &[]);
        check_at("a.rs", &with_body("let a = \"#[allow(dead_code)]\";"), &[]);
    }

    #[test]
    fn commented_out_code_is_found_and_prose_is_not() {
        check_at("a.rs", &with_body("// let a = b();"), &["commented out"]);
        check_at("a.rs", &with_body("// a.b();\n// c.d();"), &["a.rs:3: code"]);
        check_at("a.rs", &with_body("// Where it fails, the peer stops;\n// nothing is lost."), &[]);
        check_at("a.rs", &with_body("/// let a = b();"), &[]);
    }
}
