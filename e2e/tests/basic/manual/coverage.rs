//! Lists the commands that build or install software. The tests of the pages skip these commands, and run all
//! others.

use anyhow::ensure;
use sorcha_e2e::cluster::clone;

use super::page::{Page, Step};

/// Each entry has a command, the file that covers it, and a text that this file must contain.
const COVERED_ELSEWHERE: [(&str, &str, &str); 8] = [
    ("cargo xtask up", ".ci/run", "cargo xtask up --check"),
    // This command runs a subset of `--all`.
    ("cargo xtask test", ".ci/run", "cargo xtask test --all --install"),
    ("cargo xtask test --all", ".ci/run", "cargo xtask test --all --install"),
    (
        concat!("sudo apt install ./sorcha-peer_", env!("CARGO_PKG_VERSION"), "_amd64.deb"),
        "e2e/tests/extended/packages/mod.rs",
        "fn five_offices_are_built_with_the_commands_of_the_start_page",
    ),
    ("sudo usermod -aG sorcha $USER", "e2e/tests/extended/packages/lifecycle.rs", "usermod -aG sorcha till"),
    ("cargo xtask image", "e2e/tests/extended/image.rs", "fn the_image_of_the_peer_holds_nothing_else"),
    // The cluster tests build and run these two programs, but without `cargo install` and Docker.
    (
        "cargo install --locked --path operator --bin kubectl-sorcha",
        "e2e/tests/cluster/smoke.rs",
        "fn smoke_5_kubectl_sorcha_reaches_peers",
    ),
    (
        "CGO_ENABLED=0 go build -C docs/start/web && docker build -t web:example docs/start/web",
        "e2e/xtask/src/cluster/workloads.rs",
        "docs/start/web",
    ),
];

pub(super) fn is_covered_elsewhere(step: &Step) -> bool {
    COVERED_ELSEWHERE.iter().any(|(command, ..)| *command == step.command)
}

#[test]
fn each_skipped_command_is_on_a_page_and_its_test_exists() -> anyhow::Result<()> {
    let mut steps = Vec::new();
    for path in ["README.md", "docs/start/local-mode.md", "docs/start/offices.md", "docs/start/kubernetes.md"]
    {
        steps.extend(Page::read(path)?.steps);
    }
    for (command, file, text) in COVERED_ELSEWHERE {
        ensure!(steps.iter().any(|step| step.command == command), "no page has the command `{command}`");
        ensure!(std::fs::read_to_string(clone(file))?.contains(text), "{file} no longer covers `{command}`");
    }
    Ok(())
}

/// `e2e/tests/cluster/applications/guide.rs` runs the numbered sections.
#[test]
fn every_command_of_the_kubernetes_tutorial_has_a_test() -> anyhow::Result<()> {
    for step in Page::read("docs/start/kubernetes.md")?.steps {
        ensure!(
            step.heading.starts_with(|first: char| first.is_ascii_digit()) || is_covered_elsewhere(&step),
            "no test runs `{}`: move it to a numbered section, or add it to COVERED_ELSEWHERE",
            step.command
        );
    }
    Ok(())
}
