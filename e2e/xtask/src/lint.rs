//! `cargo xtask lint`: all checks that run no test, in the order in which they fail fastest.

use std::process::Command;

use anyhow::Result;

use crate::shell::{Workspace, print_line, run as run_command, step};
use crate::{assets, docs, generate, tidy};

/// Runs all checks; stops at the first that fails.
pub(crate) fn run(workspace: &Workspace) -> Result<()> {
    crate::build_tools::check()?;
    let cargo = |args: &[&str]| run_command(&mut workspace.cargo(args));
    step("formatting (cargo fmt --check)", || cargo(&["fmt", "--all", "--check"]))?;
    step("tidy", || tidy::run(workspace))?;
    step("workflows (actionlint)", || check_workflows(workspace))?;
    step("the manual (mdBook)", || check_manual(workspace))?;
    step("clippy", || {
        cargo(&["clippy", "--workspace", "--all-targets", "--locked", "--", "-D", "warnings"])
    })?;
    step("documentation (rustdoc)", || {
        let mut doc = workspace.cargo(["doc", "--workspace", "--no-deps", "--locked"]);
        run_command(doc.env("RUSTDOCFLAGS", "-D warnings"))
    })?;
    step("generated files", || generate::run(workspace, &generate::Args { check: true }))?;
    step("dependencies (cargo-deny)", || check_dependencies(workspace))
}

fn check_manual(workspace: &Workspace) -> Result<()> {
    if docs::install_mdbook()?.is_none() {
        print_line(&format!("SKIPPED: the manual: {}", docs::MDBOOK_MISSING));
        return Ok(());
    }
    docs::run(workspace, &docs::Args { open: false })
}

/// The files in .github/workflows.
fn check_workflows(workspace: &Workspace) -> Result<()> {
    let Some(actionlint) = assets::find_actionlint() else {
        print_line(
            "SKIPPED: workflows: actionlint is not installed (`cargo xtask test --no-run --install=tools`)",
        );
        return Ok(());
    };
    run_command(Command::new(actionlint).current_dir(workspace.root()))
}

/// Licences, sources, duplicates and known vulnerabilities, by deny.toml.
fn check_dependencies(workspace: &Workspace) -> Result<()> {
    let works = |args: &[&str]| {
        let output = workspace.cargo(["deny"]).args(args).output();
        output.is_ok_and(|output| output.status.success())
    };
    if !works(&["--version"]) {
        print_line(
            "SKIPPED: licences, sources, duplicates and known vulnerabilities of dependencies: cargo-deny is not \
             installed (`cargo install --locked cargo-deny`)",
        );
        return Ok(());
    }
    let check =
        |what: &[&str]| run_command(workspace.cargo(["deny", "--workspace", "--locked", "check"]).args(what));
    check(&["licenses", "bans", "sources"])?;
    if !works(&["fetch", "db"]) {
        print_line("SKIPPED: known vulnerabilities: their database cannot be fetched from here");
        return Ok(());
    }
    check(&["advisories"])
}
