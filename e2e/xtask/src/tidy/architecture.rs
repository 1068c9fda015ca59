//! Reads the map in ARCHITECTURE.md, and checks it for `cargo xtask tidy`: the table "Crates" names exactly
//! the crates of the workspace with their folders, every path exists, and the section stays short.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::Path;

use anyhow::{Context as _, Result};

const FILE: &str = "ARCHITECTURE.md";
const HEADING: &str = "## Crates";
/// Two screens.
const SECTION_LINES_MAX: usize = 100;

/// The text of ARCHITECTURE.md, with its table of crates.
pub(super) struct Architecture<'a> {
    lines: Vec<&'a str>,
    /// Indices of the lines of the section "Crates", with its heading.
    section: Range<usize>,
    rows: Vec<Row<'a>>,
}

/// A row of the table: layer, crate, folder, and a description.
struct Row<'a> {
    /// Index of its line.
    line: usize,
    layer: u8,
    name: &'a str,
    folder: &'a Path,
}

impl<'a> Row<'a> {
    fn parse(line: usize, text: &'a str) -> Option<Self> {
        let mut cells = text.strip_prefix('|')?.split('|').map(|cell| cell.trim().trim_matches('`'));
        let layer = cells.next()?.parse().ok()?;
        Some(Self { line, layer, name: cells.next()?, folder: Path::new(cells.next()?) })
    }
}

impl<'a> Architecture<'a> {
    pub(super) fn parse(text: &'a str) -> Result<Self> {
        let lines: Vec<&str> = text.lines().collect();
        let start = lines.iter().position(|line| *line == HEADING);
        let start = start.with_context(|| format!("{FILE} has no section `{HEADING}`: add it"))?;
        let end = (start + 1..lines.len()).find(|at| lines[*at].starts_with("## ")).unwrap_or(lines.len());
        let rows = (start..end).filter_map(|at| Row::parse(at, lines[at])).collect();
        Ok(Self { lines, section: start..end, rows })
    }

    /// The layer of each crate of the table.
    pub(super) fn layers(&self) -> BTreeMap<&'a str, u8> {
        self.rows.iter().map(|row| (row.name, row.layer)).collect()
    }

    /// Every violation. `folders` has the folder of each crate of the workspace, relative to `root`.
    pub(super) fn check(&self, root: &Path, folders: &BTreeMap<&str, &Path>) -> Vec<String> {
        let mut violations = self.check_rows(folders);
        violations.extend(self.check_paths(root));
        let length = self.section.len();
        if length > SECTION_LINES_MAX {
            let advice = "move details into the opening comments of the crates";
            let message =
                format!("the section has {length} lines, and {SECTION_LINES_MAX} are allowed: {advice}");
            violations.push((self.section.start, message));
        }
        violations.into_iter().map(|(line, message)| format!("{FILE}:{}: {message}", line + 1)).collect()
    }

    fn check_rows(&self, folders: &BTreeMap<&str, &Path>) -> Vec<(usize, String)> {
        let mut violations = Vec::new();
        let mut listed = BTreeSet::new();
        for Row { line, name, folder, .. } in &self.rows {
            let is_repeated = !listed.insert(name);
            let message = match folders.get(name) {
                None => format!("the workspace has no crate `{name}`: remove its row"),
                Some(_) if is_repeated => format!("`{name}` has a row already: remove one"),
                Some(actual) if actual != folder => {
                    format!("`{name}` is not in {}: write {}/", folder.display(), actual.display())
                }
                Some(_) => continue,
            };
            violations.push((*line, message));
        }
        for (name, folder) in folders.iter().filter(|(name, _)| !listed.contains(name)) {
            let message = format!("the table lacks `{name}` in {}/: add its row", folder.display());
            violations.push((self.section.start, message));
        }
        violations
    }

    fn check_paths(&self, root: &Path) -> Vec<(usize, String)> {
        let mut violations = Vec::new();
        for (line, text) in self.lines.iter().enumerate() {
            let folder = self.rows.iter().find(|row| row.line == line).map(|row| root.join(row.folder));
            let exists = |path: &str| {
                root.join(path).exists() || folder.as_ref().is_some_and(|folder| folder.join(path).exists())
            };
            let in_backticks = text.split('`').skip(1).step_by(2);
            for path in in_backticks.filter(|code| is_path(code) && !exists(code)) {
                let advice =
                    "write a path from the top of the repository, or in a crate's row from its folder";
                violations.push((line, format!("`{path}` does not exist: {advice}")));
            }
        }
        violations
    }
}

/// Whether text in backticks names a file or folder of the repository. Commands have spaces, and routes begin
/// with a slash.
fn is_path(code: &str) -> bool {
    let is_like_path = code.contains('/') || Path::new(code).extension() == Some("rs".as_ref());
    is_like_path && !code.contains(' ') && !code.starts_with('/')
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAP: &str = "\
## Crates
| layer | crate | folder | responsibility |
|---|---|---|---|
| 0 | `core` | peer/core/ | decides in `src/peer.rs` |
| 1 | `peer` | peer/ | runs `peer/core/` |
## Invariants
";

    fn check_text(text: &str, expected: &[&str]) {
        let root = tempfile::tempdir().unwrap();
        std::fs::create_dir_all(root.path().join("peer/core/src")).unwrap();
        std::fs::write(root.path().join("peer/core/src/peer.rs"), "").unwrap();
        let folders = BTreeMap::from([("core", Path::new("peer/core")), ("peer", Path::new("peer"))]);
        let found = Architecture::parse(text).unwrap().check(root.path(), &folders);
        assert_eq!(found.len(), expected.len(), "{found:?}");
        assert!(found.iter().zip(expected).all(|(found, part)| found.contains(part)), "{found:?}");
    }

    #[test]
    fn the_table_names_each_crate_once_with_its_folder() {
        check_text(MAP, &[]);
        check_text(&MAP.replace("| peer/ |", "| node/ |"), &[":5: `peer` is not in node/: write peer/"]);
        check_text(
            &MAP.replace("`peer`", "`node`"),
            &[":5: the workspace has no crate `node`", "lacks `peer`"],
        );
        check_text(&MAP.replace("`peer`", "`core`"), &[":5: `core` has a row already", "lacks `peer`"]);
    }

    #[test]
    fn layers_come_from_the_section_of_the_crates_alone() {
        let text = format!("{MAP}| 2 | `other` | other/ | a row of another table |\n");
        assert_eq!(Architecture::parse(&text).unwrap().layers(), BTreeMap::from([("core", 0), ("peer", 1)]));
        assert!(Architecture::parse("# Architecture\n").is_err());
    }

    #[test]
    fn a_path_exists_below_the_root_or_the_folder_of_its_row() {
        check_text(&format!("{MAP}`peer/core/src/peer.rs`, `GET /v1/status`, `/metrics` and/or `Peer`"), &[]);
        check_text(
            &format!("{MAP}`src/peer.rs` and `peer.rs`"),
            &[":7: `src/peer.rs` does", ":7: `peer.rs` does"],
        );
        check_text(
            &MAP.replace("runs `peer/core/`", "runs `src/peer.rs`"),
            &[":5: `src/peer.rs` does not exist"],
        );
    }

    #[test]
    fn the_section_of_the_crates_fits_on_two_screens() {
        let with_lines = |lines: usize| MAP.replace("## Inv", &format!("{}## Inv", "\n".repeat(lines - 5)));
        check_text(&with_lines(SECTION_LINES_MAX), &[]);
        check_text(&with_lines(SECTION_LINES_MAX + 1), &[":1: the section has 101 lines"]);
    }
}
