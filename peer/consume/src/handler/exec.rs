//! `--exec`: runs a shell command with the body on its standard input.
//!
//! No part of a transaction ever enters the command line. The metadata is in environment variables.

use std::fs::File;
use std::io::{self, Read as _, Seek as _, Write as _};
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use sorcha_cli::Failure;
use sorcha_text::{excerpt, format_time};
use tokio::process::Command;

use super::delivery::{Delivery, HandlerError};
use super::process_tree::{Ending, ProcessTree};

const SHELL: &str = "/bin/sh";
/// Succeeds if the shell can run the program `$1`.
const FIND_PROGRAM: &str = r#"case $1 in */*) test -f "$1" && test -x "$1" ;; *) command -v "$1" ;; esac"#;
const SHELLS: [&str; 3] = ["sh", "bash", "dash"];
/// Bytes of a script that are checked for Windows line ends (guess).
const SCRIPT_START_BYTES: u64 = 4096;
/// The shell's exit code for a program that it does not find.
const NOT_FOUND: i32 = 127;
/// `EX_TEMPFAIL` of sysexits.h, with which mail filters ask for a later attempt too.
const TRY_LATER: i32 = 75;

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
        let mut words = command.split_whitespace().map(|word| word.trim_matches(['"', '\'', ';']));
        if let Some(script) = words.find(|word| has_windows_line_ends(word)) {
            return Err(Failure::Usage(format!(
                "'{}' has Windows line ends, which the shell would take for a part of each line: convert it with dos2unix",
                excerpt(script)
            )));
        }
        Ok(Self(command.to_owned()))
    }

    pub(super) async fn run(
        &self,
        delivery: Delivery<'_>,
        body: &[u8],
        timeout: Duration,
    ) -> Result<(), HandlerError> {
        let started = self.start(delivery, body);
        let mut processes = started
            .map_err(|error| HandlerError::Unavailable(format!("the command cannot be started: {error}")))?;
        let Ok(ended) = tokio::time::timeout(timeout, processes.wait()).await else {
            // Even exit code 0 is now a failure, because a script may answer SIGTERM with it.
            processes.terminate().await;
            return Err(HandlerError::timed_out(timeout));
        };
        match ended {
            Ok(Ending::Exited(status)) if status.success() => Ok(()),
            Ok(Ending::Exited(status)) if status.code() == Some(TRY_LATER) => Err(HandlerError::Busy {
                reason: format!("the command has exited with code {TRY_LATER}"),
                wait: Duration::ZERO,
            }),
            Ok(Ending::Exited(status)) => Err(HandlerError::Failed(describe_exit(status))),
            Ok(Ending::WantsTerminal) => Err(HandlerError::Unusable(
                "the command asks for input at the terminal, such as a password: give it a key or a file instead"
                    .to_owned(),
            )),
            Err(error) => Err(HandlerError::Failed(format!("the command's exit code is unknown: {error}"))),
        }
    }

    fn start(&self, delivery: Delivery<'_>, body: &[u8]) -> io::Result<ProcessTree> {
        // With a pipe, the command would take a part of the body for the whole if this worker were killed.
        let mut input = create_anonymous_file()?;
        input.write_all(body)?;
        input.rewind()?;
        let mut command = Command::new(SHELL);
        command.args(["-c", self.0.as_str()]).stdin(input).envs(list_variables(delivery));
        ProcessTree::spawn(&mut command)
    }
}

/// Whether a word of the command names a shell script with Windows line ends. Other interpreters accept them.
fn has_windows_line_ends(word: &str) -> bool {
    let path = Path::new(word);
    let mut start = Vec::new();
    let read = |file: File| file.take(SCRIPT_START_BYTES).read_to_end(&mut start);
    if !path.is_file() || File::open(path).and_then(read).is_err() {
        return false;
    }
    let start = String::from_utf8_lossy(&start);
    let interpreter = start.lines().next().and_then(|line| line.strip_prefix("#!")).unwrap_or_default();
    let is_shell_script = path.extension().is_some_and(|extension| extension == "sh")
        || interpreter.split([' ', '/']).any(|word| SHELLS.contains(&word));
    is_shell_script && start.contains("\r\n")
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
        ("SORCHA_SEQUENCE", transaction.sequence.to_string()),
        ("SORCHA_LATE", transaction.late.to_string()),
        ("SORCHA_HEADERS", serde_json::json!(transaction.headers).to_string()),
    ];
    // `a-b`, `a.b` and `a_b` share a variable, which gets the last value: that of the usual spelling.
    let mut headers: Vec<_> = transaction.headers.iter().collect();
    headers.sort_by_key(|(name, _)| name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-'));
    let headers = headers.into_iter().map(|(name, value)| {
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
