//! A child process with a line-based request and response protocol. Every read has a timeout.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};

/// Maximum output lines buffered for the reader.
const LINES_MAX: usize = 4;

/// A child process, killed on drop.
#[derive(Debug)]
pub struct LineProcess {
    name: String,
    child: Child,
    stdin: ChildStdin,
    lines: Receiver<String>,
}

impl LineProcess {
    /// Starts the process; `name` names it in error messages.
    pub fn start(mut command: Command, name: &str) -> Result<Self> {
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .with_context(|| format!("{name} does not start"))?;
        let stdin = child.stdin.take().context("piped")?;
        let stdout = child.stdout.take().context("piped")?;
        let (lines_in, lines) = sync_channel(LINES_MAX);
        std::thread::spawn(move || {
            for line in BufReader::new(stdout).lines().map_while(Result::ok) {
                if lines_in.send(line).is_err() {
                    return;
                }
            }
        });
        Ok(Self { name: name.to_owned(), child, stdin, lines })
    }

    /// The process id.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Writes a line to its standard input.
    pub fn write_line(&mut self, line: &str) -> Result<()> {
        writeln!(self.stdin, "{line}")
            .and_then(|()| self.stdin.flush())
            .with_context(|| format!("{} has ended", self.name))
    }

    /// Reads its next line of output.
    pub fn read_line(&mut self, within: Duration) -> Result<String> {
        self.lines
            .recv_timeout(within)
            .map_err(|_| anyhow!("{} has ended, or says nothing for {} s", self.name, within.as_secs()))
    }

    /// Writes a line and waits for the response.
    pub fn ask(&mut self, line: &str, within: Duration) -> Result<String> {
        self.write_line(line)?;
        self.read_line(within)
    }
}

impl Drop for LineProcess {
    fn drop(&mut self) {
        // It may have exited already.
        let _gone = self.child.kill();
        let _status = self.child.wait();
    }
}
