//! `cargo xtask generate`: writes the generated files (the custom resource definitions, reference pages,
//! protocol test vectors), or checks with `--check` that they are current. They are committed, so that people
//! can read them without building anything.

mod manifest_fields;

use std::process::Command;

use anyhow::{Context as _, Result, bail};

use crate::chart::{template, values};
use crate::metrics;
use crate::shell::{Workspace, output, print_error, print_line, run as run_command};
use crate::test::BASIC_EXAMPLE;

/// Write the generated files that are committed, or check that they are current.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Fail if a generated file is out of date, without changing anything.
    #[arg(long)]
    pub(crate) check: bool,
}

/// Turns the output of programs into a file's text.
type MakeText = fn(&str) -> Result<String>;

/// Each generated file, the commands whose output it is made from, and the function that converts this
/// output.
const FROM_PROGRAMS: [(&str, &[&str], MakeText); 14] = [
    ("crds/generated/sorchapeernetworks.sorcha.org.yaml", &["sorcha-operator crd network"], AS_PRINTED),
    ("crds/generated/sorchaapplications.sorcha.org.yaml", &["sorcha-operator crd application"], AS_PRINTED),
    ("charts/sorcha-operator/templates/crds.yaml", &["sorcha-operator crd network"], template::definition),
    (
        "charts/sorcha-operator/templates/crd-applications.yaml",
        &["sorcha-operator crd application"],
        template::definition,
    ),
    ("docs/reference/manifest-fields.md", &["sorcha-operator schema network"], manifest_fields::reference),
    (
        "docs/reference/application-fields.md",
        &["sorcha-operator schema application"],
        manifest_fields::application_reference,
    ),
    ("docs/reference/configuration.md", &["sorcha-peer config reference"], AS_PRINTED),
    ("docs/reference/cli.md", &["sorcha-peer reference"], AS_PRINTED),
    ("docs/reference/routes.md", &["sorcha-peer routes"], AS_PRINTED),
    ("docs/reference/bridge.md", &["sorcha-bridge config reference"], AS_PRINTED),
    ("docs/reference/bridge-cli.md", &["sorcha-bridge reference"], AS_PRINTED),
    ("docs/reference/operator-cli.md", &["sorcha-operator reference"], AS_PRINTED),
    ("docs/reference/kubectl.md", &["kubectl-sorcha reference"], AS_PRINTED),
    (
        "docs/reference/metrics.md",
        &[
            "sorcha-peer metrics --output json",
            "sorcha-operator metrics --output json",
            "sorcha-bridge metrics --output json",
        ],
        metrics::reference,
    ),
];

/// The chart's values, and their reference.
const VALUES: &str = "charts/sorcha-operator/values.yaml";
const VALUES_REFERENCE: &str = "docs/reference/kubernetes-values.md";

const AS_PRINTED: MakeText = |text| Ok(text.to_owned());

/// Builds the programs, writes or checks the files, then the test vectors.
pub(crate) fn run(workspace: &Workspace, args: &Args) -> Result<()> {
    crate::build_tools::check()?;
    // With an example, cargo resolves the same features as for the tests, and reuses their build.
    let build = ["build", "--quiet", "--workspace", "--bins", "--example", BASIC_EXAMPLE];
    run_command(&mut workspace.cargo(build))?;
    let programs = workspace.target_directory()?.join("debug");
    let print = |command: &&str| {
        let (program, args) = command.split_once(' ').unwrap_or((command, ""));
        output(Command::new(programs.join(program)).args(args.split(' ')))
    };
    let mut files = vec![(
        VALUES_REFERENCE,
        VALUES.to_owned(),
        values::reference(&std::fs::read_to_string(workspace.root().join(VALUES))?),
    )];
    for (path, commands, make) in FROM_PROGRAMS {
        let printed: String = commands.iter().map(print).collect::<Result<_>>()?;
        files.push((path, commands.join("` and `"), make(&printed)));
    }
    let count = files.len();
    let mut stale = Vec::new();
    for (path, origin, text) in files {
        let text = text.with_context(|| format!("{path} cannot be generated from `{origin}`"))?;
        let file = workspace.root().join(path);
        if std::fs::read_to_string(&file).is_ok_and(|found| found == text) {
            continue;
        }
        if args.check {
            stale.push(format!("{path} is out of date (generated from `{origin}`)"));
        } else {
            std::fs::write(&file, text).with_context(|| format!("{path} cannot be written"))?;
            print_line(&format!("wrote {path}"));
        }
    }
    if !stale.is_empty() {
        bail!("{}: run `cargo xtask generate` and commit what it writes", stale.join("; "));
    }
    update_vectors(workspace, args.check)?;
    print_line(&format!("generate: {count} files and the test vectors are current"));
    Ok(())
}

/// The variable that makes the tests write the vectors instead of comparing them (proto/vectors/support.rs).
const WRITE_VECTORS: &str = "SORCHA_WRITE_VECTORS";
/// Some vectors are made of others, such as frames of signatures: the second pass reads what the first has
/// written.
const VECTORS_PASSES: usize = 2;

/// Tests write the vectors, since these come from several crates, and the same tests check them.
fn update_vectors(workspace: &Workspace, check: bool) -> Result<()> {
    let tests = [
        "test",
        "--quiet",
        "--workspace",
        "--no-fail-fast",
        "--test",
        "integration",
        "--test",
        "extended",
        "vectors::",
    ];
    if !check {
        for _ in 0..VECTORS_PASSES {
            // Failures are ignored here: a test may read a vector before another has written it. The run
            // below decides.
            let _incomplete = workspace.cargo(tests).env(WRITE_VECTORS, "1").output();
        }
    }
    let done = workspace.cargo(tests).env_remove(WRITE_VECTORS).output().context("cargo does not start")?;
    if !done.status.success() {
        print_error(&String::from_utf8_lossy(&[done.stdout, done.stderr].concat()));
        bail!("proto/vectors is not current: run `cargo xtask generate` if the protocol is to change");
    }
    Ok(())
}
