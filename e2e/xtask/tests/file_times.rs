//! `.ci/file-times` with a real cargo: a fresh clone is compiled again exactly if the kept build may not fit
//! it.

#![cfg(target_os = "linux")]

use std::path::{Path, PathBuf};
use std::process::Command;

fn run(command: &mut Command) -> String {
    let done = command.output().unwrap();
    let output = String::from_utf8_lossy(&[done.stdout, done.stderr].concat()).into_owned();
    assert!(done.status.success(), "{command:?}: {output}");
    output
}

struct Build {
    was_compiled: bool,
    /// The word that the program printed, in its parentheses.
    printed: String,
}

/// A repository `origin` with a program that prints its file `word.txt`, and a target directory that its
/// clones share.
struct Project {
    directory: tempfile::TempDir,
}

impl Project {
    fn new() -> Self {
        let project = Self { directory: tempfile::tempdir().unwrap() };
        let origin = project.path("origin");
        std::fs::create_dir_all(origin.join("src")).unwrap();
        std::fs::create_dir(project.path("target")).unwrap();
        let manifest = "[package]\nname = 'sample'\nversion = '0.1.0'\nedition = '2024'\n[workspace]\n";
        std::fs::write(origin.join("Cargo.toml"), manifest).unwrap();
        std::fs::write(origin.join("src/main.rs"), "fn main() { print!(include_str!(\"../word.txt\")) }")
            .unwrap();
        run(Command::new("git").current_dir(&origin).args(["init", "--quiet"]));
        project.commit("first");
        project
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn commit(&self, word: &str) {
        let origin = self.path("origin");
        std::fs::write(origin.join("word.txt"), format!("({word}) ")).unwrap();
        run(Command::new("git").current_dir(&origin).args(["add", "."]));
        let author =
            ["-c", "user.name=test", "-c", "user.email=test@example.org", "-c", "commit.gpgsign=false"];
        run(Command::new("git").current_dir(&origin).args(author).args(["commit", "--quiet", "-m", word]));
    }

    fn clone_into(&self, name: &str) -> PathBuf {
        let _absent = std::fs::remove_dir_all(self.path(name));
        run(Command::new("git")
            .current_dir(self.directory.path())
            .args(["clone", "--quiet", "origin", name]));
        self.path(name)
    }

    fn build_and_run(&self, clone: &Path) -> Build {
        let mut cargo = Command::new(env!("CARGO"));
        cargo.current_dir(clone).args(["run", "--offline", "--target-dir"]).arg(self.path("target"));
        let output = run(cargo.env_remove("CARGO_TERM_QUIET"));
        Build {
            was_compiled: output.contains("Compiling"),
            printed: output.split_whitespace().next().unwrap().to_owned(),
        }
    }

    fn run_ci(&self, clone: &Path) -> Build {
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../.ci/file-times");
        let times = |verb| run(Command::new(&script).current_dir(clone).arg(verb).arg(self.path("target")));
        times("restore");
        let result = self.build_and_run(clone);
        times("seal");
        result
    }
}

#[test]
fn a_fresh_clone_is_compiled_only_after_a_change_or_in_another_folder() {
    let project = Project::new();
    assert!(project.run_ci(&project.clone_into("one")).was_compiled);
    assert!(!project.run_ci(&project.clone_into("one")).was_compiled);
    project.commit("second");
    assert_eq!(project.run_ci(&project.clone_into("one")).printed, "(second)");
    assert!(!project.run_ci(&project.clone_into("one")).was_compiled);
    assert!(project.run_ci(&project.clone_into("other")).was_compiled);
}

#[test]
fn artifacts_of_another_build_or_an_uncommitted_change_are_not_reused() {
    let project = Project::new();
    let changed_clone = || {
        let clone = project.clone_into("one");
        std::fs::write(clone.join("word.txt"), "(changed) ").unwrap();
        clone
    };
    project.run_ci(&project.clone_into("one"));
    assert_eq!(project.build_and_run(&changed_clone()).printed, "(changed)");
    assert_eq!(project.run_ci(&project.clone_into("one")).printed, "(first)");
    assert_eq!(project.run_ci(&changed_clone()).printed, "(changed)");
    assert_eq!(project.run_ci(&project.clone_into("one")).printed, "(first)");
}
