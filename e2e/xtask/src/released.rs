//! Builds the programs of the releases from their commits, once, and keeps them. The tests find them through
//! `e2e/src/released.rs`.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};

use crate::shell::{Workspace, print_line, run as run_command, step};

/// Names the folder of the released programs, for this command and for the tests.
const FOLDER_VARIABLE: &str = "SORCHA_RELEASED";

/// The cargo profile of the programs that ship. Every release has it.
const PROFILE: &str = "image";

/// A released commit and its programs, each named as its package.
struct Release<'a> {
    commit: &'a str,
    programs: &'a [&'a str],
}

/// The latest release, the one that is refused as too old, and the last that wrote a store to be imported.
const RELEASES: [Release<'static>; 3] = [
    Release { commit: "fa70361", programs: &["sorcha-peer", "sorcha-operator", "sorcha-bridge"] },
    Release { commit: "012bf8a", programs: &["sorcha-peer", "sorcha-operator", "sorcha-bridge"] },
    Release { commit: "aae4963", programs: &["sorcha-peer", "sorcha-operator", "sorcha-bridge"] },
];

/// Build the programs of the releases from their commits, or say that they are built already.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
The tests of compatibility compare today's programs with these. They are kept in a folder for each commit, below the folder
that SORCHA_RELEASED names, otherwise below sorcha/released in XDG_CACHE_HOME or ~/.cache. Programs that are there already,
plain or packed with xz, are not built again. Each release takes as long as a build of the container images.")]
pub(crate) struct Args {}

pub(crate) fn run(workspace: &Workspace, _: &Args) -> Result<()> {
    let folder = folder(workspace)?;
    for release in &RELEASES {
        let directory = folder.join(release.commit);
        if !release.is_built(&directory) {
            step(&format!("build {}", release.commit), || {
                release.build(workspace, workspace.root(), &directory)
            })?;
        }
        print_line(&directory.display().to_string());
    }
    Ok(())
}

fn folder(workspace: &Workspace) -> Result<PathBuf> {
    match std::env::var_os(FOLDER_VARIABLE).filter(|given| !given.is_empty()) {
        Some(given) => Ok(workspace.root().join(given)),
        None => Ok(crate::assets::default_directory()?.with_file_name("released")),
    }
}

impl Release<'_> {
    fn is_built(&self, directory: &Path) -> bool {
        let exists = |name: &str| directory.join(name).is_file();
        self.programs.iter().all(|name| exists(name) || exists(&format!("{name}.xz")))
    }

    /// Builds the commit of `repository` in a temporary folder, and moves its programs into `directory`.
    fn build(&self, workspace: &Workspace, repository: &Path, directory: &Path) -> Result<()> {
        std::fs::create_dir_all(directory)
            .with_context(|| format!("{} cannot be made", directory.display()))?;
        // On the file system of `directory`, so that a program appears there whole or not at all.
        let scratch = tempfile::Builder::new().prefix(".build-").tempdir_in(directory)?;
        let sources = scratch.path().join("sources");
        let target = scratch.path().join("target");
        self.extract(repository, &sources)?;
        crate::build_tools::check()?;
        let mut cargo = workspace.cargo(["build", "--locked", "--profile", PROFILE, "--target-dir"]);
        cargo.arg(&target).current_dir(&sources).env_remove("CARGO_BUILD_TARGET");
        for name in self.programs {
            cargo.args(["--package", name, "--bin", name]);
        }
        run_command(&mut cargo)?;
        for name in self.programs {
            std::fs::rename(target.join(PROFILE).join(name), directory.join(name))
                .with_context(|| format!("{name} cannot be moved to {}", directory.display()))?;
        }
        Ok(())
    }

    fn extract(&self, repository: &Path, sources: &Path) -> Result<()> {
        let archive = sources.with_extension("tar");
        let mut git = Command::new("git");
        run_command(git.current_dir(repository).args(["archive", "--output"]).arg(&archive).arg(self.commit))
            .with_context(|| {
                format!(
                    "git does not have commit {}: install git, or run `git fetch --unshallow`",
                    self.commit
                )
            })?;
        Ok(tar::Archive::new(std::fs::File::open(archive)?).unpack(sources)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shell::output;

    /// A repository whose only commit has a program that prints `released`, and whose work tree has changed
    /// since.
    fn repository() -> tempfile::TempDir {
        let repository = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| std::fs::write(repository.path().join(name), text).unwrap();
        write(
            "Cargo.toml",
            "[package]\nname = 'sample'\nversion = '0.1.0'\nedition = '2024'\n[[bin]]\nname = 'sample'\npath = 'main.rs'\n\
             [workspace]\n[profile.image]\ninherits = 'release'\n",
        );
        write("Cargo.lock", "version = 4\n\n[[package]]\nname = \"sample\"\nversion = \"0.1.0\"\n");
        write("main.rs", "fn main() { print!(\"released\") }");
        let author =
            ["-c", "user.name=test", "-c", "user.email=test@example.org", "-c", "commit.gpgsign=false"];
        for args in [&["init", "-q"][..], &["add", "."], &["commit", "-qm", "release"]] {
            run_command(Command::new("git").current_dir(repository.path()).args(author).args(args)).unwrap();
        }
        write("main.rs", "fn main() { print!(\"changed\") }");
        repository
    }

    #[test]
    fn a_release_is_built_from_its_commit_and_only_its_programs_stay() {
        let repository = repository();
        let kept = tempfile::tempdir().unwrap();
        let release = Release { commit: "HEAD", programs: &["sample"] };
        assert!(!release.is_built(kept.path()));
        release.build(&Workspace::find().unwrap(), repository.path(), kept.path()).unwrap();
        assert!(release.is_built(kept.path()));
        assert_eq!(output(&mut Command::new(kept.path().join("sample"))).unwrap(), "released");
        assert_eq!(std::fs::read_dir(kept.path()).unwrap().count(), 1);
    }

    #[test]
    fn a_commit_that_git_lacks_is_named() {
        let repository = repository();
        let kept = tempfile::tempdir().unwrap();
        let error =
            RELEASES[0].build(&Workspace::find().unwrap(), repository.path(), kept.path()).unwrap_err();
        assert!(error.to_string().contains("does not have commit fa70361"), "{error}");
    }

    #[test]
    fn packed_programs_count_as_built() {
        let kept = tempfile::tempdir().unwrap();
        std::fs::write(kept.path().join("sorcha-peer.xz"), "").unwrap();
        assert!(!RELEASES[0].is_built(kept.path()));
        for program in ["sorcha-operator", "sorcha-bridge"] {
            std::fs::write(kept.path().join(program), "").unwrap();
        }
        assert!(RELEASES[0].is_built(kept.path()));
    }
}
