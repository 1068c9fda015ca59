//! Builds the test programs, and divides them into suites, each of which runs as one process.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use serde_json::Value;

use crate::shell::{Workspace, output, run};

const E2E: &str = "sorcha-e2e";
/// The only program of that crate that the basic run builds.
const BASIC_E2E_PROGRAM: &str = "basic";
/// The only example that the tests of the basic run start.
pub(crate) const BASIC_EXAMPLE: &str = "stand_in_peer";
/// Each top module of these programs is a suite, so that the modules run side by side and have ports of their
/// own.
const DIVIDED_PROGRAMS: [&str; 3] = [BASIC_E2E_PROGRAM, "extended", "integration"];
/// The suites that take longest, and therefore start first.
const SLOWEST_SUITES: [&str; 4] = ["e2e operator", "e2e consumers", "e2e bridge", "e2e registers"];

/// Which tests run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Selection<'a> {
    /// Only the tests that need nothing but Rust, gcc and make.
    pub(super) is_basic: bool,
    pub(super) has_unit: bool,
    pub(super) has_e2e: bool,
    /// A part of the tests' names.
    pub(super) filter: Option<&'a str>,
}

/// Tests of one program that run in one process.
#[derive(Debug)]
pub(super) struct Suite {
    /// The folder of its crate and the name of its program or module, such as `peer/store lib` or
    /// `e2e chaos`.
    pub(super) name: String,
    pub(super) program: PathBuf,
    /// The folder of its crate, in which cargo would run it.
    pub(super) directory: PathBuf,
    /// The full names of its tests.
    pub(super) tests: Vec<String>,
}

/// Builds the product and the selected tests. Returns their suites in the order in which they should start.
pub(super) fn build(workspace: &Workspace, selection: Selection<'_>) -> Result<Vec<Suite>> {
    // Both calls select the whole workspace and a target with dev-dependencies, so that they resolve the same
    // features.
    let examples: &[&str] = if selection.is_basic { &["--example", BASIC_EXAMPLE] } else { &["--examples"] };
    run(workspace.cargo(["build", "--workspace", "--bins"]).args(examples))?;
    let mut cargo =
        workspace.cargo(["test", "--workspace", "--no-run", "--message-format=json-render-diagnostics"]);
    let messages = output(cargo.args(select_targets(&workspace.metadata()?, selection)))?;

    let mut suites = Vec::new();
    for message in messages.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok()) {
        let Some((name, program, directory)) = parse_test_program(&message) else { continue };
        let folder = directory.strip_prefix(workspace.root()).unwrap_or(directory).display();
        let listing = output(Command::new(program).arg("--list").args(selection.filter))?;
        suites.extend(group_tests(name, &listing).into_iter().map(|(name, tests)| Suite {
            name: format!("{folder} {name}"),
            program: program.to_owned(),
            directory: directory.to_owned(),
            tests,
        }));
    }
    // End-to-end tests come before the others: they wait most, so they would leave processors idle at the
    // end.
    suites.sort_by_cached_key(|Suite { name, .. }| {
        let rank = SLOWEST_SUITES.iter().position(|slow| slow == name).unwrap_or(SLOWEST_SUITES.len());
        (rank, !name.starts_with("e2e "), name.clone())
    });
    Ok(suites)
}

/// The arguments of `cargo test` that select the test programs.
fn select_targets(metadata: &Value, selection: Selection<'_>) -> BTreeSet<String> {
    let mut arguments = BTreeSet::new();
    for package in metadata["packages"].as_array().into_iter().flatten() {
        let targets = package["targets"].as_array().into_iter().flatten();
        for target in targets.filter(|it| it["test"] == true && it["required-features"].is_null()) {
            let [kind, name] =
                [&target["kind"][0], &target["name"]].map(|it| it.as_str().unwrap_or_default());
            let is_selected = if package["name"] == E2E && kind == "test" {
                selection.has_e2e && (!selection.is_basic || name == BASIC_E2E_PROGRAM)
            } else {
                selection.has_unit
            };
            if is_selected {
                arguments.insert(if kind == "lib" { "--lib".to_owned() } else { format!("--{kind}={name}") });
            }
        }
    }
    arguments
}

/// The name, the path and the crate's folder of the program in a message of cargo, if that is a test program.
fn parse_test_program(message: &Value) -> Option<(&str, &Path, &Path)> {
    let program = message["executable"].as_str().filter(|_| message["profile"]["test"] == true)?;
    let kind = message["target"]["kind"][0].as_str()?;
    let name = if kind == "test" { message["target"]["name"].as_str()? } else { kind };
    Some((name, Path::new(program), Path::new(message["manifest_path"].as_str()?).parent()?))
}

/// Groups the tests in the output of a program's `--list` by the names of their suites.
fn group_tests<'a>(program: &'a str, listing: &'a str) -> BTreeMap<&'a str, Vec<String>> {
    let mut suites = BTreeMap::<_, Vec<_>>::new();
    for test in listing.lines().filter_map(|line| line.strip_suffix(": test")) {
        let module = test.split_once("::").filter(|_| DIVIDED_PROGRAMS.contains(&program));
        suites.entry(module.map_or(program, |(module, _)| module)).or_default().push(test.to_owned());
    }
    suites
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn test_programs_are_distinguished_from_other_artifacts() {
        let name = |kind: &str, test: bool| {
            let message = json!({
                "reason": "compiler-artifact", "manifest_path": "/a/e2e/Cargo.toml", "executable": "/a/target/chart-1",
                "target": {"name": "chart", "kind": [kind]}, "profile": {"test": test},
            });
            parse_test_program(&message).map(|(name, ..)| name.to_owned())
        };
        assert_eq!(name("test", true).as_deref(), Some("chart"));
        assert_eq!(name("lib", true).as_deref(), Some("lib"));
        assert_eq!(name("bin", false), None);
    }

    #[test]
    fn each_listed_test_is_in_one_suite() {
        let listing = "cli::a: test\nbackup::cli::b: test\ncli::c: test\nd: test\n\n4 tests, 0 benchmarks\n";
        let divided = json!({"backup": ["backup::cli::b"], "basic": ["d"], "cli": ["cli::a", "cli::c"]});
        assert_eq!(json!(group_tests("basic", listing)), divided);
        assert_eq!(group_tests("operator", listing)["operator"].len(), 4);
    }

    #[test]
    fn the_basic_run_leaves_out_only_the_programs_that_need_other_software() {
        let metadata = Workspace::find().unwrap().metadata().unwrap();
        let select = |is_basic, has_unit| {
            select_targets(&metadata, Selection { is_basic, has_unit, has_e2e: true, filter: None })
        };
        let basic = select(true, true);
        let all = select(false, true);
        let left_out: Vec<&str> = all.difference(&basic).map(|it| it.trim_start_matches("--test=")).collect();
        assert_eq!(left_out, ["api", "chart", "cluster", "extended", "operator"]);
        assert!(
            ["--lib", "--bin=xtask", "--test=integration"].iter().all(|it| basic.contains(*it)),
            "{basic:?}"
        );
        assert!(select(true, false).iter().eq(["--test=basic"]));
    }
}
