//! Runs a command line as an administrator would type it on the machine of a peer.

use std::path::Path;

use anyhow::{Context as _, ensure};
use sorcha_e2e::clock::Clock;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::programs::{self, ProgramOutput};

/// The file in a peer's directory with what the administrator types at a prompt.
pub(super) const INPUT_FILE: &str = "input";
/// Commands have `sudo` because they use the machine's configuration. This stand-in gives them no rights, and
/// the peer's file unless they name one.
const SUDO: &str =
    r#"sudo() { case "$*" in *" --config "*) "$@";; *) "$@" --config "$PWD/peer.yaml";; esac; }"#;

/// Runs the line in the peer's directory, and by the peer's clock.
pub(super) fn try_run(peer: &Solo, line: &str) -> anyhow::Result<ProgramOutput> {
    ensure!(line.trim_start_matches("sudo ").starts_with("sorcha-peer "), "`{line}` is not our program");
    let mut shell = programs::command_of(Path::new("/bin/sh"));
    shell.arg("-c").arg(format!("{SUDO}\n{line}")).current_dir(peer.path());
    shell.env("PATH", programs::directory());
    shell.envs(peer.clock().into_iter().flat_map(Clock::variables));
    shell.env("SORCHA_API", peer.api());
    if let Ok(input) = std::fs::File::open(peer.path().join(INPUT_FILE)) {
        shell.stdin(input);
    }
    programs::run(&mut shell)
}

/// Runs a line that must succeed, and returns its standard output.
pub(super) fn run(peer: &Solo, line: &str) -> anyhow::Result<String> {
    Ok(try_run(peer, line)?.ok().with_context(|| format!("`{line}` at {}", peer.uri()))?.text())
}

/// The first command between backticks that has these words.
pub(super) fn find_command<'a>(text: &'a str, words: &str) -> anyhow::Result<&'a str> {
    let found = text.split('`').skip(1).step_by(2).find(|command| command.contains(words));
    found.with_context(|| format!("no command with '{words}' in: {text}"))
}

/// Fails unless an advice or an output has these words.
pub(super) fn ensure_says(text: &str, words: &str) -> anyhow::Result<()> {
    ensure!(text.contains(words), "'{words}' is not in: {text}");
    Ok(())
}
