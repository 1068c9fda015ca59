//! Extracts commands, example programs and expected output from a Markdown page.
//!
//! Commands are indented lines. A `python` or `sh` block is a program whose first line is a comment with its
//! file name. A `text` block is output.

use std::path::Path;

use anyhow::{Context as _, bail};
use sorcha_e2e::cluster::clone;

/// A command that the reader is told to type.
pub(super) struct Step {
    pub(super) command: String,
    /// The comment after the command, such as `on berlin`.
    pub(super) comment: String,
    /// The level-two heading above the command.
    pub(super) heading: String,
}

/// The parts of a page that a test can run or check.
#[derive(Default)]
pub(super) struct Page {
    pub(super) steps: Vec<Step>,
    /// The last `text` block. In a tutorial, this is what the finished application prints.
    pub(super) final_output: String,
    /// File names and source code.
    programs: Vec<(String, String)>,
}

impl Page {
    /// Reads the page at `path`, which is relative to the repository.
    pub(super) fn read(path: &str) -> anyhow::Result<Self> {
        Self::parse(&std::fs::read_to_string(clone(path))?).with_context(|| path.to_owned())
    }

    /// Reads only the section with this level-two heading.
    pub(super) fn read_section(path: &str, heading: &str) -> anyhow::Result<Self> {
        let text = std::fs::read_to_string(clone(path))?;
        let section = text.split("\n## ").find(|section| section.starts_with(heading));
        Self::parse(section.with_context(|| format!("{path} has no section {heading}"))?)
    }

    fn parse(text: &str) -> anyhow::Result<Self> {
        let mut page = Self::default();
        let mut heading = "";
        for line in text.split("```").step_by(2).flat_map(str::lines) {
            if let Some(title) = line.strip_prefix("## ") {
                heading = title;
            } else if line.starts_with("    ") {
                let (command, comment) = line.split_once(" # ").unwrap_or((line, ""));
                page.steps.push(Step {
                    command: command.trim().to_owned(),
                    comment: comment.to_owned(),
                    heading: heading.to_owned(),
                });
            }
        }
        for block in text.split("```").skip(1).step_by(2) {
            let (language, content) = block.split_once('\n').context("a code block has no content")?;
            let comment = content.lines().next().and_then(|line| line.strip_prefix("# "));
            match (language, comment.filter(|name| text.contains(&format!(" as `{name}`")))) {
                ("python" | "sh", Some(name)) => page.programs.push((name.to_owned(), content.to_owned())),
                ("text", _) => content.clone_into(&mut page.final_output),
                ("yaml" | "go", _) => {}
                _ => bail!("no test runs this block; indent commands by four spaces instead: {block}"),
            }
        }
        Ok(page)
    }

    /// Saves the example programs under the names that the page gives them.
    pub(super) fn save_programs(&self, directory: &Path) -> std::io::Result<()> {
        self.programs.iter().try_for_each(|(name, source)| std::fs::write(directory.join(name), source))
    }
}

#[test]
fn commands_in_a_fenced_block_are_not_overlooked() {
    for opening in ["", "sh", "bash", "sh\n# Check the peer"] {
        assert!(Page::parse(&format!("```{opening}\nsorcha-peer status\n```\n")).is_err(), "{opening}");
    }
}
