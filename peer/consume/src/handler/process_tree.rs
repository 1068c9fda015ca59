//! Ends a command together with the programs that it has started.
//!
//! The command leads a process group. Programs such as `timeout` move their children into another group, so
//! the groups of all descendants are signalled too.

use std::collections::HashSet;
use std::io;
use std::process::ExitStatus;
use std::time::Duration;

use rustix::process::{Pid, Signal, getpgrp, kill_process_group, test_kill_process_group};
use tokio::process::{Child, Command};

/// The time between SIGTERM and SIGKILL. Guess: enough for a script to release a lock or roll back.
const GRACE: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A running command. If it is dropped before the command has ended, it kills all its processes.
pub(super) struct ProcessTree {
    leader: Child,
    /// The process groups that may still have to be killed.
    groups: HashSet<Pid>,
}

impl ProcessTree {
    pub(super) fn spawn(command: &mut Command) -> io::Result<Self> {
        // Ctrl-C in a terminal then reaches only the worker, which lets the command finish.
        let leader = command.process_group(0).spawn()?;
        let groups = leader.id().and_then(|id| Pid::from_raw(id.cast_signed())).into_iter().collect();
        Ok(Self { leader, groups })
    }

    /// Waits for the command itself. Programs that it leaves running in the background continue.
    pub(super) async fn wait(&mut self) -> io::Result<ExitStatus> {
        let status = self.leader.wait().await?;
        self.groups.clear();
        Ok(status)
    }

    /// Asks all processes to end, and kills those that are left after [`GRACE`].
    pub(super) async fn terminate(mut self) {
        self.signal(Signal::TERM);
        let ending = async {
            while !self.groups.is_empty() {
                tokio::time::sleep(POLL_INTERVAL).await;
                // The leader's group exists until the leader is reaped.
                let _running = self.leader.try_wait();
                self.groups.retain(|group| test_kill_process_group(*group).is_ok());
            }
        };
        let _timed_out = tokio::time::timeout(GRACE, ending).await;
    }

    fn signal(&mut self, signal: Signal) {
        add_descendant_groups(&mut self.groups);
        for group in &self.groups {
            let _ended = kill_process_group(*group, signal);
        }
    }
}

impl Drop for ProcessTree {
    fn drop(&mut self) {
        if !self.groups.is_empty() {
            self.signal(Signal::KILL);
        }
    }
}

struct ProcessEntry {
    id: Pid,
    parent: Pid,
    group: Pid,
}

/// Adds the group of each process whose parent is in one of the groups, except the worker's own group.
fn add_descendant_groups(groups: &mut HashSet<Pid>) {
    let processes = list_processes();
    let own_group = getpgrp();
    loop {
        let members = processes.iter().filter(|process| groups.contains(&process.group));
        let parents: HashSet<Pid> = members.map(|process| process.id).collect();
        let children = processes.iter().filter(|process| parents.contains(&process.parent));
        let count = groups.len();
        groups.extend(children.map(|child| child.group).filter(|group| *group != own_group));
        if groups.len() == count {
            return;
        }
    }
}

/// Empty on a system without `/proc`.
fn list_processes() -> Vec<ProcessEntry> {
    let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| read_process(entry.file_name().to_str()?)).collect()
}

/// Reads `ID (NAME) STATE PARENT GROUP …` (proc_pid_stat(5)). The name may contain any bytes.
fn read_process(id: &str) -> Option<ProcessEntry> {
    let parse = |text: &str| Pid::from_raw(text.parse().ok()?);
    let id = parse(id)?;
    let stat = std::fs::read(format!("/proc/{}/stat", id.as_raw_nonzero())).ok()?;
    let stat = String::from_utf8_lossy(&stat);
    let mut fields = stat.rsplit_once(')')?.1.split_whitespace().skip(1);
    let parent = parse(fields.next()?)?;
    let group = parse(fields.next()?)?;
    Some(ProcessEntry { id, parent, group })
}
