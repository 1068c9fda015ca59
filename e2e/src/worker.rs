//! Runs a program that might never end, so that neither it nor its children outlive the test.

use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use anyhow::Context as _;
use rustix::process::{Pid, Signal, kill_process_group};
use tempfile::NamedTempFile;

use crate::programs::ProgramOutput;
use crate::wait;

/// Shell script that becomes the program, and leaves a guard in its process group. The guard kills the group
/// when standard input closes, which happens however the test program exits.
const GUARDED: &str = r#"exec 3<&0; { read -r _ <&3; kill -9 "-$$"; } & exec "$@" 3<&- </dev/null"#;

/// A running program in a process group of its own; dropping it kills the group.
#[derive(Debug)]
pub struct Worker {
    child: Child,
    out: NamedTempFile,
    err: NamedTempFile,
}

impl Worker {
    /// Starts the program of `command`, with its arguments, directory and environment.
    pub fn start(command: &Command) -> anyhow::Result<Self> {
        let out = NamedTempFile::new()?;
        let err = NamedTempFile::new()?;
        let mut shell = Command::new("sh");
        shell.args(["-c", GUARDED, "worker"]).arg(command.get_program()).args(command.get_args());
        for (name, value) in command.get_envs() {
            match value {
                Some(value) => shell.env(name, value),
                None => shell.env_remove(name),
            };
        }
        if let Some(directory) = command.get_current_dir() {
            shell.current_dir(directory);
        }
        shell.stdin(Stdio::piped()).stdout(out.reopen()?).stderr(err.reopen()?);
        let child = shell.process_group(0).spawn().with_context(|| format!("{command:?} does not start"))?;
        Ok(Self { child, out, err })
    }

    /// The program's process id.
    pub fn pid(&self) -> i32 {
        self.child.id().cast_signed()
    }

    /// What it has written to standard output so far.
    pub fn output(&self) -> String {
        read_text(&self.out)
    }

    /// What it has written to standard error so far.
    pub fn errors(&self) -> String {
        read_text(&self.err)
    }

    /// Its exit status, if it has ended.
    pub fn status(&mut self) -> anyhow::Result<Option<ExitStatus>> {
        Ok(self.child.try_wait()?)
    }

    /// Waits until it ends; fails and kills it after `limit`.
    pub fn finish(mut self, limit: Duration) -> anyhow::Result<ProgramOutput> {
        let ended = wait::until("the program ends", limit, || self.status().transpose());
        let status = ended.with_context(|| self.errors())??;
        Ok(ProgramOutput { code: status.code(), out: self.output().into_bytes(), err: self.errors() })
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        // The guard is still in the group, so that no other process has been given its id.
        let _ended = kill_process_group(Pid::from_child(&self.child), Signal::KILL);
        let _status = self.child.wait();
    }
}

fn read_text(file: &NamedTempFile) -> String {
    String::from_utf8_lossy(&std::fs::read(file).unwrap_or_default()).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::programs::processes_in;

    const SOON: Duration = Duration::from_secs(60);

    #[test]
    fn a_worker_and_its_children_end_at_the_deadline_and_with_the_test_program() -> anyhow::Result<()> {
        for has_test_program_exited in [false, true] {
            let file = NamedTempFile::new()?;
            let mut command = Command::new("sh");
            command.args(["-c", "tail -f \"$0\" & echo started; wait"]).arg(file.path());
            let mut worker = Worker::start(&command)?;
            wait::until("it has a child", SOON, || worker.output().contains("started").then_some(()))?;
            assert!(processes_in(file.path()).len() >= 2);
            let _kept = if has_test_program_exited {
                drop(worker.child.stdin.take());
                Some(worker)
            } else {
                assert!(worker.finish(Duration::ZERO).is_err());
                None
            };
            wait::until("no process is left", SOON, || processes_in(file.path()).is_empty().then_some(()))?;
        }
        Ok(())
    }
}
