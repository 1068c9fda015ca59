//! `--exec`: runs a shell command with the body on its standard input.
//!
//! No part of a transaction ever enters the command line. The metadata is in environment variables.

use std::fs::File;
use std::io::{self, Seek as _, Write as _};
use std::os::unix::process::ExitStatusExt as _;
use std::process::{ExitStatus, Stdio};

use rustix::process::{Pid, Signal, kill_process_group};
use sorcha_cli::Failure;
use sorcha_text::{excerpt, format_time};
use tokio::process::{Child, Command};

use super::delivery::{Delivery, HandlerError};

const SHELL: &str = "/bin/sh";
/// Succeeds if the shell can run the program `$1`.
const FIND_PROGRAM: &str = r#"case $1 in */*) test -f "$1" && test -x "$1" ;; *) command -v "$1" ;; esac"#;
/// The shell's exit code for a program that it does not find.
const NOT_FOUND: i32 = 127;

/// A command line for the shell.
#[derive(Debug)]
pub(super) struct ShellCommand(String);

impl ShellCommand {
    /// Fails if the command begins with a program that does not exist, so that a typo fails no transaction.
    pub(super) async fn new(command: &str) -> Result<Self, Failure> {
        // The shell would succeed, and so acknowledge everything.
        let Some(program) = command.split_whitespace().next() else {
            return Err(Failure::Usage("the command is empty: give one, as in --exec ./bill.sh".to_owned()));
        };
        let mut check = Command::new(SHELL);
        check.args(["-c", FIND_PROGRAM, "sh", program]).stdin(Stdio::null()).stdout(Stdio::null());
        let found = check.stderr(Stdio::null()).status().await.map_err(|error| {
            Failure::Usage(format!("--exec needs {SHELL} ({error}): in an image without a shell, use --post"))
        })?;
        let is_plain = program.chars().all(|letter| letter.is_alphanumeric() || "/._-".contains(letter));
        if is_plain && !found.success() {
            return Err(Failure::Usage(format!(
                "'{}' is not a program: check the path, begin it with ./ if it is in this directory, and make it executable with chmod +x",
                excerpt(program)
            )));
        }
        Ok(Self(command.to_owned()))
    }

    pub(super) async fn run(&self, delivery: Delivery<'_>, body: &[u8]) -> Result<(), HandlerError> {
        let started = self.start(delivery, body);
        let child = started
            .map_err(|error| HandlerError::Unavailable(format!("the command cannot be started: {error}")))?;
        let mut group = ProcessGroup(child);
        match group.0.wait().await {
            Ok(status) if status.success() => Ok(()),
            Ok(status) => Err(HandlerError::Failed(describe_exit(status))),
            Err(error) => Err(HandlerError::Failed(format!("the command's exit code is unknown: {error}"))),
        }
    }

    fn start(&self, delivery: Delivery<'_>, body: &[u8]) -> io::Result<Child> {
        // With a pipe, the command would take a part of the body for the whole if this worker were killed.
        let mut input = create_anonymous_file()?;
        input.write_all(body)?;
        input.rewind()?;
        let mut command = Command::new(SHELL);
        command.args(["-c", self.0.as_str()]).stdin(input).envs(list_variables(delivery));
        // Ctrl-C in a terminal then reaches only the worker, which lets the command finish.
        command.process_group(0).spawn()
    }
}

/// Kills a command with its children if it is dropped before the command has ended.
struct ProcessGroup(Child);

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        if let Some(leader) = self.0.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
            let _ended = kill_process_group(leader, Signal::KILL);
        }
    }
}

/// The file is in memory, so that no private body reaches a disk.
#[cfg(target_os = "linux")]
fn create_anonymous_file() -> io::Result<File> {
    Ok(rustix::fs::memfd_create("body", rustix::fs::MemfdFlags::CLOEXEC)?.into())
}

#[cfg(not(target_os = "linux"))]
fn create_anonymous_file() -> io::Result<File> {
    tempfile::tempfile()
}

fn list_variables(delivery: Delivery<'_>) -> Vec<(String, String)> {
    let Delivery::Transaction(transaction) = delivery else { return Vec::new() };
    let fixed = [
        ("SORCHA_ID", transaction.id.clone()),
        ("SORCHA_REGISTER", transaction.register.clone()),
        ("SORCHA_ORIGIN", transaction.origin.clone()),
        ("SORCHA_PUBLISHED", format_time(transaction.published_unix_ms)),
        ("SORCHA_ATTEMPT", transaction.attempt.to_string()),
    ];
    let headers = transaction.headers.iter().map(|(name, value)| {
        let name = name.to_ascii_uppercase().replace(|letter: char| !letter.is_ascii_alphanumeric(), "_");
        (format!("SORCHA_HEADER_{name}"), value.clone())
    });
    fixed.into_iter().map(|(name, value)| (name.to_owned(), value)).chain(headers).collect()
}

fn describe_exit(status: ExitStatus) -> String {
    match status.code() {
        Some(NOT_FOUND) => {
            format!("exit code {NOT_FOUND}: a program is missing, or the script has Windows line ends")
        }
        Some(code) => format!("exit code {code}"),
        None => format!("the command was killed by signal {}", status.signal().unwrap_or_default()),
    }
}
