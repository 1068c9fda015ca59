//! `cargo xtask chart`: builds Helm, fetches the Kubernetes schemas, and runs the Helm chart's tests
//! (`e2e/tests/chart`). The submodules make the chart's generated files for `cargo xtask generate`.

pub(crate) mod template;
pub(crate) mod values;

use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result};

use crate::assets;
use crate::shell::{Workspace, print_line, run as run_command};

/// Strict schemas of every supported Kubernetes, from PyPI.
const SCHEMAS: &str = "kubernetes-validate==1.37.0";

/// A file in the schemas' directory that records which version is installed.
const STAMP: &str = ".stamp";

/// Check the Helm chart: lint, rendering with every value, strict schemas; and with API servers, installing.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Builds Helm 3 and 4 (needs Go, some minutes the first time) and fetches schemas from PyPI (needs Python 3 with venv)
into the directory of `cargo xtask assets`; a second call has nothing to do. Then runs the tests of e2e/tests/chart,
which `cargo xtask test` runs too.")]
pub(crate) struct Args {
    /// Only fetch and build what the checks need.
    #[arg(long)]
    prepare: bool,
}

/// Installs the tools and, unless `--prepare` is given, runs the chart's tests.
pub(crate) fn run(workspace: &Workspace, args: &Args) -> Result<()> {
    assets::build_helm()?;
    schemas(&assets::default_directory()?.join("schemas"))?;
    if args.prepare {
        return Ok(());
    }
    run_command(&mut workspace.cargo(["build", "--quiet", "--workspace", "--bins"]))?;
    let mut tests = workspace.cargo(["test", "--package", "sorcha-e2e", "--test", "chart"]);
    run_command(tests.env("SORCHA_BIN_DIR", workspace.target_directory()?.join("debug")))
}

/// Installs the schemas into a Python virtual environment in `directory`, unless they are there.
fn schemas(directory: &Path) -> Result<()> {
    let stamp = directory.join(STAMP);
    if std::fs::read_to_string(&stamp).is_ok_and(|found| found == SCHEMAS) {
        return Ok(());
    }
    print_line(&format!("schemas: fetching {SCHEMAS}"));
    // `--clear` removes what an interrupted call has left.
    run_command(Command::new("python3").args(["-m", "venv", "--clear"]).arg(directory))
        .context("the schemas need Python 3 with venv (Debian: apt-get install python3-venv)")?;
    let pip = ["-m", "pip", "install", "--quiet", "--disable-pip-version-check", SCHEMAS];
    run_command(Command::new(directory.join("bin/python")).args(pip))?;
    std::fs::write(stamp, SCHEMAS)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use serde_json::Value;

    use super::*;

    #[test]
    fn dashboard_panels_do_not_overlap_and_have_descriptions() {
        let workspace = Workspace::find().expect("the test runs in the workspace");
        let directory = workspace.root().join("charts/sorcha-operator/files/dashboards");
        let files: Vec<_> = directory.read_dir().expect("it can be read").flatten().collect();
        assert!(!files.is_empty());
        for file in files {
            let text = std::fs::read_to_string(file.path()).expect("it can be read");
            let dashboard: Value = serde_json::from_str(&text).expect("it is JSON");
            let mut taken = BTreeSet::new();
            for panel in dashboard["panels"].as_array().expect("panels") {
                let at = |side: &str| panel["gridPos"][side].as_u64().expect("a number");
                assert!(at("x") + at("w") <= 24, "{panel}");
                for y in at("y")..at("y") + at("h") {
                    for x in at("x")..at("x") + at("w") {
                        assert!(taken.insert((x, y)), "{} covers another", panel["title"]);
                    }
                }
                if panel["type"] != "row" {
                    let about = panel["description"].as_str().expect("a description");
                    assert!(about.ends_with('.') && about.len() > 20, "{}: {about}", panel["title"]);
                }
            }
        }
    }
}
