//! Finds and signals a peer's process, which is the child of a service or of the operator. `launch.sh` is the
//! other side of its files.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Result;
use rustix::process::Signal;
use sorcha_e2e::client::SOON;
use sorcha_e2e::process::kill;
use sorcha_e2e::wait;

use super::events;
use super::layout::Layout;
use crate::cast::Peer;

/// From SIGTERM to SIGKILL: the default of `shutdown.deadline`, and a margin.
const STOP_DEADLINE: Duration = Duration::from_secs(15);

/// Whichever process runs a peer at the moment.
pub(super) struct SupervisedPeer {
    pub(super) peer: Peer,
    pub(super) layout: Layout,
}

impl SupervisedPeer {
    /// The process id, once the launcher has become the peer.
    pub(super) fn pid(&self) -> Option<i32> {
        self.find_with_argument(&self.layout.program(self.peer))
    }

    pub(super) fn is_running(&self) -> bool {
        self.pid().is_some_and(|pid| !read_proc(pid, "status").contains("State:\tT"))
    }

    /// Whether the process has loaded the library for mishaps. A statically linked program does not.
    pub(super) fn has_library(&self) -> bool {
        let library = self.layout.library();
        self.pid().is_some_and(|pid| read_proc(pid, "maps").contains(&*library.to_string_lossy()))
    }

    pub(super) fn freeze(&self) -> Result<()> {
        wait::until(&format!("{} freezes", self.peer), SOON, || {
            self.signal(Signal::STOP);
            (!self.is_running()).then_some(())
        })
    }

    pub(super) fn thaw(&self) {
        self.signal(Signal::CONT);
    }

    /// Ends the process, and makes the next launcher wait for [`Self::allow_start`].
    pub(super) fn stop(&self, signal: Signal) -> Result<()> {
        fs::write(self.file("down"), "")?;
        // This also finds a launcher, which may have looked for that file already.
        let Some(pid) = self.find_with_argument(&self.layout.config(self.peer)) else { return Ok(()) };
        events::expect_exit(&self.layout, self.peer)?;
        let end_with = |signal, deadline| {
            kill(pid, signal);
            kill(pid, Signal::CONT);
            let has_ended = || read_proc(pid, "stat").is_empty().then_some(());
            wait::until(&format!("{} ends", self.peer), deadline, has_ended)
        };
        end_with(signal, STOP_DEADLINE).or_else(|_| end_with(Signal::KILL, SOON))
    }

    pub(super) fn allow_start(&self) -> Result<()> {
        Ok(fs::remove_file(self.file("down"))?)
    }

    fn signal(&self, signal: Signal) {
        if let Some(pid) = self.pid() {
            kill(pid, signal);
        }
    }

    /// The id that the last launcher wrote, if that process has this argument. Process ids are reused.
    fn find_with_argument(&self, argument: &Path) -> Option<i32> {
        let pid = fs::read_to_string(self.file("pid")).ok()?.trim().parse().ok()?;
        read_command_line(pid).split('\0').any(|word| Path::new(word) == argument).then_some(pid)
    }

    fn file(&self, name: &str) -> PathBuf {
        self.layout.machine(self.peer).join(name)
    }
}

/// Empty if the process has ended. The kernel also shows no command line for a moment while the launcher
/// becomes the peer, so this waits for that moment to pass.
fn read_command_line(pid: i32) -> String {
    let has_ended = || {
        let status = read_proc(pid, "status");
        status.is_empty() || status.contains("State:\tZ")
    };
    let read = || Some(read_proc(pid, "cmdline")).filter(|line| !line.is_empty() || has_ended());
    wait::until("the process has a command line", SOON, read).unwrap_or_default()
}

/// Empty if the process is gone.
fn read_proc(pid: i32, file: &str) -> String {
    fs::read_to_string(format!("/proc/{pid}/{file}")).unwrap_or_default()
}
