//! The rules of `cargo xtask tidy` for every text file: no absolute path that exists on one machine only, no
//! broken link or anchor in Markdown, and a section for unreleased changes in the changelog.

use std::path::Path;

use crate::markdown::{find_anchors, find_links};

/// Beginnings of paths that exist on one machine only, split so that this table does not name itself.
const MACHINE_PATHS: [&str; 4] =
    [concat!("/ho", "me/"), concat!("/ro", "ot/"), concat!("/Us", "ers/"), concat!("/tm", "p/")];

/// Every violation in the text of the file at `path` below `root`.
pub(super) fn check(root: &Path, path: &str, text: &str) -> Vec<String> {
    let mut violations = Vec::new();
    for (at, line) in text.lines().enumerate() {
        let mut add = |message: String| violations.push(format!("{path}:{}: {message}", at + 1));
        if let Some(machine_path) = find_machine_path(line) {
            let advice = "use a temporary directory, $HOME or a relative path";
            add(format!("`{machine_path}` is a path of one machine: {advice}"));
        }
        if Path::new(path).extension() == Some("md".as_ref()) {
            for link in find_links(Path::new(path), line) {
                let file = root.join(&link.file);
                let name = link.file.display();
                if !file.exists() {
                    add(format!("the link to `{name}` leads nowhere"));
                } else if let Some(anchor) = link.anchor
                    && !find_anchors(&std::fs::read_to_string(file).unwrap_or_default()).contains(anchor)
                {
                    add(format!("`{name}` has no heading for the link to `#{anchor}`"));
                }
            }
        }
    }
    if path == "CHANGELOG.md" && !text.lines().any(|line| line.trim() == "## [Unreleased]") {
        violations.push(format!("{path}: has no `## [Unreleased]` section: add it (keepachangelog.com)"));
    }
    violations
}

fn find_machine_path(line: &str) -> Option<&str> {
    let mut starts = MACHINE_PATHS.iter().flat_map(|start| line.match_indices(start));
    starts.find_map(|(at, start)| {
        let is_end = |c: char| c.is_whitespace() || "\"'`)<>".contains(c);
        let path = line[at..].split(is_end).next()?;
        let is_inside = line[..at].ends_with(|c: char| c.is_alphanumeric() || "./_-$}".contains(c));
        (!is_inside && path[start.len()..].starts_with(char::is_alphanumeric)).then_some(path)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check_lines(file: &str, text: &str, lines: &[usize]) {
        let root = tempfile::tempdir().unwrap();
        std::fs::create_dir(root.path().join("docs")).unwrap();
        std::fs::write(root.path().join("docs/api.md"), "## Submit").unwrap();
        std::fs::write(root.path().join(file), text).unwrap();
        let found = check(root.path(), file, text);
        assert_eq!(found.len(), lines.len(), "{found:?}");
        for (violation, line) in found.iter().zip(lines) {
            assert!(violation.starts_with(&format!("{file}:{line}: ")), "{violation}: {text}");
        }
    }

    #[test]
    fn a_path_of_one_machine_is_found() {
        for start in MACHINE_PATHS {
            check_lines("a.sh", &format!("x\ncd {start}someone/project\n"), &[2]);
        }
        check_lines("a.rs", "let a = \"var/tmp/x\"; let b = \"https://example.org/home/x\";", &[]);
        check_lines("a.yaml", "path: /var/lib/sorcha", &[]);
    }

    #[test]
    fn a_link_leads_somewhere() {
        check_lines("docs/a.md", "[api](api.md#submit) and [up](../docs/api.md)", &[]);
        let text = "see [api](docs/api.md), [web](https://example.org/x) and [here](#below)\n# Below";
        check_lines("README.md", text, &[]);
        check_lines("README.md", "[a](docs/api.md#take)\n[b](#above)", &[1, 2]);
        check_lines("README.md", "see\n[more](docs/missing.md)", &[2]);
    }

    #[test]
    fn the_changelog_is_kept() {
        let count = |text| check(Path::new("."), "CHANGELOG.md", text).len();
        assert_eq!(count("# Changelog\n\n## [Unreleased]\n"), 0);
        assert_eq!(count("# Changelog\n\n## [1.0.0]\n"), 1);
    }
}
