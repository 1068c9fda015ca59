//! Runs shell commands on a pseudo-terminal, which `script` provides.

use std::path::Path;

use anyhow::ensure;
use regex::Regex;
use sorcha_e2e::client::SOON;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::programs;
use sorcha_e2e::worker::Worker;

const COLUMNS: usize = 80;

/// Starts a command with the programs under test on its PATH.
pub(super) fn start(command: &str) -> anyhow::Result<Worker> {
    let mut script = programs::command_of(Path::new("sh"));
    // Without a shell in between, `script` would inherit the worker's guard as a child, and wait for it.
    script.args(["-c", r#"script "$@"; exit $?"#, "sh"]);
    script.args(["-qefc", &format!("stty cols {COLUMNS} rows 24; {command}"), "/dev/null"]);
    script.env("PATH", format!("{}:{}", programs::directory().display(), std::env::var("PATH")?));
    Worker::start(script.env("SHELL", "/bin/sh").env("TERM", "xterm").env_remove("NO_COLOR"))
}

/// What a command shows, without colours and erased progress lines.
pub(super) fn show(command: &str) -> anyhow::Result<String> {
    let output = start(command)?.finish(SOON)?.text().replace("\r\n", "\n");
    Ok(Regex::new(r".*\x1b\[2K|\x1b\[[0-9]+m")?.replace_all(&output, "").into_owned())
}

/// Runs a command on a terminal, types one answer, and returns the screen.
pub(super) fn answer(peer: &Solo, command: &str, typed: &str) -> anyhow::Result<String> {
    let program = programs::directory().join("sorcha-peer");
    let command = format!("{} --api {} {command}", program.display(), peer.api());
    let mut shell = programs::command_of("sh".as_ref());
    shell.args(["-c", r#"echo "$0" | timeout "$1" script -qefc "$2" /dev/null"#, typed]);
    shell.arg(SOON.as_secs().to_string()).arg(command).env("SHELL", "/bin/sh").env("TERM", "dumb");
    Ok(unwrap_lines(&programs::run(&mut shell)?.text()))
}

/// Fails if a line is too wide, or ends within backticks.
pub(super) fn check_fit(screen: &str) -> anyhow::Result<()> {
    for line in screen.lines() {
        ensure!(line.chars().count() <= COLUMNS, "too wide: {line}\n{screen}");
        ensure!(line.matches('`').count().is_multiple_of(2), "a broken command: {line}\n{screen}");
    }
    Ok(())
}

/// The text in one line, with single spaces and without backticks.
pub(super) fn unwrap_lines(screen: &str) -> String {
    screen.replace('`', "").split_whitespace().collect::<Vec<_>>().join(" ")
}
