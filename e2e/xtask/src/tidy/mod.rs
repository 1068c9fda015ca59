//! `cargo xtask tidy`: checks the rules of ARCHITECTURE.md and CONTRIBUTING.md. Each violation is a sentence
//! with its place and its fix.
//!
//! Reads the repository's files and cargo's description of it; compiles nothing.

mod architecture;
mod crates;
mod file;
mod imports;
mod layout;
mod purity;
mod source;
mod tables;
mod texts;

use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, bail};

use crate::shell::{Workspace, output, print_line};
use file::LINES_LONG;
use source::Source;

/// Runs every check and prints what they found.
pub(crate) fn run(workspace: &Workspace) -> Result<()> {
    let root = workspace.root();
    let mut violations = crates::check(workspace)?;
    let mut git = Command::new("git");
    git.current_dir(root).args(["ls-files", "--cached", "--others", "--exclude-standard"]);
    let files = output(&mut git).context("tidy needs git and a clone, not an unpacked archive")?;
    let mut sources = Vec::new();
    for path in files.lines() {
        // Skip what cannot be read as text: images, and deleted files that git lists until the deletion is
        // committed.
        let Ok(text) = std::fs::read_to_string(root.join(path)) else { continue };
        violations.extend(texts::check(root, path, &text));
        if Path::new(path).extension() == Some("rs".as_ref()) {
            let lines = text.lines().count();
            if lines > LINES_LONG {
                print_line(&format!(
                    "note: {path} has {lines} lines; {LINES_LONG} is where a file begins to be long"
                ));
            }
            let source = Source::read(path, text)?;
            violations.extend(file::check(&source));
            violations.extend(layout::check(&source));
            violations.extend(purity::check(&source));
            violations.extend(tables::check(&source));
            sources.push(source);
        }
    }
    violations.extend(imports::check(&sources));
    for violation in &violations {
        print_line(violation);
    }
    if !violations.is_empty() {
        bail!("tidy found {} violations; each line above says what to do", violations.len());
    }
    print_line(&format!("tidy: {} source files, no violations", sources.len()));
    Ok(())
}
