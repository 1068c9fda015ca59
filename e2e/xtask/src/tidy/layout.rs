//! The rules of `cargo xtask tidy` for the layout that rustfmt leaves alone: comments fit the width of the
//! code, and a statement binds one value.

use super::source::Source;

/// `max_width` in rustfmt.toml.
const COLUMNS_MAX: usize = 110;

pub(super) fn check(source: &Source) -> Vec<String> {
    let path = &source.path;
    let wide = find_wide_comments(source)
        .map(|line| format!("{path}:{line}: the comment is wider than {COLUMNS_MAX} columns: wrap it"));
    let packed = find_packed_bindings(&source.code)
        .map(|line| format!("{path}:{line}: `let` binds a tuple of values: write one `let` for each"));
    wide.chain(packed).collect()
}

/// The line numbers of the comments that are too wide and can be wrapped.
fn find_wide_comments(source: &Source) -> impl Iterator<Item = usize> {
    // schemars copies line breaks into the descriptions that users read.
    let has_schema = source.code.contains("JsonSchema");
    (1..).zip(source.comments.lines()).filter_map(move |(number, line)| {
        let comment = line.trim();
        let text = comment.trim_start_matches(['/', '!']);
        let is_table_or_command = text.starts_with(" |") || text.starts_with("     ");
        let is_description = has_schema && comment.starts_with("///");
        let is_wide = line.trim_end().chars().count() > COLUMNS_MAX;
        (is_wide && !is_table_or_command && !is_description).then_some(number)
    })
}

/// The line numbers of statements such as `let (a, b) = (x, y);`.
fn find_packed_bindings(code: &str) -> impl Iterator<Item = usize> {
    code.match_indices("let (").filter_map(|(at, _)| {
        let after_pattern = skip_parentheses(&code[at + "let".len()..])?;
        let after_values = skip_parentheses(after_pattern.strip_prefix('=')?)?;
        after_values.starts_with(';').then(|| code[..=at].lines().count())
    })
}

/// The code after the pair of parentheses with which `code` begins. Ignores white space around the pair.
fn skip_parentheses(code: &str) -> Option<&str> {
    let inside = code.trim_start().strip_prefix('(')?;
    let mut depth = 0_usize;
    for (at, bracket) in inside.match_indices(['(', ')']) {
        match (bracket, depth) {
            ("(", _) => depth += 1,
            (_, 0) => return Some(inside[at + 1..].trim_start()),
            _ => depth -= 1,
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check_text(text: &str) -> Vec<String> {
        check(&Source::read("a.rs", text.to_owned()).unwrap())
    }

    #[test]
    fn a_wide_comment_is_found_unless_it_cannot_be_wrapped() {
        let words = "word ".repeat(22);
        assert_eq!(
            check_text(&format!("fn f() {{}}\n// {words}")),
            ["a.rs:2: the comment is wider than 110 columns: wrap it"]
        );
        for allowed in [
            format!("// {}", "µ".repeat(107)),
            format!("//! | {words} |"),
            format!("//!     {words}"),
            format!("const A: &str = \"// {words}\";"),
            format!("/// {words}\n#[derive(JsonSchema)]\nstruct A;"),
        ] {
            assert_eq!(check_text(&allowed), [""; 0], "{allowed}");
        }
    }

    #[test]
    fn a_tuple_is_taken_apart_but_not_made_for_that_purpose() {
        let found = check_text("fn f() {\n    let (a, b) =\n        (g(1), 2);\n}");
        assert_eq!(found, ["a.rs:2: `let` binds a tuple of values: write one `let` for each"]);
        for allowed in [
            "let (a, b) = g(1, 2);",
            "let (a, b) = (1..2).into_inner();",
            "let (Some(a), Some(b)) = (x, y) else { return };",
        ] {
            assert_eq!(check_text(allowed), [""; 0], "{allowed}");
        }
    }
}
