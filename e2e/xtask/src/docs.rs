//! `cargo xtask docs`: builds the manual as a website with mdBook.
//!
//! The pages stay plain Markdown with relative links. This command copies them to the target directory in the
//! layout of the repository, and makes the site's navigation from the headings and links of `docs/README.md`,
//! so that the pages are listed only once.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use crate::assets::{self, debian::is_there};
use crate::markdown::find_links;
use crate::shell::{Workspace, print_line, run as run_command};

const HOME_PAGE: &str = "README.md";
const INDEX_PAGE: &str = "docs/README.md";
/// The packages of conda-forge with mdBook and with its plugin for diagrams.
const PACKAGES: [&str; 2] = ["mdbook=0.5", "mdbook-mermaid=0.17"];
/// What to do if [`install_mdbook`] finds nothing.
pub(crate) const MDBOOK_MISSING: &str =
    "mdBook is not installed (`cargo install --locked mdbook mdbook-mermaid`, or install micromamba)";

/// Build the manual as a website, with navigation, search and diagrams.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Writes the site to target/docs/book. Open its index.html in a browser, or copy the folder to any web server.
Installs mdbook and mdbook-mermaid with micromamba. Without micromamba, both must be on the PATH.")]
pub(crate) struct Args {
    /// Open the site in a browser after building it.
    #[arg(long)]
    pub(crate) open: bool,
}

/// Builds the site, and prints the path of its first page.
pub(crate) fn run(workspace: &Workspace, args: &Args) -> Result<()> {
    let search_path = std::env::join_paths(install_mdbook()?.context(MDBOOK_MISSING)?)?;
    let site = workspace.target_directory()?.join("docs");
    if site.exists() {
        std::fs::remove_dir_all(&site)?;
    }
    copy_pages(workspace.root(), &site.join("src"))?;
    std::fs::copy(workspace.root().join("docs/book.toml"), site.join("book.toml"))?;
    let command = |program: &str| {
        let mut command = Command::new(program);
        command
            .current_dir(&site)
            .env("PATH", &search_path)
            .env("MDBOOK_LOG", "warn")
            .env("RUST_LOG", "warn");
        command
    };
    // This adds the script that draws the diagrams, so the site loads nothing from other servers.
    run_command(command("mdbook-mermaid").arg("install"))?;
    run_command(command("mdbook").arg("build").args(args.open.then_some("--open")))?;
    print_line(&format!("The site starts at {}", site.join("book/index.html").display()));
    Ok(())
}

/// Returns the directories of a `PATH` that has mdBook and its plugin, or `None` if they cannot be installed.
pub(crate) fn install_mdbook() -> Result<Option<Vec<PathBuf>>> {
    let installed = assets::install_from_conda("mdbook", &PACKAGES)?.map(|directory| directory.join("bin"));
    let is_available = installed.is_some() || is_there("mdbook") && is_there("mdbook-mermaid");
    let path = std::env::var_os("PATH").unwrap_or_default();
    Ok(is_available.then(|| installed.into_iter().chain(std::env::split_paths(&path)).collect()))
}

/// Returns mdBook's `SUMMARY.md` and its pages. Each `##` heading of the index starts a part, and each link
/// below it is a chapter.
fn make_summary(index: &str) -> Result<(String, BTreeSet<PathBuf>)> {
    let mut summary = format!("# Summary\n\n[Overview]({HOME_PAGE})\n[All pages]({INDEX_PAGE})\n");
    let mut pages = BTreeSet::from([HOME_PAGE, INDEX_PAGE].map(PathBuf::from));
    for section in index.split("\n## ").skip(1) {
        writeln!(summary, "\n# {}\n", section.lines().next().unwrap_or_default())?;
        for link in find_links(Path::new(INDEX_PAGE), section) {
            if is_page(&link.file) && pages.insert(link.file.clone()) {
                writeln!(summary, "- [{}]({})", link.text.replace('`', ""), link.file.display())?;
            }
        }
    }
    Ok((summary, pages))
}

/// Copies the listed pages, and the pictures and example files that they link to.
fn copy_pages(root: &Path, destination: &Path) -> Result<()> {
    let read = |file: &Path| {
        std::fs::read(root.join(file)).with_context(|| format!("cannot read {}", file.display()))
    };
    let write = |file: &Path, bytes: &[u8]| {
        let path = destination.join(file);
        std::fs::create_dir_all(path.with_file_name(""))?;
        std::fs::write(path, bytes)
    };
    let (summary, pages) = make_summary(&String::from_utf8(read(Path::new(INDEX_PAGE))?)?)?;
    write(Path::new("SUMMARY.md"), summary.as_bytes())?;
    for page in &pages {
        let text = String::from_utf8(read(page)?)?;
        let mut copy = text.clone();
        for link in find_links(page, &text).into_iter().rev() {
            if is_page(&link.file) {
                let from = page.display();
                let to = link.file.display();
                ensure!(
                    pages.contains(&link.file),
                    "{from} links to {to}, which the site lacks: list it in {INDEX_PAGE}"
                );
            } else if root.join(&link.file).is_dir() {
                // The site has no pages for source folders, so only the text of the link stays.
                copy.replace_range(link.span, link.text);
            } else {
                write(&link.file, &read(&link.file)?)?;
            }
        }
        write(page, copy.as_bytes())?;
    }
    Ok(())
}

fn is_page(file: &Path) -> bool {
    file.extension() == Some("md".as_ref())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn repository(guide: &str) -> tempfile::TempDir {
        let root = tempfile::tempdir().unwrap();
        std::fs::create_dir_all(root.path().join("docs/examples")).unwrap();
        let index =
            "# Pages\nSee [this](guide.md).\n\n## Start\n[The `guide`](guide.md), [again](guide.md#end)\n";
        for (file, text) in
            [(HOME_PAGE, ""), (INDEX_PAGE, index), ("docs/guide.md", guide), ("net.yaml", "a: 1")]
        {
            std::fs::write(root.path().join(file), text).unwrap();
        }
        root
    }

    #[test]
    fn the_site_has_each_listed_page_once_and_the_files_that_it_links_to() {
        let root = repository("[A file](../net.yaml) and [a folder](examples).");
        copy_pages(root.path(), &root.path().join("site")).unwrap();
        let read = |file: &str| std::fs::read_to_string(root.path().join("site").join(file)).unwrap();
        assert!(
            read("SUMMARY.md").ends_with("(docs/README.md)\n\n# Start\n\n- [The guide](docs/guide.md)\n")
        );
        assert_eq!(read("docs/guide.md"), "[A file](../net.yaml) and a folder.");
        assert_eq!(read("net.yaml"), "a: 1");
    }

    #[test]
    fn a_link_to_a_page_that_is_not_listed_is_refused() {
        let root = repository("[More](more.md)");
        let error = copy_pages(root.path(), &root.path().join("site")).unwrap_err();
        assert!(error.to_string().starts_with("docs/guide.md links to docs/more.md"), "{error}");
    }
}
