//! Breaks lines between words, but never within a command. A command that is wider than the terminal gets a
//! line of its own, so that it can be copied whole. clap's `wrap_help` is not used, because it breaks
//! commands and also changes the output to a pipe.

use console::measure_text_width as measure;

/// The first words of the commands that messages advise.
const PROGRAMS: [&str; 7] =
    ["sorcha-peer", "sorcha-operator", "sorcha-bridge", "kubectl", "helm", "sudo", "export"];
/// What separates two columns.
pub(crate) const GAP: &str = "  ";
/// The indentation of a text below the line that it belongs to.
pub(crate) const INDENT: &str = "    ";
/// How clap begins a synopsis, which is not meant to be copied.
const USAGE: &str = "Usage: ";

/// A piece of a line that is never broken: a word, a text in backticks, or a command.
struct Word<'a> {
    spaces_before: &'a str,
    text: &'a str,
    /// Whether it is a command without backticks. Such a command ends with its line.
    is_command: bool,
}

/// Fits each line of a text into `width` columns.
pub(crate) fn fit(text: &str, width: usize) -> String {
    text.split('\n').map(|line| fit_line(line, width)).collect::<Vec<_>>().join("\n")
}

/// Puts a text after a prefix, and continues it below its own beginning.
pub(crate) fn hang(prefix: &str, text: &str, width: usize) -> String {
    let indent = " ".repeat(measure(prefix));
    let mut lines = text.split('\n');
    let first = fill(prefix, &split_words(lines.next().unwrap_or_default()), width);
    let further = lines.map(|line| fill(&indent, &split_words(line), width));
    std::iter::once(first).chain(further).collect::<Vec<_>>().join("\n")
}

/// Breaks the lines that are still too wide at any character, and continues them with an indentation. Lines
/// with colours stay whole.
pub(crate) fn break_anywhere(text: &str, width: usize) -> String {
    let mut lines = Vec::new();
    for line in text.split('\n') {
        if measure(line) <= width || line.contains('\x1b') {
            lines.push(line.to_owned());
            continue;
        }
        let mut part = INDENT.to_owned();
        for letter in line.trim_start().chars() {
            if part.len() > INDENT.len() && measure(&part) + measure(letter.encode_utf8(&mut [0; 4])) > width
            {
                lines.push(std::mem::replace(&mut part, INDENT.to_owned()));
            }
            part.push(letter);
        }
        lines.push(part);
    }
    lines.join("\n")
}

/// The line for a command below an indented sentence.
pub(crate) fn indent_command(command: &str, width: usize) -> String {
    fill(&[INDENT, GAP].concat(), &[Word { spaces_before: "", text: command, is_command: true }], width)
}

/// A line with columns continues in its last column. If that column is too narrow, it moves below the others.
fn fit_line(line: &str, width: usize) -> String {
    if measure(line) <= width {
        return line.to_owned();
    }
    let mut words = split_words(line);
    if line.starts_with(USAGE) {
        return fill(USAGE, &words[1..], width);
    }
    let last_gap = words.iter().rposition(|word| word.spaces_before.starts_with(GAP));
    let Some(last_gap) = last_gap else { return fill("", &words, width) };
    let margin = words[0].spaces_before;
    let (head, last_column) = words.split_at_mut(last_gap);
    let mut prefix: String = head.iter().flat_map(|word| [word.spaces_before, word.text]).collect();
    prefix.push_str(last_column[0].spaces_before);
    if head.is_empty() || measure(&prefix) <= width * 3 / 5 {
        return fill(&prefix, last_column, width);
    }
    for word in head.iter_mut().filter(|word| word.spaces_before.starts_with(GAP)) {
        word.spaces_before = GAP;
    }
    format!("{}\n{}", fill(margin, head, width), fill(&format!("{margin}{INDENT}"), last_column, width))
}

fn fill(prefix: &str, words: &[Word<'_>], width: usize) -> String {
    let indent = measure(prefix);
    let mut lines = Vec::new();
    let mut line = prefix.to_owned();
    for (index, word) in words.iter().enumerate() {
        let spaces = if index == 0 { "" } else { word.spaces_before };
        let word_width = measure(word.text);
        if measure(&line) + spaces.len() + word_width <= width {
            line.push_str(spaces);
        } else {
            let mut wanted = indent;
            if !line.trim().is_empty() {
                lines.push(line.trim_end().to_owned());
                wanted += if word.is_command { GAP.len() } else { 0 };
            }
            // A long word gives up as much of the indentation as it needs.
            line = " ".repeat(wanted.min(width.saturating_sub(word_width)));
        }
        line.push_str(word.text);
    }
    lines.push(line);
    lines.into_iter().map(unquote_lone_command).collect::<Vec<_>>().join("\n")
}

/// People copy a line that has only a command as a whole. With its backticks, a shell would also run the
/// command's output.
fn unquote_lone_command(line: String) -> String {
    let quoted = line.trim_start().strip_prefix('`').and_then(|rest| rest.strip_suffix('`'));
    let is_command = |text: &str| !text.contains('`') && PROGRAMS.contains(&first_word(text));
    if quoted.is_some_and(is_command) { line.replace('`', "") } else { line }
}

fn split_words(line: &str) -> Vec<Word<'_>> {
    let mut words: Vec<Word<'_>> = Vec::new();
    let mut rest = line.trim_end_matches(' ');
    while !rest.is_empty() {
        let (spaces_before, text) = rest.split_at(rest.len() - rest.trim_start_matches(' ').len());
        let word = first_word(text);
        // A program's path is in quotes if it has spaces.
        let path =
            text.strip_prefix('\'').and_then(|quoted| quoted.split_once('\'')).map_or(word, |(path, _)| path);
        // A word before a gap is a table's cell, such as `export` in a list of commands.
        let is_program = path.rsplit('/').next().is_some_and(|name| PROGRAMS.contains(&name))
            && !text[word.len()..].starts_with(GAP);
        let is_command = match words.last() {
            None => is_program || (word.starts_with("SORCHA_") && word.contains('=')),
            Some(previous) => is_program && previous.text.ends_with(':') && !line.starts_with(USAGE),
        };
        let word = if is_command { text } else { word };
        words.push(Word { spaces_before, text: word, is_command });
        rest = &text[word.len()..];
    }
    words
}

/// The text up to the first space that is not between two backticks.
fn first_word(text: &str) -> &str {
    let mut is_quoted = false;
    for (at, letter) in text.char_indices() {
        match letter {
            '`' => is_quoted = !is_quoted && text[at + 1..].contains('`'),
            ' ' if !is_quoted => return &text[..at],
            _ => {}
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_is_never_broken() {
        assert_eq!(fit("see `a b c d` and a ` b c", 10), "see\n`a b c d`\nand a ` b\nc");
        assert_eq!(fit("Run there: sudo a 'b  c'\n", 20), "Run there:\n  sudo a 'b  c'\n");
        assert_eq!(fit("  'my bin/sorcha-peer' a b", 10), "'my bin/sorcha-peer' a b");
    }

    #[test]
    fn a_line_continues_in_its_last_column() {
        assert_eq!(fit("  -a  one two three", 14), "  -a  one two\n      three");
        assert_eq!(fit("name       kind  one two", 14), "name  kind\n    one two");
    }

    #[test]
    fn colours_take_no_room_and_wide_characters_take_two_columns() {
        assert_eq!(fit("\x1b[31mab\x1b[0m cd 漢字 e", 5), "\x1b[31mab\x1b[0m cd\n漢字\ne");
    }

    #[test]
    fn data_is_broken_within_a_word() {
        assert_eq!(break_anywhere("short\nabcdef漢字ghi", 9), "short\n    abcde\n    f漢字\n    ghi");
    }

    #[test]
    fn no_width_loses_a_word() {
        for line in ["", "     ", "Usage: ", "Usage: kubectl a", " ä  `b  ", "a:  sudo  b"] {
            for width in 0..20 {
                assert!(fit(line, width).split_whitespace().eq(line.split_whitespace()), "{line:?} {width}");
            }
        }
    }
}
